package state

import (
	"errors"
	"fmt"
	"slices"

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
	a.state.closed = !p.IsMember()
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
func (a *Applier) BeginLeave() (p *tracker.Placed, last *causal.History, err error) {
	err = a.run(func() error {
		p = a.Tracker.Current()
		if !slices.Contains(p.Leaving, a.cfg.Node) || len(p.Heirs) == 0 {
			return &store.Error{Code: store.Invalid, Msg: "this replica is not being removed, or no other replica would remain"}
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
