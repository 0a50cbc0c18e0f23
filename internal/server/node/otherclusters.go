package node

import (
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

// reportOtherCluster logs that a process of another cluster was refused.
func (n *Node) reportOtherCluster(other link.OtherCluster) {
	why := other.Err(n.cfg.Node)
	n.cfg.Logger.Warn("a connection with a node of another cluster is refused",
		"node", n.cfg.Node, "peer", other.Node, "addr", other.Addr, "reason", why.Msg, "try", why.Try)
}

// refusedClusters returns which nodes of other clusters were refused lately, and what to do.
func (n *Node) refusedClusters() []string {
	var list []string
	for _, other := range n.endpoint.OtherClusters() {
		why := other.Err(n.cfg.Node)
		list = append(list, why.Msg+"; "+why.Try)
	}
	return list
}

// misplaced reports whether this node has probably started with the wrong directory: it started a
// new cluster without --new-cluster, is alone in it, and nodes of another cluster look for it.
func (n *Node) misplaced() bool {
	if !n.id.Founder || n.cfg.NewCluster || n.catalog.Recorded() > 1 {
		return false
	}
	for _, other := range n.endpoint.OtherClusters() {
		if other.Called {
			return true
		}
	}
	return false
}

// refuseJoin returns the error for a node that wants to join a misplaced node.
func (n *Node) refuseJoin() error {
	return &store.Error{
		Code: store.Unavailable, Op: "join", Node: n.cfg.Node,
		Msg: "this node has started a new cluster, and nodes of another cluster look for it: its data directory may not be mounted",
		Try: "stop " + n.cfg.Node + ", check that its data directory is mounted, and start it again; if the new cluster is intended, start it with --new-cluster",
	}
}
