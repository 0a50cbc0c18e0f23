package ap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// Placement is the set of nodes that hold a group, as of an epoch. A larger epoch is newer.
//
// From one epoch to the next, at most one member starts or stops counting in majorities, unless
// members are removed as lost. So any two majorities of consecutive epochs have a common member.
type Placement struct {
	Epoch   uint64
	Members []string // all nodes that may have a replica
	Joining []string // members that catch up, and neither serve nor count yet
	Leaving []string // members that accept no more writes, but count until they are removed
}

func (p Placement) clone() Placement {
	sorted := func(names []string) []string { return slices.Sorted(slices.Values(names)) }
	return Placement{p.Epoch, sorted(p.Members), sorted(p.Joining), sorted(p.Leaving)}
}

// placed is a placement that this replica has confirmed. It is immutable.
type placed struct {
	Placement
	node     string
	complete bool          // this replica has caught up since it joined
	next     chan struct{} // closed when a newer placement is in force

	peers   []string // the other members
	counted []string // members that may hold acknowledged writes which no other member has
	others  []string // counted without this replica
	heirs   []string // the other members that do not leave
}

func newPlaced(p Placement, node string, complete bool) *placed {
	p = p.clone()
	own, counted := []string{node}, without(p.Members, p.Joining)
	return &placed{
		Placement: p, node: node, complete: complete && !slices.Contains(p.Joining, node), next: make(chan struct{}),
		peers: without(p.Members, own), counted: counted, others: without(counted, own), heirs: without(without(p.Members, p.Leaving), own),
	}
}

func (p *placed) isMember() bool { return slices.Contains(p.Members, p.node) }

func (p *placed) isPeer(name string) bool {
	return name != p.node && slices.Contains(p.Members, name)
}

// serves reports whether this replica may serve reads.
func (p *placed) serves() bool { return p.complete && p.isMember() }

// takes reports whether this replica may accept writes. A leaving replica accepts them until all
// joining members have caught up, because in a group of one no other member could.
func (p *placed) takes() bool {
	leaves := slices.Contains(p.Leaving, p.node) && len(p.heirs) > 0 && len(without(p.Joining, p.Leaving)) == 0
	return p.serves() && (mutant.M39 || !leaves)
}

func without(list, out []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return slices.Contains(out, name) })
}

// keep stores the placement durably. A placement that was confirmed to a peer must survive a crash.
func (p *placed) keep(space *engine.Space) error {
	row, err := proto.Marshal(&logpb.Placement{Epoch: p.Epoch, Members: p.Members, Joining: p.Joining, Leaving: p.Leaving, Complete: p.complete})
	if err != nil {
		return fmt.Errorf("encode a placement: %w", err)
	}
	b := space.Batch()
	b.Set([]byte{rowPlacement}, row)
	return b.Commit(true)
}

// loadPlaced returns the newer of the stored placement and the one from the configuration. A
// replica without a stored placement founds the group, and is complete unless it is joining.
func loadPlaced(space *engine.Space, node string, told Placement) (*placed, error) {
	had, err := readPlaced(space)
	if err != nil {
		return nil, err
	}
	p := newerPlaced(had, node, told)
	if had != nil && p.Epoch == had.Epoch || p.Epoch == 0 {
		return p, nil // unchanged, or the first placement of the group
	}
	return p, p.keep(space)
}

// loadPlacedInMemory is loadPlaced for a replica in memory. marks is its space on disk. opened
// reports whether the replica has existed before. emptied reports whether it has lost its state in
// memory since.
func loadPlacedInMemory(space, marks *engine.Space, node string, told Placement) (p *placed, opened, emptied bool, err error) {
	inMemory, err := readPlaced(space)
	if err != nil {
		return nil, false, false, err
	}
	had, err := readPlaced(marks)
	if err != nil {
		return nil, false, false, err
	}
	opened, emptied = had != nil, had != nil && inMemory == nil
	if opened {
		had.Complete = inMemory.GetComplete()
	}
	p = newerPlaced(had, node, told)
	return p, opened, emptied, errors.Join(p.keep(marks), p.keep(space))
}

// readPlaced returns the stored placement, or nil if there is none.
func readPlaced(space *engine.Space) (*logpb.Placement, error) {
	row, found, err := space.Get([]byte{rowPlacement})
	if err != nil || !found {
		return nil, err
	}
	had := new(logpb.Placement)
	if err := proto.Unmarshal(row, had); err != nil {
		return nil, corrupt("the placement", err)
	}
	return had, nil
}

// newerPlaced returns the newer of the stored placement, which may be nil, and the one from the
// configuration.
func newerPlaced(had *logpb.Placement, node string, told Placement) *placed {
	switch {
	case had == nil:
		return newPlaced(told, node, true)
	case had.Epoch < told.Epoch:
		return newPlaced(told, node, had.Complete)
	}
	return newPlaced(Placement{had.Epoch, had.Members, had.Joining, had.Leaving}, node, had.Complete)
}

// Adopt puts a newer placement in force, and returns when it is durable. It ignores a placement
// that is not newer.
func (r *Replica) Adopt(p Placement) error {
	if p.Epoch <= r.placed.Load().Epoch {
		return nil
	}
	return r.run(func() error {
		if p.Epoch <= r.placed.Load().Epoch {
			return nil
		}
		return r.place(newPlaced(p, r.cfg.Node, r.placed.Load().complete))
	})
}

// place puts a placement in force. It runs on the applier, so that no write is accepted or applied
// while the old and the new placement are mixed.
func (r *Replica) place(p *placed) error {
	if r.marks != nil {
		if err := p.keep(r.marks); err != nil {
			return storageError{err}
		}
	}
	if err := p.keep(r.space); err != nil {
		return storageError{err}
	}
	// The actor of a node that was no member may have been closed, so a node that joins again needs
	// a new one.
	comes := slices.Contains(p.Joining, p.node) && !slices.Contains(r.placed.Load().Joining, p.node)
	if comes {
		if err := r.drawActor(); err != nil {
			return storageError{err}
		}
	}
	r.state.closed, r.departed = !p.isMember(), false
	r.settled = newSettled(p.peers)
	r.acks.place(p)
	r.fresh.place(p)
	r.clocks.place(p)
	close(r.placed.Swap(p).next)
	return nil
}

// CatchUp waits until a joining replica has everything that some serving member held when that
// member had confirmed the current placement. That includes the member's closures. Without them,
// the answers of this replica would name every actor that ever existed.
func (r *Replica) CatchUp(ctx context.Context) error {
	_, err := r.caughtUp(ctx, r.placed.Load())
	return err
}

// caughtUp waits like CatchUp. It returns false if a newer placement came first.
func (r *Replica) caughtUp(ctx context.Context, p *placed) (bool, error) {
	for {
		have, closures, changed, err := r.views.seen()
		if err != nil {
			return false, r.annotate("join", err)
		}
		done, heard := r.fresh.caughtUp(p, have, closures.Number())
		if done || r.emptied && slices.Contains(p.counted, p.node) && r.fresh.isLastState(p, have) {
			return true, nil
		}
		select {
		case <-heard:
		case <-changed:
		case <-p.next:
			return false, nil
		case <-ctx.Done():
			return false, r.annotate("join", store.Expired(ctx, "a member to catch up from"))
		}
	}
}

// awaitComplete makes this replica complete whenever it is a counting member that is not complete
// yet. For that, it must hold what another member held after confirming the epoch in which this
// replica counts. From then on, a reader that uses an answer of that member as a proof of freshness
// also knows that it must ask this replica.
func (r *Replica) awaitComplete(ctx context.Context) {
	for {
		p := r.placed.Load()
		if p.complete || slices.Contains(p.Joining, r.cfg.Node) {
			select {
			case <-p.next:
			case <-ctx.Done():
				return
			}
			continue
		}
		done, err := r.caughtUp(ctx, p)
		if err != nil {
			return
		}
		if done && r.run(func() error { return r.complete(p) }) != nil {
			return
		}
	}
}

func (r *Replica) complete(p *placed) error {
	if r.placed.Load() != p {
		return nil
	}
	if err := r.place(newPlaced(p.Placement, r.cfg.Node, true)); err != nil {
		return err
	}
	if r.emptied {
		r.cfg.Events.Refilled(r.countLost())
	}
	r.cfg.Events.Ready()
	return nil
}

// Leave returns when all members that stay serve and durably hold everything that this replica
// holds. This replica must be leaving. It applies no more writes of peers then, so that it cannot
// acknowledge a write that would be lost with it. If ctx ends first, it continues as before.
func (r *Replica) Leave(ctx context.Context) error {
	if mutant.M39 {
		return nil
	}
	p := r.placed.Load()
	last, _, err := r.views.peek()
	if err == nil {
		err = r.awaitSuccessors(ctx, p)
	}
	if err == nil {
		err = r.awaitInherited(ctx, p, last) // wait for most writes first, while this replica still applies new ones
	}
	if err != nil {
		return r.annotate("leave", err)
	}
	err = r.run(func() error {
		p = r.placed.Load()
		if !slices.Contains(p.Leaving, p.node) || len(p.heirs) == 0 {
			return r.fault(store.Invalid, "leave", "this replica is not to leave, or nobody stays", "")
		}
		r.state.closed, last = true, r.state.vector.Clone()
		return nil
	})
	if err != nil {
		return err
	}
	err = r.awaitInherited(ctx, p, last)
	return cmp.Or(err, r.run(func() error {
		if r.placed.Load() == p {
			r.departed = r.departed || err == nil
			r.state.closed = r.departed
		}
		return nil
	}))
}

// awaitSuccessors waits until the members that stay serve. A new member needs the answer of a serving
// member to become complete, and this replica may be the last one that serves.
func (r *Replica) awaitSuccessors(ctx context.Context, p *placed) error {
	for {
		all, heard := r.fresh.serving(p.heirs)
		if all {
			return nil
		}
		select {
		case <-heard:
		case <-p.next:
			return r.fault(store.Unavailable, "leave", "the group's members changed at the same moment", "again")
		case <-r.stopped:
			return errStopped
		case <-ctx.Done():
			return store.Expired(ctx, "the members that stay to serve")
		}
	}
}

// awaitInherited waits until the members that stay hold all writes in the vector.
func (r *Replica) awaitInherited(ctx context.Context, p *placed, last causal.Vector) error {
	for {
		changed := r.acks.nextChange()
		if r.acks.includeAll(p.heirs, last) {
			return nil
		}
		select {
		case <-changed:
		case <-p.next:
			return r.fault(store.Unavailable, "leave", "the group's members changed at the same moment", "again")
		case <-r.stopped:
			return r.annotate("leave", errStopped)
		case <-ctx.Done():
			return r.annotate("leave", store.Expired(ctx, "the other members to hold all that this one holds"))
		}
	}
}

// checkServing returns an error if this replica does not serve.
func (r *Replica) checkServing(op string) error {
	if r.placed.Load().serves() {
		return nil
	}
	return r.fault(store.Unavailable, op, r.catchingUp(), "another replica")
}

// catchingUp returns the reason why this replica does not serve.
func (r *Replica) catchingUp() string {
	if r.emptied {
		return emptiedText
	}
	return catchingUp
}

const catchingUp = "this replica has not caught up since it joined"
