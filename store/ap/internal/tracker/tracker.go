// Package tracker holds what a replica of an ap group knows about the members: the placement ([Placed]), the
// writes that each peer has acknowledged ([Acks]), how fresh its answers prove the replica to be ([Freshness]),
// how far the replica is behind it ([Lag]), its clock ([Clocks]) and its actors ([Actors]).
//
// The streams record what they hear, the applier changes the placement, and reads and writes wait for both.
// The package starts no goroutine, and uses no disk and no network.
package tracker

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// Placement is the set of nodes that hold a group. Epoch is its number, and a larger one is newer.
type Placement struct {
	Epoch   uint64
	Members []string // all nodes that may have a replica
	Joining []string // members that catch up, and neither serve nor count yet
	Leaving []string // members that accept no more writes, but count until they are removed
}

// Sorted returns a copy of p with sorted lists.
func Sorted(p Placement) Placement {
	sorted := func(names []string) []string { return slices.Sorted(slices.Values(names)) }
	return Placement{p.Epoch, sorted(p.Members), sorted(p.Joining), sorted(p.Leaving)}
}

// Placed is a placement that this replica has confirmed. It is immutable.
type Placed struct {
	Placement
	node     string
	Complete bool          // this replica has caught up since it joined
	Replaced chan struct{} // closed when a newer placement is in force

	Peers   []string // the other members
	Counted []string // members that may hold acknowledged writes which no other member has
	Others  []string // counted without this replica
	Heirs   []string // the other members that do not leave
}

// NewPlaced returns the placement as the node sees it. A joining node is never complete.
func NewPlaced(p Placement, node string, complete bool) *Placed {
	p = Sorted(p)
	own, counted := []string{node}, shard.Without(p.Members, p.Joining)
	return &Placed{
		Placement: p, node: node, Complete: complete && !slices.Contains(p.Joining, node), Replaced: make(chan struct{}),
		Peers: shard.Without(p.Members, own), Counted: counted, Others: shard.Without(counted, own),
		Heirs: shard.Without(shard.Without(p.Members, p.Leaving), own),
	}
}

// IsMember reports whether this replica is a member.
func (p *Placed) IsMember() bool { return slices.Contains(p.Members, p.node) }

// IsPeer reports whether a node is another member.
func (p *Placed) IsPeer(name string) bool {
	return name != p.node && slices.Contains(p.Members, name)
}

// Serves reports whether this replica may serve reads.
func (p *Placed) Serves() bool { return p.Complete && p.IsMember() }

// TakesWrites reports whether this replica may accept writes. A leaving replica accepts them until all
// joining members have caught up, because in a group of one no other member could.
func (p *Placed) TakesWrites() bool {
	leaves := slices.Contains(p.Leaving, p.node) && len(p.Heirs) > 0 && len(shard.Without(p.Joining, p.Leaving)) == 0
	return p.Serves() && (mutant.M39 || !leaves)
}

// ErrStranger ends the stream of a node that is no longer a member.
var ErrStranger = errors.New("the peer is not a member of the group any more")

// Tracker holds what a replica knows about the members of its group. It is safe for concurrent use.
type Tracker struct {
	// Progress advances when writes are committed here, or are arriving here or at a peer.
	Progress stall.Progress

	Acks    *Acks
	Fresh   *Freshness
	Lag     *Lag
	Clocks  *Clocks
	Actors  *Actors
	Emptied bool // this replica started without the writes that it held in its last life

	placed atomic.Pointer[Placed]
	whole  chan struct{}             // closed once this replica counts in majorities
	heard  atomic.Pointer[time.Time] // when the last frame of any peer arrived
}

// New returns a tracker that has heard of no peer. earlier are the actors of this replica's earlier lives.
func New(p *Placed, clock func() time.Time, earlier []causal.Actor, emptied bool) *Tracker {
	t := &Tracker{Acks: newAcks(), Fresh: newFreshness(p), Clocks: newClocks(clock), Actors: newActors(earlier), Emptied: emptied, whole: make(chan struct{})}
	t.Lag = &Lag{peers: map[string]*peerLag{}}
	t.placed.Store(p)
	return t
}

// Current returns the placement that is in force.
func (t *Tracker) Current() *Placed { return t.placed.Load() }

// Place puts a placement in force, and forgets the nodes that are no longer members.
func (t *Tracker) Place(p *Placed) {
	t.Acks.place(p)
	t.Fresh.place(p)
	t.Clocks.place(p)
	close(t.placed.Swap(p).Replaced)
}

// CheckServing returns Unavailable if this replica does not serve.
func (t *Tracker) CheckServing() error {
	if t.Current().Serves() {
		return nil
	}
	return &store.Error{Code: store.Unavailable, Msg: t.CatchingUp(), Try: "another replica"}
}

// CatchingUp returns the reason why this replica does not serve.
func (t *Tracker) CatchingUp() string {
	if t.Emptied {
		return "this replica is in memory, was emptied by a restart and has not been filled again"
	}
	return "this replica has not caught up since it joined"
}

// SetWhole makes this replica count in majorities. It may be called once.
func (t *Tracker) SetWhole() { close(t.whole) }

// Whole returns a channel that is closed once this replica counts in majorities.
func (t *Tracker) Whole() <-chan struct{} { return t.whole }

// CountsInMajority reports whether this replica counts in majorities.
func (t *Tracker) CountsInMajority() bool { return wake.Closed(t.whole) }

// NoteFrame records that a frame of a peer has arrived.
func (t *Tracker) NoteFrame(at time.Time) { t.heard.Store(&at) }

// IsolatedFor reports whether this replica has peers, and has received nothing from them for longer than d.
func (t *Tracker) IsolatedFor(d time.Duration) bool {
	heard := t.heard.Load()
	return len(t.Current().Peers) > 0 && (heard == nil || time.Since(*heard) > d)
}

// NotWholeText is the reason why a replica does not count in majorities.
const NotWholeText = "this replica is in memory and was emptied by a restart; it does not count in a majority before it has heard more members"
