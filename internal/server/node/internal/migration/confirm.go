package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// These limit the time without progress: see withPatience.
const (
	confirmWait = 8 * time.Second  // for all replicas; above the grace period of convergence
	stepWait    = 30 * time.Second // for one step of the copy, which outlasts an election or the opening of all groups
)

// Confirm returns when all replicas of a keyspace follow its current settings, and have all writes that were accepted
// before. It returns the cp members that have not confirmed that. They cannot accept writes without their majority.
func (s *Service) Confirm(ctx context.Context, k shard.Keyspace) (lagging []string, err error) {
	ctx, cancel := withPatience(ctx, confirmWait)
	defer cancel()
	if !s.cfg.Catalog.Sync(ctx) {
		return nil, errNoCatalog
	}
	t := s.cfg.Catalog.Topology()
	k, exists := t.Keyspace(k.Name) // a migration passes the settings on
	if !exists {
		return nil, &store.Error{Code: store.NoSuchKeyspace, Msg: "the keyspace was deleted"}
	}
	absent := make([]absentNodes, k.Groups)
	err = eachGroup(ctx, k, func(ctx context.Context, n uint32) error {
		g := group{s, t, k, n}
		applied, err := g.apply(ctx, token.Deps{})
		if err != nil {
			return err
		}
		if err = g.spread(ctx, g.members(), entriesOf(applied)); k.Mode == store.CP && errors.As(err, &absent[n]) {
			return nil
		}
		return err
	})
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(absent...)))), err
}

// eachGroup calls do for all groups of a keyspace at the same time, and stops at the first error.
func eachGroup(ctx context.Context, k shard.Keyspace, do func(ctx context.Context, shard uint32) error) error {
	all, ctx := errgroup.WithContext(ctx)
	for n := range k.Groups {
		all.Go(func() error { return do(ctx, n) })
	}
	return all.Wait()
}

// group calls the replicas that a group has in one state of the catalog.
type group struct {
	*Service
	topology shard.Topology
	keyspace shard.Keyspace
	shard    uint32
}

func (g group) members() []string { return g.living(g.keyspace.Members(g.shard)) }

// possibleHolders returns the nodes that may serve the group. A former member does until it learns that it has left.
func (g group) possibleHolders() []string {
	if g.keyspace.Move(g.shard).Changes == 0 {
		return g.members()
	}
	return g.living(catalog.NodeNames(g.topology))
}

// living leaves out the nodes that an operator has declared dead.
func (g group) living(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(name string) bool {
		n, known := g.topology.ByName(name)
		return !known || n.State >= shard.Dead
	})
}

func (g group) request() *kvpb.BarrierRequest {
	return &kvpb.BarrierRequest{Revision: g.topology.Revision, KeyspaceId: g.keyspace.ID, Shard: g.shard}
}

// apply puts the gate into effect and records dependencies, at each replica that accepts writes.
func (g group) apply(ctx context.Context, deps token.Deps) ([]*kvpb.BarrierResponse, error) {
	r, members := g.request(), g.members()
	r.Apply, r.Deps = true, deps.Encode()
	switch {
	case len(members) == 0:
		return nil, &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("group %d has lost all replicas", g.shard), Try: "kvctl doctor"}
	case g.keyspace.Mode == store.AP:
		return g.barrier(ctx, members, r)
	}
	leader := g.cfg.Topology.Get().Leaders[store.GroupID{Keyspace: g.keyspace.ID, Shard: g.shard}]
	response, _, err := call(ctx, g.Service, members, leader, kvpb.MigrationClient.Barrier, r)
	return []*kvpb.BarrierResponse{response}, err
}

// spread returns when the nodes have the state of the catalog on disk, and the members among them also the entries.
func (g group) spread(ctx context.Context, nodes []string, entries [][]byte) error {
	r := g.request()
	r.Entries = entries
	_, err := g.barrier(ctx, nodes, r)
	return err
}

func entriesOf(responses []*kvpb.BarrierResponse) (entries [][]byte) {
	for _, r := range responses {
		if len(r.Entry) > 0 {
			entries = append(entries, r.Entry)
		}
	}
	return entries
}

// absentNodes is the cause of a barrier that has timed out.
type absentNodes []string

func (a absentNodes) Error() string { return strings.Join(a, ", ") + " did not confirm in time" }

// barrier sends a request to each of the nodes.
func (g group) barrier(ctx context.Context, nodes []string, r *kvpb.BarrierRequest) ([]*kvpb.BarrierResponse, error) {
	responses, errs := make([]*kvpb.BarrierResponse, len(nodes)), make([]error, len(nodes))
	var all sync.WaitGroup
	for i := range nodes {
		all.Go(func() {
			responses[i], _, errs[i] = call(ctx, g.Service, nodes[i:i+1], "", kvpb.MigrationClient.Barrier, r)
		})
	}
	all.Wait()
	var absent absentNodes
	for i, err := range errs {
		if errors.Is(err, store.Unavailable) {
			absent = append(absent, nodes[i])
		} else if err != nil {
			return nil, err
		}
	}
	if len(absent) > 0 {
		return nil, &store.Error{
			Code: store.Unavailable, Msg: "all nodes that may have a replica must be reachable and up to date", Cause: absent,
			Try: "again when kvctl cluster status shows all nodes ready",
		}
	}
	return responses, nil
}
