package state

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// newActor draws a random actor for a new life. It is never read from the disk. A replica that lost
// its last writes and continued to count under the old actor would give their dots to other writes,
// and its peers would drop those as known (riak_kv #679).
func newActor() causal.Actor {
	var b [8]byte
	for {
		_, _ = rand.Read(b[:]) // never fails
		if a := causal.Actor(binary.BigEndian.Uint64(b[:])); a != 0 && a < token.FirstOrigin {
			return a
		}
	}
}

// drawActor gives the replica a new actor.
func (a *Applier) drawActor() error {
	actor := newActor()
	if mutant.M12 && len(a.state.lives) > 0 {
		actor = a.state.lives[0]
	}
	if err := a.recordActor(actor); err != nil {
		return err
	}
	// The actor is stored before its first write. So it can be closed even if a power cut leaves none of its writes.
	if err := setSynced(a.space, numbered(rowLife, uint64(actor)), nil); err != nil {
		return err
	}
	a.Tracker.Actors.SetOwn(actor)
	a.state.own = actor
	return nil
}

// maxEarlier is how many of its earlier actors a replica remembers for display.
const maxEarlier = 8

// recordActor appends the next actor to the stored list of this replica's actors. Only displays use the list.
func (a *Applier) recordActor(next causal.Actor) error {
	space := cmp.Or(a.disk, a.space)
	row, _, err := space.Get([]byte{rowActors})
	if err != nil {
		return err
	}
	var pb logpb.Hello
	if err := proto.Unmarshal(row, &pb); err != nil {
		return codec.Corrupt("the earlier actors", err)
	}
	var earlier []causal.Actor
	for _, id := range pb.Lives {
		// Without fsync, peers may have writes that this replica has lost.
		if actor := causal.Actor(id); !a.syncs() || a.state.vector.Get(actor) > 0 {
			earlier = append(earlier, actor)
		}
	}
	earlier = earlier[max(0, len(earlier)-maxEarlier):]
	a.earlier.Store(&earlier)

	pb.Lives = nil
	for _, actor := range earlier {
		pb.Lives = append(pb.Lives, uint64(actor))
	}
	pb.Lives = append(pb.Lives, uint64(next))
	row, _ = proto.Marshal(&pb) // numbers always encode
	batch := space.Batch()
	batch.Set([]byte{rowActors}, row)
	return batch.Commit(false)
}

// EarlierActors returns the last few actors of this replica that may have written, oldest first. It omits the current
// one. The caller must not change the result.
func (a *Applier) EarlierActors() []causal.Actor { return *a.earlier.Load() }

// maxUnused is how many unused actors a replica remembers. Peers that missed an older one close it.
const maxUnused = 4

// loadUnused finds the earlier actors of this replica that never wrote. No session names them, so they need no
// closure, and a restart leaves nothing behind in a group that it does not write to.
func (a *Applier) loadUnused() error {
	row, _, err := cmp.Or(a.disk, a.space).Get([]byte{rowUnused})
	if err != nil {
		return err
	}
	var pb logpb.Hello
	if err := proto.Unmarshal(row, &pb); err != nil {
		return codec.Corrupt("the unused actors", err)
	}
	a.Tracker.Actors.SetUnused(a.cfg.Node, pb.Unused)
	if !a.syncs() {
		return nil // a crash may have lost all writes of an actor
	}
	return a.noteUnused(a.state.lives...)
}

// noteUnused records those of the replica's ended actors of which the state has no write.
func (a *Applier) noteUnused(ended ...causal.Actor) error {
	ended = slices.DeleteFunc(slices.Clone(ended), func(actor causal.Actor) bool { return a.state.vector.Get(actor) > 0 })
	if len(ended) == 0 {
		return nil
	}
	unused, batch := slices.Clone(a.Tracker.Actors.Unused(a.cfg.Node)), cmp.Or(a.disk, a.space).Batch()
	for _, actor := range ended {
		unused = append(unused, uint64(actor))
		batch.Delete(numbered(rowLife, uint64(actor)))
	}
	unused = unused[max(0, len(unused)-maxUnused):]
	a.Tracker.Actors.SetUnused(a.cfg.Node, unused)
	row, _ := proto.Marshal(&logpb.Hello{Unused: unused}) // numbers always encode
	batch.Set([]byte{rowUnused}, row)
	return batch.Commit(false)
}

// Report returns this replica's own report. It is taken between two commits, and all writes in it
// are on disk, whatever the keyspace's durability.
func (a *Applier) Report() (said causal.Report, err error) {
	err = a.run(func() error {
		if !a.syncs() {
			a.state.begin()
			if err := a.state.commit(true); err != nil {
				return storageError{err}
			}
		}
		said = causal.Report{
			Node: a.cfg.Node, Epoch: a.Tracker.Current().Epoch, Actor: a.Tracker.Actors.Own(),
			Holds: a.state.vector.Clone(), Hears: a.Tracker.Actors.Received(), Known: a.state.closures.Number(),
		}
		return nil
	})
	return said, err
}

// Learn stores a closure under its number, unless it is known. Run ends if the state contradicts the closure.
func (a *Applier) Learn(number uint64, closure []byte) error {
	next, after, err := codec.DecodeClosure(closure)
	if err != nil {
		return err
	}
	var ends causal.Vector // the final ones
	if next.Provisional == 0 {
		ends = next.Ends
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
		s.closures = s.closures.With(number, next)
		s.vector.Rebase(s.closures)
		if err := s.commit(false); err != nil {
			return storageError{err}
		}
		if _, closed := ends[s.own]; closed {
			return storageError{fmt.Errorf("ap: the actor %s was closed, and this replica runs as it", s.own)}
		}
		if err := s.checkClosed(); err != nil {
			return storageError{err}
		}
		a.Tracker.Actors.Forget(ends)
		a.publish()
		return nil
	})
}

// ForgoClosed joins the ends of all closed actors, and more, into the vector, as the merge of an empty state would.
// It syncs with every durability, because nobody repeats it after a power cut.
func (a *Applier) ForgoClosed(more causal.Vector) error {
	return a.run(func() error {
		ends := causal.NewHistory(a.state.closures, more)
		if a.state.vector.Covers(ends) {
			return nil
		}
		a.state.begin()
		if err := a.state.installed(Summary{Vector: ends}, true); err != nil {
			return storageError{err}
		}
		a.publish()
		return nil
	})
}

// Closure returns the stored closure with this number.
func (a *Applier) Closure(number uint64) (closure []byte, found bool, err error) {
	return a.space.Get(numbered(rowClosure, number))
}

// checkClosed returns an error if this state holds writes beyond the end of a closed actor. Such a
// state is never shown or sent.
func (s *state) checkClosed() error {
	dots := s.closures.Beyond(s.vector.Since(s.closures))
	if len(dots) == 0 {
		return nil
	}
	return &store.Error{
		Code: store.Corrupt,
		Msg:  fmt.Sprintf("this disk holds %s, which was declared lost after all members had reported: the disk is outdated", dots[0]),
		Try:  "keep this directory; kvctl doctor, with the other nodes as seeds, says whether they have the data and how to replace this node",
	}
}

// checkVector returns an error if a peer's vector includes writes beyond the end of a closed actor.
func (s *state) checkVector(theirs *causal.History) error {
	if dots := s.closures.Beyond(theirs.Since(s.closures)); len(dots) > 0 {
		return codec.Garbage("the peer's state includes %s, of an actor that was closed before", dots[0])
	}
	return nil
}

// loadClosures reads the closures and the earlier actors of this replica.
func (s *state) loadClosures() error {
	var failed error
	for key, value := range s.rows(rowClosure, &failed) {
		next, after, err := codec.DecodeClosure(value)
		if err == nil && (len(key) != 9 || after != s.closures.Number()) {
			err = fmt.Errorf("it has the key %x and comes behind %d", key, after)
		}
		if err != nil {
			return codec.Corrupt("a closure", err)
		}
		s.closures = s.closures.With(binary.BigEndian.Uint64(key[1:]), next)
	}
	for key := range s.rows(rowLife, &failed) {
		if len(key) != 9 {
			return codec.Corrupt("an earlier life", fmt.Errorf("its key is %x", key))
		}
		s.lives = append(s.lives, causal.Actor(binary.BigEndian.Uint64(key[1:])))
	}
	return failed
}
