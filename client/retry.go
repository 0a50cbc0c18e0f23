package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// retry says whether a call makes another attempt, and after which delay. The zero value ends the
// call.
type retry struct {
	again bool
	delay time.Duration
}

// next returns what follows an attempt that has failed with err: another attempt at the same node,
// at the next one of the route, or none. It follows at once if the node did not answer and another
// one may serve the call, or if the leader is known. A node that answers with an error needs time,
// so another attempt follows after a backoff.
func (k *call) next(ctx context.Context, err *store.Error) retry {
	// An ap node answers a repetition with Unknown if it does not know the first attempt, which may
	// still arrive.
	lost := k.Reach == transport.Answered && err.Code == store.Unknown && k.onlySameNode() // before this attempt counts
	k.last = err
	k.maybeApplied = k.maybeApplied || k.repeatable != anywhere && (k.Reach == transport.Unanswered || k.Reach == transport.Answered && err.MaybeApplied())
	received := k.Reach != transport.Unsent && err.Code != store.NotLeader
	if received {
		k.received++
	}
	if k.sessionWait > 0 && !k.maybeApplied && (err.Code == store.SessionUnreachable || k.refusal != nil && k.refusal.Code == store.SessionUnreachable) {
		return k.afterSessionRefusal(err)
	}
	atOnce := false
	switch {
	case k.slowLeader(), k.Reach == transport.Answered && err.Code == store.Overloaded && k.needsLeader:
		k.goTo(k.Node) // the others would only redirect to it
	case k.Reach != transport.Answered:
		k.forgetLeader()
		atOnce = k.othersLeft()
	case err.Code == store.NotLeader:
		k.c.discovery.RenewSoon(ctx)
		known := k.redirect(err.Leader)
		k.leaderUnknown = k.leaderUnknown || !known
		atOnce = known || k.c.router.Leader(k.group) == "" // a call that looks for the leader waits for its turn
	case err.Code == store.NotReplicated || lost:
		return retry{} // the write exists or may still arrive, and another attempt does not replicate it
	case err.Code == store.Unavailable:
		k.noteUnavailable()
		k.c.discovery.RenewSoon(ctx)
		atOnce = k.keyspace.Mode == store.AP && k.othersLeft() // its replica may be moving, and the others do not need it
	case refusesLevel(err):
		k.refusal = err
	}
	r := k.retry(ctx, atOnce)
	if r.again && received && !k.allowed(r.delay) {
		k.c.note(ctx, "retry refused by the budget", waitOf(r.delay))
		return retry{}
	}
	if r.delay > 0 {
		k.c.note(ctx, "wait before another attempt", waitOf(r.delay))
	}
	return r
}

// afterSessionRefusal decides on a retry after a replica has refused the session, if the call must not
// wait long. It allows one attempt at each other replica that answers.
func (k *call) afterSessionRefusal(err *store.Error) retry {
	if err.Code == store.SessionUnreachable {
		k.refusal = err
	}
	rest := slices.DeleteFunc(k.route[k.tried:], func(node string) bool { return k.c.router.Node(node).Silent() })
	k.route = k.route[:k.tried+len(rest)]
	return retry{again: k.othersLeft() && err.Retryable() && !k.needsLeader && !k.hedge}
}

// waitAtNode returns how long one node may wait for what the session has seen; 0 is no limit.
func (k *call) waitAtNode() time.Duration {
	if k.needsLeader || k.sessionWait == 0 {
		return k.sessionWait
	}
	return max(k.sessionWait/time.Duration(max(len(k.keyspace.Members(k.group.Shard)), 1)), 1)
}

// refusesLevel reports whether a replica could not serve the level or the session, which says nothing
// about its node.
func refusesLevel(e *store.Error) bool {
	return e.Code == store.TooStale || e.Code == store.SessionUnreachable
}

// verdict returns what the attempt says about the node. It says little if our own caller did not
// wait, and nothing if the request could not be sent.
func (k *call) verdict(err error) health.Verdict {
	came, ended := k.Reach, k.Wait.Err
	switch {
	case came == transport.Answered && err != nil && store.AsError(err).Code == store.Unavailable:
		// The node is alive, but each call that begins there needs a retry.
		if k.keyspace.Mode == store.CP {
			return health.NoQuorum
		}
		return health.TimedOutEarly
	case came == transport.Answered:
		return health.Answered
	case ended == errSilent && k.hosts == nil:
		return health.TimedOut
	case ended == errSilent:
		return health.TimedOutEarly // it may be waiting for what the session has seen
	case came == transport.Unanswered && errors.Is(ended, context.Canceled):
		return health.CallerLeft
	case errors.Is(ended, context.Canceled) || came == transport.Unsent && !store.AsError(err).Retryable():
		return health.None
	case k.slowLeader():
		return health.None
	}
	return health.VerdictOf(ended, k.began)
}

// slowLeader reports whether an attempt without an answer went to a leader that has answered other
// calls since. Such a leader is overloaded and not broken, and still leads, or it would have
// redirected the call.
func (k *call) slowLeader() bool {
	return k.Reach == transport.Unanswered && k.needsLeader && k.permit.Node != nil && k.permit.Node.AnsweredSince(k.since)
}

// retry returns whether the limits of the call leave room for another attempt, and when it is made.
func (k *call) retry(ctx context.Context, atOnce bool) retry {
	switch {
	case ctx.Err() != nil || k.c.pool.Closed(),
		k.hedge,
		!k.last.Retryable(),
		k.received >= k.c.cfg.Attempts,
		k.maybeApplied && k.repeatable == nowhere:
		return retry{}
	case atOnce:
		return retry{again: true}
	}
	k.backoff = k.c.cfg.Resilience.Backoff.wait(k.backoffs, k.backoff)
	k.backoffs++
	delay := k.backoff
	if after := k.last.RetryAfter; after > 0 {
		delay = max(delay, after+rand.N(after/2+1)) // other clients were given the same time
	}
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		delay = max(min(delay, left/2), k.last.RetryAfter)
		if left <= 2*leastBackoff || delay >= left {
			return retry{}
		}
	}
	return retry{again: true, delay: delay}
}

// allowed takes a retry from the budget of the client. A request that no node has received needs none,
// and one to a silent node has taken it already: see isSilent.
func (k *call) allowed(delay time.Duration) bool {
	allowed := k.Wait.Err == errSilent || k.c.budget.TakeRetry(refusesLevel(k.last) || k.last.Code == store.Overloaded)
	notify(k.c.cfg.Observe.Retry, RetryEvent{k.op, k.keyspace.Name, delay, !allowed})
	return allowed
}

// afterFullBulkhead returns what follows if too many calls are in progress at the node: an attempt at
// another one, if that can serve the call. It does not wait, because the call has waited already.
func (k *call) afterFullBulkhead(ctx context.Context, err *store.Error) retry {
	k.permit.Done(health.None)
	if err.Code == store.Overloaded {
		if told := k.c.cfg.Observe.Rejected; told != nil {
			told(k.Node, k.keyspace.Name)
		}
		k.c.note(ctx, "bulkhead full", tracing.Node.String(k.Node))
	}
	k.last = err
	return retry{again: k.othersLeft() && k.repeatable != inGroup}
}

// afterOpenCircuits returns what follows if no node that could serve the call may be asked. The error
// of an earlier attempt is more useful to the caller, so it is kept.
func (k *call) afterOpenCircuits(ctx context.Context) retry {
	if k.attempts == 0 {
		k.last = &store.Error{
			Code: store.CircuitOpen, Msg: "the nodes that could serve it did not answer lately, and none was asked again",
			Try: "again in a moment, or a look at the nodes with kvctl cluster status",
		}
	}
	r := k.retry(ctx, false)
	if r.again {
		k.c.note(ctx, "wait before another attempt", waitOf(r.delay))
	}
	return r
}

// outcome returns the error of the call, over all its attempts.
func (k *call) outcome() error {
	if k.last == nil {
		return nil
	}
	e := k.last
	unheard := e.Code == store.Unavailable || e.Code == store.CircuitOpen || e.Code == store.Unknown && k.repeatable == anywhere
	if unheard && k.refusal != nil {
		// A replica that refused has given the reason, which says more than that others were silent.
		e = k.refusal
	}
	e = e.WithCall(k.op, k.keyspace.Name, k.group, k.Node)
	if k.repeatable == anywhere {
		return transport.AsRead(asUnavailable(e))
	}
	// A failed condition or a missing lease is the group's answer to this request number, whichever
	// attempt has arrived.
	decided := (e.Code == store.Conflict || e.Code == store.NotFound) && k.repeatable == inGroup
	if mutant.M38 && (e.Code == store.Unavailable || e.Code == store.NotLeader) {
		decided = true
	}
	if k.maybeApplied && !e.MaybeApplied() && !decided {
		return &store.Error{
			Code: store.Unknown, Op: e.Op, Keyspace: e.Keyspace, Group: e.Group, Node: e.Node,
			Msg: "an earlier attempt may have arrived, and its answer did not", Cause: e,
		}
	}
	return asUnavailable(e)
}

// asUnavailable replaces NotLeader, which means nothing to a caller, by Unavailable.
func asUnavailable(e *store.Error) *store.Error {
	if e.Code != store.NotLeader {
		return e
	}
	return &store.Error{
		Code: store.Unavailable, Op: e.Op, Keyspace: e.Keyspace, Group: e.Group, Node: e.Node,
		Msg: "no leader was found in time", Cause: errors.New(e.Error()),
		Try: "the majority side of a cut (client.Config.At), or a later deadline or a longer client.WithTimeout",
	}
}
