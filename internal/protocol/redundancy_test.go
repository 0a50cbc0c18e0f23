package protocol_test

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

func TestAdviceRemovesANodeOnlyIfOthersHaveItsData(t *testing.T) {
	all := []string{"n1", "n2", "n3"}
	type statuses = map[string]*kvpb.StatusResponse
	orders := func(s statuses, node string) *kvpb.ReplicaStatus { return s[node].Replicas[1] }
	const last = "keep the directory of n3: it may have the last copy of acknowledged writes of "
	for name, c := range map[string]struct {
		change func(*shard.Topology, statuses)
		want   string
	}{
		"a majority": {func(*shard.Topology, statuses) {}, "REMOVE (the others have its data, but ap writes that only n3 has acknowledged may be lost)"},
		"only cp":    {func(t *shard.Topology, _ statuses) { t.Keyspaces = t.Keyspaces[:1] }, "REMOVE (the others have its data)"},
		"another node is down": {
			func(_ *shard.Topology, s statuses) { delete(s, "n1") }, last + "the catalog and orders",
		},
		"a member without a vote": {func(_ *shard.Topology, s statuses) { orders(s, "n2").NonVoters = all[:1] }, last + "orders"},
		"a leader without a majority of answers": {func(_ *shard.Topology, s statuses) {
			orders(s, "n2").Role, orders(s, "n2").NonVoters = "leader", all[:1]
		}, "REMOVE"},
		"the node itself leads": {func(_ *shard.Topology, s statuses) {
			s["n3"], s["n1"].Replicas = &kvpb.StatusResponse{Replicas: []*kvpb.ReplicaStatus{{Group: "2/0", Role: "leader"}}}, s["n1"].Replicas[:1]
		}, last + "orders"},
		"ap replicas that are not ready": {func(_ *shard.Topology, s statuses) {
			s["n1"].Replicas[2].Ready, s["n2"].Replicas[2].Ready = false, false
		}, last + "carts"},
		"one of several groups": {func(t *shard.Topology, _ statuses) {
			t.Keyspaces[1].Groups, t.Keyspaces[1].Placement = 2, [][]string{all, all[2:]}
		}, last + "carts group 3/1"},
		"the only replica": {func(t *shard.Topology, _ statuses) { t.Keyspaces[1].Placement[0] = all[2:] }, last + "carts"},
	} {
		topology := shard.Topology{Nodes: []shard.Node{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}, Keyspaces: []shard.Keyspace{
			{ID: 2, Name: "orders", Mode: store.CP, Groups: 1, Placement: [][]string{all}},
			{ID: 3, Name: "carts", Mode: store.AP, Groups: 1, Placement: [][]string{all}},
		}}
		s := statuses{}
		for _, node := range all[:2] {
			s[node] = &kvpb.StatusResponse{Replicas: []*kvpb.ReplicaStatus{
				{Group: contract.CatalogGroup.String(), Members: all}, {Group: "2/0", Members: all}, {Group: "3/0", Ready: true},
			}}
		}
		c.change(&topology, s)
		if got := protocol.RedundancyOf("n3", topology, s).Advice("n3", advice.Text("REMOVE")).Text; !strings.HasPrefix(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
	if got := (protocol.Redundancy{}).Advice("n3", advice.Text("REMOVE")).Text; !strings.HasPrefix(got, "keep the directory") {
		t.Errorf("without a check: %s", got)
	}
}
