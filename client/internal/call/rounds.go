package call

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// A step of a backup has no deadline, and only one request in progress. So it asks the members in rounds, without gate,
// budget or circuit breaker.

// Round asks each of the nodes once, and a named leader next. connect limits the time for a connection. It calls note
// with the result of each attempt. Round reports whether the call is over.
func (k *Call) Round(ctx context.Context, nodes []string, connect time.Duration, note func(*store.Error)) (over bool) {
	r := &k.route
	if k.attempts == 0 {
		k.progress.last = errNoMembers
	}
	r.nodes = nodes
	r.tried = 0
	for r.tried < len(r.nodes) {
		k.Node = r.nodes[r.tried]
		r.tried++
		k.readClock(ctx)
		k.begin()
		k.Wait = transport.Wait{Now: k.began, Until: k.began.Add(connect)} // Exchange.Send does not obey it
		traced, span := k.traceAttempt(ctx)
		err := k.send(traced)
		tracing.End(span, err)
		k.reportAttempt(err)
		e := store.AsError(err)
		note(e)
		if e == nil {
			k.progress.last = nil
			return true
		}
		k.progress = k.progress.after(&k.Operation, k.Reach, e)
		if !e.Retryable() || k.progress.maybeApplied || ctx.Err() != nil {
			return true
		}
		k.learn(ctx)
	}
	return false
}

// Abort ends the rounds with an error.
func (k *Call) Abort(err *store.Error) { k.progress.last = err }

// Outcome returns the error of all rounds, or nil. It names no keyspace, because the group may be that of the catalog.
func (k *Call) Outcome(ctx context.Context) error {
	op := k.Operation
	op.Keyspace = &shard.Keyspace{Mode: k.Keyspace.Mode}
	op.Group = store.GroupID{}
	return k.Caller.Client.ForCaller(ctx, k.diagnose(k.progress.outcome(&op, k.Node)))
}
