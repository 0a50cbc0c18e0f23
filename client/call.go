package client

import (
	"context"
	"time"

	"github.com/failsafe-go/failsafe-go/bulkhead"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// call is one operation on one group. It makes attempts, one after the other, until one succeeds or
// another cannot help. It belongs to the goroutine that runs it.
//
// Each attempt has three steps: choose selects a node (route.go), ask sends the request and waits for
// the answer, and next decides whether, where and when to try again (retry.go).
type call struct {
	operation
	attempt
	routing
	progress
}

// operation is what a call does, and who may do it.
type operation struct {
	c             *Client
	op            string
	keyspace      shard.Keyspace
	group         store.GroupID
	level         store.Level // of a read
	prefersLeader bool        // the leader serves it fastest
	needsLeader   bool        // only the leader serves it
	repeatable    repeatable
	pick          func(route []string) []string // changes the order of the members, or leaves some out; nil: no change
	hosts         *route.Hosts                  // nodes that have served such calls where others could not; nil: every node can
	sessionWait   time.Duration                 // limits the wait for what the session has seen, at all nodes together; 0: no limit
	hedge         bool                          // another call does the same: this one makes one attempt
	end           func(error)                   // called with the outcome, also if an Observer panics; nil: nothing
}

// repeatable says where an operation may be repeated after an attempt that may have been applied.
type repeatable int

const (
	anywhere   repeatable = iota // it changes nothing
	inGroup                      // the group recognises a repetition, at any of its nodes
	atSameNode                   // only the node that took it recognises a repetition
	nowhere
)

// attempt is the current attempt of a call, or the last one.
type attempt struct {
	transport.Exchange // its request is the same in all attempts

	permit health.Permit          // of its circuit breaker
	places bulkhead.Bulkhead[any] // of the node and the keyspace; nil: there is no limit
	began  time.Time
	since  time.Time // the beginning of the wait, or its last extension
	moved  int64     // bytes that the connection had transferred then: see transfers
	tapped *tap.Call // nil unless this is the client of a node and the call is observed
}

// progress is what the attempts so far have come to.
type progress struct {
	attempts     int
	received     int          // attempts that a node has received and not redirected: Config.Attempts limits them
	maybeApplied bool         // one of them may have been, and no answer has said so
	last         *store.Error // of the last attempt; nil once one succeeded
	refusal      *store.Error // of a replica that could not serve the level or the session; nil if there was none
	backoffs     int
	backoff      time.Duration // the last of them, as it was drawn
}

// noAttempt is the last error of a call before its first attempt has ended.
var noAttempt = &store.Error{Code: store.Unavailable}

// run makes attempts until one succeeds, none can help, or ctx ends.
func (k *call) run(ctx context.Context) (err error) {
	if k.end != nil {
		defer func() { k.end(err) }()
	}
	if told := k.c.cfg.Observe.Call; told != nil && !k.hedge {
		began := time.Now()
		defer func() { told(CallEvent{k.op, k.keyspace.Name, k.level, time.Since(began), err}) }()
	}
	k.last = noAttempt
	if !k.hedge {
		k.c.budget.RecordCall()
	}
	for {
		next := k.try(ctx)
		if !next.again || k.c.pause(ctx, next.delay) != nil {
			break
		}
	}
	switch k.last {
	case nil:
		k.c.budget.RecordSuccess()
	case noAttempt:
		k.last = store.Expired(ctx, "a first attempt")
	}
	return k.c.forCaller(ctx, k.outcome())
}

// try makes one attempt, and returns what follows it.
func (k *call) try(ctx context.Context) retry {
	if ctx.Err() != nil {
		return retry{}
	}
	if next, ok := k.choose(ctx); !ok {
		return next
	}
	if err := k.enter(ctx); err != nil {
		return k.afterFullBulkhead(ctx, store.AsError(err))
	}
	defer k.exit()
	k.attempts++
	inner, span := k.traceAttempt(ctx)
	k.began = time.Now()
	k.since, k.moved, k.Conn, k.Reach = k.began, 0, nil, transport.Unsent
	// A write of a cp group may use all of the call's time at the node, because the caller waits on while
	// the node answers others.
	k.Wait = transport.Wait{Policy: k, Until: health.AttemptDeadline(ctx, k.began), NodeIgnoresUntil: k.repeatable == inGroup}
	err := k.ask(inner)
	tracing.End(span, err)
	if err == nil && k.servedLocally() {
		k.permit.Took = max(time.Since(k.began), 1) // in virtual time it may be nothing
	}
	k.permit.Done(k.verdict(err))
	if told := k.c.cfg.Observe.Attempt; told != nil {
		told(AttemptEvent{k.op, k.keyspace.Name, k.Node, k.failureOf(err), time.Since(k.began)})
	}
	if err != nil {
		return k.next(ctx, store.AsError(err))
	}
	k.last = nil
	if k.prefersLeader && (k.searching || k.Node != k.first) {
		k.c.router.LeaderFound(k.group, k.Node, k.needsLeader) // ends the search for calls that wait
	}
	if k.refusal != nil && k.hosts != nil {
		k.hosts.Served(k.group, k.Node)
	}
	return retry{}
}

// ask sends the request to the node of the attempt and decodes the answer. It sets Reach and, if the
// wait has ended without an answer, Wait.Err.
func (k *call) ask(ctx context.Context) error {
	ctx, k.tapped = k.c.tap.Call(ctx, k.Node, k.writesKey())
	switch r := k.Request.(type) {
	case *kvpb.ReadRequest:
		r.Trace, r.User = k.c.traceContext(ctx), protocol.UserOf(ctx)
	case *kvpb.WriteRequest:
		r.Trace, r.User, r.Retry = k.c.traceContext(ctx), protocol.UserOf(ctx), k.maybeApplied
	}
	err := k.c.transport.RoundTrip(ctx, &k.Exchange)
	if k.Reach == transport.Answered {
		k.tapped.ReceiveReply()
	}
	if err != nil || k.Response == nil {
		return err
	}
	protocol.FromSpans(ctx, k.Response.GetSpans())
	if refused := protocol.FromError(k.Response.GetError()); refused != nil {
		return refused
	}
	return nil
}

// writesKey reports whether the request is a write of the application, and not one that opens a session.
func (k *call) writesKey() bool {
	r, ok := k.Request.(*kvpb.WriteRequest)
	return ok && (r.GetKey() != "" || r.GetPrefix() != "" || r.GetTxn() != nil)
}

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
