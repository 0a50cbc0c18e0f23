package shard

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// State is whether a node stays in the cluster.
type State uint8

const (
	Member  State = iota // it stays
	Leaving              // it gets no new replica, and those it has move away
	Dead                 // the same, and nothing waits for it
	Removed              // it is out, and neither its directory nor its name comes back
)

func (s State) String() string {
	switch s {
	case Member:
		return "member"
	case Leaving:
		return "leaving"
	case Dead:
		return "dead"
	case Removed:
		return "removed"
	}
	return fmt.Sprintf("state(%d)", uint8(s))
}

// Move is a change of a group's members in progress. The group's members include those that come
// and those that go, so a node that is not listed has no replica, or may drop it.
type Move struct {
	Joining []string // of the members: they have no vote, or do not count, yet
	Leaving []string // of the members: on their way out; a newcomer that is given up is joining too
	// Changes counts the changes since the group was created. Its first members found the group
	// while it is 0; later ones join. It is also the epoch of an ap group's placement.
	Changes uint64
	// Generation is 0 until the group has lost all replicas and was reset. It is then the time of the last
	// reset, in seconds since 1970. A node drops the data of an earlier generation.
	Generation uint64
	// Recovering is set from a reset until the group may serve. Meanwhile it has one member, which founds it.
	Recovering bool
}

// Settled reports whether no change is in progress.
func (m Move) Settled() bool { return len(m.Joining) == 0 && len(m.Leaving) == 0 }

// Move returns the change in progress of a shard.
func (k *Keyspace) Move(shard uint32) Move {
	if uint64(shard) >= uint64(len(k.Moves)) {
		return Move{}
	}
	return k.Moves[shard]
}

// Target returns the members that the shard will have after the change.
func (k *Keyspace) Target(shard uint32) []string {
	return Without(k.Members(shard), k.Move(shard).Leaving)
}

// Serving returns the members that are not joining.
func (k *Keyspace) Serving(shard uint32) []string {
	return Without(k.Members(shard), k.Move(shard).Joining)
}

// Listed returns the members that clients are told of. While an ap group replaces a member, both the old
// and the new one serve for a moment. The old one then takes no writes and is left out, so that the group
// does not seem to have another number of replicas.
func (k *Keyspace) Listed(shard uint32) []string {
	serving := k.Serving(shard)
	if staying := Without(serving, k.Move(shard).Leaving); k.Mode == store.AP && len(staying) >= k.Replicas {
		return staying
	}
	return serving
}

// Without returns a copy of a list of names that lacks those in out.
func Without(list, out []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return slices.Contains(out, name) })
}

// Step is the next change of a group's members, with the record after it.
type Step struct {
	Keyspace Keyspace // as it is before
	Shard    uint32
	Members  []string
	Move     Move
}

// Newcomers returns the joining members that will stay.
func (m Move) Newcomers() []string { return Without(m.Joining, m.Leaving) }

// Repair plans the next change of each group that does not have its intended members. Members on
// leaving nodes are replaced, and groups with too few members get one. A group changes one member
// at a time, with two exceptions: a newcomer that is lost is replaced, and a dead member is
// removed even during another change, which might wait for it. A member that was to leave for the
// sake of balance stays if the group would lack one. A living member also stays until a member on a node
// that is not being removed can take over. alive reports whether a node may get a replica now.
func Repair(t Topology, alive func(node string) bool) []Step {
	p := planner{layout: newLayout(t)}
	p.candidates = slices.DeleteFunc(slices.Clone(p.staying), func(n int) bool { return !alive(t.Nodes[n].Name) })
	var steps []Step
	for _, k := range t.Keyspaces {
		for s := range k.Placement {
			if step, ok := p.next(k, uint32(s)); ok {
				steps = append(steps, step)
			}
		}
	}
	return steps
}

type planner struct {
	*layout
	candidates []int // the nodes that may get a replica
}

// next plans the next change of one group.
func (p *planner) next(k Keyspace, s uint32) (Step, bool) {
	step := Step{Keyspace: k, Shard: s, Members: slices.Clone(k.Members(s)), Move: k.Move(s)}
	if step.Move.Recovering {
		return Step{}, false
	}
	if k.Mode == store.AP {
		step = p.bury(step)
	}
	joining, leaving := slices.Clone(step.Move.Joining), slices.Clone(step.Move.Leaving)
	// A lost newcomer is removed even while another change is in progress.
	for _, name := range step.Move.Newcomers() {
		if !p.stays(name) {
			leaving = append(leaving, name)
		}
	}
	if step.Move.Settled() {
		if i := p.firstLost(step.Members); i >= 0 {
			leaving = append(leaving, step.Members[i])
		}
	} else if k.Mode == store.CP {
		leaving = p.withDead(step.Members, leaving)
	}
	leaving = p.recall(k, step.Members, joining, leaving)
	target := Without(step.Members, leaving)
	if step.Move.Settled() && len(leaving) == 0 && len(target) > k.Replicas && k.Replicas > 0 {
		if name, ok := p.spare(k, target); ok {
			leaving = append(leaving, name)
		}
	}
	stranded := !slices.ContainsFunc(target, p.stays)
	if len(Without(joining, leaving)) == 0 && (len(target) < k.Replicas || stranded) {
		if name, ok := p.choose(k, s, step.Members, target); ok {
			step.Members, joining = append(step.Members, name), append(joining, name)
		} else if len(p.outsiders(step.Members)) > 0 {
			leaving = p.keepServing(joining, leaving) // until one of them has room
		}
	}
	if !slices.ContainsFunc(Without(step.Members, leaving), p.stays) && !mutant.RemoveLastCopy {
		leaving = p.keepServing(joining, leaving)
	}
	if slices.Equal(step.Members, k.Members(s)) && slices.Equal(joining, k.Move(s).Joining) && slices.Equal(leaving, k.Move(s).Leaving) {
		return Step{}, false
	}
	step.Move = Move{Joining: joining, Leaving: leaving, Changes: step.Move.Changes + 1}
	return step, true
}

// withDead returns the leaving members of a cp group together with the dead ones. While these have votes, the
// group may lack the majority to let a living member go. Its leader removes them first, one at a time.
func (p *planner) withDead(members, leaving []string) []string {
	for _, name := range Without(members, leaving) {
		if p.state(name) >= Dead {
			leaving = append(leaving, name)
		}
	}
	return leaving
}

// keepServing returns the leaving members without those that still serve on a leaving node.
func (p *planner) keepServing(joining, leaving []string) []string {
	return slices.DeleteFunc(leaving, func(name string) bool {
		return p.state(name) == Leaving && !slices.Contains(joining, name)
	})
}

// recall returns the leaving members without one that can stay, if the group would have too few without it.
func (p *planner) recall(k Keyspace, members, joining, leaving []string) []string {
	i := slices.IndexFunc(leaving, func(name string) bool { return p.state(name) == Member && !slices.Contains(joining, name) })
	if i < 0 || len(members)-len(leaving) >= k.Replicas {
		return leaving
	}
	return slices.Delete(leaving, i, i+1)
}

// bury removes the first dead member of a group, unless it is the last one that serves.
func (p *planner) bury(step Step) Step {
	i := slices.IndexFunc(step.Members, func(name string) bool { return p.state(name) >= Dead })
	if i < 0 {
		return step
	}
	out := step.Members[i : i+1]
	if len(Without(Without(step.Members, step.Move.Joining), out)) == 0 {
		return step
	}
	step.Move.Joining, step.Move.Leaving = Without(step.Move.Joining, out), Without(step.Move.Leaving, out)
	step.Members = Without(step.Members, out)
	return step
}

// state returns the state of a node; Removed for a node that the catalog does not have.
func (p *planner) state(name string) State {
	if n, ok := p.index[name]; ok {
		return p.nodes[n].State
	}
	return Removed
}

// stays reports whether a node is not being removed.
func (p *planner) stays(name string) bool { return p.state(name) == Member }

// firstLost returns the index of the member to replace first, or -1. Members that are gone come
// before leaving ones that still serve.
func (p *planner) firstLost(members []string) int {
	found := -1
	for i, name := range members {
		switch s := p.state(name); {
		case s >= Dead:
			return i
		case s == Leaving && found < 0:
			found = i
		}
	}
	return found
}

// spare chooses the member that a group with too many gives up: one that is not alive, or else the
// one that suits it least. In an ap group it must be alive, to hand over what only it has.
func (p *planner) spare(k Keyspace, target []string) (string, bool) {
	held, members := p.held[k.ID], p.indexes(target)
	alive := func(n int) bool { return slices.Contains(p.candidates, n) }
	choices := slices.DeleteFunc(slices.Clone(members), alive)
	if k.Mode == store.AP || len(choices) == 0 {
		choices = slices.DeleteFunc(slices.Clone(members), func(n int) bool { return !alive(n) })
	}
	if len(choices) == 0 {
		return "", false
	}
	n := slices.MaxFunc(choices, func(a, b int) int { return p.compare(held, members, k.LeaderZone, a, b) })
	p.count(held, n, -1)
	return p.nodes[n].Name, true
}

// choose chooses the node that gets a replica of a group. target are the members that stay.
func (p *planner) choose(k Keyspace, s uint32, members, target []string) (string, bool) {
	id := store.GroupID{Keyspace: k.ID, Shard: s}
	n, ok := p.best(p.held[k.ID], p.indexes(target), p.withRoom(p.outsiders(members), id), k.LeaderZone)
	if !ok {
		return "", false
	}
	p.count(p.held[k.ID], n, +1)
	p.room.take(p.nodes[n].Name, id)
	return p.nodes[n].Name, true
}

// outsiders returns the candidates that are not among the members.
func (p *planner) outsiders(members []string) []int {
	return slices.DeleteFunc(slices.Clone(p.candidates), func(n int) bool { return slices.Contains(members, p.nodes[n].Name) })
}
