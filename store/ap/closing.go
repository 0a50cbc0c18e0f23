package ap

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// The actor of a process that has ended is closed at the number up to which all members hold its
// writes, once no member can ever hold more: see causal.Ended. One member asks all others for
// reports. The caller of this package records the closure under the next number, so that all
// replicas learn closures in one order, and passes it to every replica. From then on a closure
// number stands for the actor, and any dot above its end is lost.

// maxClosed is the largest number of actors in one closure.
const maxClosed = 1024

// Closing is an attempt to close actors whose processes may have ended.
type Closing struct {
	// Epoch is the epoch of the placement whose members are asked. It must be the newest epoch at
	// some moment between the calls of Closing and Ended. A newer placement may have a member that
	// runs as one of the actors.
	Epoch  uint64
	placed *placed
	known  *causal.Closures
	actors []causal.Actor
}

// Closing starts an attempt to close actors. It returns false if this replica knows of no actor
// that may have ended, does not receive the logs of all members, or is not the member that closes
// actors at present. Replicas in memory never close actors, because a member may lose writes at a
// restart.
func (r *Replica) Closing() (Closing, bool) {
	p, hears := r.tracker.current(), r.tracker.actors.received()
	if r.cfg.Durability == store.Memory || len(p.counted) == 0 || p.counted[0] != r.cfg.Node {
		return Closing{}, false
	}
	running := []causal.Actor{r.tracker.actors.Own()}
	for _, peer := range p.peers {
		a, ok := hears[peer]
		if !ok {
			return Closing{}, false
		}
		running = append(running, a)
	}
	vector, known, _, err := r.views.seen()
	if err != nil || vector == nil {
		return Closing{}, false
	}
	c := Closing{Epoch: p.Epoch, placed: p, known: known, actors: slices.AppendSeq(r.tracker.actors.all(), maps.Keys(vector))}
	slices.Sort(c.actors)
	c.actors = slices.DeleteFunc(slices.Compact(c.actors), func(a causal.Actor) bool {
		_, closed := known.End(a)
		return closed || slices.Contains(running, a)
	})
	c.actors = c.actors[:min(len(c.actors), maxClosed)]
	return c, len(c.actors) > 0
}

// Ended asks all members for reports. It returns the encoded closure and the number of the closure
// that it follows, or nil if no actor can be closed. The closure takes effect only when it is
// recorded under the next number. Ended fails if any member does not answer.
func (r *Replica) Ended(ctx context.Context, c Closing) (after uint64, closure []byte, err error) {
	reports, err := r.peers.reports(ctx, c.placed.Members)
	if err != nil {
		return 0, nil, r.annotate("close", err)
	}
	for _, said := range reports {
		if said.Known > c.known.Number() {
			return 0, nil, nil // this replica must learn that closure first
		}
	}
	if mutant.M45 {
		uncovered(reports)
	}
	ends := causal.Ended(c.actors, c.placed.Members, c.Epoch, reports)
	if len(ends) == 0 {
		return 0, nil, nil
	}
	closure, err = encodeClosure(ends, c.known.Number())
	return c.known.Number(), closure, err
}

// reports asks the members, including this one, for their reports. It fails if any of them does not answer.
func (e *endpoint) reports(ctx context.Context, members []string) ([]causal.Report, error) {
	reports, errs := make([]causal.Report, len(members)), make([]error, len(members))
	var asked sync.WaitGroup
	for i, node := range members {
		asked.Go(func() { reports[i], errs[i] = e.askReport(ctx, node) })
	}
	asked.Wait()
	return reports, errors.Join(errs...)
}

// uncovered is mutant M45: it assumes that all members hold what the first one holds.
func uncovered(reports []causal.Report) {
	for i := range reports {
		reports[i].Holds = reports[0].Holds
	}
}

// report returns this replica's own report. It is taken between two commits, and all writes in it
// are on disk, whatever the keyspace's durability.
func (a *applier) report() (said causal.Report, err error) {
	err = a.run(func() error {
		if !a.syncs() {
			a.state.begin()
			if err := a.state.commit(true); err != nil {
				return storageError{err}
			}
		}
		said = causal.Report{
			Node: a.cfg.Node, Epoch: a.tracker.current().Epoch, Actor: a.tracker.actors.Own(),
			Holds: a.state.vector.Clone(), Hears: a.tracker.actors.received(), Known: a.state.closures.Number(),
		}
		return nil
	})
	return said, err
}

func (e *endpoint) serveReport() (*logpb.APReportResponse, error) {
	said, err := e.applier.report()
	if err != nil {
		return nil, err
	}
	pb := &logpb.APReportResponse{Epoch: said.Epoch, Actor: uint64(said.Actor), Holds: protoVector(said.Holds), Closed: said.Known}
	for peer, a := range said.Hears {
		pb.Peers, pb.Lives = append(pb.Peers, peer), append(pb.Lives, uint64(a))
	}
	return pb, nil
}

func (e *endpoint) askReport(ctx context.Context, node string) (causal.Report, error) {
	if node == e.cfg.Node {
		return e.applier.report()
	}
	pb, err := e.ask(ctx, node, &logpb.APRequest{Kind: &logpb.APRequest_Report{Report: &logpb.APReportRequest{}}})
	if err != nil {
		return causal.Report{}, err
	}
	said := pb.GetReport()
	if said == nil || len(said.Peers) != len(said.Lives) {
		return causal.Report{}, garbage("the answer of %s is no report", node)
	}
	holds, err := recvVector(said.Holds)
	if err != nil {
		return causal.Report{}, err
	}
	report := causal.Report{Node: node, Epoch: said.Epoch, Actor: causal.Actor(said.Actor), Holds: holds, Hears: map[string]causal.Actor{}, Known: said.Closed}
	for i, peer := range said.Peers {
		report.Hears[peer] = causal.Actor(said.Lives[i])
	}
	return report, nil
}

// Closed returns the numbers of the closures after the given one that this replica has learned.
func (r *Replica) Closed(after uint64) []uint64 {
	_, known, _, err := r.views.seen()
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

// Learn stores a closure from Ended under the number by which it was recorded. It ignores a closure
// that is already known, and returns Invalid if closures before it are missing. The replica stops
// if its own state contradicts the closure, because then its disk is an old copy.
func (r *Replica) Learn(number uint64, closure []byte) error {
	return r.annotate("close", r.applier.Learn(number, closure))
}

// Learn stores a closure under its number, unless it is known. Run ends if the state contradicts the closure.
func (a *applier) Learn(number uint64, closure []byte) error {
	ends, after, err := decodeClosure(closure)
	if err != nil {
		return err
	}
	return a.run(func() error {
		s := a.state
		known := s.closures.Number()
		if number <= known {
			return nil
		}
		if after != known {
			return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the closure %d comes behind %d, and this replica knows %d", number, after, known)}
		}
		s.begin()
		s.batch.Set(numbered(rowClosure, number), closure)
		for actor := range ends {
			s.batch.Delete(numbered(rowLife, uint64(actor)))
		}
		s.closures = s.closures.With(number, ends)
		if err := s.commit(false); err != nil {
			return storageError{err}
		}
		if _, closed := ends[s.own]; closed {
			return storageError{fmt.Errorf("ap: the actor %s was closed, and this replica runs as it", s.own)}
		}
		if err := s.checkClosed(); err != nil {
			return storageError{err}
		}
		a.tracker.actors.forget(ends)
		a.publish()
		return nil
	})
}

// Closure returns the stored closure with this number.
func (a *applier) Closure(number uint64) (closure []byte, found bool, err error) {
	return a.space.Get(numbered(rowClosure, number))
}

// checkClosed returns an error if this state holds writes beyond the end of a closed actor. Such a
// state is never shown or sent.
func (s *state) checkClosed() error {
	dots := s.closures.Beyond(s.vector)
	if len(dots) == 0 {
		return nil
	}
	return &store.Error{
		Code: store.Corrupt,
		Msg:  fmt.Sprintf("this disk holds %s, which was given up for lost when all members were heard: it is of another time", dots[0]),
		Try:  "kvctl cluster remove NODE --dead, and a new node with an empty --data directory",
	}
}

// checkVector returns an error if a peer's vector includes writes beyond the end of a closed actor.
func (s *state) checkVector(theirs causal.Vector) error {
	if dots := s.closures.Beyond(theirs); len(dots) > 0 {
		return garbage("the peer's state includes %s, of an actor that was closed before", dots[0])
	}
	return nil
}

// loadClosures reads the closures and the earlier actors of this replica.
func (s *state) loadClosures() error {
	var failed error
	for key, value := range s.rows(rowClosure, &failed) {
		ends, after, err := decodeClosure(value)
		if err == nil && (len(key) != 9 || after != s.closures.Number()) {
			err = fmt.Errorf("it has the key %x and comes behind %d", key, after)
		}
		if err != nil {
			return corrupt("a closure", err)
		}
		s.closures = s.closures.With(binary.BigEndian.Uint64(key[1:]), ends)
	}
	for key := range s.rows(rowLife, &failed) {
		if len(key) != 9 {
			return corrupt("an earlier life", fmt.Errorf("its key is %x", key))
		}
		s.lives = append(s.lives, causal.Actor(binary.BigEndian.Uint64(key[1:])))
	}
	return failed
}

func encodeClosure(ends causal.Vector, after uint64) ([]byte, error) {
	pb := &logpb.Closure{After: after}
	for _, a := range slices.Sorted(maps.Keys(ends)) {
		pb.Actors, pb.Ends = append(pb.Actors, uint64(a)), append(pb.Ends, ends[a])
	}
	return proto.Marshal(pb)
}

func decodeClosure(b []byte) (ends causal.Vector, after uint64, err error) {
	var pb logpb.Closure
	if err := proto.Unmarshal(b, &pb); err != nil {
		return nil, 0, corrupt("a closure", err)
	}
	if len(pb.Actors) != len(pb.Ends) || len(pb.Actors) == 0 || len(pb.Actors) > maxClosed {
		return nil, 0, corrupt("a closure", fmt.Errorf("it has %d actors and %d numbers, the limit is %d", len(pb.Actors), len(pb.Ends), maxClosed))
	}
	ends = make(causal.Vector, len(pb.Actors))
	for i, a := range pb.Actors {
		if a == 0 || i > 0 && pb.Actors[i-1] >= a {
			return nil, 0, corrupt("a closure", fmt.Errorf("it is out of order at actor %s", causal.Actor(a)))
		}
		ends[causal.Actor(a)] = pb.Ends[i]
	}
	return ends, pb.After, nil
}
