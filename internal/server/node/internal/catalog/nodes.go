package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// AddNode records a node, or checks that the existing record is of this node and updates its
// addresses. A node with the same name and another disk is refused, because it may have forgotten a
// vote or an acknowledged write. So is a node that was removed.
func (c *Catalog) AddNode(ctx context.Context, n shard.Node) error {
	if err := contract.CheckName("node", n.Name); err != nil {
		return err
	}
	known, revision, err := c.node(ctx, n.Name)
	if err != nil {
		return err
	}
	if revision == 0 {
		return c.putNode(ctx, n, store.Condition{Kind: store.IfAbsent})
	}
	n.State = known.State
	switch {
	case known.State == shard.Removed && known.Disk == n.Disk:
		return removed(n.Name)
	case known.State == shard.Removed:
		return &store.Error{
			Code: store.AlreadyExists, Node: n.Name,
			Msg: "the cluster had a node " + n.Name + " that was removed, and a name is not used again",
			Try: "join under a name that was never used",
		}
	case known.Disk != n.Disk:
		return &store.Error{
			Code: store.AlreadyExists, Node: n.Name,
			Msg: fmt.Sprintf("the cluster has a node %s with another data directory (disk %x, not %x)", n.Name, known.Disk, n.Disk),
			Try: fmt.Sprintf("start with the old directory, or join under a name that was never used; if the old directory is lost, kvctl doctor says whether other nodes have the data of %s, and how to replace it", n.Name),
		}
	case known == n:
		return nil
	}
	return c.putNode(ctx, n, store.Condition{Kind: store.IfRevision, Revision: revision})
}

// removed returns the error for a node that was removed from the cluster.
func removed(name string) error {
	return &store.Error{
		Code: store.Denied, Reason: storeerr.NodeRemoved, Node: name,
		Msg: "the node " + name + " was removed from the cluster, which has continued without it",
		Try: "join with an empty --data directory and a --id that was never used",
	}
}

// Refused returns an error if the node was removed.
func (c *Catalog) Refused(name string) error {
	if c.Removed(name) {
		return removed(name)
	}
	return nil
}

// node reads the record of a node from the majority. Without a record the revision is 0.
func (c *Catalog) node(ctx context.Context, name string) (shard.Node, uint64, error) {
	b, revision, err := c.remote.Get(ctx, nodePrefix+name)
	if err != nil || b == nil {
		return shard.Node{}, 0, err
	}
	n, err := decodeNode(b)
	return n, revision, err
}

func (c *Catalog) putNode(ctx context.Context, n shard.Node, cond store.Condition) error {
	value, err := encodeNode(n)
	if err != nil {
		return err
	}
	return retryable(c.remote.Put(ctx, nodePrefix+n.Name, value, cond))
}

// retryable converts the Conflict of a record that changed between the read and the write to an
// error after which the caller tries again.
func retryable(err error) error {
	if errors.Is(err, store.Conflict) {
		return &store.Error{Code: store.Unavailable, Msg: "the node's record changed at the same moment", Cause: err}
	}
	return err
}

// SetState changes the state of nodes. seen is the revision of the catalog on which the caller has decided.
// If the state of any node has changed since, SetState changes nothing and returns Conflict. So of two removals
// that are safe only alone, one is decided again.
func (c *Catalog) SetState(ctx context.Context, seen uint64, state shard.State, nodes ...shard.Node) error {
	txn := new(store.Txn)
	replace := func(key string, value []byte) {
		txn.If = append(txn.If, store.Compare{Key: key, Target: store.TargetChanged, Relation: store.Less, Number: seen + 1})
		txn.Then = append(txn.Then, store.Step{Op: store.Put, Key: key, Value: value})
	}
	if !mutant.RemoveLastCopy {
		replace(statesKey, []byte(state.String()))
	}
	for _, n := range nodes {
		n.State = state
		value, err := encodeNode(n)
		if err != nil {
			return err
		}
		replace(nodePrefix+n.Name, value)
	}
	result, err := c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: txn})
	if err == nil && !result.Held {
		return &store.Error{Code: store.Conflict, Msg: "the nodes changed at the same moment; nothing was changed"}
	}
	return err
}

// ReadNodes is ReadKeyspaces for the nodes, including those that were removed.
func ReadNodes(scan func(prefix string) ([]store.Item, error)) ([]shard.Node, error) {
	return readRecords(scan, nodePrefix, decodeNode)
}

func decodeNode(b []byte) (shard.Node, error) {
	r := new(logpb.CatalogNode)
	if err := proto.Unmarshal(b, r); err != nil {
		return shard.Node{}, err
	}
	return shard.Node{
		Name: r.Name, Addr: r.Addr, Gossip: r.Gossip, Admin: r.Admin, Zone: r.Zone, Disk: r.Disk,
		State: shard.State(r.State),
	}, nil
}

func encodeNode(n shard.Node) ([]byte, error) {
	return proto.Marshal(&logpb.CatalogNode{
		Name: n.Name, Addr: n.Addr, Gossip: n.Gossip, Admin: n.Admin, Zone: n.Zone, Disk: n.Disk,
		State: logpb.CatalogNode_State(n.State),
	})
}

// NodeNames returns the names of the nodes in t, sorted.
func NodeNames(t shard.Topology) []string {
	names := make([]string, len(t.Nodes))
	for i, known := range t.Nodes {
		names[i] = known.Name
	}
	slices.Sort(names)
	return names
}
