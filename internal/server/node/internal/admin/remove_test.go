package admin

import (
	"errors"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

func TestRemovalIsRefusedIfItLosesAMajority(t *testing.T) {
	all := []string{"n1", "n2", "n3"}
	for name, c := range map[string]struct {
		up   []string // the nodes that answer
		dead bool
		want error
	}{
		"all are up":                      {all, false, nil},
		"a dead node":                     {all[:2], true, nil},
		"it answers but is declared dead": {all, true, store.Invalid},
		"it is silent but not dead":       {all[:2], false, store.Unavailable},
		"another member is down":          {[]string{"n1", "n3"}, false, store.Unavailable},
	} {
		v := removal{node: "n3", dead: c.dead, statuses: make(map[string]*kvpb.StatusResponse)}
		v.topology.Nodes = []shard.Node{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}
		v.topology.Keyspaces = []shard.Keyspace{{ID: 2, Name: "orders", Mode: store.CP, Groups: 1, Replicas: 3, Placement: [][]string{all}}}
		for _, node := range c.up {
			v.statuses[node] = &kvpb.StatusResponse{Replicas: []*kvpb.ReplicaStatus{
				{Group: contract.CatalogGroup.String(), Ready: true},
				{Group: store.GroupID{Keyspace: 2}.String(), Ready: true},
			}}
		}
		v.statuses["n1"].Replicas[1].Role = "leader"
		if err := v.check(); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
