package ap

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// The actor of a process that has ended is closed at the number up to which all members hold its
// writes, once no member can ever hold more: see causal.Ended. One member asks all others for
// reports. The caller of this package records the closure under the next number, so that all
// replicas learn closures in one order, and passes it to every replica. From then on a closure
// number stands for the actor, and any dot above its end is lost.

// Closing is an attempt to close actors whose processes may have ended.
type Closing struct {
	// Epoch is the number of the placement whose members are asked. That must be the newest one at
	// some moment between the calls of Closing and Ended. A newer placement may have a member that
	// runs as one of the actors.
	Epoch  uint64
	placed *tracker.Placed
	known  *causal.Closures
	actors []causal.Actor // that may have ended
	asked  []string       // the members to ask
	// crowd are the actors for a provisional closure, if one is needed and allowed.
	crowd []causal.Actor
}

// crowdedActors is the number of ended actors in a vector from which any member closes them, provisionally if necessary.
const crowdedActors = 16

// Crowded reports whether so many actors have ended that they should be closed soon. It is cheap.
func (r *Replica) Crowded() bool {
	vector, _, _ := r.views.Peek() // empty unless the replica runs
	return len(vector.Open()) >= len(r.tracker.Current().Members)+crowdedActors
}

// reachable returns this replica and those of the members whose logs it receives.
func (r *Replica) reachable(members []string) []string {
	hears := r.tracker.Actors.Received()
	return slices.DeleteFunc(slices.Clone(members), func(name string) bool { return name != r.cfg.Node && hears[name] == 0 })
}

// Closing starts an attempt to close actors. It returns false if this replica knows of no actor that may have ended,
// and of no closed write that may be lost. Unless the replica is Crowded, it also returns false if it does not receive the
// logs of all members, or is not the member that closes actors at present.
func (r *Replica) Closing() (Closing, bool) {
	p, inMemory := r.tracker.Current(), r.cfg.Durability == store.Memory
	crowded := p.Serves() && r.Crowded()
	vector, known, _, _ := r.views.Seen()
	if vector == nil || inMemory && !p.Serves() || !crowded && slices.Index(p.Counted, r.cfg.Node) != 0 {
		return Closing{}, false
	}
	c := Closing{Epoch: p.Epoch, placed: p, known: known, asked: r.reachable(p.Members)}
	open := slices.Collect(maps.Keys(vector.Open()))
	if crowded && vector.Base() == known {
		c.crowd = r.mayHaveEnded(known, open)
	}
	if len(c.asked) < len(p.Members) {
		return c, len(c.crowd) > 0
	}
	c.actors = r.mayHaveEnded(known, open, r.tracker.Actors.All(), known.Pending())
	return c, len(c.actors) > 0 || vector.Base() != known && (inMemory || known.Provisional() != 0)
}

// mayHaveEnded returns the first of the actors that are neither closed nor known to run, as many as fit into a closure.
func (r *Replica) mayHaveEnded(known *causal.Closures, actors ...[]causal.Actor) (ended []causal.Actor) {
	skip := map[causal.Actor]bool{r.tracker.Actors.Own(): true}
	for node, a := range r.tracker.Actors.Received() {
		skip[a] = r.tracker.Current().IsPeer(node)
	}
	for _, a := range slices.Concat(actors...) {
		if !skip[a] && !known.IsClosed(a) && len(ended) < codec.MaxClosed-1 { // an origin may be added
			ended, skip[a] = append(ended, a), true
		}
	}
	return ended
}

// Ended asks the members for reports. It returns the encoded closure and the number of the closure
// that it follows, or nil if no actor can be closed. The closure takes effect only when it is
// recorded under the next number. Ended fails if a member that was reachable does not answer.
func (r *Replica) Ended(ctx context.Context, c Closing) (after uint64, closure []byte, err error) {
	reports, err := r.reports(ctx, c.asked)
	if err != nil {
		return 0, nil, r.annotate("close", err)
	}
	if slices.ContainsFunc(reports, func(said causal.Report) bool { return said.Known > c.known.Number() }) {
		return 0, nil, nil // this replica must learn that closure first
	}
	if mutant.M45 {
		uncovered(reports)
	}
	inMemory := r.cfg.Durability == store.Memory
	next, ok := c.final(reports, inMemory)
	if !ok {
		next, ok = c.provisional(reports, inMemory)
	}
	if !ok {
		return 0, nil, nil
	}
	closure, err = codec.EncodeClosure(next, c.known.Number())
	return c.known.Number(), closure, err
}

// final returns the closure that the reports of all members allow. It also removes closures whose writes are lost.
func (c Closing) final(reports []causal.Report, inMemory bool) (next causal.Closure, ok bool) {
	if next.Ends = causal.Ended(c.actors, c.placed.Members, c.Epoch, reports); next.Ends == nil {
		return next, false
	}
	stable := causal.StableOf(reports)
	kept := stable.Any.Rebase(c.known).Base()
	switch intact := kept.Includes(c.known.Final()); {
	case stable.All.Rebase(c.known).Base() != kept:
		return next, false // a member is still receiving closed writes
	case inMemory && (!intact || kept == nil):
		next.Ends[c.newMarker()] = 0
	case intact:
		next.Dropped = c.known.Len() - kept.Len()
	}
	return next, len(next.Ends)+next.Dropped > 0
}

// provisional returns a closure of the writes that all reachable members hold, except joining ones.
func (c Closing) provisional(reports []causal.Report, inMemory bool) (next causal.Closure, ok bool) {
	reports = slices.DeleteFunc(reports, func(said causal.Report) bool { return slices.Contains(c.placed.Joining, said.Node) })
	next = causal.Closure{Ends: causal.Agreed(c.crowd, reports), Provisional: c.newMarker()}
	if inMemory && c.known == nil {
		next.Ends[c.newMarker()] = 0
	}
	return next, len(next.Ends) >= crowdedActors/2
}

// newMarker returns a marker that the group has not used.
func (c Closing) newMarker() causal.Actor {
	for {
		if a := causal.Actor(token.FirstOrigin + uint64(rand.Uint32())); c.known.Get(a) == 0 && !c.known.IsClosed(a) {
			return a
		}
	}
}

// reports returns the reports of all members. Members in memory are asked twice, and must not have restarted in
// between. So there was a moment at which all held what they have reported first. From then on an emptied member
// gets those writes from any other before it serves.
func (r *Replica) reports(ctx context.Context, members []string) ([]causal.Report, error) {
	first, err := r.peers.Reports(ctx, members)
	if err != nil || r.cfg.Durability != store.Memory {
		return first, err
	}
	second, err := r.peers.Reports(ctx, members)
	if err == nil && !slices.EqualFunc(first, second, func(a, b causal.Report) bool { return a.Actor == b.Actor }) {
		err = &store.Error{Code: store.Unavailable, Msg: "a member has restarted"}
	}
	return first, err
}

// uncovered is mutant M45: it assumes that all members hold what the first one holds.
func uncovered(reports []causal.Report) {
	for i := range reports {
		reports[i].Holds = reports[0].Holds
	}
}

// Closed returns the numbers of the closures after the given one that this replica has learned.
func (r *Replica) Closed(after uint64) []uint64 {
	_, known, _, err := r.views.Seen()
	if err != nil {
		return nil
	}
	return known.Since(after)
}

// Closure returns a closure that this replica has learned, in the encoding of Ended. It returns
// NotFound if there is none with that number.
func (r *Replica) Closure(number uint64) ([]byte, error) {
	closure, found, err := r.applier.Closure(number)
	if err == nil && !found {
		err = &store.Error{Code: store.NotFound, Msg: fmt.Sprintf("there is no closure %d", number)}
	}
	return closure, r.annotate("close", err)
}

// ForgoClosed counts the writes of all closed actors as applied, without their values. The first member of a
// group that has lost all replicas calls it. Otherwise no replica could ever serve a session that names a closure.
// It also records the recovery in the vector, so that watches from before it end.
func (r *Replica) ForgoClosed() error {
	var recovery causal.Vector
	if r.cfg.Generation > 0 && !mutant.HideAPRecovery {
		recovery = causal.VectorOf(r.recoveryDot())
	}
	return r.annotate("close", r.applier.ForgoClosed(recovery))
}

// recoveryDot returns the dot that stands for the last recovery of the group. It names no write. Every state after
// the recovery includes it, and no earlier one. It spreads and is closed like the dots of any other actor.
func (r *Replica) recoveryDot() causal.Dot {
	return causal.Dot{Actor: causal.Actor(r.cfg.Generation), N: 1}
}

// checkNotRecovered returns Compacted if the group was recovered after a position of a watch.
func (r *Replica) checkNotRecovered(since codec.Need) error {
	have, closures, _, err := r.views.Seen()
	if err != nil || !have.Has(r.recoveryDot()) || since.Has(r.recoveryDot()) {
		return err
	}
	// A closure that this replica does not know yet is later than the recovery.
	if closed, known := closures.Find(since.Closed); !known || !closures.Includes(closed) || closed.Has(r.recoveryDot()) {
		return nil
	}
	return &store.Error{
		Code: store.Compacted, Msg: "the group has lost all replicas, and was recovered after the position of the watch",
		Cause: &token.Gap{Revision: 1, Entry: codec.EncodeDots([]causal.Dot{r.recoveryDot()})}, Try: "scan in a new session, and watch since its token",
	}
}

// Learn stores a closure from Ended under the number by which it was recorded. It ignores a closure
// that is already known, and returns Invalid if closures before it are missing. The replica stops
// if its own state contradicts the closure, because then its disk is an old copy.
func (r *Replica) Learn(number uint64, closure []byte) error {
	defer wake.Notify(r.learned)
	return r.annotate("close", r.applier.Learn(number, closure))
}
