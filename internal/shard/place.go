package shard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// Place chooses the members of the groups of a new keyspace. It prefers nodes that are alive, and among
// them those that [layout.compare] puts first. Of equal nodes, group g takes node g and the next ones.
// The first member of a group tends to become its leader, so the groups begin with different nodes.
func Place(t Topology, alive func(node string) bool, replicas, groups int, leaderZone string) ([][]string, error) {
	l := newLayout(t)
	switch nodes := len(l.staying); {
	case replicas < 1 || groups < 1:
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%d replicas of %d groups were asked for, both must be at least 1", replicas, groups)}
	case replicas > nodes:
		return nil, &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("%d replicas need as many nodes, and the cluster has %d", replicas, nodes),
			Try:  fmt.Sprintf("a replication factor of at most %d, or more nodes first", nodes),
		}
	}
	held, first := make([]int, len(l.nodes)), make([]int, len(l.nodes))
	placement := make([][]string, groups)
	for g := range placement {
		order := rotate(l.staying, g%len(l.staying))
		members := l.placeGroup(held, order, alive, replicas, leaderZone)
		members = slices.DeleteFunc(order, func(n int) bool { return !slices.Contains(members, n) })
		leader := slices.MinFunc(members, func(a, b int) int { return cmp.Compare(first[a], first[b]) })
		first[leader]++
		for _, n := range rotate(members, slices.Index(members, leader)) {
			placement[g] = append(placement[g], l.nodes[n].Name)
		}
	}
	return placement, nil
}

// rotate returns a copy of the list that begins at index i.
func rotate(list []int, i int) []int { return slices.Concat(list[i:], list[:i]) }

// placeGroup chooses the members of one group from the nodes in order, and counts their replicas.
func (l *layout) placeGroup(held, order []int, alive func(string) bool, replicas int, leaderZone string) (members []int) {
	up := slices.DeleteFunc(slices.Clone(order), func(n int) bool { return !alive(l.nodes[n].Name) })
	for range replicas {
		n, ok := l.best(held, members, up, leaderZone)
		if !ok {
			n, _ = l.best(held, members, order, leaderZone)
		}
		members = append(members, n)
		l.count(held, n, +1)
	}
	return members
}

// layout counts the replicas on the nodes of a cluster. A change in progress counts as complete. A node
// is identified by its index in nodes.
type layout struct {
	nodes   []Node
	index   map[string]int
	staying []int            // the nodes in the state Member
	zone    []int            // by node: the first node of its zone
	total   []int            // by node: its replicas
	held    map[uint64][]int // by keyspace and node: its replicas of that keyspace
	room    *room
}

func newLayout(t Topology) *layout {
	l := &layout{nodes: t.Nodes, index: make(map[string]int), total: make([]int, len(t.Nodes)), held: make(map[uint64][]int)}
	l.room = newRoom(t)
	for i, n := range t.Nodes {
		l.index[n.Name] = i
		l.zone = append(l.zone, slices.IndexFunc(t.Nodes, func(other Node) bool { return other.Zone == n.Zone }))
		if n.State == Member {
			l.staying = append(l.staying, i)
		}
	}
	for _, k := range t.Keyspaces {
		held := make([]int, len(t.Nodes))
		for s := range k.Placement {
			for _, n := range l.indexes(k.Target(uint32(s))) {
				l.count(held, n, +1)
			}
		}
		l.held[k.ID] = held
	}
	return l
}

// indexes returns the nodes with these names. It leaves out unknown names.
func (l *layout) indexes(names []string) (nodes []int) {
	for _, name := range names {
		if n, ok := l.index[name]; ok {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// count records that a node gains or loses replicas of the keyspace with the counts in held.
func (l *layout) count(held []int, node, replicas int) {
	held[node] += replicas
	l.total[node] += replicas
}

// crowding returns how many of the members, except for one node, are in the zone of a node. It returns -1 if there
// are none and that is the leader zone, so a group gets a member there first and gives it up last.
func (l *layout) crowding(node int, members []int, except int, leaderZone string) (count int) {
	for _, m := range members {
		if m != except && l.zone[m] == l.zone[node] {
			count++
		}
	}
	if count == 0 && l.nodes[node].In(leaderZone) {
		return -1
	}
	return count
}

// compare orders two nodes by how well they suit a group with these members. First comes the node whose
// zone is less crowded, then the one with fewer replicas of the keyspace, then the one with
// fewer replicas in all. The keyspace counts first because keyspaces differ in size and load, while the
// groups of one keyspace are alike.
func (l *layout) compare(held, members []int, leaderZone string, a, b int) int {
	crowding := func(n int) int { return l.crowding(n, members, n, leaderZone) }
	return cmp.Or(crowding(a)-crowding(b), held[a]-held[b], l.total[a]-l.total[b])
}

// best returns the first of the candidates that suit the group best and are not among its members.
func (l *layout) best(held, members, candidates []int, leaderZone string) (node int, ok bool) {
	for _, n := range candidates {
		if !slices.Contains(members, n) && (!ok || l.compare(held, members, leaderZone, n, node) < 0) {
			node, ok = n, true
		}
	}
	return node, ok
}
