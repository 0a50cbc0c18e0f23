package ap

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// A replica in memory loses its state when its process ends. On disk it records that it has
// existed, so that it does not take itself for the founder of an empty group. After a restart, it
// serves no reads and accepts no writes until it has the state of a member that serves. It also
// records on disk, once a second, which writes it holds, so that lost writes can be counted.
//
// If all members were restarted before one of them had caught up, none serves, and the writes that
// they hold together are all that is left. A replica must prove this, and must not assume it of
// members that it cannot reach. So each of the others must have been seen not serving, with one
// actor and without a break, and all these periods must have a moment in common. A replica that
// then has everything the members hold starts to serve.
//
// The state of one member is enough to read and write, but not to count in a majority. This replica
// may be the only common member of the majority that acknowledged a write and the majority that a
// read asks, and it has lost the write. So it counts again only when it has the states of enough
// counting members: each majority that includes this replica must include one of them.

// heldWrites is the record of the writes that a replica in memory has held.
type heldWrites struct {
	vector  causal.Vector // writes held in this life and earlier ones; it only grows
	emptied uint64
}

// loadHeld reads the record. If the replica was emptied by a restart, it counts that on disk first.
func (a *applier) loadHeld(emptied bool) error {
	row, found, err := a.marks.Get([]byte{rowHeld})
	if err != nil {
		return err
	}
	h := &heldWrites{vector: causal.Vector{}}
	if found {
		var pb logpb.Held
		if err := proto.Unmarshal(row, &pb); err != nil {
			return corrupt("what the replica held", err)
		}
		if h.vector, err = vectorOf(pb.Vector); err != nil {
			return corrupt("what the replica held", err)
		}
		h.emptied = pb.Emptied
	}
	a.held.Store(h)
	if !emptied {
		return nil
	}
	h.emptied++
	return h.keep(a.marks)
}

func (h *heldWrites) keep(marks *engine.Space) error {
	row, err := proto.Marshal(&logpb.Held{Vector: protoVector(h.vector), Emptied: h.emptied})
	if err != nil {
		return fmt.Errorf("encode what the replica held: %w", err)
	}
	return setSynced(marks, []byte{rowHeld}, row)
}

// notePeriod is the interval at which the record is written.
const notePeriod = time.Second

// noteHeld writes the record periodically. It runs next to the applier, so that no write waits for
// a disk.
func (a *applier) noteHeld(ctx context.Context) {
	tick := time.NewTicker(notePeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		have, _, err := a.views.peek()
		if err != nil || a.note(have) != nil {
			return // the engine has failed, which the applier reports
		}
	}
}

func (a *applier) note(have causal.Vector) error {
	was := a.held.Load()
	if was.vector.Covers(have) {
		return nil
	}
	h := &heldWrites{was.vector.Clone(), was.emptied}
	h.vector.Join(have)
	if err := h.keep(a.marks); err != nil {
		return err
	}
	a.held.Store(h)
	return nil
}

// countLost returns how often a replica in memory was emptied, and how many of the writes that it once held
// are missing from its state. Both are zero for a replica on disk.
func (a *applier) countLost() (emptied, lost uint64) {
	h := a.held.Load()
	if h == nil {
		return 0, 0
	}
	if have, _, err := a.views.peek(); err == nil && a.tracker.current().serves() {
		lost = h.vector.Beyond(have)
	}
	return h.emptied, lost
}

// OnceHeld reports whether a replica in memory has recorded a write of the actor, in any of its lives.
func (a *applier) OnceHeld(actor causal.Actor) bool { return a.held.Load().vector[actor] > 0 }

// gone reports whether a write that a session has seen is lost. That is so if the actor of the
// write has ended, and if this replica has asked each member after the session began to wait and
// now holds all that they had, but not the write. It applies only to replicas in memory: a write on
// disk may return with its node. The channel is closed at the next answer of a member.
func (r *Replica) gone(since time.Time, need causal.Vector) (yes bool, heard <-chan struct{}) {
	have, _, err := r.views.peek()
	if r.cfg.Durability != store.Memory || err != nil || have == nil || !r.tracker.current().serves() {
		return false, nil
	}
	proved, heard := r.tracker.fresh.provedSince(since, have)
	if !proved {
		return false, heard
	}
	have, _, err = r.views.peek() // the proof may belong to a newer view
	if err != nil {
		return false, heard
	}
	for _, d := range have.Missing(need) {
		if r.ended(d.Actor, have) {
			return true, heard
		}
	}
	return false, heard
}

// ended reports whether an actor is known and is not the current actor of any member. It returns
// false for unknown actors, because a client can invent them.
func (r *Replica) ended(a causal.Actor, have causal.Vector) bool {
	known := have[a] > 0 || r.applier.OnceHeld(a)
	return known && a != r.tracker.actors.Own() && !r.tracker.fresh.alive(a)
}

// refill waits until this replica may count in majorities again. Only a replica in memory has to wait.
func (r *Replica) refill(ctx context.Context) {
	for !r.tracker.countsInMajority() && ctx.Err() == nil {
		p := r.tracker.current()
		have, changed, err := r.views.peek()
		if err != nil {
			return
		}
		done, heard := r.tracker.fresh.coversEnough(p, have)
		if done && p.serves() {
			r.tracker.markWhole()
			return
		}
		select {
		case <-heard:
		case <-changed:
		case <-p.next:
		case <-ctx.Done():
		}
	}
}

const lostText = "the session has seen writes that no member has any more: they were in memory only, and went with nodes that were started again"

// partText is the reason why a replica does not count in majorities.
const partText = "this replica is in memory and was emptied by a restart; it does not count in a majority before it has heard more members"

// coversEnough reports whether a view with this vector has the states of enough counting members, so
// that each majority that includes this replica includes one of them, or the states of all other
// members. The channel is closed at the next answer.
func (f *freshness) coversEnough(members *placed, have causal.Vector) (done bool, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	vouched, known := 0, 0
	for _, name := range members.others {
		p := f.settled(name, have)
		if p.whole {
			vouched++
		}
		if !p.proved.IsZero() {
			known++
		}
	}
	return known == len(members.others) || vouched >= (len(members.counted)+1)/2, f.heard
}

// alive reports whether a peer ran as this actor when it answered last.
func (f *freshness) alive(a causal.Actor) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.peers {
		if p.life == a {
			return true
		}
	}
	return false
}

// provedSince reports whether a view with this vector has everything that each member had when it
// was asked, at the given moment or later. The channel is closed at the next answer.
func (f *freshness) provedSince(moment time.Time, have causal.Vector) (all bool, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all = true
	for _, name := range f.members.others {
		p := f.settled(name, have)
		all = all && !p.proved.Before(moment)
	}
	return all, f.heard
}

// isLastState reports whether no member serves and a view with this vector has everything that the
// members hold.
func (f *freshness) isLastState(members *placed, have causal.Vector) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	var instant time.Time // the latest start of the periods without service
	for _, name := range members.others {
		p := f.settled(name, have)
		if p.idleFrom.IsZero() {
			return false
		}
		if p.idleFrom.After(instant) {
			instant = p.idleFrom
		}
	}
	for _, name := range members.others {
		if f.of(name).idleTo.Before(instant) {
			return false
		}
	}
	return true
}

// notes updates the period in which the peer did not serve. The caller holds mu.
func (p *proofs) notes(what report) {
	if what.serves || what.life != p.life {
		p.idleFrom, p.idleTo = time.Time{}, time.Time{}
	}
	p.life = what.life
	if !what.serves && p.idleFrom.IsZero() {
		p.idleFrom = what.came
	}
}
