package replicas

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/shard"
)

func TestOnlyMovesForBalanceArePaced(t *testing.T) {
	cluster := shard.Topology{Nodes: []shard.Node{{Name: "n1"}, {Name: "n2", State: shard.Leaving}, {Name: "n3", State: shard.Dead}, {Name: "n4"}}}
	for _, c := range []struct {
		why  string
		move shard.Move
		want bool
	}{
		{"balance", shard.Move{Joining: []string{"n4"}, Leaving: []string{"n1"}}, true},
		{"removal", shard.Move{Joining: []string{"n4"}, Leaving: []string{"n2"}}, false},
		{"lost node", shard.Move{Joining: []string{"n4"}, Leaving: []string{"n3"}}, false},
		{"missing member", shard.Move{Joining: []string{"n4"}}, false},
		{"it has joined", shard.Move{Leaving: []string{"n1"}}, false},
	} {
		if got := movesForBalance(cluster, c.move, "n4"); got != c.want {
			t.Errorf("%s: paced is %v", c.why, got)
		}
	}
}

func TestCopyIsPacedOnlyAtFirst(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := &pacer{began: time.Now()}
		p.active.Store(true)
		for _, want := range []time.Duration{maxRest, 0} {
			began := time.Now()
			p.wait(t.Context(), 1<<20)
			if rest := time.Since(began); rest != want {
				t.Errorf("after %v the copy rests for %v, want %v", began.Sub(p.began), rest, want)
			}
			time.Sleep(pacedTime)
		}
	})
}

func TestCopyRestsLongerOnASlowNode(t *testing.T) {
	for _, c := range []struct {
		why        string
		bytes      int
		took, want time.Duration
	}{
		{"a fast node", 1 << 20, 2 * time.Millisecond, 18 * time.Millisecond},
		{"a slow node", 1 << 20, 40 * time.Millisecond, 360 * time.Millisecond},
		{"a stalled node", 1 << 20, time.Minute, maxRest},
		{"a small write after a quiet time", 256, time.Second, 0},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			p := &pacer{resumed: time.Now()}
			time.Sleep(c.took)
			if got := p.restAfter(c.bytes); got != c.want {
				t.Errorf("%s: the copy rests for %v, want %v", c.why, got, c.want)
			}
		})
	}
}
