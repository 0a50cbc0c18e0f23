package node

import (
	"slices"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func (n *Node) tapPort() tap.Port { return n.cfg.Tap.Port(n.cfg.Node) }

// Replicas returns the state of the node's open replicas, except that of the catalog. It does not wait,
// and may be called before the node has joined its cluster.
func (n *Node) Replicas() (list []*kvpb.ReplicaStatus) {
	for _, run := range n.groups.list() {
		if r, ok := run.replica(); ok {
			list = append(list, replicaStatus(run.keyspace.Name, r.Status()))
		}
	}
	return list
}

// Peek returns the item of a key in the node's own replica. It returns none if the key has no value, or
// if its group has no replica here. It returns Unavailable if the replica is not open yet. Peek does not
// wait, and has no effect on the node.
func (n *Node) Peek(keyspace, key string) ([]store.Item, error) {
	k, known := n.Topology().Keyspace(keyspace)
	if known {
		if r, open := n.find(k.Group(key)); open {
			return r.Peek(key)
		}
	}
	if !isClosed(n.ready) || known && slices.Contains(k.Members(k.Shard(key)), n.cfg.Node) {
		return nil, &store.Error{Code: store.Unavailable, Node: n.cfg.Node, Keyspace: keyspace, Msg: "the replica is not open"}
	}
	return nil, nil
}
