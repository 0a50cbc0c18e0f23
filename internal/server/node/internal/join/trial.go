package join

import "github.com/dialkv/dialkv/store"

// To its peers, the copy of a stopped node looks exactly like that node after a move. Only the operator knows which
// it is, and says so with --trial. Such a node ignores all stored addresses, so that neither it nor its clients dial
// the original. It also has a cluster of its own in handshakes, in case the original dials it.

const trialWarning = "this node runs with --trial, so it connects only with other nodes that do; to restore the cluster, stop the original and start all copies without the flag"

// linkCluster returns the cluster that the node names in handshakes.
func (m *Member) linkCluster() string {
	if m.cfg.Trial && m.id.Cluster != "" {
		return m.id.Cluster + " trial"
	}
	return m.id.Cluster
}

// emptyTrial returns the error for a trial of a directory that belongs to no cluster.
func (m *Member) emptyTrial() error {
	return &store.Error{
		Code: store.Invalid, Op: "start", Node: m.cfg.Node,
		Msg: "--trial needs a copy of a node's data directory, and " + m.cfg.Data + " belongs to no cluster", Try: "check --data",
	}
}

// closedTrial returns the error for a new node, which would learn the addresses of the original.
func (m *Member) closedTrial() error {
	return &store.Error{
		Code: store.Denied, Op: "join", Node: m.cfg.Node,
		Msg: "this node runs with --trial, and accepts no new nodes", Try: "--join with a node of the original cluster",
	}
}
