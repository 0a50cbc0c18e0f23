package shard

import (
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// Relocation moves the replica of a group from one node to another.
type Relocation struct {
	Keyspace Keyspace // as it is before
	Shard    uint32
	From, To string
}

// Group returns the group whose replica moves.
func (r Relocation) Group() store.GroupID {
	return store.GroupID{Keyspace: r.Keyspace.ID, Shard: r.Shard}
}

// Step returns the change that begins the relocation. The group must be settled. The new member joins
// before the old one leaves, as when a node is removed.
func (r Relocation) Step() Step {
	return Step{
		Keyspace: r.Keyspace, Shard: r.Shard, Members: append(slices.Clone(r.Keyspace.Members(r.Shard)), r.To),
		Move: Move{Joining: []string{r.To}, Leaving: []string{r.From}, Changes: r.Keyspace.Move(r.Shard).Changes + 1},
	}
}

// CallOff returns the change that ends a relocation whose new member is still joining. The old member stays.
func (r Relocation) CallOff() Step {
	k, s := r.Keyspace, r.Shard
	step := Step{Keyspace: k, Shard: s, Members: k.Serving(s), Move: Move{Changes: k.Move(s).Changes + 1}}
	if k.Mode == store.CP { // the new member may have a vote already, so the group's leader must remove it
		step.Members, step.Move.Joining, step.Move.Leaving = k.Members(s), k.Move(s).Joining, k.Move(s).Joining
	}
	return step
}

// Relocating returns the changes in progress, whoever has begun them. To is empty if no member is joining,
// and From if none is leaving.
func Relocating(t Topology) (running []Relocation) {
	first := func(names []string) string { return cmp.Or(names...) }
	for _, k := range t.Keyspaces {
		for s, m := range k.Moves {
			if !m.Settled() {
				running = append(running, Relocation{Keyspace: k, Shard: uint32(s), From: first(m.Leaving), To: first(m.Newcomers())})
			}
		}
	}
	return running
}

// Balance returns the relocations that balance a cluster, in the order in which they must begin. It takes
// changes in progress as complete, and leaves groups to [Repair] that do not have their intended members.
// It ignores which nodes are alive, so a restart does not change the plan. It leaves out relocations for
// which t.Space has no room.
//
// The goals are, by priority:
//
//  1. The members of each group are spread over the zones as evenly as possible, and one is in the leader zone.
//  2. The nodes differ by at most one replica of each keyspace.
//  3. The nodes differ by at most one replica in all.
//
// Each relocation comes closer to one goal, and gives up nothing of the goals before it. So a cluster
// never returns to an earlier placement, even if it is planned anew after each relocation.
func Balance(t Topology) []Relocation {
	b := newBalancer(t)
	for _, g := range b.groups {
		for b.spreadOverZones(g) {
		}
	}
	for planned := -1; planned < len(b.plan); {
		planned = len(b.plan)
		for _, k := range t.Keyspaces {
			for b.level(b.held[k.ID], func(g *movable) bool { return g.keyspace.ID == k.ID }) {
			}
		}
		for b.level(b.total, func(*movable) bool { return true }) {
		}
	}
	return b.plan
}

// balancer holds the placement after the relocations that it has planned.
type balancer struct {
	*layout
	groups []*movable
	on     [][]*movable // by node: the groups of which it has a replica
	plan   []Relocation
}

// movable is a group whose replicas may be relocated.
type movable struct {
	keyspace *Keyspace
	shard    uint32
	held     []int // the counts of its keyspace
	members  []int
	pending  int // relocations that are in progress or planned
}

func (g *movable) id() store.GroupID { return store.GroupID{Keyspace: g.keyspace.ID, Shard: g.shard} }

func newBalancer(t Topology) *balancer {
	b := &balancer{layout: newLayout(t), on: make([][]*movable, len(t.Nodes))}
	leaves := func(n int) bool { return t.Nodes[n].State != Member }
	for i := range t.Keyspaces {
		k := &t.Keyspaces[i]
		for s := range uint32(len(k.Placement)) {
			g := &movable{keyspace: k, shard: s, held: b.held[k.ID], members: b.indexes(k.Target(s))}
			if len(g.members) != k.Replicas || slices.ContainsFunc(g.members, leaves) || k.Move(s).Recovering {
				continue
			}
			if !k.Move(s).Settled() {
				g.pending++
			}
			b.groups = append(b.groups, g)
			for _, n := range g.members {
				b.on[n] = append(b.on[n], g)
			}
		}
	}
	return b
}

// spreadOverZones plans a relocation from the group's most crowded zone to a less crowded one.
// It reports whether there is one.
func (b *balancer) spreadOverZones(g *movable) bool {
	zone := g.keyspace.LeaderZone
	to, ok := b.best(g.held, g.members, b.withRoom(b.staying, g.id()), zone)
	if !ok {
		return false
	}
	from := slices.MaxFunc(g.members, func(x, y int) int { return b.compare(g.held, g.members, zone, x, y) })
	if b.crowding(from, except(g.members, from), zone) <= b.crowding(to, g.members, zone) {
		return false
	}
	b.relocate(g, from, to)
	return true
}

// level plans a relocation of one of the eligible groups to a node whose count is lower by at least two.
// It tries the highest and the lowest counts first, and reports whether it has found one.
func (b *balancer) level(counts []int, eligible func(*movable) bool) bool {
	// Of equal nodes the first gives and the last takes.
	order := slices.Clone(b.staying)
	slices.SortFunc(order, func(x, y int) int { return cmp.Or(counts[x]-counts[y], b.total[x]-b.total[y], y-x) })
	for _, from := range slices.Backward(order) {
		lower := slices.IndexFunc(order, func(to int) bool { return counts[from]-counts[to] < 2 })
		if lower == 0 {
			break
		}
		if b.relieve(from, order[:lower], eligible) {
			return true
		}
	}
	return false
}

// relieve plans a relocation from a node to the first of the targets that can take one of its eligible
// groups. It reports whether there is one.
func (b *balancer) relieve(from int, targets []int, eligible func(*movable) bool) bool {
	byZone := make(map[int][]*movable) // the eligible groups that may move to the zone
	for _, to := range targets {
		groups, known := byZone[b.zone[to]]
		if !known {
			for _, g := range b.on[from] {
				if eligible(g) && b.keepsZones(g, from, to) {
					groups = append(groups, g)
				}
			}
			byZone[b.zone[to]] = groups
		}
		var best *movable
		for _, g := range groups {
			improves := g.held[from] > g.held[to] && !slices.Contains(g.members, to)
			if improves && (best == nil || g.movesBefore(best)) && b.room.fits(b.nodes[to].Name, g.id()) {
				best = g
			}
		}
		if best != nil {
			b.relocate(best, from, to)
			return true
		}
	}
	return false
}

// keepsZones reports whether a relocation leaves the group as evenly spread over the zones as it is.
func (b *balancer) keepsZones(g *movable, from, to int) bool {
	zone := g.keyspace.LeaderZone
	return b.zone[from] == b.zone[to] || b.crowding(to, g.members, zone) <= b.crowding(from, except(g.members, from), zone)
}

// movesBefore reports whether g has moved less than the other group. A group has one relocation at a time,
// so the work is done sooner if all take part.
func (g *movable) movesBefore(other *movable) bool {
	return cmp.Or(g.pending-other.pending, cmp.Compare(g.keyspace.Move(g.shard).Changes, other.keyspace.Move(other.shard).Changes)) < 0
}

func (b *balancer) relocate(g *movable, from, to int) {
	g.members[slices.Index(g.members, from)] = to
	g.pending++
	b.on[from] = slices.DeleteFunc(b.on[from], func(other *movable) bool { return other == g })
	b.on[to] = append(b.on[to], g)
	b.count(g.held, from, -1)
	b.count(g.held, to, +1)
	b.room.take(b.nodes[to].Name, g.id())
	b.plan = append(b.plan, Relocation{Keyspace: *g.keyspace, Shard: g.shard, From: b.nodes[from].Name, To: b.nodes[to].Name})
}
