// Package topology maintains the description of the cluster by which clients route their requests: the
// node's copy of the catalog, with the leaders and the addresses that the node knows.
package topology

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Config configures a View.
type Config struct {
	Node, Cluster string
	Epoch         uint64
	Catalog       *catalog.Catalog
	Version       *clusterversion.Local
	Replicas      *replicas.Host
	Book          *peers.Book
	// Refreshed is called at the end of each Refresh. It must not call Refresh.
	Refreshed func()
}

// View is the cluster as one node sees it. It is safe for concurrent use.
type View struct {
	cfg        Config
	current    atomic.Pointer[shard.Topology]
	refreshing sync.Mutex // serializes the writers of current
}

// New returns a view that has only the name of the node until the first Refresh.
func New(cfg Config) *View {
	v := &View{cfg: cfg}
	v.current.Store(&shard.Topology{Node: cfg.Node})
	return v
}

// Get returns the topology of the last Refresh. It never waits.
func (v *View) Get() shard.Topology { return *v.current.Load() }

// Keyspace returns a keyspace by its ID or name, and waits while a migration has paused it. Only nodes may use the catalog's own.
func (v *View) Keyspace(ctx context.Context, id uint64, name string) (*shard.Keyspace, error) {
	if id != contract.CatalogKeyspace && name != contract.CatalogName {
		if k := v.cfg.Catalog.Known(id); k != nil && !k.Paused && k.Migration == nil { // nearly every request
			return k, nil
		}
		k, err := v.awaitUnpaused(ctx, id, name)
		return &k, err
	}
	if p, ok := peer.FromContext(ctx); ok && p.Addr.String() == link.Client {
		return nil, hint.ListKeyspaces.On(&store.Error{
			Code: store.Denied, Keyspace: contract.CatalogName, Msg: "the catalog's keyspace is for nodes",
		})
	}
	return new(v.System()), nil
}

// awaitUnpaused returns a keyspace once it is not paused. After a switch, Get also has the new keyspace by then.
func (v *View) awaitUnpaused(ctx context.Context, id uint64, name string) (shard.Keyspace, error) {
	for {
		next := v.cfg.Catalog.Next()
		k, err := v.cfg.Catalog.Keyspace(ctx, id, name)
		switch {
		case err != nil:
			return k, err
		case k.Migration != nil && k.Name == name:
			return k, catalog.ErrStaging
		case !k.Paused:
			if id == 0 && k.OriginID != 0 && v.Get().Revision < v.cfg.Catalog.Topology().Revision {
				v.Refresh()
			}
			return k, nil
		}
		leaderChanged := v.cfg.Replicas.System().LeaderChanged()
		if !v.cfg.Catalog.HasLeader() { // other nodes may know the decision already
			return k, &store.Error{
				Code: store.Unavailable, Try: "another node",
				Msg: "the keyspace was paused for a migration, and this node cannot reach the catalog's majority to learn the outcome",
			}
		}
		select {
		case <-next:
		case <-leaderChanged:
		case <-ctx.Done():
			return k, keycopy.Rejection(logpb.Gate_GATE_PAUSED)
		}
	}
}

// Follow updates the topology whenever the catalog changes, until ctx ends. It does not wait for
// the replicas to follow the change, because closing one takes time.
func (v *View) Follow(ctx context.Context) error {
	for {
		next := v.cfg.Catalog.Next()
		v.Refresh()
		_, changed := v.cfg.Catalog.AwaitFloor(ctx, func(floor *catalog.Floor) bool {
			if v.cfg.Catalog.Next() != next {
				return true
			}
			v.raiseRevision(floor.Revision())
			return false
		})
		if !changed {
			return nil
		}
	}
}

// raiseRevision notes that the topology is the same at a later revision of the catalog.
func (v *View) raiseRevision(revision uint64) {
	v.refreshing.Lock()
	defer v.refreshing.Unlock()
	if t := v.Get(); t.Revision < revision {
		t.Revision = revision
		v.current.Store(&t)
	}
}

// Refresh updates the topology that the node returns to others: its copy of the catalog, the
// catalog's own keyspace, and the leaders that it knows.
func (v *View) Refresh() {
	v.refreshing.Lock() // so that nobody stores an older one over a newer one
	defer v.refreshing.Unlock()
	t := v.cfg.Catalog.Topology()
	t.Cluster, t.Epoch, t.Node = v.cfg.Cluster, v.cfg.Epoch, v.cfg.Node
	// After a start, the copy of the catalog may be behind the directory.
	t.Version = max(t.Version, v.cfg.Version.Get())
	// Without a leader, nobody can tell the catalog that a node has moved.
	if !v.cfg.Catalog.HasLeader() || v.cfg.Book.NamesOnly {
		t.Nodes = v.cfg.Book.Correct(t.Nodes)
	}
	t.Keyspaces = append([]shard.Keyspace{v.System()}, serving(t.Keyspaces)...)
	t.Leaders = make(map[store.GroupID]string)
	note := func(s contract.Status) {
		if s.Leader != "" {
			t.Leaders[s.Group] = s.Leader
		}
	}
	note(v.cfg.Replicas.System().Status())
	for _, r := range v.cfg.Replicas.All() {
		note(r.Status())
	}
	v.current.Store(&t)
	v.cfg.Refreshed()
}

// serving returns the keyspaces as clients should see them, without joining members.
func serving(keyspaces []shard.Keyspace) []shard.Keyspace {
	out := slices.Clone(keyspaces)
	for i := range out {
		placement := make([][]string, len(out[i].Placement))
		for s := range placement {
			placement[s] = out[i].Serving(uint32(s))
		}
		out[i].Placement = placement
	}
	return out
}

// System returns the catalog's own keyspace, which has no record in the catalog.
func (v *View) System() shard.Keyspace {
	members := v.cfg.Replicas.System().Status().Members
	if len(members) == 0 {
		members = v.cfg.Book.Names()
		slices.Sort(members)
	}
	return shard.Keyspace{ID: contract.CatalogKeyspace, Name: contract.CatalogName, Mode: store.CP, Groups: 1, Placement: [][]string{members}}
}
