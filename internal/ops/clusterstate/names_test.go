package clusterstate_test

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
)

func TestCondenseSaysEachReasonOnce(t *testing.T) {
	s := clusterstate.State{Keyspaces: []clusterstate.Keyspace{
		{Name: "orders", Groups: []clusterstate.Group{{}}},
		{Name: "stock", Groups: []clusterstate.Group{{}, {Shard: 1}}},
	}}
	for reasons, want := range map[string]string{
		"orders group 2/0 has no leader":                                                  "orders has no leader",
		"stock group 3/1 has no leader":                                                   "stock group 3/1 has no leader",
		"unknown group 4/0: a":                                                            "unknown group 4/0: a",
		"catalog group 1/0: a|orders group 2/0: a|b":                                      "b|the catalog and orders: a",
		"stock group 3/0 has no leader|stock group 3/1 has no leader":                     "2 groups of stock have no leader",
		"orders group 2/0: a|stock group 3/0: b":                                          "orders: a|stock group 3/0: b",
		"a group 5/0: x|b group 6/0: x|c group 7/0: x|orders group 2/0: x|d group 8/0: x": "a group 5/0, b group 6/0, c group 7/0 and groups of 2 other keyspaces: x",
	} {
		list := problem.Plain(strings.Split(reasons, "|")...)
		for i, p := range list {
			if keyspace, rest, ok := strings.Cut(p.Text, " group "); ok {
				list[i] = problem.Problem{Keyspace: keyspace, Group: rest[:3], Text: rest[3:]}
			}
		}
		if got := strings.Join(s.Condense(list), "|"); got != want {
			t.Errorf("%s:\n got %s\nwant %s", reasons, got, want)
		}
	}
}
