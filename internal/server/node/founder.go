package node

import (
	"fmt"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

// A new cluster gets the ID that the certificate of its first node names. If the disk of that node is
// not mounted later, the node starts the same cluster again, and has forgotten its votes. So until
// another node joins, the first node reports 1 as its previous start. Nodes that have met a later start
// refuse it, and it ends when a node connects that has not joined through it.

// newCluster returns the ID for the cluster that this node starts: that of its certificate, or a
// random one.
func (n *Node) newCluster() string {
	if n.certs == nil || n.certs.Cluster() == "" {
		return certs.NewCluster()
	}
	n.id.Certified = true
	return n.certs.Cluster()
}

// markSoleMember notes whether the node is the first of its cluster, and has met no other yet.
func (n *Node) markSoleMember(met map[string]link.Run) {
	if n.id.Certified && len(met) == 0 {
		n.alone.Store(true)
		n.id.follows = 1
	}
}

// remember stores the last process that was met of another node. If that node cannot be of the
// cluster that this one has started, this one ends.
func (n *Node) remember(name string, run link.Run) error {
	if n.alone.Load() {
		err := &store.Error{
			Code: store.Denied, Op: "start", Node: n.cfg.Node,
			Msg: fmt.Sprintf("cluster %s exists, and %s is a member of it; this node has started it again with an empty data directory", n.id.Cluster, name),
			Try: "check that the data directory of " + n.cfg.Node + " is mounted, and start the node again; a new cluster needs a CA of its own",
		}
		n.endpoint.Expel(err)
		return err
	}
	return n.runs.put(name, run)
}

// admitFirst records durably that a node joins the cluster, if it is the first to do so.
func (n *Node) admitFirst(joiner shard.Node) error {
	if !n.alone.Load() {
		return nil
	}
	if err := n.runs.put(joiner.Name, link.Run{Addr: joiner.Addr}); err != nil {
		return err
	}
	n.alone.Store(false)
	return nil
}
