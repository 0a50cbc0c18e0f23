package shard

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/store"
)

func TestBalanceStaysWithinTheRoomOfEachNode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := scattered(t, "a", "b", "c")
		top.Space = Space{Room: make(map[string]uint64), Sizes: make(map[store.GroupID]uint64)}
		for _, n := range top.Nodes {
			if rapid.Bool().Draw(t, "reports its disk") {
				top.Space.Room[n.Name] = rapid.Uint64Range(0, 1000).Draw(t, "room")
			}
		}
		for _, k := range top.Keyspaces {
			for s := range uint32(len(k.Placement)) {
				top.Space.Sizes[store.GroupID{Keyspace: k.ID, Shard: s}] = rapid.Uint64Range(0, 200).Draw(t, "size")
			}
		}
		needed := make(map[string]uint64)
		for _, r := range Balance(top) {
			needed[r.To] += copyFactor * top.Space.Sizes[r.Group()]
			if room, limited := top.Space.Room[r.To]; limited && needed[r.To] >= room {
				t.Fatalf("%s has room for %d bytes, and gets copies that need %d", r.To, room, needed[r.To])
			}
		}
		converge(t, top)
	})
}

func TestOtherNodesAreBalancedBesideAFullOne(t *testing.T) {
	top := cluster(Member, Member, Member)
	top.Keyspaces = []Keyspace{{ID: 2, Replicas: 1, Placement: slices.Repeat([][]string{{"n1"}}, 6), Moves: make([]Move, 6)}}
	top.Space.Room = map[string]uint64{"n2": 0}
	for _, r := range Balance(top) {
		complete(t, top, r)
	}
	if got := fmt.Sprint(top.Keyspaces[0].Placement); got != "[[n3] [n3] [n3] [n1] [n1] [n1]]" {
		t.Errorf("the groups are on %s", got)
	}
	if got, want := BalanceShortages(top), []Shortage{{Node: "n2", Replicas: 2, Bytes: 2}}; !slices.Equal(got, want) {
		t.Errorf("shortages %+v, want %+v", got, want)
	}
}

func TestRepairWaitsForSpace(t *testing.T) {
	for name, c := range map[string]struct {
		first     State
		replicas  int
		room      map[string]uint64
		move      string // the joining and the leaving members; "" if there is no step
		shortages []Shortage
	}{
		"a removal takes the node with room": {
			first: Leaving, replicas: 2, room: map[string]uint64{"n3": 300, "n4": 301}, move: "[n4] [n1]",
		},
		"a node that reports no disk has room": {
			first: Leaving, replicas: 2, room: map[string]uint64{"n3": 0}, move: "[n4] [n1]",
		},
		"a leaving member stays": {
			first: Leaving, replicas: 2, room: map[string]uint64{"n3": 200, "n4": 0},
			shortages: []Shortage{{Node: "n3", Replicas: 1, Bytes: 101, Leaving: "n1"}},
		},
		"a dead member goes": {
			first: Dead, replicas: 2, room: map[string]uint64{"n3": 0, "n4": 0}, move: "[] [n1]",
			shortages: []Shortage{{Node: "n3", Replicas: 1, Bytes: 301, Keyspace: "k"}},
		},
		"a further replica waits": {
			first: Member, replicas: 3, room: map[string]uint64{"n3": 0, "n4": 0},
			shortages: []Shortage{{Node: "n3", Replicas: 1, Bytes: 301, Keyspace: "k"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			top := cluster(c.first, Member, Member, Member)
			top.Keyspaces = []Keyspace{keyspace(c.replicas, Move{}, "n1", "n2")}
			top.Space = Space{Room: c.room, Sizes: map[store.GroupID]uint64{{Keyspace: 2}: 100}}
			var move string
			for _, step := range Repair(top, everybody) {
				move += fmt.Sprint(step.Move.Joining, step.Move.Leaving)
			}
			if got := RepairShortages(top); move != c.move || !slices.Equal(got, c.shortages) {
				t.Errorf("move %q and shortages %+v, want %q and %+v", move, got, c.move, c.shortages)
			}
		})
	}
}

func TestCopiesInProgressTakeRoom(t *testing.T) {
	top := cluster(Member, Member)
	top.Keyspaces = []Keyspace{{
		ID: 2, Mode: store.CP, Replicas: 2,
		Placement: [][]string{{"n1"}, {"n1"}, {"n1", "n2"}},
		Moves:     []Move{{}, {}, {Joining: []string{"n2"}, Changes: 1}},
	}}
	sizes := map[store.GroupID]uint64{{Keyspace: 2}: 100, {Keyspace: 2, Shard: 1}: 100, {Keyspace: 2, Shard: 2}: 100}
	top.Space = Space{Room: map[string]uint64{"n2": 700}, Sizes: sizes}
	if steps := Repair(top, everybody); len(steps) != 1 {
		t.Errorf("%d copies begin beside one in progress, on a node with room for two", len(steps))
	}
}
