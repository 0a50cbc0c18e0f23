// Package doctortest has the examination of a healthy cluster, which tests change to add faults.
package doctortest

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
)

// Healthy returns the examination of a healthy cluster of three nodes, with a cp and an ap
// keyspace.
func Healthy(t testing.TB) doctor.Examination {
	t.Helper()
	e := doctor.Examination{State: clusterstate.State{Name: "dev"}, OwnProcesses: true}
	var orders, carts clusterstate.Group
	orders = clusterstate.Group{ID: "2/0", Leader: "n1", Term: 2, Members: []string{"n1", "n2", "n3"}}
	carts = clusterstate.Group{ID: "3/0", Members: []string{"n1", "n2", "n3"}}
	for i := range 3 {
		name := fmt.Sprintf("n%d", i+1)
		e.Nodes = append(e.Nodes, clusterstate.Node{ID: name, State: "ready", GRPC: "127.0.0.1:1", Status: &kvpb.StatusResponse{Node: name, Version: "v1"}})
		e.Faults = append(e.Faults, new(kvpb.FaultsResponse))
		e.Metrics = append(e.Metrics, Metrics(t, ""))
		orders.Replicas = append(orders.Replicas, clusterstate.Replica{Node: name, Role: "follower", Ready: true})
		carts.Replicas = append(carts.Replicas, clusterstate.Replica{Node: name, Role: "replica", Ready: true})
	}
	e.Keyspaces = []clusterstate.Keyspace{{Name: "carts", Mode: "ap", Groups: []clusterstate.Group{carts}}, {Name: "orders", Mode: "cp", Groups: []clusterstate.Group{orders}}}
	for i, n := range e.Nodes {
		e.Nodes[i].Redundancy = protocol.RedundancyOf(n.ID, shard.Topology{}, nil) // no group depends on it
	}
	return e
}

// Metrics returns the metrics of a healthy node that started a moment ago. Those in more, in the
// text format of Prometheus, replace others of their names.
func Metrics(t testing.TB, more string) doctor.Metrics {
	t.Helper()
	text := "kv_node_disk_size_bytes 1000\nkv_node_disk_free_bytes 500\nkv_node_raft_leader_losses_total 1\n" +
		fmt.Sprintf("process_start_time_seconds %d\n", time.Now().Unix()-60) +
		"kv_node_shed_total 0\nkv_node_ap_staleness_seconds{keyspace=\"carts\",group=\"3/0\"} 0.4\n"
	m, err := doctor.ParseMetrics(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	own, err := doctor.ParseMetrics(strings.NewReader(more))
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(m, own)
	return m
}
