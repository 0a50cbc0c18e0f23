package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/sequence"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// call is one operation on one group. It makes attempts, one after the other, until one succeeds or
// another cannot help. It belongs to the goroutine that runs it.
//
// Each attempt has four steps: it waits for admission (admit.go), choose selects a node (route.go), ask sends the
// request and waits for the response, and after a failure decide says whether, where and when to try again (retry.go).
type call struct {
	operation
	attempt
	route    routing
	progress progress
	number   sequence.Number

	// reported is the reason that a node has given for failing the call, or nil. See diagnose.
	reported *store.Error

	// rejectedBy is the limit of this client that has stopped the last attempt, or "".
	rejectedBy RejectionCause

	attempts int
	backoffs int
	backoff  time.Duration // the last of them, as it was drawn

	// retryUntil is the deadline without its extensions, which only serve the attempt in progress. Zero is none.
	retryUntil time.Time
	outOfTime  bool // the deadline has left no time for the next attempt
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
	needsAcks     bool        // an ap write that waits for other replicas
	repeatable    repeatable
	pick          func(route []string) []string // changes the order of the members, or leaves some out; nil: no change
	hosts         *route.Hosts                  // nodes that have served such calls where others could not; nil: every node can
	sessionWait   time.Duration                 // limits the wait for what the session has seen, at all nodes together; 0: no limit
	hedge         bool                          // another call does the same: this one makes one attempt
	ordered       *ownSession                   // of a cp write that is sent with the whole own session, until it gives up the order
	work          work
	numbers       *sequence.Numbers // of a write that must be applied at most once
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

	permit     health.Permit   // of its circuit breaker
	bulkhead   *admission.Gate // of the node and the keyspace; nil: there is no limit
	noMajority bool            // the call needs a majority, and the node had reported that it reaches none
	briefWait  bool            // see setBriefWait
	began      time.Time
	since      time.Time // the beginning of the wait, or its last extension
	tapped     *tap.Call // nil unless this is the client of a node and the call is observed
}

// noAttempt is the last error of a call before its first attempt has ended.
var noAttempt = &store.Error{Code: store.Unavailable}

// run makes attempts until one succeeds, none can help, or ctx ends.
func (k *call) run(ctx context.Context) (err error) {
	defer func() { k.number.Release(err) }() // also if an Observer panics
	began := time.Now()
	if told := k.c.cfg.Observe.Call; told != nil && !k.hedge {
		defer func() { told(CallEvent{k.op, k.keyspace.Name, k.level, time.Since(began), err}) }()
	}
	k.progress.last = noAttempt
	k.retryUntil, _ = ctx.Deadline()
	if !k.hedge {
		k.c.budget.RecordCall()
	}
	for ctx.Err() == nil {
		k.rejectedBy = ""
		failed, ok := k.tryAdmitted(ctx)
		if ok {
			break
		}
		if next := k.next(ctx, failed); !next.again || k.c.pause(ctx, next.delay) != nil {
			break
		}
	}
	switch k.progress.last {
	case nil:
		k.c.budget.RecordSuccess()
	case noAttempt:
		k.progress.last = store.Expired(ctx, "a first attempt")
	}
	err = k.c.forCaller(ctx, k.diagnose(k.progress.outcome(&k.operation, k.Node)))
	if err != nil && !k.hedge {
		k.c.reportRejection(k.op, k.keyspace.Name, k.rejectedBy, err)
	}
	if k.outOfTime {
		return timedOut(err)
	}
	return noteTimeout(ctx, began, k.Wait.RoundTrip, err)
}

// try makes one attempt, and adds it to the progress.
func (k *call) try(ctx context.Context) (_ failure, ok bool) {
	slot, failed, ok := k.takeSlot(ctx)
	if !ok {
		return failed, false
	}
	defer slot.Leave() // also if an Observer panics
	ctx, free := slot.Watch(ctx)
	defer free()
	k.attempts++
	inner, span := k.traceAttempt(ctx)
	k.began = time.Now()
	k.since, k.Conn, k.Reach = k.began, nil, transport.Unsent
	k.Wait = transport.Wait{Policy: k, Until: health.AttemptDeadline(ctx, k.began)}
	need := k.need()
	k.permit.Class, k.permit.Began = need.Class, k.began
	k.noMajority = need.Class&health.Majority != 0 && k.permit.Node.Standing(need, k.began).Rank == health.Unable
	err := k.askWithEvidence(inner)
	tracing.End(span, err)
	slot.Done(0, err)
	if err == nil {
		took := max(time.Since(k.began), 1) // in virtual time it may be nothing
		if k.permit.Node.LimitRoundTrip(took); k.servedLocally() {
			k.permit.Took = took
		}
	}
	if k.advanced(err) {
		deadline.Renew(ctx)
		k.retryUntil, _ = ctx.Deadline()
	}
	k.permit.Done(k.verdict(err))
	if told := k.c.cfg.Observe.Attempt; told != nil {
		told(AttemptEvent{k.op, k.keyspace.Name, k.Node, k.failureOf(err), time.Since(k.began)})
	}
	if err != nil {
		k.progress = k.progress.after(&k.operation, k.Reach, store.AsError(err))
		k.noteReported(k.progress.last)
		return k.learn(ctx), false
	}
	k.progress.last = nil
	if k.prefersLeader && (k.route.searching || k.Node != k.route.first) {
		k.c.router.LeaderFound(k.group, k.Node, k.needsLeader) // ends the search for calls that wait
	}
	if k.progress.refusal != nil && k.hosts != nil {
		k.hosts.Served(k.group, k.Node)
	}
	return failure{}, true
}

// next completes the description of a failure, and prepares the next attempt as decide says.
func (k *call) next(ctx context.Context, f failure) decision {
	f.untried, f.attemptsLeft = k.route.tried < len(k.route.nodes), k.progress.received < k.c.cfg.Attempts
	f.briefWait, f.roundTrip = k.briefWait && k.route.rounds == 1, k.Wait.RoundTrip
	f.ended, f.timeLeft = ctx.Err() != nil || k.c.pool.Closed(), math.MaxInt64
	if !k.retryUntil.IsZero() {
		f.timeLeft = time.Until(k.retryUntil)
	}
	if f.stage == awaitingTurn {
		return k.decide(f)
	}
	if k.ordered != nil && k.progress.maybeApplied && blocksSession(k.progress.last) && !f.ended {
		k.continueUnordered(ctx)
		return decision{again: true}
	}
	drawn, after := k.c.cfg.Resilience.Backoff.wait(k.backoffs, k.backoff), max(k.progress.last.RetryAfter, 0)
	f.wait = max(drawn, after+rand.N(after/2+1)) // other clients were given the same time
	next := k.decide(f)
	if next.charged && !k.takeRetry(ctx, next.delay) {
		k.c.note(ctx, "retry refused by the budget", waitOf(next.delay))
		return decision{}
	}
	if next.sameNode {
		k.route.goTo(k.Node)
	}
	if next.delay > 0 {
		k.backoffs, k.backoff = k.backoffs+1, drawn
		k.c.note(ctx, "wait before another attempt", waitOf(next.delay))
	}
	return next
}

// decide returns what follows a failed attempt, and notes whether only the deadline prevents another one.
func (k *call) decide(f failure) decision {
	var next decision
	if f.timeLeft > 0 { // the context may end a moment after its deadline
		next = decide(&k.operation, k.progress, f)
	}
	f.timeLeft = math.MaxInt64
	k.outOfTime = !next.again && decide(&k.operation, k.progress, f).again
	return next
}

// takeRetry takes a retry from the budget of the client. An attempt at a silent node has taken it already: see
// isSilent. A wrong guess is corrected even if other calls have used up the budget.
func (k *call) takeRetry(ctx context.Context, delay time.Duration) bool {
	lesser := refusesLevel(k.progress.last) || k.progress.last.Code == store.Overloaded
	allowed := k.Wait.Err == errSilent || k.c.budget.TakeRetry(lesser)
	if !allowed && !lesser && k.c.cfg.Resilience.Budget > 0 && k.guessedWrong(ctx) {
		allowed = true
		k.c.budget.Overdraw()
	}
	notify(k.c.cfg.Observe.Retry, RetryEvent{k.op, k.keyspace.Name, delay, !allowed})
	return allowed
}

// ask sends the request to the node of the attempt and decodes the answer. It sets Reach and, if the
// wait has ended without an answer, Wait.Err.
func (k *call) ask(ctx context.Context) error {
	ctx, k.tapped = k.c.tap.Call(ctx, k.Node, tap.Kind(k.op), k.writesKey())
	switch r := k.Request.(type) {
	case *kvpb.ReadRequest:
		r.Trace, r.User = k.c.traceContext(ctx), protocol.UserOf(ctx)
	case *kvpb.WriteRequest:
		r.Trace, r.User, r.Retry = k.c.traceContext(ctx), protocol.UserOf(ctx), k.progress.maybeApplied
	}
	err := k.c.transport.RoundTrip(ctx, &k.Exchange)
	if k.Reach == transport.Answered {
		k.tapped.ReceiveReply()
	}
	if reported, ok := errors.AsType[reportedError](k.Wait.Err); ok {
		k.Reach, k.Wait.Err = transport.Answered, nil
		return reported.error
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

// reachOf returns how far a request came that was sent and has ended with err. Only an error that leaves the
// outcome open counts as no answer.
func reachOf(err error) transport.Reach {
	if store.OutcomeOf(err) == store.Unclear {
		return transport.Unanswered
	}
	return transport.Answered
}

// writesKey reports whether the request is a write of the application, and not one that opens a session.
func (k *call) writesKey() bool {
	r, ok := k.Request.(*kvpb.WriteRequest)
	return ok && (r.GetKey() != "" || r.GetPrefix() != "" || r.GetTxn() != nil)
}

// waitAtNode returns how long one node may wait for what the session has seen; 0 is no limit.
func (k *call) waitAtNode() time.Duration {
	if k.needsLeader || k.sessionWait == 0 {
		return k.sessionWait
	}
	return max(k.sessionWait/time.Duration(max(len(k.keyspace.Members(k.group.Shard)), 1)), 1)
}

// verdict returns what the attempt says about the node. It says little if our own caller did not
// wait, and nothing if the request could not be sent.
func (k *call) verdict(err error) health.Verdict {
	came, ended := k.Reach, k.Wait.Err
	switch {
	case err != nil && k.noMajority && came != transport.Unsent, k.slowLeader():
		return health.Excused // the node still serves other calls
	case came == transport.Answered && err != nil && k.blamesNode(store.AsError(err)):
		return health.Failed
	case came == transport.Answered:
		return health.Answered
	case k.leftLeader():
		return health.None
	case ended == errSilent && k.hosts == nil:
		return health.TimedOut
	case ended == errSilent:
		return health.TimedOutEarly // it may be waiting for what the session has seen
	case came == transport.Unanswered && errors.Is(ended, context.Canceled):
		return health.CallerLeft
	case errors.Is(ended, context.Canceled) || came == transport.Unsent && !store.AsError(err).Retryable():
		return health.None
	}
	return health.VerdictOf(ended, k.began)
}

// blamesNode reports whether an error response suggests that another node would serve such calls better. That includes
// an ap write that had enough time and did not finish, unless it needs all replicas.
func (k *call) blamesNode(err *store.Error) bool {
	if r, ok := k.Request.(*kvpb.WriteRequest); ok && k.bindsToNode() && err.MaybeApplied() {
		return time.Since(k.began) >= health.MinWait && !k.c.isLocal(k.Node) && cmp.Or(r.GetW(), k.keyspace.W.String()) != store.WAll.String()
	}
	return err.Code == store.Unavailable && !errors.Is(err, keycopy.Paused)
}

// leftLeader reports whether the caller stopped waiting for a leader that has shown no sign of silence. A ping then
// decides about its rank.
func (k *call) leftLeader() bool {
	w := &k.Wait
	if k.Reach != transport.Unanswered || !k.awaitsQuorum() || w.Err == nil || k.c.router.Rank(k.Node) == health.Silent {
		return false
	}
	return time.Now().Before(w.Until) || time.Since(k.began) < health.MinWait || w.InTransit() || k.waitsForBusyNode()
}

// slowLeader reports whether an attempt without an answer went to a leader that has answered other
// calls since. Such a leader is overloaded and not broken, and still leads, or it would have
// redirected the call.
func (k *call) slowLeader() bool {
	return k.Reach == transport.Unanswered && k.needsLeader && k.permit.Node != nil && k.permit.Node.AnsweredSince(k.since)
}
