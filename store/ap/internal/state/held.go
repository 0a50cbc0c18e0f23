package state

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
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
	writes       codec.Need // held in this life and earlier ones
	closedWrites uint64     // the number of writes in its closures, which a restart forgets
	forgotten    uint64     // the number of lost writes that it no longer names
	emptied      uint64
}

// maxLostActors limits the actors that the record names only because their writes are lost.
const maxLostActors = 64

func (h *heldWrites) sum() uint64 { return h.writes.Sum() + h.closedWrites + h.forgotten }

// loadHeld reads the record. If the replica was emptied by a restart, it counts that on disk first.
func (a *Applier) loadHeld(emptied bool) error {
	row, found, err := a.disk.Get([]byte{rowHeld})
	if err != nil {
		return err
	}
	h := new(heldWrites)
	if found {
		var pb logpb.Held
		if err := proto.Unmarshal(row, &pb); err != nil {
			return codec.Corrupt("what the replica held", err)
		}
		if h.writes.Vector, err = codec.VectorOf(pb.Vector); err != nil {
			return codec.Corrupt("what the replica held", err)
		}
		h.writes.Closed, h.closedWrites, h.forgotten, h.emptied = pb.Vector.GetClosed(), pb.ClosedWrites, pb.Forgotten, pb.Emptied
	}
	a.held.Store(h)
	if !emptied {
		return nil
	}
	h.emptied++
	return h.keep(a.disk)
}

func (h *heldWrites) keep(disk *engine.Space) error {
	pb := &logpb.Held{Vector: codec.ProtoVector(h.writes.Vector), ClosedWrites: h.closedWrites, Forgotten: h.forgotten, Emptied: h.emptied}
	pb.Vector.Closed = h.writes.Closed
	row, err := proto.Marshal(pb)
	if err != nil {
		return fmt.Errorf("encode what the replica held: %w", err)
	}
	return setSynced(disk, []byte{rowHeld}, row)
}

// notePeriod is the interval at which the record is written.
const notePeriod = time.Second

// noteHeld writes the record periodically. It runs next to the applier, so that no write waits for
// a disk.
func (a *Applier) noteHeld(ctx context.Context) {
	tick := time.NewTicker(notePeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		have, known, _, err := a.Views.Seen()
		if err != nil || a.note(have, known) != nil {
			return // the engine has failed, which the applier reports
		}
	}
}

func (a *Applier) note(have *causal.History, known *causal.Closures) error {
	was := a.held.Load()
	all := was.writes.History(known)
	if was.writes.Closed > known.Number() || all.Covers(have) {
		return nil
	}
	all.Join(have)
	h := &heldWrites{forgotten: was.forgotten, emptied: was.emptied}
	if len(all.Rebase(known).Open()) > len(have.Open())+maxLostActors {
		if !a.Tracker.Current().Serves() {
			return nil // the writes may still arrive
		}
		all, h.forgotten = have.Clone(), h.forgotten+all.Beyond(have)
	}
	h.writes = codec.Shortened(all, known)
	h.closedWrites = all.Sum() - h.writes.Sum()
	if err := h.keep(a.disk); err != nil {
		return err
	}
	a.held.Store(h)
	return nil
}

// Lost returns how often a replica in memory was emptied, and how many of the writes that it once held
// are missing from its state. Both are zero for a replica on disk.
func (a *Applier) Lost() (emptied, lost uint64) {
	h := a.held.Load()
	if h == nil {
		return 0, 0
	}
	if have, known, _, err := a.Views.Seen(); err == nil && a.Tracker.Current().Serves() {
		lost = h.forgotten + h.writes.History(known).Beyond(have)
	}
	return h.emptied, lost
}

// OnceHeld reports whether a replica in memory may have recorded a write of the actor, in any of its lives.
func (a *Applier) OnceHeld(actor causal.Actor) bool {
	h := a.held.Load()
	_, known, _, _ := a.Views.Seen() // empty if the replica has stopped
	return h.forgotten > 0 || h.writes.History(known).Get(actor) > 0
}
