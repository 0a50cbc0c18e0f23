package client

import (
	"context"
	"time"

	"github.com/failsafe-go/failsafe-go/bulkhead"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// call is one operation on one group. It makes attempts, one after the other, until one succeeds or
// another cannot help. It belongs to the goroutine that runs it.
//
// Each attempt has three steps: choose selects a node (route.go), ask sends the request and waits for
// the answer (exchange.go), and next decides whether, where and when to try again (retry.go).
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
	hosts         *hosts                        // nodes that have served such calls where others could not; nil: every node can
	sessionWait   time.Duration                 // limits the wait for what the session has seen, at all nodes together; 0: no limit
	hedge         bool                          // another call does the same: this one makes one attempt
	// A call has either a request, whose answer is decoded into response, or send, for operations
	// with a stream of their own. send returns the node's error only if it also returns answered.
	request  proto.Message // a kvpb.ReadRequest or a kvpb.WriteRequest
	response response
	send     func(ctx context.Context, cc *conn) (reach, error)
	end      func(error) // called with the outcome, also if an Observer panics; nil: nothing
}

// response is the answer to a request.
type response interface {
	GetError() *kvpb.Error
	GetSpans() []*kvpb.Span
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
	node   string
	conn   *conn                  // nil before there is one, and for the node in this process
	permit health.Permit          // of its circuit breaker
	places bulkhead.Bulkhead[any] // of the node and the keyspace; nil: there is no limit
	began  time.Time
	wait   wait // for the answer
	reach  reach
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
		k.c.budget.calls.Add(1)
	}
	for {
		next := k.try(ctx)
		if !next.again || k.c.pause(ctx, next.delay) != nil {
			break
		}
	}
	switch k.last {
	case nil:
		k.c.budget.recordSuccess()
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
	k.wait, k.conn = wait{call: k, since: k.began, until: shareOf(ctx, k.began)}, nil
	err := k.ask(inner)
	tracing.End(span, err)
	if err == nil && k.servedLocally() {
		k.permit.Took = max(time.Since(k.began), 1) // in virtual time it may be nothing
	}
	k.permit.Done(k.verdict(err))
	if told := k.c.cfg.Observe.Attempt; told != nil {
		told(AttemptEvent{k.op, k.keyspace.Name, k.node, k.failureOf(err), time.Since(k.began)})
	}
	if err != nil {
		return k.next(ctx, store.AsError(err))
	}
	k.last = nil
	if k.prefersLeader && (k.searching || k.node != k.first) {
		k.c.router.leaderFound(k.group, k.node, k.needsLeader) // ends the search for calls that wait
	}
	if k.refusal != nil && k.hosts != nil {
		k.hosts.served(k.group, k.node)
	}
	return retry{}
}

// An attempt may take at least leastShare, so that a slow node can answer, and at most mostShare, so
// that time is left for another node if this one is silent.
const (
	leastShare = health.MinWait
	mostShare  = 700 * time.Millisecond
)

// shareOf returns when an attempt that begins now must end: after half of the call's remaining
// time, but not before leastShare or after mostShare.
func shareOf(ctx context.Context, now time.Time) time.Time {
	part := mostShare
	if deadline, ok := ctx.Deadline(); ok {
		part = min(mostShare, max(deadline.Sub(now)/2, leastShare))
	}
	return now.Add(part)
}

func share(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithDeadline(ctx, shareOf(ctx, time.Now()))
}
