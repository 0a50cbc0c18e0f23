package shard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/store"
)

// addNodes adds a node for each of the zones.
func addNodes(top *Topology, zones ...string) {
	for _, zone := range zones {
		top.Nodes = append(top.Nodes, Node{Name: fmt.Sprintf("n%d", len(top.Nodes)+1), Zone: zone})
	}
}

// addKeyspace places a new keyspace, and returns its placement.
func addKeyspace(t rapid.TB, top *Topology, replicas, groups int) [][]string {
	t.Helper()
	placement, err := Place(*top, everybody, replicas, groups, "")
	if err != nil {
		t.Fatal(err)
	}
	top.Keyspaces = append(top.Keyspaces, Keyspace{
		ID: uint64(2 + len(top.Keyspaces)), Mode: store.CP, Groups: uint32(groups), Replicas: replicas, Placement: placement, Moves: make([]Move, groups),
	})
	return placement
}

// gap returns by how many replicas of the keyspaces the nodes differ at most.
func gap(nodes []Node, keyspaces ...Keyspace) int {
	counts := make([]int, len(nodes))
	for _, k := range keyspaces {
		for _, name := range slices.Concat(k.Placement...) {
			counts[slices.IndexFunc(nodes, func(n Node) bool { return n.Name == name })]++
		}
	}
	return slices.Max(counts) - slices.Min(counts)
}

// zonesOf returns how many members a group has in each of its zones, the largest number first.
func zonesOf(top Topology, members []string) (counts []int) {
	byZone := map[string]int{}
	for _, name := range members {
		n, _ := top.ByName(name)
		byZone[n.Zone]++
	}
	for _, count := range byZone {
		counts = append(counts, count)
	}
	slices.Sort(counts)
	slices.Reverse(counts)
	return counts
}

func TestPlaceSpreadsEachKeyspaceAndAllTogether(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := cluster(make([]State, rapid.IntRange(1, 12).Draw(t, "nodes"))...)
		for range rapid.IntRange(1, 8).Draw(t, "keyspaces") {
			replicas := rapid.IntRange(1, min(len(top.Nodes), 7)).Draw(t, "replicas")
			for _, members := range addKeyspace(t, &top, replicas, rapid.IntRange(1, 20).Draw(t, "groups")) {
				if len(slices.Compact(slices.Sorted(slices.Values(members)))) != replicas {
					t.Fatalf("a group is on %v, want %d nodes", members, replicas)
				}
			}
			if own, all := gap(top.Nodes, top.Keyspaces[len(top.Keyspaces)-1]), gap(top.Nodes, top.Keyspaces...); own > 1 || all > 1 {
				t.Fatalf("nodes differ by %d replicas of the new keyspace, and by %d in all", own, all)
			}
		}
	})
}

func TestPlacePutsAGroupInAllZones(t *testing.T) {
	var top Topology
	addNodes(&top, "a", "a", "a", "a", "b", "b", "c")
	for _, members := range addKeyspace(t, &top, 3, 8) {
		if zones := zonesOf(top, members); len(zones) != 3 {
			t.Errorf("%v are in %d zones", members, len(zones))
		}
	}
	if got := gap(top.Nodes[:4], Keyspace{Placement: keep(top.Keyspaces[0].Placement, "n1", "n2", "n3", "n4")}); got != 0 {
		t.Errorf("the nodes of zone a differ by %d replicas", got)
	}
}

// keep returns the placement with only these nodes.
func keep(placement [][]string, nodes ...string) (kept [][]string) {
	for _, members := range placement {
		kept = append(kept, Without(members, Without(members, nodes)))
	}
	return kept
}

func TestPlaceAvoidsNodesThatLeaveOrAreDown(t *testing.T) {
	top, up := cluster(Member, Leaving, Member, Member, Member), func(node string) bool { return node != "n1" }
	for replicas, want := range map[int]string{3: "[[n3 n4 n5]]", 4: "[[n1 n3 n4 n5]]"} {
		if got, err := Place(top, up, replicas, 1, ""); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%d replicas are on %v, want %s: %v", replicas, got, want, err)
		}
	}
}

// Lessons name the nodes of their first keyspace.
func TestPlaceBeginsWithTheFirstNodes(t *testing.T) {
	top := cluster(Member, Member, Member)
	if got := fmt.Sprint(addKeyspace(t, &top, 2, 1), addKeyspace(t, &top, 3, 3)); got != "[[n1 n2]] [[n1 n2 n3] [n2 n3 n1] [n3 n1 n2]]" {
		t.Errorf("the placements are %s", got)
	}
}

func TestPlaceRefusesWhatTheClusterCannotHold(t *testing.T) {
	_, err := Place(cluster(Member, Member), everybody, 3, 1, "")
	if !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), "3 replicas need as many nodes, and the cluster has 2") {
		t.Errorf("error is %v", err)
	}
	for _, bad := range [][2]int{{0, 1}, {1, 0}, {-1, 1}} {
		if _, err := Place(cluster(Member), everybody, bad[0], bad[1], ""); !errors.Is(err, store.Invalid) {
			t.Errorf("%v: error is %v", bad, err)
		}
	}
}
