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
			for b.level(b.byKeyspace[k.ID]) {
			}
		}
		for b.level(b.all) {
		}
	}
	plan := slices.Grow([]Relocation(nil), len(b.plan))
	for _, p := range b.plan {
		plan = append(plan, Relocation{Keyspace: *p.group.keyspace, Shard: p.group.shard, From: t.Nodes[p.from].Name, To: t.Nodes[p.to].Name})
	}
	return plan
}

// Balanced reports whether [Balance] plans nothing. It stops at the first relocation.
func Balanced(t Topology) bool {
	b := newBalancer(t)
	levels := func(k Keyspace) bool { return b.level(b.byKeyspace[k.ID]) }
	return !slices.ContainsFunc(b.groups, b.spreadOverZones) && !slices.ContainsFunc(t.Keyspaces, levels) && !b.level(b.all)
}

// balancer holds the placement after the relocations that it has planned.
type balancer struct {
	*layout
	groups     []*movable
	all        *scope
	byKeyspace map[uint64]*scope
	plan       []plannedMove
}

// plannedMove is a Relocation without the copy of its keyspace.
type plannedMove struct {
	group    *movable
	from, to int
}

// scope is a set of groups whose replicas are leveled together: those of one keyspace, or all.
type scope struct {
	counts []int        // by node: its replicas, movable or not; the layout updates them
	on     [][]*movable // by node: the groups of which it has a replica
	// closed caches, by node, the zones to which none of its groups may move. The nodes of a small zone keep
	// the highest counts, and would be searched again for each relocation.
	closed [][]int
}

func newScope(counts []int) *scope {
	return &scope{counts: counts, on: make([][]*movable, len(counts)), closed: make([][]int, len(counts))}
}

func (s *scope) add(g *movable, node int) { s.on[node] = append(s.on[node], g) }

// move records a relocation, after the group's members have changed.
func (s *scope) move(g *movable, from, to int, changesZone bool) {
	i := slices.Index(s.on[from], g)
	s.on[from] = slices.Delete(s.on[from], i, i+1)
	s.add(g, to)
	for _, n := range g.members {
		if n == to || changesZone {
			s.closed[n] = nil
		}
	}
}

// movable is a group whose replicas may be relocated.
type movable struct {
	keyspace *Keyspace
	shard    uint32
	held     []int // the counts of its keyspace
	members  []int
	pending  int    // relocations that are in progress or planned
	changes  uint64 // see Move
}

func (g *movable) id() store.GroupID { return store.GroupID{Keyspace: g.keyspace.ID, Shard: g.shard} }

func newBalancer(t Topology) *balancer {
	b := &balancer{layout: newLayout(t), byKeyspace: make(map[uint64]*scope)}
	b.all = newScope(b.total)
	leaves := func(n int) bool { return t.Nodes[n].State != Member }
	for i := range t.Keyspaces {
		k := &t.Keyspaces[i]
		own := newScope(b.held[k.ID])
		b.byKeyspace[k.ID] = own
		for s := range uint32(len(k.Placement)) {
			g := &movable{keyspace: k, shard: s, held: b.held[k.ID], members: b.indexes(k.Target(s)), changes: k.Move(s).Changes}
			if len(g.members) != k.Replicas || slices.ContainsFunc(g.members, leaves) || k.Move(s).Recovering {
				continue
			}
			if !k.Move(s).Settled() {
				g.pending++
			}
			b.groups = append(b.groups, g)
			for _, n := range g.members {
				b.all.add(g, n)
				own.add(g, n)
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
	if b.crowding(from, g.members, from, zone) <= b.crowding(to, g.members, to, zone) {
		return false
	}
	b.relocate(g, from, to)
	return true
}

// level plans a relocation of one of the scope's groups to a node whose count is lower by at least two.
// It tries the highest and the lowest counts first, and reports whether it has found one.
func (b *balancer) level(s *scope) bool {
	counts := s.counts
	// Of equal nodes the first gives and the last takes.
	order := slices.Clone(b.staying)
	slices.SortFunc(order, func(x, y int) int { return cmp.Or(counts[x]-counts[y], b.total[x]-b.total[y], y-x) })
	for _, from := range slices.Backward(order) {
		lower := slices.IndexFunc(order, func(to int) bool { return counts[from]-counts[to] < 2 })
		if lower == 0 {
			break
		}
		if b.relieve(s, from, order[:lower]) {
			return true
		}
	}
	return false
}

// relieve plans a relocation from a node to the first of the targets that can take one of the scope's groups.
// It reports whether there is one.
func (b *balancer) relieve(s *scope, from int, targets []int) bool {
	groups := s.on[from]
	for _, to := range targets {
		if slices.Contains(s.closed[from], b.zone[to]) {
			continue
		}
		if !slices.ContainsFunc(groups, func(g *movable) bool { return b.keepsZones(g, from, to) }) {
			s.closed[from] = append(s.closed[from], b.zone[to])
			continue
		}
		var best *movable
		for _, g := range groups {
			if (best == nil || g.movesBefore(best)) && b.mayMove(g, from, to) {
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

// mayMove reports whether a relocation is possible, and leaves the group's keyspace and zones as even as they are.
func (b *balancer) mayMove(g *movable, from, to int) bool {
	return g.held[from] > g.held[to] && !slices.Contains(g.members, to) && b.keepsZones(g, from, to) && b.room.fits(b.nodes[to].Name, g.id())
}

// keepsZones reports whether a relocation leaves the group as evenly spread over the zones as it is.
func (b *balancer) keepsZones(g *movable, from, to int) bool {
	zone := g.keyspace.LeaderZone
	return b.zone[from] == b.zone[to] || b.crowding(to, g.members, from, zone) <= b.crowding(from, g.members, from, zone)
}

// movesBefore reports whether g has moved less than the other group. A group has one relocation at a time,
// so the work is done sooner if all take part.
func (g *movable) movesBefore(other *movable) bool {
	return g.pending < other.pending || (g.pending == other.pending && g.changes < other.changes)
}

func (b *balancer) relocate(g *movable, from, to int) {
	g.members[slices.Index(g.members, from)] = to
	g.pending++
	changesZone := b.zone[from] != b.zone[to]
	b.all.move(g, from, to, changesZone)
	b.byKeyspace[g.keyspace.ID].move(g, from, to, changesZone)
	b.count(g.held, from, -1)
	b.count(g.held, to, +1)
	b.room.take(b.nodes[to].Name, g.id())
	b.plan = append(b.plan, plannedMove{g, from, to})
}
