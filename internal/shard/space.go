package shard

import (
	"slices"

	"github.com/dialkv/dialkv/store"
)

// Space is what the nodes report of their disks, in bytes. With the zero value every copy fits.
type Space struct {
	// Room is the space that each node offers for copies. A node that is missing has no known limit.
	Room map[string]uint64
	// Sizes has the largest replica of each group. A group that is missing counts as empty.
	Sizes map[store.GroupID]uint64
}

// copyFactor is how many times its size a group needs while it is copied. It arrives as a snapshot, is
// written again as rows, and these need space to be compacted.
const copyFactor = 3

// cost returns the room that a copy of the group needs. It is never 0, so nothing fits a node without room.
func (s Space) cost(id store.GroupID) uint64 { return copyFactor*s.Sizes[id] + 1 }

// room counts the space that copies take, those in progress and those that are planned. The space of a
// replica that leaves counts only once its node reports it as free.
type room struct {
	space Space
	taken map[string]uint64 // by node
}

func newRoom(t Topology) *room {
	r := &room{space: t.Space, taken: make(map[string]uint64)}
	for _, move := range Relocating(t) {
		if move.To != "" {
			r.take(move.To, move.Group())
		}
	}
	return r
}

func (r *room) fits(node string, id store.GroupID) bool {
	offered, limited := r.space.Room[node]
	return !limited || r.taken[node]+r.space.cost(id) <= offered
}

func (r *room) take(node string, id store.GroupID) { r.taken[node] += r.space.cost(id) }

// withRoom returns those of the nodes that have room for a copy of the group.
func (l *layout) withRoom(nodes []int, id store.GroupID) []int {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return !l.room.fits(l.nodes[n].Name, id) })
}

// Shortage describes replicas that a node would get if it had room for them.
type Shortage struct {
	Node     string
	Replicas int
	Bytes    uint64 // how much more room they need
	// At most one of these is set. Without both, the replicas would only move for balance.
	Leaving  string // the node whose removal waits for them
	Keyspace string // the keyspace whose groups lack them
}

// RepairShortages returns the replicas that [Repair] does not add, because no node has room for them.
func RepairShortages(t Topology) []Shortage {
	alive := func(string) bool { return true }
	begins := make(map[store.GroupID]bool)
	for _, step := range Repair(t, alive) {
		begins[step.relocation().Group()] = step.relocation().To != ""
	}
	list := shortages{space: t.Space}
	t.Space = Space{}
	for _, step := range Repair(t, alive) {
		r := step.relocation()
		if r.To == "" || begins[r.Group()] {
			continue
		}
		if from, known := t.ByName(r.From); known && from.State == Leaving {
			list.add(Shortage{Node: r.To, Leaving: r.From}, r.Group())
		} else {
			list.add(Shortage{Node: r.To, Keyspace: r.Keyspace.Name}, r.Group())
		}
	}
	return list.missing()
}

// BalanceShortages returns the relocations that [Balance] would plan if all nodes had room. It is meant
// for a topology for which Balance plans none.
func BalanceShortages(t Topology) []Shortage {
	list := shortages{space: t.Space}
	t.Space = Space{}
	for _, r := range Balance(t) {
		list.add(Shortage{Node: r.To}, r.Group())
	}
	return list.missing()
}

// relocation returns the change that is in progress after the step.
func (s Step) relocation() Relocation {
	r := Relocation{Keyspace: s.Keyspace, Shard: s.Shard}
	if leaving := Without(s.Move.Leaving, s.Move.Joining); len(leaving) > 0 {
		r.From = leaving[0]
	}
	if newcomers := s.Move.Newcomers(); len(newcomers) > 0 {
		r.To = newcomers[0]
	}
	return r
}

// shortages adds up the costs of copies, by their node and their reason.
type shortages struct {
	space Space
	all   []Shortage
}

func (l *shortages) add(s Shortage, id store.GroupID) {
	i := slices.IndexFunc(l.all, func(other Shortage) bool {
		return other.Node == s.Node && other.Leaving == s.Leaving && other.Keyspace == s.Keyspace
	})
	if i < 0 {
		i, l.all = len(l.all), append(l.all, s)
	}
	l.all[i].Replicas++
	l.all[i].Bytes += l.space.cost(id)
}

// missing returns the shortages of the nodes that have a limit, less the room that these have.
func (l *shortages) missing() (missing []Shortage) {
	for _, s := range l.all {
		if offered, limited := l.space.Room[s.Node]; limited {
			s.Bytes -= min(s.Bytes, offered)
			missing = append(missing, s)
		}
	}
	return missing
}
