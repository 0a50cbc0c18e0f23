package sessions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// formerMembers finds out whether nodes that have left a group still have a replica. Such a replica could
// serve stale data, so no dependency on the group is settled until it is closed.
//
// The catalog does not record former members, so all nodes are asked. That is needed only once after each
// change of a group's members. The zero value is ready for use.
type formerMembers struct {
	mu   sync.Mutex
	gone map[store.GroupID]uint64 // the shard.Move.Changes at which only members had a replica
}

// check returns nil if only the members in t have a replica of the group. ask must return NotFound for a
// node that has none.
func (f *formerMembers) check(t shard.Topology, group store.GroupID, ask func(node string) error) error {
	k, _ := t.KeyspaceByID(group.Keyspace)
	changes := k.Move(group.Shard).Changes
	f.mu.Lock()
	known := f.gone[group] == changes // a group with zero changes has no former members
	f.mu.Unlock()
	if known {
		return nil
	}
	var asked errgroup.Group
	for _, node := range nonMembers(t, group) {
		asked.Go(func() error {
			if err := ask(node); !errors.Is(err, store.NotFound) {
				return errors.Join(fmt.Errorf("%s may still have a replica", node), err)
			}
			return nil
		})
	}
	if err := asked.Wait(); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gone == nil {
		f.gone = make(map[store.GroupID]uint64)
	}
	f.gone[group] = changes
	return nil
}

// forgetDeleted forgets the groups that are not in t.
func (f *formerMembers) forgetDeleted(t shard.Topology) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.gone, func(group store.GroupID, _ uint64) bool {
		_, exists := t.KeyspaceByID(group.Keyspace)
		return !exists
	})
}

// nonMembers returns the nodes that are not members of the group, except those that were declared dead.
func nonMembers(t shard.Topology, group store.GroupID) (nodes []string) {
	k, _ := t.KeyspaceByID(group.Keyspace)
	for _, n := range t.Nodes {
		if n.State < shard.Dead && !slices.Contains(k.Members(group.Shard), n.Name) {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes
}

// ofUnchangedGroups returns the part of settled whose groups still have the members that they have in t.
// Otherwise a member may have left, and those that answered did not wait for it. It asks the catalog's
// majority, unless all nodes are members of these groups.
func (s *Service) ofUnchangedGroups(ctx context.Context, t shard.Topology, settled token.Entries) token.Entries {
	everywhere := settled.Select(func(group store.GroupID) bool { return len(nonMembers(t, group)) == 0 })
	if settled.Beyond(everywhere).Empty() || !s.cfg.Catalog.Sync(ctx) {
		return everywhere
	}
	return sameMembers(t, s.cfg.Catalog.Topology(), settled)
}

// sameMembers returns the part of d whose groups have not changed between two states of the catalog.
func sameMembers(before, after shard.Topology, d token.Entries) token.Entries {
	return d.Select(func(group store.GroupID) bool {
		was, _ := before.KeyspaceByID(group.Keyspace)
		is, _ := after.KeyspaceByID(group.Keyspace)
		return was.Move(group.Shard).Changes == is.Move(group.Shard).Changes
	})
}
