package client

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// wait limits how long an attempt waits for its answer, beside the context of its call. It needs
// no timer of its own, because the stream calls Check when Due has passed.
type wait struct {
	call   *call     // decides whether to wait on; nil: the wait ends at until
	until  time.Time // zero: the attempt may use all of the call's time
	lateAt time.Time // when the answer is late: see call.late; zero: never
	since  time.Time // the beginning, or the last extension
	moved  int64     // bytes that the connection had transferred then: see call.transfers
	err    error     // why the wait ended without an answer: of package context, or errSilent
}

// deadline returns the earlier of until and the deadline of the call; zero if there is neither.
func (w *wait) deadline(ctx context.Context) time.Time {
	at, ok := ctx.Deadline()
	if !w.until.IsZero() && (!ok || w.until.Before(at)) {
		return w.until
	}
	return at
}

// nodeDeadline returns the deadline that is sent to the node; zero if there is none. A write of a cp
// group may use all of the call's time, because the caller waits on while the node answers others.
func (w *wait) nodeDeadline(ctx context.Context) time.Time {
	if w.call != nil && w.call.repeatable == inGroup {
		at, _ := ctx.Deadline()
		return at
	}
	return w.deadline(ctx)
}

// watched returns a context that ends when Check says so. The caller must call end before it uses w
// again.
func (w *wait) watched(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for at := w.Due(ctx); !at.IsZero(); at = w.Due(ctx) {
			due := time.NewTimer(time.Until(at))
			select {
			case <-due.C:
			case <-ctx.Done():
				due.Stop()
				return
			}
			if w.err = w.Check(ctx); w.err != nil {
				cancel()
				return
			}
		}
	})
	return ctx, func() { cancel(); watching.Wait() }
}

// Due returns when Check must be called next; zero: never.
func (w *wait) Due(ctx context.Context) time.Time {
	at := w.deadline(ctx)
	if !w.lateAt.IsZero() && (at.IsZero() || w.lateAt.Before(at)) {
		return w.lateAt
	}
	return at
}

// Check returns why the wait ends now, or nil if it goes on.
func (w *wait) Check(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	now := time.Now()
	if !w.lateAt.IsZero() && !now.Before(w.lateAt) {
		w.lateAt = time.Time{}
		if err := w.call.late(ctx); err != nil {
			return err
		}
	}
	if w.until.IsZero() || now.Before(w.until) {
		return nil
	}
	if w.call == nil || !w.call.transfers() && !w.call.waitsForBusyNode() {
		return context.DeadlineExceeded
	}
	w.since, w.until = now, now.Add(mostShare)
	if w.call.repeatable == inGroup {
		w.lateAt = now.Add(mostShare / 2)
	}
	return nil
}

// errSilent ends the first attempt of a read at a node that answers nobody any more.
var errSilent = &store.Error{Code: store.Unavailable, Msg: "it answers nobody"}

// servedLocally reports whether the call is one that a node answers without asking others.
func (k *call) servedLocally() bool { return k.op == "get" && !k.prefersLeader }

// setWait limits how long the attempt waits for its answer.
func (k *call) setWait(ctx context.Context) {
	k.transfers() // notes what the connection has transferred so far
	if k.repeatable == atSameNode || k.repeatable == nowhere || k.received+1 == k.c.cfg.Attempts {
		k.wait.until = time.Time{} // no other attempt could use the time
	} else if k.repeatable == inGroup {
		k.wait.lateAt = k.began.Add(k.wait.until.Sub(k.began) / 2)
	}
	if !k.servedLocally() || k.hedge || k.received > 0 || k.c.cfg.Attempts == 1 {
		return
	}
	limit, now := k.permit.Node.ReadLimit(), time.Now()
	if deadline, ok := ctx.Deadline(); limit > 0 && limit < mostShare && (!ok || deadline.Sub(now) >= limit+leastShare) {
		k.wait.lateAt = now.Add(limit)
	}
}

// late is called when the answer is late. A read leaves a node that answers nobody. A write makes sure
// that the node is there: if it is, another attempt would only add to its work.
func (k *call) late(ctx context.Context) error {
	if k.repeatable != inGroup {
		if k.isSilent() {
			return errSilent
		}
		return nil
	}
	c, n, node := k.c, k.permit.Node, k.node // the check outlives the call
	if n == nil || n.AnsweredSince(k.wait.since) || !n.BeginCheck() {
		return nil
	}
	if !c.inBackground(func() {
		n.EndCheck(c.probeOnce(ctx, node) == health.Answered)
	}) {
		n.EndCheck(false)
	}
	return nil
}

// isSilent reports whether the attempt ends early, because the node has answered nobody since it
// began. If the budget has no retry left, the call waits on.
func (k *call) isSilent() bool {
	return !k.permit.Node.AnsweredSince(k.began) && !k.transfers() && k.c.budget.takeRetry(false)
}

// leastMoved is how many bytes show that an answer is arriving. What gRPC sends by itself is less.
const leastMoved = 4 << 10

// transfers reports whether the connection has transferred data since it was last asked, and so may be
// transferring this answer, or a large request. Otherwise large values would never pass a slow link.
func (k *call) transfers() bool {
	if k.conn == nil {
		return false
	}
	moved := k.conn.read.Load()
	if r, ok := k.request.(*kvpb.WriteRequest); ok && large(r) { // small ones pass at once, also to a dead node
		moved += k.conn.sent.Load()
	}
	before := k.wait.moved
	k.wait.moved = moved
	return moved-before >= leastMoved
}

// waitsForBusyNode reports whether the attempt waits on for a node that answers others, and so has
// too much to do. Another attempt would add to its load. A read that may wait until the node has
// what its session has seen is better sent to another node.
func (k *call) waitsForBusyNode() bool {
	n, since := k.permit.Node, k.wait.since
	switch {
	case n == nil:
		return false
	case k.repeatable == inGroup:
		return n.AnsweredSince(since) || n.PresentSince(since)
	}
	return k.repeatable == anywhere && (k.hosts == nil || k.prefersLeader) && n.AnsweredSince(since)
}
