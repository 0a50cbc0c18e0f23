package replicas

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

const (
	// pacedTime is how long a copy is limited. A group that is written faster could otherwise never be copied.
	pacedTime = 10 * time.Minute

	// A copy rests restFactor times as long as each of its pieces took, so it yields on nodes that
	// are slow or busy. A piece may also be late because the sender had nothing to send. So no rest is
	// longer than the piece would take at slowestRate bytes a second, or than maxRest.
	restFactor  = 9
	slowestRate = 256 << 10
	// Rests are added up until they reach minRest. maxRest is well below the timeouts of senders.
	minRest, maxRest = 10 * time.Millisecond, 500 * time.Millisecond
)

// pacer limits the rate at which one replica receives its copy of a group.
type pacer struct {
	began  time.Time
	active atomic.Bool

	mu      sync.Mutex
	resumed time.Time     // when the last wait ended, or will end
	owed    time.Duration // rest that has not been taken yet
}

// wait waits until the replica may process so many bytes, or until ctx ends.
func (p *pacer) wait(ctx context.Context, bytes int) {
	if p.active.Load() && time.Since(p.began) < pacedTime {
		_ = sleep.For(ctx, p.restAfter(bytes)) // after an error the stream or the replica is ending
	}
}

// restAfter returns how long to wait after a piece of so many bytes has arrived.
func (p *pacer) restAfter(bytes int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	took := min(max(now.Sub(p.resumed), 0), maxRest)
	p.owed += min(restFactor*took, time.Duration(bytes)*time.Second/slowestRate, maxRest)
	var rest time.Duration
	if p.owed >= minRest {
		rest, p.owed = p.owed, 0
	}
	p.resumed = now.Add(rest)
	return rest
}

// movesForBalance reports whether node joins a group in place of a member whose node stays in the cluster.
// Other newcomers repair a group or let a node leave, and must not be slowed down.
func movesForBalance(t shard.Topology, m shard.Move, node string) bool {
	if !slices.Contains(m.Newcomers(), node) || len(m.Leaving) != 1 {
		return false
	}
	from, known := t.ByName(m.Leaving[0])
	return known && from.State == shard.Member
}
