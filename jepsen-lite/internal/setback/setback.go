// Package setback records in a history what the commands of an operator announce to lose. It works while other
// faults are in force and nodes are down. If it cannot find out what a command has done, it records an unknown
// outcome, and the history is then not checked.
package setback

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Cluster is the cluster of a run. Begin and End also need it to be Callable, and BeginRecovery to be an Inspector.
type Cluster interface {
	Nodes() []string
	Admin(name string) (kvpb.AdminClient, error)
}

// Callable is a cluster that has clients.
type Callable interface {
	// Client returns a client with all rights that calls only one node. The caller closes it.
	Client(ctx context.Context, at string) (*client.Client, error)
}

// Recorder records the setbacks of the keyspaces of one run. It is safe for concurrent use.
type Recorder struct {
	cluster   Cluster
	rec       *history.Recorder
	keyspaces []string
	migrating []string // the keyspaces that may be resharded

	deleting sync.Map // has the names of the keyspaces whose deletion has begun, and that have not come back
}

// New returns a recorder for the named keyspaces.
func New(cluster Cluster, rec *history.Recorder, keyspaces []string, migrating ...string) *Recorder {
	return &Recorder{cluster: cluster, rec: rec, keyspaces: keyspaces, migrating: migrating}
}

// Setback is a command that has begun. If the command is refused, its Setback is dropped.
type Setback struct{ end func(context.Context) }

// End records the command. Call it once, after the command has succeeded. It goes on for some seconds even if ctx
// has ended.
func (s *Setback) End(ctx context.Context) { s.end(context.WithoutCancel(ctx)) }

// Begin is called before keyspace recover of the shards. With nil shards it is called before keyspace delete, which
// backup restore or keyspace create follows. from is nil if the groups begin empty.
func (r *Recorder) Begin(ctx context.Context, keyspace string, shards []uint32, from *Backup) *Setback {
	c := &command{Recorder: r, keyspace: keyspace, shards: slices.Sorted(slices.Values(shards)), from: from, since: r.rec.Seq()}
	c.before, c.began = r.survey(ctx), time.Now()
	if c.replaces() {
		r.deleting.Store(keyspace, true)
	}
	return &Setback{c.end}
}

// command is a keyspace recover, or the replacement of a keyspace.
type command struct {
	*Recorder
	keyspace string
	shards   []uint32
	from     *Backup

	since  int64
	began  time.Time
	before survey
}

// replaces reports whether the command deletes the keyspace.
func (c *command) replaces() bool { return len(c.shards) == 0 }

func (c *command) end(ctx context.Context) {
	r := history.Restore{Keyspace: c.keyspace, Since: c.since, Partial: !c.replaces()}
	var replaced uint64
	if c.replaces() {
		replaced = max(c.before.keyspaceID(c.keyspace), c.rec.NewID(c.keyspace))
		defer c.deleting.Delete(c.keyspace)
	}
	if k, ok := c.lookUp(ctx, c.keyspace, replaced); ok {
		c.describe(ctx, &r, k)
	}
	c.rec.Restore(r)
}

// describe adds the outcome of the command to r, if it is known. k is the keyspace as it is now.
func (c *command) describe(ctx context.Context, r *history.Restore, k shard.Keyspace) {
	shards := c.shards
	if c.replaces() {
		r.NewID, r.Migrates = k.ID, slices.Contains(c.migrating, k.Name)
		for s := range k.Groups {
			shards = append(shards, s)
		}
	}
	saved, ok := c.from.keyspace(k)
	if !ok {
		return
	}
	r.Saved = c.from.save(saved, shards)
	if k.Mode == store.AP {
		r.Mode, r.Volatile = "ap", k.Durability == store.OS || k.Durability == store.Memory
		for _, s := range shards {
			start := &history.APStart{Values: saved.groups[s].valuesIn(c.rec), Outsiders: c.outsiders(k, s)}
			r.Groups = append(r.Groups, history.RestoredGroup{Shard: s, APStart: start})
		}
		return
	}
	after := c.survey(ctx)
	slowest := c.began.Add(min(c.before.behind(), after.behind()))
	r.Estimated = true
	for _, s := range shards {
		reached := after.revision(store.GroupID{Keyspace: k.ID, Shard: s}, func(node string) bool {
			return c.replaces() || slices.Contains(c.outsiders(k, s), node)
		})
		r.Groups = append(r.Groups, history.RestoredGroup{Shard: s, Kept: saved.groups[s].revision, Next: firstRevision(slowest, reached)})
	}
}

// outsiders returns the nodes that had no replica of a group when it was recovered.
func (c *command) outsiders(k shard.Keyspace, number uint32) (nodes []string) {
	if c.replaces() {
		return nil
	}
	for _, n := range c.before {
		if n.replica(store.GroupID{Keyspace: k.ID, Shard: number}) == nil {
			nodes = append(nodes, n.status.GetNode())
		}
	}
	return nodes
}

const (
	// maxWritten is more than the revisions that a group uses between a command and its End.
	maxWritten = 1_000_000
	// maxSkew is more than any fault sets a clock back.
	maxSkew = 48 * time.Hour
)

// firstRevision returns a lower bound for the revision at which a cp group has gone on. The group skips to the
// clock of a node (ADR 0026), and slowest is the slowest of these when the command began. reached is a later
// revision of the group, or 0. It gives a better bound if the clock of that node was another one.
func firstRevision(slowest time.Time, reached uint64) uint64 {
	clock := uint64(slowest.UnixMicro())
	switch {
	case reached < uint64(slowest.Add(-maxSkew).UnixMicro()):
		return clock
	case reached < clock: // a clock was set back during the command
		return reached - maxWritten
	}
	return max(clock, reached-maxWritten)
}
