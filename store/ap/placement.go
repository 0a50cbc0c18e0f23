package ap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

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

// sortedPlacement returns a copy of p with sorted lists.
func sortedPlacement(p Placement) Placement {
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
	p = sortedPlacement(p)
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

// keepPlaced stores the placement durably. A placement that was confirmed to a peer must survive a crash.
func keepPlaced(space *engine.Space, p *placed) error {
	row, err := proto.Marshal(&logpb.Placement{Epoch: p.Epoch, Members: p.Members, Joining: p.Joining, Leaving: p.Leaving, Complete: p.complete})
	if err != nil {
		return fmt.Errorf("encode a placement: %w", err)
	}
	return setSynced(space, []byte{rowPlacement}, row)
}

// setSynced writes one row in a batch of its own, and waits for the disk.
func setSynced(space *engine.Space, key, row []byte) error {
	b := space.Batch()
	b.Set(key, row)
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
	return p, keepPlaced(space, p)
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
	return p, opened, emptied, errors.Join(keepPlaced(marks, p), keepPlaced(space, p))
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
	return newPlaced(Placement{Epoch: had.Epoch, Members: had.Members, Joining: had.Joining, Leaving: had.Leaving}, node, had.Complete)
}

// Adopt puts a newer placement in force, and returns when it is durable. It ignores a placement
// that is not newer.
func (a *applier) Adopt(p Placement) error {
	if p.Epoch <= a.tracker.current().Epoch {
		return nil
	}
	return a.run(func() error {
		if p.Epoch <= a.tracker.current().Epoch {
			return nil
		}
		return a.place(newPlaced(p, a.cfg.Node, a.tracker.current().complete))
	})
}

// place puts a placement in force. It runs on the applier, so that no write is accepted or applied
// while the old and the new placement are mixed.
func (a *applier) place(p *placed) error {
	if a.marks != nil {
		if err := keepPlaced(a.marks, p); err != nil {
			return storageError{err}
		}
	}
	if err := keepPlaced(a.space, p); err != nil {
		return storageError{err}
	}
	// The actor of a node that was no member may have been closed, so a node that joins again needs
	// a new one.
	comes := slices.Contains(p.Joining, a.cfg.Node) && !slices.Contains(a.tracker.current().Joining, a.cfg.Node)
	if comes {
		if err := a.drawActor(); err != nil {
			return storageError{err}
		}
	}
	a.state.closed, a.departed = !p.isMember(), false
	a.settled = newSettled(p.peers)
	a.tracker.place(p)
	return nil
}

// CatchUp waits until a joining replica has everything that some serving member held when that
// member had confirmed the current placement. That includes the member's closures. Without them,
// the answers of this replica would name every actor that ever existed.
func (r *Replica) CatchUp(ctx context.Context) error {
	_, err := r.caughtUp(ctx, r.tracker.current())
	return err
}

// caughtUp waits like CatchUp. It returns false if a newer placement came first.
func (r *Replica) caughtUp(ctx context.Context, p *placed) (bool, error) {
	for {
		have, closures, changed, err := r.views.seen()
		if err != nil {
			return false, r.annotate("join", err)
		}
		done, heard := r.tracker.fresh.caughtUp(p, have, closures.Number())
		if done || r.tracker.emptied && slices.Contains(p.counted, r.cfg.Node) && r.tracker.fresh.isLastState(p, have) {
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
		p := r.tracker.current()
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
		if done && r.applier.complete(p) != nil {
			return
		}
	}
}

// complete records that the replica has caught up under p. It does nothing if p is no longer in force.
func (a *applier) complete(p *placed) error {
	return a.run(func() error {
		if a.tracker.current() != p {
			return nil
		}
		if err := a.place(newPlaced(p.Placement, a.cfg.Node, true)); err != nil {
			return err
		}
		if a.tracker.emptied {
			_, lost := a.countLost()
			a.cfg.Refilled(lost)
		}
		a.cfg.Ready()
		return nil
	})
}

// Leave returns when all members that stay serve and durably hold everything that this replica
// holds. This replica must be leaving. It applies no more writes of peers then, so that it cannot
// acknowledge a write that would be lost with it. If ctx ends first, it continues as before.
func (r *Replica) Leave(ctx context.Context) error {
	if mutant.M39 {
		return nil
	}
	p := r.tracker.current()
	last, _, err := r.views.peek()
	if err == nil {
		// A new member needs the answer of a serving member to become complete, and this replica may be
		// the last one that serves.
		err = r.awaitHeirs(ctx, p, "the members that stay to serve", func() (bool, <-chan struct{}) { return r.tracker.fresh.serving(p.heirs) })
	}
	if err == nil {
		err = r.awaitInherited(ctx, p, last) // wait for most writes first, while this replica still applies new ones
	}
	if err == nil {
		p, last, err = r.applier.BeginLeave()
	}
	if err == nil {
		err = r.awaitInherited(ctx, p, last)
		err = cmp.Or(err, r.applier.EndLeave(p, err == nil))
	}
	return r.annotate("leave", err)
}

// BeginLeave stops applying the writes of peers. It returns the placement and the last vector of the replica.
func (a *applier) BeginLeave() (p *placed, last causal.Vector, err error) {
	err = a.run(func() error {
		p = a.tracker.current()
		if !slices.Contains(p.Leaving, a.cfg.Node) || len(p.heirs) == 0 {
			return &store.Error{Code: store.Invalid, Msg: "this replica is not to leave, or nobody stays"}
		}
		a.state.closed, last = true, a.state.vector.Clone()
		return nil
	})
	return p, last, err
}

// EndLeave ends an attempt of BeginLeave. The writes of peers are applied again, unless an attempt under the
// same placement has succeeded.
func (a *applier) EndLeave(p *placed, succeeded bool) error {
	return a.run(func() error {
		if a.tracker.current() == p {
			a.departed = a.departed || succeeded
			a.state.closed = a.departed
		}
		return nil
	})
}

// awaitHeirs waits until check is true of the members that stay. It calls check again when the channel from
// check is closed. what names the condition in the error at the deadline.
func (r *Replica) awaitHeirs(ctx context.Context, p *placed, what string, check func() (bool, <-chan struct{})) error {
	for {
		done, changed := check()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-p.next:
			return &store.Error{Code: store.Unavailable, Msg: "the group's members changed at the same moment", Try: "again"}
		case <-r.applier.Stopped():
			return errStopped
		case <-ctx.Done():
			return store.Expired(ctx, what)
		}
	}
}

// awaitInherited waits until the members that stay hold all writes in the vector.
func (r *Replica) awaitInherited(ctx context.Context, p *placed, last causal.Vector) error {
	return r.awaitHeirs(ctx, p, "the other members to hold all that this one holds", func() (bool, <-chan struct{}) {
		changed := r.tracker.acks.nextChange()
		return r.tracker.acks.includeAll(p.heirs, last), changed
	})
}

// tracker holds what a replica knows about the members of its group. It is safe for concurrent use.
type tracker struct {
	acks    *acks
	fresh   *freshness
	clocks  *clocks
	actors  *actors
	emptied bool // this replica started without the writes that it held in its last life

	placed atomic.Pointer[placed]
	whole  chan struct{}             // closed once this replica counts in majorities
	heard  atomic.Pointer[time.Time] // when the last frame of any peer arrived
}

// newTracker returns a tracker that has heard of no peer. earlier are the actors of this replica's earlier lives.
func newTracker(p *placed, clock func() time.Time, earlier []causal.Actor, emptied bool) *tracker {
	t := &tracker{acks: newAcks(), fresh: newFreshness(p), clocks: newClocks(clock), actors: newActors(earlier), emptied: emptied, whole: make(chan struct{})}
	t.placed.Store(p)
	return t
}

// current returns the placement that is in force.
func (t *tracker) current() *placed { return t.placed.Load() }

// place puts a placement in force, and forgets the nodes that are no longer members.
func (t *tracker) place(p *placed) {
	t.acks.place(p)
	t.fresh.place(p)
	t.clocks.place(p)
	close(t.placed.Swap(p).next)
}

// checkServing returns Unavailable if this replica does not serve.
func (t *tracker) checkServing() error {
	if t.current().serves() {
		return nil
	}
	return &store.Error{Code: store.Unavailable, Msg: t.catchingUp(), Try: "another replica"}
}

// catchingUp returns the reason why this replica does not serve.
func (t *tracker) catchingUp() string {
	if t.emptied {
		return "this replica is in memory, was emptied by a restart and has not been filled again"
	}
	return "this replica has not caught up since it joined"
}

// markWhole makes this replica count in majorities. It may be called once.
func (t *tracker) markWhole() { close(t.whole) }

// Whole returns a channel that is closed once this replica counts in majorities.
func (t *tracker) Whole() <-chan struct{} { return t.whole }

// countsInMajority reports whether this replica counts in majorities.
func (t *tracker) countsInMajority() bool {
	select {
	case <-t.whole:
		return true
	default:
		return false
	}
}

// noteFrame records that a frame of a peer has arrived.
func (t *tracker) noteFrame(at time.Time) { t.heard.Store(&at) }

// isolatedFor reports whether this replica has peers, and has received nothing from them for longer than d.
func (t *tracker) isolatedFor(d time.Duration) bool {
	heard := t.heard.Load()
	return len(t.current().peers) > 0 && (heard == nil || time.Since(*heard) > d)
}

// Adopt puts a newer placement in force, and returns when it is durable. It ignores a placement
// that is not newer.
func (r *Replica) Adopt(p Placement) error { return r.applier.Adopt(p) }
