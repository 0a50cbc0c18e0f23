package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// longestRetryAfter limits how long a client should wait before it repeats a large write.
const longestRetryAfter = 4 * time.Second

const (
	// stepMemory is about how many bytes a step or a comparison takes beside its key and value, in the request, the
	// command, the log entry and the result together.
	stepMemory = 512
	// fewSteps is the most steps and comparisons of a transaction that does not count as a large write for them.
	fewSteps = 32
)

// groupWrites describes the large writes of one group that are in progress.
type groupWrites struct {
	bytes atomic.Int64
	// advancedAt is when one of them last succeeded, or the first one began. It is a time since the server began.
	advancedAt atomic.Int64
}

// largeWrite is a write that counts toward Limits.WriteBytes. The zero value is none. Small writes do not
// count, so that large ones cannot displace them.
type largeWrite struct {
	size  int64
	group *groupWrites
}

// admitBytes counts a write to the group p.group toward Limits.WriteBytes, or returns an error as admit
// does. The writes of a group without a majority wait until their deadlines, and may use up the limit. So
// groups with few bytes in progress may exceed it by a quarter.
func (s *kv) admitBytes(ctx context.Context, p *place, r *kvpb.WriteRequest, work admission.Work) (largeWrite, error) {
	txn := r.GetTxn()
	steps := len(txn.GetIf()) + len(txn.GetThen()) + len(txn.GetElse())
	if (work.Class != admission.LargeWrite && steps <= fewSteps) || s.limiter.WriteBytes == 0 || forCatalog(r) {
		return largeWrite{}, nil
	}
	group, _ := s.limiter.groupBytes.LoadOrStore(p.group, new(groupWrites))
	w, limit, now := largeWrite{int64(max(work.Size, 0) + steps*stepMemory), group.(*groupWrites)}, s.limiter.WriteBytes, time.Since(s.began)
	inGroup := w.group.bytes.Add(w.size)
	if inGroup == w.size {
		w.group.advancedAt.Store(int64(now))
	}
	if inGroup <= limit/4 {
		limit += limit / 4
	}
	if s.limiter.writeBytes.Add(w.size) <= limit {
		return w, nil
	}
	s.endLargeWrite(w, false)
	noteRejection(ctx, work.Size)
	p.refused = ByMemory
	err := s.refuse(p, r)
	if err.Reason == store.NoMemory { // each repetition takes the link and the buffers, which other groups need
		stuckFor := now - time.Duration(w.group.advancedAt.Load())
		err.RetryAfter = min(max(stuckFor, err.RetryAfter), longestRetryAfter)
	}
	return largeWrite{}, err
}

// endLargeWrite must be called when a write has ended.
func (s *kv) endLargeWrite(w largeWrite, succeeded bool) {
	if w.size == 0 {
		return
	}
	if succeeded {
		w.group.advancedAt.Store(int64(time.Since(s.began)))
	}
	s.limiter.writeBytes.Add(-w.size)
	w.group.bytes.Add(-w.size)
}
