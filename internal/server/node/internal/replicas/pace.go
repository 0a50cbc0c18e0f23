package replicas

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store/ap"
)

const (
	// copyRate is how many bytes a second a node receives for the replicas that move to it for balance.
	// copyBurst is about the size of the largest message.
	copyRate, copyBurst = 16 << 20, 1 << 20
	// pacedTime is how long a copy is limited. A group that is written faster could otherwise never be copied.
	pacedTime = 10 * time.Minute
)

// pacer limits the rate at which one replica receives its copy of a group.
type pacer struct {
	limiter *rate.Limiter // shared by all replicas of the node
	began   time.Time
	active  atomic.Bool
}

// wait waits until the replica may process so many bytes, or until ctx ends.
func (p *pacer) wait(ctx context.Context, bytes int) {
	if p.active.Load() && time.Since(p.began) < pacedTime {
		_ = p.limiter.WaitN(ctx, min(bytes, copyBurst)) // after an error the stream or the replica is ending
	}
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

// pacedStream is a stream from which an ap replica receives writes.
type pacedStream struct {
	ap.Stream
	ctx   context.Context // of the stream
	pacer *pacer
}

func (s pacedStream) Recv() ([]byte, error) {
	frame, err := s.Stream.Recv()
	s.pacer.wait(s.ctx, len(frame))
	return frame, err
}
