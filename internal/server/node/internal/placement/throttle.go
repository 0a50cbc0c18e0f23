package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// Limits of the moves for balance.
const (
	maxMoves       = 8 // at a time in the cluster
	maxMovesOfNode = 2 // at a time from or to one node
	// A move that takes longer than quickMove has copied much data. Its nodes then pause for the time
	// by which it exceeded quickMove, at most maxRest, so that they can compact the received data.
	quickMove, maxRest = 3 * time.Second, time.Minute
)

// throttle decides when a move may begin. It also counts the moves of removals and repairs, but does not
// limit them.
type throttle struct {
	running   map[store.GroupID]runningMove
	restUntil map[string]time.Time // by node
}

type runningMove struct {
	nodes []string
	began time.Time
}

func newThrottle() *throttle {
	return &throttle{running: make(map[store.GroupID]runningMove), restUntil: make(map[string]time.Time)}
}

// observe notes which moves are in progress. All others have ended.
func (t *throttle) observe(running []shard.Relocation, now time.Time) {
	before := t.running
	t.running = make(map[store.GroupID]runningMove)
	for _, r := range running {
		m, known := before[r.Group()]
		if !known {
			m = runningMove{[]string{r.From, r.To}, now}
		}
		t.running[r.Group()] = m
		delete(before, r.Group())
	}
	for _, ended := range before {
		until := now.Add(min(now.Sub(ended.began)-quickMove, maxRest))
		for _, node := range ended.nodes {
			if until.After(t.restUntil[node]) {
				t.restUntil[node] = until
			}
		}
	}
	maps.DeleteFunc(t.restUntil, func(_ string, until time.Time) bool { return !until.After(now) })
}

// knows reports whether the throttle counts all of these moves.
func (t *throttle) knows(running []shard.Relocation) bool {
	return !slices.ContainsFunc(running, func(r shard.Relocation) bool {
		_, known := t.running[r.Group()]
		return !known
	})
}

// admit reports whether a move may begin now. If so, it counts the move as in progress.
func (t *throttle) admit(r shard.Relocation, now time.Time) bool {
	if _, moving := t.running[r.Group()]; moving || len(t.running) >= maxMoves || t.busy(r.From, now) || t.busy(r.To, now) {
		return false
	}
	t.running[r.Group()] = runningMove{[]string{r.From, r.To}, now}
	return true
}

// busy reports whether a node rests, or takes part in as many moves as it may.
func (t *throttle) busy(node string, now time.Time) bool {
	moves := 0
	for _, m := range t.running {
		if slices.Contains(m.nodes, node) {
			moves++
		}
	}
	return moves >= maxMovesOfNode || now.Before(t.restUntil[node])
}
