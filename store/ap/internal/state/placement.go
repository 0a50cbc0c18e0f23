package state

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// loadMembers reads the stored placement of the group, and creates the tracker.
func (a *Applier) loadMembers() (err error) {
	var p *tracker.Placed
	var opened, emptied bool
	if a.disk == nil {
		p, err = loadPlaced(a.space, a.cfg.Node, a.cfg.Placement)
	} else if p, opened, emptied, err = loadPlacedInMemory(a.space, a.disk, a.cfg.Node, a.cfg.Placement); err == nil {
		err = a.loadHeld(emptied)
	}
	if err != nil {
		return err
	}
	a.Tracker = tracker.New(p, a.cfg.Clock, a.state.lives, emptied)
	if !opened {
		a.Tracker.SetWhole()
	}
	a.settled, a.state.closed = newSettled(p.Peers), !p.IsMember()
	return nil
}

// keepPlaced stores the placement durably. A placement that was confirmed to a peer must survive a crash.
func keepPlaced(space *engine.Space, p *tracker.Placed) error {
	row, err := proto.Marshal(&logpb.Placement{Epoch: p.Epoch, Members: p.Members, Joining: p.Joining, Leaving: p.Leaving, Complete: p.Complete})
	if err != nil {
		return fmt.Errorf("encode a placement: %w", err)
	}
	return setSynced(space, []byte{rowPlacement}, row)
}

// loadPlaced returns the newer of the stored placement and the one from the configuration. A
// replica without a stored placement founds the group, and is complete unless it is joining.
func loadPlaced(space *engine.Space, node string, told tracker.Placement) (*tracker.Placed, error) {
	had, err := readPlaced(space)
	if err != nil {
		return nil, err
	}
	p := newerPlaced(had, node, told)
	if had != nil && p.Epoch == had.Epoch || p.Epoch == 0 {
		return p, nil // unchanged, or the first placement of the group
	}
	return p, keepPlaced(space, p)
}

// loadPlacedInMemory is loadPlaced for a replica in memory. disk is its space on disk. opened
// reports whether the replica has existed before. emptied reports whether it has lost its state in
// memory since.
func loadPlacedInMemory(space, disk *engine.Space, node string, told tracker.Placement) (p *tracker.Placed, opened, emptied bool, err error) {
	inMemory, err := readPlaced(space)
	if err != nil {
		return nil, false, false, err
	}
	had, err := readPlaced(disk)
	if err != nil {
		return nil, false, false, err
	}
	opened, emptied = had != nil, had != nil && inMemory == nil
	if opened {
		had.Complete = inMemory.GetComplete()
	}
	p = newerPlaced(had, node, told)
	return p, opened, emptied, errors.Join(keepPlaced(disk, p), keepPlaced(space, p))
}

// readPlaced returns the stored placement, or nil if there is none.
func readPlaced(space *engine.Space) (*logpb.Placement, error) {
	row, found, err := space.Get([]byte{rowPlacement})
	if err != nil || !found {
		return nil, err
	}
	had := new(logpb.Placement)
	if err := proto.Unmarshal(row, had); err != nil {
		return nil, codec.Corrupt("the placement", err)
	}
	return had, nil
}

// newerPlaced returns the newer of the stored placement, which may be nil, and the one from the
// configuration.
func newerPlaced(had *logpb.Placement, node string, told tracker.Placement) *tracker.Placed {
	switch {
	case had == nil:
		return tracker.NewPlaced(told, node, true)
	case had.Epoch < told.Epoch:
		return tracker.NewPlaced(told, node, had.Complete)
	}
	return tracker.NewPlaced(tracker.Placement{Epoch: had.Epoch, Members: had.Members, Joining: had.Joining, Leaving: had.Leaving}, node, had.Complete)
}

// Adopt puts a newer placement in force, and returns when it is durable. It ignores a placement
// that is not newer.
func (a *Applier) Adopt(p tracker.Placement) error {
	if p.Epoch <= a.Tracker.Current().Epoch {
		return nil
	}
	return a.run(func() error {
		if p.Epoch <= a.Tracker.Current().Epoch {
			return nil
		}
		return a.place(tracker.NewPlaced(p, a.cfg.Node, a.Tracker.Current().Complete))
	})
}

// place puts a placement in force. It runs on the applier, so that no write is accepted or applied
// while the old and the new placement are mixed.
func (a *Applier) place(p *tracker.Placed) error {
	if a.disk != nil {
		if err := keepPlaced(a.disk, p); err != nil {
			return storageError{err}
		}
	}
	if err := keepPlaced(a.space, p); err != nil {
		return storageError{err}
	}
	// The actor of a node that was no member may have been closed, so a node that joins again needs
	// a new one.
	comes := slices.Contains(p.Joining, a.cfg.Node) && !slices.Contains(a.Tracker.Current().Joining, a.cfg.Node)
	if comes {
		if err := a.drawActor(); err != nil {
			return storageError{err}
		}
	}
	a.state.closed, a.departed = !p.IsMember(), false
	a.settled = newSettled(p.Peers)
	a.Tracker.Place(p)
	return nil
}

// Complete records that the replica has caught up under p. It does nothing if p is no longer in force.
func (a *Applier) Complete(p *tracker.Placed) error {
	return a.run(func() error {
		if a.Tracker.Current() != p {
			return nil
		}
		if err := a.place(tracker.NewPlaced(p.Placement, a.cfg.Node, true)); err != nil {
			return err
		}
		if a.Tracker.Emptied {
			_, lost := a.Lost()
			a.cfg.Refilled(lost)
		}
		a.cfg.Ready()
		return nil
	})
}

// BeginLeave stops applying the writes of peers. It returns the placement and the last vector of the replica.
func (a *Applier) BeginLeave() (p *tracker.Placed, last causal.Vector, err error) {
	err = a.run(func() error {
		p = a.Tracker.Current()
		if !slices.Contains(p.Leaving, a.cfg.Node) || len(p.Heirs) == 0 {
			return &store.Error{Code: store.Invalid, Msg: "this replica is not to leave, or nobody stays"}
		}
		a.state.closed, last = true, a.state.vector.Clone()
		return nil
	})
	return p, last, err
}

// EndLeave ends an attempt of BeginLeave. The writes of peers are applied again, unless an attempt under the
// same placement has succeeded.
func (a *Applier) EndLeave(p *tracker.Placed, succeeded bool) error {
	return a.run(func() error {
		if a.Tracker.Current() == p {
			a.departed = a.departed || succeeded
			a.state.closed = a.departed
		}
		return nil
	})
}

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
func (a *Applier) loadHeld(emptied bool) error {
	row, found, err := a.disk.Get([]byte{rowHeld})
	if err != nil {
		return err
	}
	h := &heldWrites{vector: causal.Vector{}}
	if found {
		var pb logpb.Held
		if err := proto.Unmarshal(row, &pb); err != nil {
			return codec.Corrupt("what the replica held", err)
		}
		if h.vector, err = codec.VectorOf(pb.Vector); err != nil {
			return codec.Corrupt("what the replica held", err)
		}
		h.emptied = pb.Emptied
	}
	a.held.Store(h)
	if !emptied {
		return nil
	}
	h.emptied++
	return h.keep(a.disk)
}

func (h *heldWrites) keep(disk *engine.Space) error {
	row, err := proto.Marshal(&logpb.Held{Vector: codec.ProtoVector(h.vector), Emptied: h.emptied})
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
		have, _, err := a.Views.Peek()
		if err != nil || a.note(have) != nil {
			return // the engine has failed, which the applier reports
		}
	}
}

func (a *Applier) note(have causal.Vector) error {
	was := a.held.Load()
	if was.vector.Covers(have) {
		return nil
	}
	h := &heldWrites{was.vector.Clone(), was.emptied}
	h.vector.Join(have)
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
	if have, _, err := a.Views.Peek(); err == nil && a.Tracker.Current().Serves() {
		lost = h.vector.Beyond(have)
	}
	return h.emptied, lost
}

// OnceHeld reports whether a replica in memory has recorded a write of the actor, in any of its lives.
func (a *Applier) OnceHeld(actor causal.Actor) bool { return a.held.Load().vector[actor] > 0 }
