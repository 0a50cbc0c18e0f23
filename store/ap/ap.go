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
// DESIGN.md in this directory lists the parts, follows a write through them, and gives the reasons.
package ap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/replication"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// Replica is this node's copy of one ap group. It implements [contract.Replica].
type Replica struct {
	cfg     Config
	applier *state.Applier   // changes the state
	views   *state.Views     // of the state, for readers
	tracker *tracker.Tracker // knows the members
	peers   *replication.Endpoint
	present presenter
	pins    *engine.Pins[pinned] // views of scans between their pages
	watches *feed.Hub            // wakes the watches of the keys that were written
	learned chan struct{}        // gets a value when the replica has learned a closure
	running atomic.Bool
}

var _ contract.Replica = (*Replica)(nil)

// Open reads the state of the replica and draws its actor. The replica starts no goroutine and
// serves nothing before Run.
func Open(cfg Config) (*Replica, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	on := cfg.Events
	a, err := state.Open(state.Config{
		Node: cfg.Node, Group: cfg.Group, Placement: cfg.Placement, Policy: cfg.Policy, Durability: cfg.Durability,
		LogBytes: cfg.LogBytes, Engine: cfg.Engine, Memory: cfg.Memory, Recent: cfg.Recent, Rounds: cfg.Rounds, Clock: cfg.Clock, Tap: cfg.Tap,
		Ready: on.Ready, Committed: on.Committed, Emptied: on.Emptied, Refilled: on.Refilled,
		LogBudget: cfg.LogBudget, Gate: cfg.Gate,
	})
	if err != nil {
		return nil, fmt.Errorf("ap: open group %s: %w", cfg.Group, err)
	}
	r := &Replica{cfg: cfg, applier: a, views: a.Views, tracker: a.Tracker, learned: make(chan struct{}, 1)}
	r.pins = engine.NewPins[pinned](cfg.Engine.Committed)
	r.present = presenter{policy: cfg.Policy, now: a.Tracker.Clocks.Now, wall: cfg.Clock}
	r.watches = feed.NewHub(r.latestCursor, func(err error) error { return r.annotate("watch", err) })
	r.peers = replication.New(a, replication.Config{
		Node: cfg.Node, Policy: cfg.Policy, Clock: cfg.Clock, Tap: cfg.Tap, Rounds: cfg.Rounds, Show: r.present.shown,
		Dial:      func(ctx context.Context, to string) (replication.Stream, error) { return cfg.Peers.Stream(ctx, to) },
		Call:      func(ctx context.Context, to string, b []byte) ([]byte, error) { return cfg.Peers.Call(ctx, to, b) },
		Transfers: cfg.Transfers, Alive: cfg.Alive, Pace: cfg.Pace, Windows: cfg.WindowBudget,
		Connected: on.Connected, Disconnected: on.Disconnected, Sent: on.Sent, Installed: on.Installed, Refused: on.Refused,
	})
	return r, nil
}

// Run serves until ctx ends, and then returns nil. If the storage fails, it returns that error. It
// owns all goroutines of the replica except those of ServeStream, which end with it. When it
// returns, no view of the engine is open. It may be called once.
func (r *Replica) Run(ctx context.Context) error {
	if !r.running.CompareAndSwap(false, true) {
		return errors.New("ap: run: called twice")
	}
	if err := r.applier.Run(ctx, r.peers.Run, r.awaitComplete, r.keepPins, r.refill, r.compactCounters); err != nil {
		return fmt.Errorf("ap: group %s: %w", r.cfg.Group, err)
	}
	return nil
}

// ServeStream sends the log of this replica to the member that has opened the stream, until the
// stream fails, ctx ends, the peer is silent for too long, or the replica stops. It always returns
// an error, with the reason.
//
// It may return while a Send or a Recv of s still blocks. The caller must then end the stream, so
// that both return. A gRPC handler does that by returning.
func (r *Replica) ServeStream(ctx context.Context, from string, s Stream) error {
	number := r.tracker.Acks.OpenStream()
	if err := r.admit(ctx, "stream", from); err != nil {
		return err
	}
	return fmt.Errorf("ap: stream for %s: %w", from, r.peers.ServeStream(ctx, from, number, s))
}

// ServeCall answers a question of another member.
func (r *Replica) ServeCall(ctx context.Context, from string, payload []byte) ([]byte, error) {
	if err := r.admit(ctx, "peer", from); err != nil {
		return nil, err
	}
	answer, err := r.peers.ServeCall(ctx, from, payload)
	return answer, r.annotate("peer", err)
}

// admit refuses a node that is not a peer, and otherwise waits until Run has begun.
func (r *Replica) admit(ctx context.Context, op, from string) error {
	if !r.tracker.Current().IsPeer(from) {
		return r.fault(store.Denied, op, fmt.Sprintf("%q is not another member of the group", from), "")
	}
	_, err := r.await(ctx, op, codec.Need{})
	return err
}

// Size returns the bytes of the current keys and values with their causal metadata. It may be too low for a while
// after a start.
func (r *Replica) Size() uint64 { return r.applier.Size() }

// Status returns the state of the replica. It is cheap and asks no other node.
func (r *Replica) Status() contract.Status {
	p := r.tracker.Current()
	s := contract.Status{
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
	v, _, err := r.views.Latest()
	switch {
	case err != nil:
		s.Detail = "it has stopped"
	case v == nil:
		s.Detail = "it has not started"
	default:
		s.Ready, s.Detail = true, r.tracker.Clocks.Detail()
		if !p.Serves() {
			s.Ready, s.Detail = false, r.tracker.CatchingUp()
		}
		s.Emptied, s.Lost = r.applier.Lost()
		s.Vector, s.Revision, s.Backlog = v.Text(), v.Vector.Sum(), r.tracker.Acks.Backlog(v.Vector)
		s.Actor = r.tracker.Actors.Own().String()
	}
	return s
}

// Origins tells where the writes in a vector come from after restarts. It is meant for display.
type Origins struct {
	// Earlier has the last few actors of this replica before the current one, oldest first.
	Earlier []string
	// ClosureVector is the vector for which "closed:N" stands if N is Closure. It has the newest closed actors, and
	// abbreviates older ones in the same way. Closure is 0 if there is nothing to report.
	Closure       uint64
	ClosureVector string
}

// Origins.ClosureVector lists whole closures until it has leastListed actors. With more than mostListed, it is omitted.
const leastListed, mostListed = 16, 64

// Origins returns the replica's earlier actors and the writes of the newest closed actors.
func (r *Replica) Origins() Origins {
	var o Origins
	for _, actor := range r.applier.EarlierActors() {
		o.Earlier = append(o.Earlier, actor.String())
	}
	have, _, _ := r.views.Peek() // empty unless the replica runs
	closures := have.Base()
	older := closures.Before(leastListed)
	if older.Sum() == 0 {
		older = nil
	}
	if listed := causal.NewHistory(closures, nil).Since(older); len(listed) <= mostListed {
		o.Closure = closures.Number()
		o.ClosureVector = codec.Need{Closed: older.Number(), Vector: listed}.Text()
	}
	return o
}

// Behind reports whether the replica is more than a few seconds behind a member that it reaches. Members without a
// stream count as unreachable a few seconds after since.
func (r *Replica) Behind(since time.Time) bool {
	if mutant.M12 {
		return false // peers send no writes of the reused actor, so the node would never be ready
	}
	have, _, _ := r.views.Peek() // empty unless the replica runs
	return r.tracker.Lag.Behind(r.tracker.Current(), have, since)
}

// Progress advances when writes are committed here, or are arriving here or at another member.
func (r *Replica) Progress() *stall.Progress { return &r.tracker.Progress }

// Stalled returns, for each reachable member, how long the replica has received nothing of the writes that it lacks and
// that member has. It is 0 during the merge of a large snapshot.
func (r *Replica) Stalled() map[string]time.Duration {
	have, _, _ := r.views.Peek() // empty unless the replica runs
	return r.tracker.Lag.Stalled(r.tracker.Current(), have)
}

// Disconnected returns, for each member that is alive by Config.Alive but to which no stream opens, how long it has been
// silent. Its writes may still arrive through other members.
func (r *Replica) Disconnected() map[string]time.Duration {
	return r.tracker.Lag.Disconnections(r.tracker.Current())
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
	e := storeerr.Copy(err)
	e.Op, e.Group, e.Node = op, r.cfg.Group, r.cfg.Node
	return e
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
	// Open is the number of actors in the vector whose end is not certain. Tokens name Listed of them.
	Open, Listed int
}

// Figures returns the current measurements. It is cheap, asks no other node, and never blocks.
func (r *Replica) Figures() Figures {
	f := Figures{Queued: r.applier.Queued()}
	vector, closures, _, err := r.views.Seen()
	if err != nil || vector == nil {
		return f
	}
	base := vector.Base().Totals()
	f.Listed = len(vector.Open())
	f.Actors, f.Open, f.Closed = f.Listed+base.Writers, f.Listed+base.Pending, closures.Totals().Closed
	f.Age, f.Proved = r.tracker.Fresh.Age(time.Now(), vector)
	return f
}
