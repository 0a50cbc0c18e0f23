// Package replicas runs the replicas that a node hosts. A [Host] opens and closes them as the catalog
// places groups on the node, opens one again after it has failed, and deletes the data of groups that
// have left. It does not change the members of a group: package placement does.
package replicas

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
	"github.com/dialkv/dialkv/store/cp"
)

// Config configures a Host.
type Config struct {
	Node string
	// Founder is set on the node that has started the cluster. It is the first member of the catalog's group.
	Founder bool
	Engine  *engine.Engine
	Version *clusterversion.Local
	Mux     *cp.Mux
	Pool    *rpc.Pool

	OpenLog    func(store.GroupID) cp.LogFactory
	Timing     cp.Timing
	Compaction cp.Compaction
	MemTable   uint64           // bytes, of the engine in memory
	Recent     *recent.Budget   // for the indexes and caches of keys; may be nil
	CausalLog  uint64           // bytes, of the log of an ap group
	MemoryLogs *ap.LogBudget    // for all groups with durability memory; may be nil
	Windows    *ap.WindowBudget // for the streams of all ap groups; may be nil
	Clock      func() time.Time // the wall clock

	// Manage runs beside each open replica, except that of the catalog, until ctx ends.
	Manage func(ctx context.Context, id store.GroupID, r Replica)
	// Gate returns which writes the ap replicas of a keyspace accept now.
	Gate func(keyspace uint64) logpb.Gate
	// Alive reports whether gossip lists a node.
	Alive func(node string) bool
	// Changed is called when a replica was opened, has become ready, or has another leader.
	Changed  func()
	Counters *Counters
	Tap      *tap.Tap // may be nil
	Logger   *slog.Logger
}

// Host runs the replicas of one node. Reconcile, Sweep and StopAll must not be called concurrently;
// the other methods may be.
type Host struct {
	cfg    Config
	system *cp.Replica // of the catalog's group
	stored datadir.Groups
	memory memory
	fatal  *stage.FirstError
	rounds groupcommit.Rounds // of the ap groups, which must not wait for the network as those of cp do

	space *space
	// current is set by Sweep. Until then the copy of the catalog may be from before the start of the node.
	current atomic.Bool

	mu   sync.Mutex
	open map[store.GroupID]*group
}

// group is a replica that this node keeps open.
type group struct {
	id       store.GroupID
	keyspace shard.Keyspace // as it was when the group was placed here
	stage    *stage.Stage
	pacer    *pacer
	guard    *copyGuard

	generation uint64      // of its data
	recovering atomic.Bool // it must not serve clients yet

	running atomic.Pointer[Replica] // nil while it is not open
	failed  atomic.Pointer[error]   // why not
}

// replica returns the open replica, if there is one.
func (g *group) replica() (Replica, bool) {
	if r := g.running.Load(); r != nil {
		return *r, true
	}
	return nil, false
}

var errNotYet = errors.New("it is about to be opened")

// Open opens the replica of the catalog's group. The caller must run it, because only its Run closes it.
func Open(cfg Config) (h *Host, err error) {
	h = &Host{cfg: cfg, stored: datadir.OpenGroups(cfg.Engine), memory: newMemory(), fatal: stage.NewFirstError(), open: make(map[store.GroupID]*group)}
	h.space = &space{engine: cfg.Engine}
	var founders []string
	if cfg.Founder {
		founders = []string{cfg.Node}
	}
	h.system, err = h.openCP(contract.CatalogGroup, founders, 0, nil)
	return h, err
}

// Fatal gets an error of a replica that must end the node: cp.ErrStuck if the replica cannot be stopped, in
// which case the node cannot be stopped either, or Corrupt if it cannot be opened because it has lost data.
func (h *Host) Fatal() *stage.FirstError { return h.fatal }

// Reconcile makes the open replicas those that the catalog places here. One that is
// placed here no more is closed and its data is dropped: its keyspace is gone, its
// group's configuration has gone on without it, or its group was reset. Before Sweep
// it opens no replica of a group that may have been reset while the node was down.
func (h *Host) Reconcile(ctx context.Context, t shard.Topology) error {
	wanted := PlacedOn(t, h.cfg.Node)
	h.cfg.Recent.Divide(len(wanted))
	// Together, because groups that wait for their turn would lose their peers and campaign. They also share syncs.
	var drops errgroup.Group
	for id, run := range h.list() {
		if k, ok := wanted[id]; !ok || k.Move(id.Shard).Generation > run.generation {
			drops.Go(func() error { return h.drop(id) })
		}
	}
	if err := drops.Wait(); err != nil {
		return err
	}
	h.guardCopies(wanted)
	missing := slices.DeleteFunc(slices.Collect(maps.Keys(wanted)), func(id store.GroupID) bool {
		return h.get(id) != nil || h.awaitsCatalog(t, wanted[id], id.Shard)
	})
	for i, id := range openingOrder(missing, wanted, h.cfg.Node) {
		pause := h.openDelay()
		if wanted[id].Mode == store.AP {
			pause = min(pause, apOpenTime/time.Duration(len(missing)))
		}
		if err := h.start(ctx, id, wanted[id], time.Duration(i)*pause); err != nil {
			return err
		}
	}
	for id, run := range h.list() {
		keyspace := wanted[id]
		move := keyspace.Move(id.Shard)
		run.recovering.Store(move.Recovering)
		run.pacer.active.Store(movesForBalance(t, move, h.cfg.Node))
	}
	return nil
}

// awaitsCatalog reports whether a replica must stay closed until the node has heard from the catalog's majority.
func (h *Host) awaitsCatalog(t shard.Topology, k shard.Keyspace, s uint32) bool {
	return !h.current.Load() && mayResetUnnoticed(t, k, s) && !mutant.TrustOwnMembership
}

// mayResetUnnoticed reports whether the catalog can have a majority without the members whose absence makes a
// group recoverable.
//
// On cp it counts only a majority of the members, because these can serve without the others, which may have been
// replaced and lost in the meantime. On ap that is true of a single member. But the same rule would then keep every
// ap replica from serving after a start in a partition, so all members count.
func mayResetUnnoticed(t shard.Topology, k shard.Keyspace, s uint32) bool {
	serving, voters, absent := k.Serving(s), 0, 0
	for _, n := range t.Nodes {
		if n.State >= shard.Dead {
			continue
		}
		if voters++; slices.Contains(serving, n.Name) {
			absent++
		}
	}
	if k.Mode == store.CP {
		absent = min(absent, len(serving)/2+1)
	}
	return voters-absent > voters/2
}

// PlacedOn returns the groups of which a node has, or should have, a replica.
func PlacedOn(t shard.Topology, node string) map[store.GroupID]shard.Keyspace {
	wanted := make(map[store.GroupID]shard.Keyspace)
	for _, k := range t.Keyspaces {
		for s, members := range k.Placement {
			if slices.Contains(members, node) {
				wanted[store.GroupID{Keyspace: k.ID, Shard: uint32(s)}] = k
			}
		}
	}
	return wanted
}

// openingOrder orders groups that are opened together: first those that name this node
// first, so that each group's first member tends to be the one who campaigns first,
// and leaders are spread from the beginning.
func openingOrder(ids []store.GroupID, in map[store.GroupID]shard.Keyspace, node string) []store.GroupID {
	rank := func(id store.GroupID) int {
		keyspace := in[id]
		return min(slices.Index(keyspace.Members(id.Shard), node), 1)
	}
	slices.SortFunc(ids, func(a, b store.GroupID) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), CompareIDs(a, b)) })
	return ids
}

// apOpenTime is the time within which all ap replicas are opened, however many there are. They have no elections,
// and must serve within the grace period of the availability guarantees.
const apOpenTime = 3 * time.Second

// openDelay is the pause between groups that are opened together, so that they do not
// all elect at the same instant.
func (h *Host) openDelay() time.Duration {
	const longest = 40 * time.Millisecond
	return min(cmp.Or(h.cfg.Timing.Heartbeat/8, longest), longest)
}

// start keeps a replica open from now on, the first time after a delay.
func (h *Host) start(ctx context.Context, id store.GroupID, k shard.Keyspace, delay time.Duration) error {
	generation, err := h.prepare(id, k.Move(id.Shard))
	if err != nil {
		return err
	}
	run := &group{id: id, keyspace: k, pacer: &pacer{began: time.Now()}}
	run.guard = &copyGuard{space: h.space, spare: h.space.spare(), phase: phaseOf(k.Move(id.Shard), h.cfg.Node)}
	run.generation = generation
	run.recovering.Store(k.Move(id.Shard).Recovering)
	run.failed.Store(&errNotYet)
	h.mu.Lock()
	h.open[id] = run
	h.mu.Unlock()
	run.stage = stage.Start(context.WithoutCancel(ctx), nil, func(ctx context.Context) error { return h.supervise(ctx, run, delay) })
	return nil
}

// prepare lists a group among those with data here, and returns the generation of that data. It deletes
// data from before a reset of the group.
func (h *Host) prepare(id store.GroupID, m shard.Move) (generation uint64, err error) {
	// A crash during deleteData leaves files without rows, which would look like a loss of the rows.
	held, err := cp.Holds(h.cfg.Engine, id)
	if err == nil && !held {
		err = cp.Remove(h.cfg.Engine, id)
	}
	if err != nil {
		return 0, err
	}
	stored, known, err := h.stored.Generation(id)
	if err != nil || known && stored >= m.Generation {
		return stored, err
	}
	// Directories of older releases record no generation. Their data may belong to the current one.
	if known || m.Recovering {
		if err := h.deleteData(id); err != nil {
			return 0, err
		}
	}
	return m.Generation, h.stored.Add(id, m.Generation)
}

// drop stops a replica and deletes what it kept.
func (h *Host) drop(id store.GroupID) error {
	h.mu.Lock()
	run := h.open[id]
	delete(h.open, id)
	h.mu.Unlock()
	run.stage.Stop()
	return h.deleteData(id)
}

// StopAll stops all replicas except that of the catalog, and keeps their data.
func (h *Host) StopAll() {
	for _, run := range h.list() {
		run.stage.Cancel()
	}
	for _, run := range h.list() {
		run.stage.Stop()
	}
}

// Waits before a replica that has failed is opened again. They double.
const (
	minReopenPause = 500 * time.Millisecond
	maxReopenPause = 30 * time.Second
)

// supervise opens a replica, runs it, and opens it again after an error, until ctx ends. The node's
// other replicas are not affected, but the node is not ready meanwhile. See Fatal for the exceptions.
func (h *Host) supervise(ctx context.Context, g *group, delay time.Duration) error {
	for pause := minReopenPause; ; pause = min(2*pause, maxReopenPause) {
		if sleep.For(ctx, delay) != nil {
			return nil
		}
		began := time.Now()
		err := h.runGuarded(ctx, g)
		if errors.Is(err, cp.ErrStuck) {
			h.fatal.Set(err)
		}
		if ctx.Err() != nil || h.cfg.Engine.Err() != nil || h.fatal.Err() != nil {
			return err
		}
		if err == nil {
			err = errors.New("it stopped unexpectedly")
		}
		g.failed.Store(&err)
		h.cfg.Logger.Error("a replica stopped", "node", h.cfg.Node, "keyspace", g.keyspace.Name, "group", g.id.String(), "error", err)
		if time.Since(began) > maxReopenPause {
			pause = minReopenPause
		}
		delay = pause
	}
}

// runOnce opens and runs a replica once, together with the goroutine that manages its members.
func (h *Host) runOnce(ctx context.Context, g *group) error {
	r, err := h.openReplica(g.id, g.keyspace, g.pacer)
	if errors.Is(err, store.Corrupt) || errors.Is(err, engine.ErrCorrupt) {
		h.fatal.Set(err)
	}
	if err != nil {
		return err
	}
	g.running.Store(&r)
	h.cfg.Changed()
	side := stage.Start(ctx, nil, func(ctx context.Context) error {
		h.cfg.Manage(ctx, g.id, r)
		return nil
	})
	err = r.Run(ctx)
	g.running.Store(nil)
	side.Stop()
	return err
}

// deleteData deletes the data of a group, whose replica must be closed.
func (h *Host) deleteData(id store.GroupID) error {
	// The engine comes first. Its sync also makes the catalog's record of the deletion durable, and
	// a state without its log could not be opened again.
	if err := h.cfg.Engine.Drop(id); err != nil {
		return err
	}
	if err := h.memory.ifOpen(func(e *engine.Engine) error { return e.Drop(id) }); err != nil {
		return err
	}
	if err := cp.Remove(h.cfg.Engine, id); err != nil {
		return err
	}
	return h.stored.Remove(id)
}

// Sweep deletes, once after each start, the data of groups that were deleted or moved while the
// node was down. The copy of the catalog must be current: after a crash it may be older than the
// data, and lack a new group. From then on Reconcile opens all replicas.
func (h *Host) Sweep(t shard.Topology) error {
	h.current.Store(true)
	ids, err := h.stored.List()
	if err != nil {
		return err
	}
	wanted := PlacedOn(t, h.cfg.Node)
	for _, id := range ids {
		if _, ok := wanted[id]; ok || h.get(id) != nil {
			continue
		}
		h.cfg.Logger.Info("data of a group that is not placed here any more is dropped", "node", h.cfg.Node, "group", id.String())
		if err := h.deleteData(id); err != nil {
			return err
		}
	}
	return nil
}
