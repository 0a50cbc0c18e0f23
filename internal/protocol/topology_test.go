package protocol

import (
	"maps"
	"reflect"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// topologyAtNode has fields that only nodes know, and an ap group in the last step of a move.
func topologyAtNode() shard.Topology {
	return shard.Topology{
		Cluster: strings.Repeat("ab", 16), Epoch: 1, Revision: 7, Node: "n1",
		Nodes: []shard.Node{{Name: "n1", Addr: "a:1", State: shard.Leaving}, {Name: "n2", Addr: "b:1", Disk: 2}},
		Keyspaces: []shard.Keyspace{
			{ID: 2, Name: "orders", Mode: store.CP, Policy: store.LWW, Groups: 2, Replicas: 1, Placement: [][]string{{"n1"}, {"n2"}}},
			{
				ID: 3, Name: "carts", Mode: store.AP, Policy: store.LWW, W: store.WLocal, Durability: store.Fsync, Groups: 1, Replicas: 1,
				Placement: [][]string{{"n1", "n2"}}, Moves: []shard.Move{{Leaving: []string{"n1"}}},
			},
		},
	}
}

func TestTopologyUpdateHasOnlyWhatTheClientLacks(t *testing.T) {
	known, err := FromTopology(ToTopology(topologyAtNode()))
	if err != nil {
		t.Fatal(err)
	}
	const otherLeader = "another node, revision and leader"
	for name, change := range map[string]func(*shard.Topology){
		otherLeader: func(t *shard.Topology) {
			t.Node, t.Revision, t.Leaders = "n2", 9, map[store.GroupID]string{{Keyspace: 2, Shard: 1}: "n2"}
		},
		"cluster":    func(t *shard.Topology) { t.Cluster = strings.Repeat("cd", 16) },
		"new node":   func(t *shard.Topology) { t.Nodes = append(t.Nodes, shard.Node{Name: "n3"}) },
		"address":    func(t *shard.Topology) { t.Nodes[0].Addr = "c:1" },
		"gossip":     func(t *shard.Topology) { t.Nodes[0].Gossip = "c:2" },
		"admin":      func(t *shard.Topology) { t.Nodes[0].Admin = "c:3" },
		"zone":       func(t *shard.Topology) { t.Nodes[0].Zone = "west" },
		"disk":       func(t *shard.Topology) { t.Nodes[0].Disk = 1 },
		"deletion":   func(t *shard.Topology) { t.Keyspaces = t.Keyspaces[:1] },
		"ID":         func(t *shard.Topology) { t.Keyspaces[0].ID = 4 },
		"name":       func(t *shard.Topology) { t.Keyspaces[0].Name = "sales" },
		"durability": func(t *shard.Topology) { t.Keyspaces[1].Durability = store.Memory },
		"placement":  func(t *shard.Topology) { t.Keyspaces[0].Placement = [][]string{{"n1", "n2"}, {}} },
		"move":       func(t *shard.Topology) { t.Keyspaces[1].Moves = nil },
	} {
		now := topologyAtNode()
		change(&now)
		update := ToTopologyUpdate(now, TopologyDigest(known))
		if short := len(update.GetNodes())+len(update.GetKeyspaces()) == 0; short != (name == otherLeader) {
			t.Errorf("%s: the answer is %v", name, update)
		}
		got, err := FromTopologyUpdate(update, known)
		want, _ := FromTopology(ToTopology(now))
		if err != nil || !reflect.DeepEqual(got, want) || !maps.Equal(got.Leaders, now.Leaders) {
			t.Errorf("%s: the client has %+v (%v), want %+v", name, got, err, want)
		}
	}
}
