package client

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/store"
)

// A call is the transport.Policy of its attempts.

// errSilent ends the first attempt of a read at a node that answers nobody any more.
var errSilent = &store.Error{Code: store.Unavailable, Msg: "it answers nobody"}

// servedLocally reports whether the call is one that a node answers without asking others.
func (k *call) servedLocally() bool { return k.op == "get" && !k.prefersLeader }

// Begin limits how long the attempt waits for its answer.
func (k *call) Begin(ctx context.Context) {
	if k.Conn != nil {
		k.tapped.Send()
	}
	k.transfers() // notes what the connection has transferred so far
	if k.repeatable == atSameNode || k.repeatable == nowhere || k.received+1 == k.c.cfg.Attempts {
		k.Wait.Until = time.Time{} // no other attempt could use the time
	} else if k.repeatable == inGroup {
		k.Wait.LateAt = k.began.Add(k.Wait.Until.Sub(k.began) / 2)
	}
	if !k.servedLocally() || k.hedge || k.received > 0 || k.c.cfg.Attempts == 1 {
		return
	}
	limit, now := k.permit.Node.ReadLimit(), time.Now()
	if deadline, ok := ctx.Deadline(); limit > 0 && limit < health.MaxWait && (!ok || deadline.Sub(now) >= limit+health.MinWait) {
		k.Wait.LateAt = now.Add(limit)
	}
}

// Late is called when the answer is late. A read leaves a node that answers nobody. A write makes sure
// that the node is there: if it is, another attempt would only add to its work.
func (k *call) Late(ctx context.Context) error {
	if k.repeatable != inGroup {
		if k.isSilent() {
			return errSilent
		}
		return nil
	}
	if n := k.permit.Node; n != nil && !n.AnsweredSince(k.since) {
		k.c.discovery.Check(ctx, k.Node, n)
	}
	return nil
}

// Extend gives the attempt more time if its data is in transit or its node is only busy.
func (k *call) Extend(now time.Time) bool {
	if !k.transfers() && !k.waitsForBusyNode() {
		return false
	}
	k.since, k.Wait.Until = now, now.Add(health.MaxWait)
	if k.repeatable == inGroup {
		k.Wait.LateAt = now.Add(health.MaxWait / 2)
	}
	return true
}

// isSilent reports whether the attempt ends early, because the node has answered nobody since it
// began. If the budget has no retry left, the call waits on.
func (k *call) isSilent() bool {
	return !k.permit.Node.AnsweredSince(k.began) && !k.transfers() && k.c.budget.TakeRetry(false)
}

// leastMoved is how many bytes show that an answer is arriving. What gRPC sends by itself is less.
const leastMoved = 4 << 10

// transfers reports whether the connection has transferred data since it was last asked, and so may be
// transferring this answer, or a large request. Otherwise large values would never pass a slow link.
func (k *call) transfers() bool {
	if k.Conn == nil {
		return false
	}
	before := k.moved
	k.moved = k.Conn.Transferred(k.Request)
	return k.moved-before >= leastMoved
}

// waitsForBusyNode reports whether the attempt waits on for a node that answers others, and so has
// too much to do. Another attempt would add to its load. A read that may wait until the node has
// what its session has seen is better sent to another node.
func (k *call) waitsForBusyNode() bool {
	n, since := k.permit.Node, k.since
	switch {
	case n == nil:
		return false
	case k.repeatable == inGroup:
		return n.AnsweredSince(since) || n.PresentSince(since)
	}
	return k.repeatable == anywhere && (k.hosts == nil || k.prefersLeader) && n.AnsweredSince(since)
}
