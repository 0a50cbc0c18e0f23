package placement

import (
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/internal/shard"
)

func move(group uint32, from, to string) shard.Relocation {
	return shard.Relocation{Shard: group, From: from, To: to}
}

func TestThrottleAdmitsAFewMovesAtATime(t *testing.T) {
	th := newThrottle([]shard.Relocation{move(0, "n1", "n4")}) // of another leader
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
		if got := th.admit(c.move); got != c.want {
			t.Errorf("%s: admitted: %v", c.why, got)
		}
	}
	for i := uint32(2); i <= maxMoves; i++ {
		if got := th.admit(move(i, fmt.Sprint("from", i), fmt.Sprint("to", i))); got != (i < maxMoves) {
			t.Errorf("move %d of the cluster: admitted: %v", i+1, got)
		}
	}
}
