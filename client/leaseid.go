package client

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Each group numbers its leases on its own, so an ID alone does not identify a lease in a keyspace with several groups.
// A full ID does. Its decimal digits are a 1, three for the shard, and twelve for the ID, so a double holds it exactly.
// Groups never see full IDs: the client checks their shard and sends the ID.
const (
	fullIDBase  = 1_000_000_000_000_000
	idsPerShard = 1_000_000_000_000
)

// fullLeaseID returns the full ID of a lease of the group. That is id if the keyspace has no other group.
func (c *Client) fullLeaseID(group store.GroupID, id uint64) uint64 {
	if ks, _ := c.router.Topology().KeyspaceByID(group.Keyspace); ks.Groups == 1 || id >= idsPerShard {
		return id
	}
	return fullIDBase + uint64(group.Shard)*idsPerShard + id
}

// fullID is the full ID of a lease.
type fullID uint64

// isFullID reports whether n names a group. Higher numbers are the IDs of groups whose revisions have skipped to the
// clock: see internal/revision.
func isFullID(n uint64) bool { return fullIDBase <= n && n < fullIDBase+shard.MaxGroups*idsPerShard }

func (f fullID) shard() uint32 { return uint32((f - fullIDBase) / idsPerShard) }

func (f fullID) id() uint64 { return uint64(f % idsPerShard) }

// takeFullIDs replaces each full ID in the command with the lease's ID, and returns them. It does not change the
// caller's transaction.
func takeFullIDs(c *store.Command) (taken []fullID, err error) {
	take := func(n *uint64) {
		if f := fullID(*n); isFullID(*n) {
			if f.id() == 0 {
				err = invalid(fmt.Sprintf("%d is not the ID of a lease", f), "the full ID of a lease that was granted")
			}
			taken, *n = append(taken, f), f.id()
		}
	}
	take(&c.Lease)
	if c.Txn == nil || !hasFullID(c.Txn) {
		return taken, err
	}
	c.Txn = &store.Txn{If: slices.Clone(c.Txn.If), Then: slices.Clone(c.Txn.Then), Else: slices.Clone(c.Txn.Else)}
	for i, compare := range c.Txn.If {
		if comparesFullID(compare) {
			take(&c.Txn.If[i].Number)
		}
	}
	for _, steps := range [][]store.Step{c.Txn.Then, c.Txn.Else} {
		for i := range steps {
			take(&steps[i].Lease)
		}
	}
	return taken, err
}

func hasFullID(t *store.Txn) bool {
	attaches := func(s store.Step) bool { return isFullID(s.Lease) }
	return slices.ContainsFunc(t.If, comparesFullID) || slices.ContainsFunc(t.Then, attaches) || slices.ContainsFunc(t.Else, attaches)
}

func comparesFullID(c store.Compare) bool { return c.Target == store.TargetLease && isFullID(c.Number) }

// checkLeaseGroups returns an error unless all leases belong to the group.
func checkLeaseGroups(ks *shard.Keyspace, group store.GroupID, leases []fullID) error {
	for _, f := range leases {
		if f.shard() >= ks.Groups {
			return &store.Error{Code: store.NotFound, Msg: fmt.Sprintf("lease %d belongs to group %d, which the keyspace does not have", f, f.shard()), Try: "a new lease"}
		}
		if f.shard() != group.Shard {
			return invalid(fmt.Sprintf("lease %d belongs to group %d, and the key to group %d", f, f.shard(), group.Shard),
				"a lease that was granted for this key, or for one with the same {tag}")
		}
	}
	return nil
}
