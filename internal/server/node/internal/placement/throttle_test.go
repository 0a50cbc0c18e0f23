package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/shard"
)

func move(group uint32, from, to string) shard.Relocation {
	return shard.Relocation{Shard: group, From: from, To: to}
}

func TestThrottleAdmitsAFewMovesAtATime(t *testing.T) {
	th, now := newThrottle(), time.Now()
	th.observe([]shard.Relocation{move(0, "n1", "n4")}, now) // of another leader
	for _, c := range []struct {
		why  string
		move shard.Relocation
		want bool
	}{
		{"the group is moving", move(0, "n2", "n5"), false},
		{"the second move of its nodes", move(1, "n1", "n4"), true},
		{"the third move from a node", move(2, "n1", "n5"), false},
		{"the third move to a node", move(2, "n2", "n4"), false},
	} {
		if got := th.admit(c.move, now); got != c.want {
			t.Errorf("%s: admitted: %v", c.why, got)
		}
	}
	for i := uint32(2); i <= maxMoves; i++ {
		if got := th.admit(move(i, fmt.Sprint("from", i), fmt.Sprint("to", i)), now); got != (i < maxMoves) {
			t.Errorf("move %d of the cluster: admitted: %v", i+1, got)
		}
	}
}

func TestNodesRestAfterALongMove(t *testing.T) {
	for took, rest := range map[time.Duration]time.Duration{time.Second: 0, quickMove + 10*time.Second: 10 * time.Second, time.Hour: maxRest} {
		th, began := newThrottle(), time.Now()
		th.admit(move(0, "n1", "n4"), began)
		th.observe(nil, began.Add(took))
		if rest > 0 && th.admit(move(1, "n2", "n4"), began.Add(took+rest-time.Second)) {
			t.Errorf("after a move of %v the next one begins within %v", took, rest)
		}
		if !th.admit(move(1, "n2", "n4"), began.Add(took+rest)) {
			t.Errorf("after a move of %v the next one does not begin after %v", took, rest)
		}
	}
}
