// Package placement makes the members and the leaders of groups what the catalog says. There is no
// central controller: the leader of the catalog's group plans the changes (controller.go). The leader of a
// cp group carries out those of its group, and each member of an ap group records its own steps
// (members.go). The catalog's leader also moves replicas to balance the nodes (balancer.go, throttle.go).
// It plans only copies for which the disks have room (space.go).
// Every node hands leaderships to better voters (steer.go, census.go, disk.go), and gives all up when it is
// drained or stops (leaders.go).
package placement

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/node/internal/topology"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Config configures a Controller and a Balancer.
type Config struct {
	Node     string
	Catalog  *catalog.Catalog
	Replicas *replicas.Host
	Topology *topology.View
	Peers    peers.Client
	// RoundTrip returns the typical round trip to another node, or 0.
	RoundTrip func(node string) time.Duration
	// SyncTimes returns the number and the total duration of the syncs of the node's log.
	SyncTimes func() (int64, time.Duration)
	// FaultRules returns the rules that cut or slow the node's links on purpose.
	FaultRules func() []link.Rule
	// GossipChanged returns a channel that is closed when gossip finds a node or loses one.
	GossipChanged func() <-chan struct{}
	// Woken is called each time ManageCatalog looks at the cluster.
	Woken  func()
	Logger *slog.Logger
}

// inExperiment reports whether links are cut, delayed or lossy on purpose. Narrow or stalling links do not count:
// they stand for slow hardware, on which balancing must work.
func (cfg *Config) inExperiment() bool {
	return slices.ContainsFunc(cfg.FaultRules(), func(r link.Rule) bool {
		return r.Action != link.Pass || r.Delay+r.Jitter > 0 || r.Loss+r.Duplicate+r.Reorder > 0
	})
}

// Controller does one node's part in changing the members and the leaders of groups.
type Controller struct {
	cfg      Config
	draining atomic.Bool   // Drain was called
	drain    chan struct{} // closed when draining is set
	resigned atomic.Bool
	held     expiringSet[hold]
	avoided  expiringSet[string] // nodes: see avoidTime
	disk     diskMonitor
	// removedAt holds since when each removed node is known to be still a member of the catalog's group.
	// Only ManageCatalog uses it.
	removedAt map[string]time.Time
}

// New returns a controller. The caller runs ManageCatalog, SteerLeaders and CloseActors once, and Manage
// for each replica.
func New(cfg Config) *Controller {
	return &Controller{cfg: cfg, drain: make(chan struct{}), removedAt: make(map[string]time.Time)}
}

const (
	minRetryPause = 200 * time.Millisecond // before something that did not work is tried again
	maxRetryPause = 5 * time.Second
	moveWait      = time.Minute // for a newcomer to catch up
	recordWait    = 5 * time.Second
)

// Manage makes the members of a group those of the catalog, until ctx ends.
//
// For a cp group it does so while this node leads it, and it transfers leadership while the node is
// drained. After a crash the next leader continues, because the work is the difference between the
// group's configuration and its record.
func (c *Controller) Manage(ctx context.Context, id store.GroupID, r replicas.Replica) {
	switch r := r.(type) {
	case replicas.CP:
		c.onChange(ctx, id, r.LeaderChanged, never, func(ctx context.Context) error {
			return c.lead(ctx, r.Replica, func() error { return c.manageGroup(ctx, id, r.Replica) })
		})
	case replicas.AP:
		c.placeReplica(ctx, id, r.Replica)
	}
}

// never returns a channel that is never closed.
func never() <-chan struct{} { return nil }

// onChange calls do when the catalog, the group's leader, the drain or another watched channel
// changes, and after a pause if do has failed.
func (c *Controller) onChange(ctx context.Context, id store.GroupID, leader, watch func() <-chan struct{}, do func(context.Context) error) {
	for pause := minRetryPause; ctx.Err() == nil; {
		next, changed, drained, watched := c.cfg.Catalog.Next(), leader(), c.drained(), watch()
		err := do(ctx)
		var again <-chan time.Time
		if err == nil {
			pause = minRetryPause
		} else {
			c.cfg.Logger.Log(ctx, levelOf(err), "a group is not as it shall be", "node", c.cfg.Node, "group", id.String(), "error", err)
			again = time.After(pause)
			pause = min(2*pause, maxRetryPause)
		}
		select {
		case <-next:
		case <-changed:
		case <-drained:
		case <-watched:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// errLater reports that there is nothing to do now, and that onChange must look again.
var errLater = errors.New("later")

func levelOf(err error) slog.Level {
	if onlyLater(err) {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

func onlyLater(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !onlyLater(err) })
	}
	return err == errLater
}

// untilCatalogChanges returns a context that ends when the catalog changes, so that nothing waits
// for an outdated plan.
func (c *Controller) untilCatalogChanges(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	news := c.cfg.Catalog.Next()
	go func() {
		select {
		case <-news:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// withRecordWait calls do, which writes one record or one change of members, with a time limit.
func withRecordWait(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, recordWait)
	defer cancel()
	return do(ctx)
}

// removalGrace is how long a removed node has to learn that it was removed, before the catalog's group
// goes on without it.
const removalGrace = 2 * time.Second

// catalogJoinWait is how long a new member of the catalog's group may take to catch up in one attempt.
const catalogJoinWait = 5 * time.Second

// ManageCatalog manages the members of the catalog's group and, on its leader, the cluster: every
// recorded node becomes a member, leaving nodes are removed, and groups that lack a member get one.
func (c *Controller) ManageCatalog(ctx context.Context) error {
	drained := false
	c.onChange(ctx, contract.CatalogGroup, c.cfg.Replicas.System().LeaderChanged, c.cfg.GossipChanged, func(ctx context.Context) error {
		c.cfg.Woken()
		if now := c.Draining(); now != drained {
			drained = now
			c.logDrain(now)
		}
		return c.lead(ctx, c.cfg.Replicas.System(), func() error { return c.repairCluster(ctx) })
	})
	return nil
}

// repairCluster does the work of the catalog's leader. It changes records only with conditional writes,
// so two nodes that believe to lead do no harm.
func (c *Controller) repairCluster(ctx context.Context) error {
	t := c.cfg.Catalog.Topology()
	steps, err := c.plan(ctx, t)
	errs := []error{err}
	for _, step := range steps {
		c.cfg.Logger.Info("a group's members change", "keyspace", step.Keyspace.Name, "shard", step.Shard,
			"members", step.Members, "joining", step.Move.Joining, "leaving", step.Move.Leaving)
		errs = append(errs, withRecordWait(ctx, func(ctx context.Context) error { return c.cfg.Catalog.Begin(ctx, step) }))
	}
	for _, node := range t.Nodes {
		if removable(t, node) {
			errs = append(errs, withRecordWait(ctx, func(ctx context.Context) error { return c.recordRemoval(ctx, t, node) }))
		}
	}
	if more, err := c.cfg.Catalog.ForgetClosed(ctx); err != nil || more {
		errs = append(errs, cmp.Or(err, errLater))
	}
	return errors.Join(append(errs, c.manageVoters(ctx, t))...)
}

// removable reports whether a leaving or dead node can be removed now. A leaving node waits while no other
// node is to stay.
func removable(t shard.Topology, node shard.Node) bool {
	stays := func(n shard.Node) bool { return n.State == shard.Member }
	if stays(node) || node.State == shard.Leaving && !slices.ContainsFunc(t.Nodes, stays) {
		return false
	}
	return len(replicas.PlacedOn(t, node.Name)) == 0
}

// recordRemoval records that a node is removed, which ends it. Its vote in the catalog is removed
// before: of two voters the other could not record it alone.
func (c *Controller) recordRemoval(ctx context.Context, t shard.Topology, node shard.Node) error {
	if node.State < shard.Dead {
		if err := c.cfg.Replicas.System().Demote(ctx, node.Name); err != nil {
			return err
		}
	}
	c.cfg.Logger.Info("a node is removed", "member", node.Name)
	return c.cfg.Catalog.SetState(ctx, t.Revision, shard.Removed, node)
}

// plan returns the repairs that are needed now. It asks nodes whether they can take a replica only
// if there is something to repair.
func (c *Controller) plan(ctx context.Context, t shard.Topology) ([]shard.Step, error) {
	wish := shard.Repair(t, func(string) bool { return true })
	if len(wish) == 0 {
		return nil, nil
	}
	there := c.cfg.statuses(ctx, t)
	t.Space = spaceOf(there)
	steps := shard.Repair(t, func(name string) bool { return there[name] != nil })
	planned := len(steps)
	steps = slices.DeleteFunc(steps, func(step shard.Step) bool { return !isFounded(step.Keyspace, step.Shard, there) })
	if len(there) < len(t.Nodes) || len(steps) < planned || len(shard.RepairShortages(t)) > 0 {
		return steps, errLater
	}
	return steps, nil
}

// isFounded reports whether a group is known to exist on a node. The members of a new cp group found it only
// until its first change, so an earlier change would leave it without a leader forever.
func isFounded(k shard.Keyspace, s uint32, statuses map[string]*kvpb.StatusResponse) bool {
	ready := func(member string) bool {
		return peers.ReplicaOf(statuses[member], store.GroupID{Keyspace: k.ID, Shard: s}).GetReady()
	}
	return k.Mode != store.CP || k.Move(s).Changes > 0 || slices.ContainsFunc(k.Members(s), ready)
}

// manageVoters makes the members of the catalog's group those that the catalog lists. A node that is about to
// be removed stays a member until it has heard of that, and does not delay other changes.
func (c *Controller) manageVoters(ctx context.Context, t shard.Topology) error {
	if _, recorded := t.ByName(c.cfg.Node); !recorded {
		return nil // a founder that has only begun
	}
	change := memberChange{patience: catalogJoinWait}
	for _, node := range t.Nodes {
		if node.State < shard.Dead && !removable(t, node) {
			change.target = append(change.target, node.Name)
		}
	}
	var later error
	for _, name := range c.cfg.Replicas.System().Status().Members {
		known, ok := t.ByName(name)
		switch {
		case slices.Contains(change.target, name):
		case ok && known.State < shard.Dead, c.cfg.Catalog.Removed(name) && !c.knowsOfRemoval(ctx, name):
			later = errLater
		default:
			change.extra = append(change.extra, name)
		}
	}
	absent, err := c.changeMembers(ctx, c.cfg.Replicas.System(), change)
	return errors.Join(err, absent, later)
}

// knowsOfRemoval reports whether a removed node has ended, or has had the time to learn of its
// removal.
func (c *Controller) knowsOfRemoval(ctx context.Context, name string) bool {
	since, ok := c.removedAt[name]
	if !ok {
		since = time.Now()
		c.removedAt[name] = since
	}
	return time.Since(since) > removalGrace || !c.cfg.Peers.Answers(ctx, name)
}
