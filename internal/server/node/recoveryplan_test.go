package node_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

func TestRecoveryPlan(t *testing.T) {
	three, five := []string{"n1", "n2", "n3"}, []string{"n1", "n2", "n3", "n4", "n5"}
	replica := func(term, index uint64, voters []string) node.Held {
		return node.Held{Group: store.GroupID{Keyspace: 2}, Term: term, Index: index, Members: voters, CaughtUp: true}
	}
	forced, joining := replica(2, 8, []string{"n2"}), replica(9, 99, three)
	forced.Lineage, forced.Forcings, joining.CaughtUp = 77, 1, false
	interrupted, superseded := forced, replica(2, 7, three)
	interrupted.Forcing, superseded.Superseded = true, true
	for name, c := range map[string]struct {
		held []node.Held // of n1, n2
		want string
	}{
		"a majority is left alone":        {[]node.Held{replica(2, 9, three), replica(2, 7, three)}, `force "", discard []`},
		"the only survivor":               {[]node.Held{replica(2, 9, three)}, `force "n1", discard []`},
		"the longer log":                  {[]node.Held{replica(2, 7, five), replica(2, 9, five)}, `force "n2", discard [n1]`},
		"the later term":                  {[]node.Held{replica(3, 7, five), replica(2, 9, five)}, `force "n1", discard [n2]`},
		"equal logs":                      {[]node.Held{replica(2, 7, five), replica(2, 7, five)}, `force "n1", discard [n2]`},
		"half is no majority":             {[]node.Held{replica(2, 7, five[:4]), replica(2, 9, five[:4])}, `force "n2", discard [n1]`},
		"an earlier recovery is followed": {[]node.Held{replica(5, 20, three), forced}, `force "", discard [n1]`},
		"an interrupted recovery":         {[]node.Held{replica(5, 20, three), interrupted}, `force "n2", discard [n1]`},
		"the recovered node was lost":     {[]node.Held{replica(2, 9, three), superseded}, `force "n1", discard [n2]`},
		"an incomplete replica":           {[]node.Held{replica(2, 7, five), joining}, `force "n1", discard [n2]`},
	} {
		var stocks []node.Stock
		for i, h := range c.held {
			stocks = append(stocks, node.Stock{Node: three[i], Cluster: "c", Groups: []node.Held{h}})
		}
		for range 2 {
			plans, err := node.PlanRecovery(stocks)
			if err != nil || len(plans) != 1 {
				t.Fatalf("%s: %+v, %v", name, plans, err)
			}
			if got := fmt.Sprintf("force %q, discard %v", plans[0].Force, plans[0].Discard); got != c.want {
				t.Errorf("%s: %s, want %s", name, got, c.want)
			}
			slices.Reverse(stocks)
		}
	}
}

func TestRecoveryPlanRefusesNodesThatDoNotBelongTogether(t *testing.T) {
	for _, second := range []node.Stock{{Node: "n1", Cluster: "a"}, {Node: "n2", Cluster: "b"}} {
		if _, err := node.PlanRecovery([]node.Stock{{Node: "n1", Cluster: "a"}, second}); !errors.Is(err, store.Invalid) {
			t.Errorf("with %+v: %v", second, err)
		}
	}
}
