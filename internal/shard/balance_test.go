package shard

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/store"
)

// complete carries out a relocation.
func complete(t rapid.TB, top Topology, r Relocation) {
	t.Helper()
	k, _ := top.KeyspaceByID(r.Keyspace.ID)
	before := k.Members(r.Shard)
	if to, _ := top.ByName(r.To); !slices.Contains(before, r.From) || slices.Contains(before, r.To) || to.State != Member {
		t.Fatalf("a replica of a group on %v moves from %s to %s (%s)", before, r.From, r.To, to.State)
	}
	step := Relocation{Keyspace: k, Shard: r.Shard, From: r.From, To: r.To}.Step()
	k.Placement[r.Shard], k.Moves[r.Shard] = Without(step.Members, step.Move.Leaving), Move{Changes: step.Move.Changes + 1}
	// The loss of any number of zones must not cost more members than before.
	was, now := zonesOf(top, before), zonesOf(top, k.Members(r.Shard))
	for i, more := 0, 0; i < min(len(was), len(now)); i++ {
		if more += now[i] - was[i]; more > 0 {
			t.Fatalf("a group had %v members in its zones, and has %v", was, now)
		}
	}
}

// converge carries out the first few relocations and plans anew, until there are none. It returns all of them.
func converge(t *rapid.T, top Topology) (done []Relocation) {
	seen := map[string]bool{}
	for plan := Balance(top); len(plan) > 0; plan = Balance(top) {
		for _, r := range plan[:rapid.IntRange(1, min(len(plan), 8)).Draw(t, "begun")] {
			complete(t, top, r)
			done = append(done, r)
			var placement string
			for _, k := range top.Keyspaces {
				for _, members := range k.Placement {
					placement += fmt.Sprint(slices.Sorted(slices.Values(members)))
				}
			}
			if seen[placement] {
				t.Fatalf("the cluster has returned to the placement %s", placement)
			}
			seen[placement] = true
		}
	}
	return done
}

func drawZones(t *rapid.T, zones ...string) []string {
	return rapid.SliceOfN(rapid.SampledFrom(zones), 1, 6).Draw(t, "zones")
}

// grown returns a cluster whose keyspaces were created before some of its nodes, and the number of old nodes.
func grown(t *rapid.T, zones ...string) (top Topology, old int) {
	addNodes(&top, drawZones(t, zones...)...)
	old = len(top.Nodes)
	for range rapid.IntRange(1, 6).Draw(t, "keyspaces") {
		addKeyspace(t, &top, rapid.IntRange(1, min(old, 5)).Draw(t, "replicas"), rapid.IntRange(1, 12).Draw(t, "groups"))
	}
	addNodes(&top, drawZones(t, zones...)...)
	return top, old
}

// scattered returns a cluster with any placement.
func scattered(t *rapid.T, zones ...string) Topology {
	top, _ := grown(t, zones...)
	for _, k := range top.Keyspaces {
		for _, members := range k.Placement {
			for i, n := range rapid.Permutation(top.Nodes).Draw(t, "members")[:len(members)] {
				members[i] = n.Name
			}
		}
	}
	return top
}

func TestBalanceLevelsEachKeyspaceAndAllTogether(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := scattered(t, "")
		converge(t, top)
		for _, k := range top.Keyspaces {
			if own, all := gap(top.Nodes, k), gap(top.Nodes, top.Keyspaces...); own > 1 || all > 1 {
				t.Fatalf("nodes differ by %d replicas of keyspace %d, and by %d in all", own, k.ID, all)
			}
		}
	})
}

func TestBalanceSpreadsGroupsOverAllZones(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := scattered(t, "a", "b", "c", "d")
		converge(t, top)
		var all []string
		for _, n := range top.Nodes {
			all = append(all, n.Name)
		}
		for _, k := range top.Keyspaces {
			for _, members := range k.Placement {
				if got, want := len(zonesOf(top, members)), min(k.Replicas, len(zonesOf(top, all))); got != want {
					t.Fatalf("%v are in %d zones, want %d", members, got, want)
				}
			}
		}
	})
}

func TestWholePlanLeavesNothingToDo(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := scattered(t, "a", "b", "c")
		for _, r := range Balance(top) {
			if balanced, rest := Balanced(top), Balance(top); balanced != (len(rest) == 0) {
				t.Fatalf("Balanced is %v with %d relocations", balanced, len(rest))
			}
			complete(t, top, r)
		}
		if rest := Balance(top); len(rest) > 0 || !Balanced(top) {
			t.Fatalf("the cluster is not balanced, and has %d more relocations", len(rest))
		}
	})
}

func TestBalanceAllocatesInProportionToTheGroups(t *testing.T) {
	const groups = 1024
	var top Topology
	addNodes(&top, "a", "a", "b", "b", "c")
	for range groups / 256 {
		addKeyspace(t, &top, 3, 256)
	}
	addNodes(&top, slices.Repeat([]string{"a", "b"}, 10)...)
	if n := testing.AllocsPerRun(1, func() { Balance(top) }); n > 30*groups {
		t.Errorf("%d groups took %v allocations", groups, n)
	}
}

func TestNewKeyspaceNeedsNoBalancing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top, old := grown(t, "")
		top.Nodes = top.Nodes[:old]
		if plan := Balance(top); len(plan) > 0 {
			t.Fatalf("%d relocations", len(plan))
		}
	})
}

func TestReplicasOfAKeyspaceMoveOnlyToNewNodes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top, old := grown(t, "")
		top.Keyspaces = top.Keyspaces[:1]
		isOld := func(name string) bool {
			return slices.ContainsFunc(top.Nodes[:old], func(n Node) bool { return n.Name == name })
		}
		for _, r := range converge(t, top) {
			if !isOld(r.From) || isOld(r.To) {
				t.Fatalf("%d nodes are old, and group %v moves from %s to %s", old, r.Group(), r.From, r.To)
			}
		}
	})
}

func TestBalanceCountsRelocationsInProgress(t *testing.T) {
	top := cluster(Member, Member, Member)
	addKeyspace(t, &top, 3, 256)
	addNodes(&top, "", "", "")
	plan := Balance(top)
	for _, r := range plan[:6] {
		top.Keyspaces[0].Placement[r.Shard], top.Keyspaces[0].Moves[r.Shard] = r.Step().Members, r.Step().Move
	}
	if running, rest := Relocating(top), Balance(top); len(plan) != 384 || len(running) != 6 || len(rest) != 378 {
		t.Errorf("of %d relocations %d are in progress and %d planned, want 384, 6 and 378", len(plan), len(running), len(rest))
	}
}

func TestBalanceLeavesRepairsAlone(t *testing.T) {
	top := cluster(Member, Member, Member)
	addKeyspace(t, &top, 3, 4)
	addKeyspace(t, &top, 2, 4)
	addNodes(&top, "", "")
	top.Nodes[0].State, top.Keyspaces[1].Replicas = Leaving, 3
	if plan := Balance(top); len(plan) > 0 {
		t.Errorf("%d relocations of groups that lose or lack a member", len(plan))
	}
}

func TestCalledOffRelocationKeepsTheOldMember(t *testing.T) {
	for mode, want := range map[store.Mode]string{store.CP: "[n1 n2 n3] [n3] [n3] 2", store.AP: "[n1 n2] [] [] 2"} {
		top := cluster(Member, Member, Member)
		top.Keyspaces = []Keyspace{keyspace(2, Move{Joining: []string{"n3"}, Leaving: []string{"n1"}, Changes: 1}, "n1", "n2", "n3")}
		top.Keyspaces[0].Mode = mode
		step := Relocating(top)[0].CallOff()
		if got := fmt.Sprint(step.Members, step.Move.Joining, step.Move.Leaving, step.Move.Changes); got != want {
			t.Errorf("%v: %s, want %s", mode, got, want)
		}
	}
}

// BenchmarkBalance plans the growth from 50 to 100 nodes with 1,000 groups. One zone does not grow, so that
// its nodes have the most replicas and cannot give any away.
func BenchmarkBalance(b *testing.B) {
	for _, groups := range []int{1, 250} {
		b.Run(fmt.Sprintf("%d keyspaces", 1000/groups), func(b *testing.B) {
			var top Topology
			addNodes(&top, slices.Repeat([]string{"a", "a", "b", "b", "c"}, 10)...)
			for range 1000 / groups {
				addKeyspace(b, &top, 3, groups)
			}
			addNodes(&top, slices.Repeat([]string{"a", "b"}, 25)...)
			for b.Loop() {
				b.ReportMetric(float64(len(Balance(top))), "relocations")
			}
		})
	}
}
