package main

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// glance is the timeout of a status request to one node.
const glance = time.Second

// answers returns the state of the cluster as its nodes report it.
func answers(ctx context.Context, c localcluster.Cluster) clusterstate.State {
	nodes := c.Nodes()
	statuses := make([]*kvpb.StatusResponse, len(nodes))
	clusterstate.Each(nodes, func(i int, name string) {
		var err error
		if statuses[i], err = clusterstate.Status(ctx, c, name, glance); err != nil {
			statuses[i] = overHTTP(ctx, c, name)
		}
	})
	return clusterstate.New(nodes, statuses)
}

// overHTTP returns the status of a node that serves HTTP but not yet gRPC, such as a node that
// waits for disk space. It returns nil if the node does not answer.
func overHTTP(ctx context.Context, c localcluster.Cluster, name string) *kvpb.StatusResponse {
	at := ""
	switch c := c.(type) {
	case *localcluster.Procs:
		if e, err := c.Entry(); err == nil {
			if i := slices.IndexFunc(e.Nodes, func(p localcluster.Process) bool { return p.ID == name }); i >= 0 {
				at = e.Nodes[i].Admin
			}
		}
	case *remote:
		n, _ := c.Topology.ByName(name)
		at = n.Admin
	}
	if at == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), glance)
	defer cancel()
	h, err := gateway.AskHealth(ctx, clusterstate.TLS(c), at)
	if err != nil || h.Node != name {
		return nil
	}
	return &kvpb.StatusResponse{Node: name, Reasons: h.Reasons, Self: &kvpb.Node{Name: name, Admin: at}}
}

// survey returns the state of the cluster as its nodes and, if they run on this machine, their
// processes show it.
func survey(ctx context.Context, c localcluster.Cluster) (clusterstate.State, error) {
	s := answers(ctx, c)
	switch c := c.(type) {
	case *localcluster.Procs:
		e, err := c.Entry()
		if err != nil {
			return s, err
		}
		s.Name = e.Name
		for _, process := range e.Nodes {
			if i := slices.IndexFunc(s.Nodes, func(n clusterstate.Node) bool { return n.ID == process.ID }); i >= 0 {
				addProcess(&s.Nodes[i], process)
				if s.Nodes[i].State == clusterstate.Down && e.DiskFull(process.ID) {
					s.Nodes[i].Reasons = []string{clusterstate.DiskFull}
				}
			}
		}
	case *remote:
		s.Name = c.Cluster
		for i := range s.Nodes {
			if n := &s.Nodes[i]; n.State == clusterstate.Unreachable {
				at, _ := c.Topology.ByName(n.ID)
				n.GRPC = at.Addr
			}
		}
	default:
		s.Name = "demo"
		for i := range s.Nodes {
			if n := &s.Nodes[i]; n.State == clusterstate.Unreachable {
				n.State = clusterstate.Down // no network can separate kvctl from a node in its own process
			}
		}
	}
	return s, nil
}

// addProcess adds what the process of a node shows: its addresses, and why it does not answer.
func addProcess(n *clusterstate.Node, p localcluster.Process) {
	n.GRPC, n.HTTP, n.Gossip = p.Listen, p.Admin, p.Gossip
	switch state := p.State(); {
	case state == clusterstate.Paused:
		n.State, n.PID = clusterstate.Paused, p.PID
	case state != "up":
		n.State, n.PID = state, 0
	case n.State == clusterstate.Unreachable:
		n.PID = p.PID
	}
}

// leaders returns the nodes that lead the groups of a cp keyspace. It returns an error if there are
// none.
func leaders(ctx context.Context, c localcluster.Cluster, keyspace string) ([]string, error) {
	k, ok := answers(ctx, c).Keyspace(keyspace)
	nodes := k.Leaders()
	switch {
	case !ok:
		return nil, &store.Error{Code: store.NoSuchKeyspace, Keyspace: keyspace, Msg: "no node that answers holds a replica of " + keyspace}
	case k.Mode != store.CP.String():
		return nil, &store.Error{Code: store.Unsupported, Keyspace: keyspace, Msg: "an ap keyspace has no leader", Try: "the name of a node"}
	case len(nodes) == 0:
		return nil, &store.Error{Code: store.Unavailable, Keyspace: keyspace, Msg: keyspace + " has no leader now", Try: "again in a moment"}
	}
	return nodes, nil
}
