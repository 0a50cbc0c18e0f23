// Package ap implements a causal replication group. Every member accepts writes and serves reads on
// its own, and each answer is causally consistent.
//
// The model has five terms:
//
//   - An actor is one life of one replica: a random number drawn at every start. After
//     the process has ended, its actor is closed. One closure number then stands for
//     all actors that were closed up to it.
//   - A dot names a write: the actor that accepted it and that actor's count.
//   - The log of a replica holds the writes it has applied, in the order in which it
//     applied them. Each write comes after all writes that it depends on.
//   - The vector describes the contents of the log: for each actor, the number up to
//     which it has all writes. A session is described by a vector, too. A replica may
//     answer a session whose vector its own vector covers.
//   - Siblings are the values of a key that no applied write has superseded. The
//     conflict policies are ways to present them.
//
// A replica accepts a write by giving it the next dot and appending it to its log. Replicas then
// pull each other's logs. Each replica opens one stream to every other member and sends its vector.
// The other member answers with the missing writes in the order of its own log, whether it accepted
// them itself or received them. So a write arrives after its causes on every path (Petersen et al.,
// "Flexible Update Propagation for Weakly Consistent Replication", SOSP 1997).
//
// One goroutine, the applier, owns the state. It takes all queued writes, local and remote, applies
// them in one engine batch, and waits for the disk as the keyspace's durability demands. Then it
// publishes a new immutable view, and only then answers the callers. Readers use the published view
// and never wait for the applier. So nothing is read, acknowledged, counted or sent before it is as
// durable as promised.
//
// The pages of a scan share one view. A watch reads the log behind a cursor, as a peer does. A
// value with a TTL is removed by a delete in the log. It is never hidden by the clock.
//
// DESIGN.md in this directory gives the reasons.
package ap

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// queueLen and queueBytes limit the writes that wait for the applier. Beyond either, a write fails
// with Overloaded. A thousand small writes need only a few commits. A cp group holds as many bytes.
const (
	queueLen   = 1024
	queueBytes = 64 << 20
)

// cutsPerLog is the number of places at which the log can be cut. The log exceeds its limit by at
// most one part between two such places. Each place costs a vector.
const cutsPerLog = 64

// keepPart is the divisor for the part of the log that is kept even if every member holds it. A
// member may lose its last writes in a crash and ask for them again, and a new stream starts
// reading a little earlier than necessary.
const keepPart = 8

// Replica is this node's copy of one ap group. It implements [store.Replica].
type Replica struct {
	cfg   Config
	space *engine.Space
	marks *engine.Space // on disk; nil unless space is in memory
	actor atomic.Uint64 // see life
	state *state        // owned by Run's goroutine, the applier

	local  *groupcommit.Queue[*localWrite] // waiting for the applier
	remote chan *remoteBatch               // at most one for each stream
	task   chan *task                      // functions that the applier runs between commits

	awaited atomic.Int64 // writes whose callers also wait for other members

	views   *views
	pins    *engine.Pins[pinned] // views of scans between their pages
	acks    *acks
	settled settled // owned by the applier
	placed  atomic.Pointer[placed]
	fresh   *freshness
	lives   *actors
	clocks  *clocks
	heard   atomic.Pointer[time.Time] // when the last frame of any peer arrived
	running atomic.Bool

	emptied bool                       // this replica started without the writes it held in its last life
	held    atomic.Pointer[heldWrites] // nil unless space is in memory
	whole   chan struct{}              // closed once this replica counts in majorities

	departed bool // owned by the applier; set when Leave has succeeded

	stopped chan struct{} // closed when the applier has ended
}

var _ store.Replica = (*Replica)(nil)

// Open reads the state of the replica and draws its actor. The replica starts no goroutine and
// serves nothing before Run.
func Open(cfg Config) (*Replica, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	space := cfg.Engine.Space(cfg.Group, 'a')
	var marks *engine.Space
	if cfg.Durability == store.Memory {
		marks, space = space, cfg.Memory.Space(cfg.Group, 'a')
	}
	state, err := load(space, cfg.LogBytes/cutsPerLog, graceOf(cfg))
	if err != nil {
		return nil, fmt.Errorf("ap: open group %s: %w", cfg.Group, err)
	}
	state.prune = mutant.M17 && cfg.Policy == store.LWW || mutant.M13 && cfg.Policy == store.Siblings
	state.tie = mutant.M14 && cfg.Policy == store.LWW
	r := &Replica{
		cfg:     cfg,
		space:   space,
		lives:   newActors(state.lives),
		marks:   marks,
		state:   state,
		local:   newWriteQueue(),
		remote:  make(chan *remoteBatch),
		task:    make(chan *task),
		views:   newViews(),
		pins:    engine.NewPins[pinned](),
		acks:    newAcks(),
		clocks:  newClocks(cfg.Clock),
		stopped: make(chan struct{}),
		whole:   make(chan struct{}),
	}
	if err := r.loadMembers(); err != nil {
		return nil, fmt.Errorf("ap: open group %s: %w", cfg.Group, err)
	}
	return r, r.drawActor()
}

// currentActor returns the current actor of this replica.
func (r *Replica) currentActor() causal.Actor { return causal.Actor(r.actor.Load()) }

// drawActor gives the replica a new actor.
func (r *Replica) drawActor() error {
	a := newActor()
	if mutant.M12 && len(r.state.lives) > 0 {
		a = r.state.lives[0]
	}
	if err := r.state.storeActor(a); err != nil {
		return fmt.Errorf("ap: open group %s: %w", r.cfg.Group, err)
	}
	r.lives.noteOwn(r.currentActor())
	r.actor.Store(uint64(a))
	r.state.own = a
	return nil
}

// loadMembers completes Open with the stored placement of the group.
func (r *Replica) loadMembers() error {
	var placed *placed
	var err error
	opened := false
	if r.marks == nil {
		placed, err = loadPlaced(r.space, r.cfg.Node, r.cfg.Placement)
	} else {
		placed, opened, r.emptied, err = loadPlacedInMemory(r.space, r.marks, r.cfg.Node, r.cfg.Placement)
	}
	if err != nil {
		return err
	}
	if !opened {
		close(r.whole)
	}
	if r.marks != nil {
		h, err := loadHeld(r.marks, r.emptied)
		if err != nil {
			return err
		}
		r.held.Store(h)
	}
	r.settled, r.fresh = newSettled(placed.peers), newFreshness(placed)
	r.placed.Store(placed)
	r.state.closed = !placed.isMember()
	return nil
}

// newActor draws a random actor for a new life. It is never read from the disk. A replica that lost
// its last writes and continued to count under the old actor would give their dots to other writes,
// and its peers would drop those as known (riak_kv #679).
func newActor() causal.Actor {
	var b [8]byte
	for {
		_, _ = rand.Read(b[:]) // never fails
		if a := causal.Actor(binary.BigEndian.Uint64(b[:])); a != 0 && a < closedSum {
			return a
		}
	}
}

func (r *Replica) hasStopped() bool {
	select {
	case <-r.stopped:
		return true
	default:
		return false
	}
}

// Status returns the state of the replica. It is cheap and asks no other node.
func (r *Replica) Status() store.Status {
	p := r.placed.Load()
	s := store.Status{
		Group:   r.cfg.Group,
		Mode:    store.AP,
		Node:    r.cfg.Node,
		Role:    role,
		Members: slices.Clone(p.Members),
		Epoch:   p.Epoch,
	}
	if len(p.Joining) > 0 {
		s.NonVoters = slices.Clone(p.Joining)
	}
	v, _, err := r.views.latest()
	switch {
	case err != nil:
		s.Detail = "it has stopped"
	case v == nil:
		s.Detail = "it has not started"
	default:
		s.Ready, s.Detail = true, r.clocks.detail()
		if !p.serves() {
			s.Ready, s.Detail = false, r.catchingUp()
		}
		if h := r.held.Load(); h != nil {
			s.Emptied, s.Lost = h.emptied, r.countLost()
		}
		s.Vector, s.Revision, s.Backlog = v.text(), v.vector.Sum(), r.acks.backlog(v.vector)
		s.Actor = r.currentActor().String()
	}
	return s
}

// role is the role in Status. All replicas of a group have the same one, because there is no
// leader.
const role = "replica"

// fault returns an error with the names of this node and group.
func (r *Replica) fault(code store.Code, op, msg, try string) *store.Error {
	return &store.Error{Code: code, Op: op, Group: r.cfg.Group, Node: r.cfg.Node, Msg: msg, Try: try}
}

// annotate adds the operation, the node and the group to an error from a lower layer.
func (r *Replica) annotate(op string, err error) error {
	if err == nil {
		return nil
	}
	e := *store.AsError(err)
	e.Op, e.Group, e.Node = op, r.cfg.Group, r.cfg.Node
	return &e
}

// Figures are measurements of the replica that Status does not have.
type Figures struct {
	Actors int   // in the replica's vector
	Closed int   // actors that were closed, in total
	Queued int64 // bytes of writes that wait for the applier
	// Age is an upper bound for the age of the replica's state: the time since the member with the
	// oldest proof was asked for the writes that are now here. Proved is false until every member
	// has answered once.
	Age    time.Duration
	Proved bool
}

// Figures returns the current measurements. It is cheap, asks no other node, and never blocks.
func (r *Replica) Figures() Figures {
	f := Figures{Queued: r.local.Bytes()}
	vector, closures, _, err := r.views.seen()
	if err != nil || vector == nil {
		return f
	}
	f.Actors, f.Closed = len(vector), closures.Count()
	f.Age, f.Proved = r.fresh.age(time.Now(), vector)
	return f
}
