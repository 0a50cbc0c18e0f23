package placement

import (
	"slices"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Limits of the moves for balance.
const (
	maxMoves       = 8 // at a time in the cluster
	maxMovesOfNode = 2 // at a time from or to one node
)

// throttle decides whether a move may begin. It holds the nodes of the moves in progress. These include the moves
// of removals and repairs, which it does not limit.
type throttle map[store.GroupID][]string

func newThrottle(running []shard.Relocation) throttle {
	t := make(throttle)
	for _, r := range running {
		t[r.Group()] = []string{r.From, r.To}
	}
	return t
}

// knows reports whether the throttle counts all of these moves.
func (t throttle) knows(running []shard.Relocation) bool {
	return !slices.ContainsFunc(running, func(r shard.Relocation) bool { return t[r.Group()] == nil })
}

// admit reports whether a move may begin now. If so, it counts the move as in progress.
func (t throttle) admit(r shard.Relocation) bool {
	if t[r.Group()] != nil || len(t) >= maxMoves || t.busy(r.From) || t.busy(r.To) {
		return false
	}
	t[r.Group()] = []string{r.From, r.To}
	return true
}

// busy reports whether a node takes part in as many moves as it may.
func (t throttle) busy(node string) bool {
	moves := 0
	for _, nodes := range t {
		if slices.Contains(nodes, node) {
			moves++
		}
	}
	return moves >= maxMovesOfNode
}
