package call

import (
	"errors"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// The functions of this file are the rules of retries. They read no clock, draw no random number and change nothing:
// Call.next collects the facts, and carries out the decision.

// progress is what the attempts of a call have come to.
type progress struct {
	last         *store.Error // of the last attempt; nil once one succeeded
	refusal      *store.Error // of a replica that could not serve the level or the session; nil if there was none
	received     int          // attempts that a node has received and not redirected: Config.Attempts limits them
	maybeApplied bool         // one of them may have been, and no answer has said so
	repeated     bool         // maybeApplied was set before the last attempt
}

// after returns the progress after an exchange that has failed with err.
func (p progress) after(op *Operation, reach transport.Reach, err *store.Error) progress {
	p.last, p.repeated = err, p.maybeApplied
	if op.Changes() && (reach == transport.Unanswered || (reach == transport.Answered && err.MaybeApplied())) {
		p.maybeApplied = true
	}
	if wasReceived(reach, err) && err.Reason != keycopy.Paused && !op.isBackPressure(err) {
		p.received++
	}
	if err.Code == store.SessionUnreachable || (err.Code == store.TooStale && !p.failsFast(op)) {
		if p.refusal == nil || p.refusal.Code != err.Code || p.refusal.Node == err.Node { // the first node is the caller's own or nearest
			p.refusal = err
		}
	}
	return p
}

// isBackPressure reports whether a node had no memory for the call, and the client should send less and try again until
// the deadline. The client inside a node does not do that, because its calls would hold the node's memory meanwhile.
func (op *Operation) isBackPressure(err *store.Error) bool {
	return err != nil && err.Reason == store.NoMemory && op.Caller.Owner != admission.Node
}

// wasReceived reports whether a node has received a request, and has not redirected it.
func wasReceived(reach transport.Reach, err *store.Error) bool {
	return reach != transport.Unsent && err.Code != store.NotLeader
}

// failsFast reports whether a replica has refused the session of a call that must not wait long. Such a call
// makes one attempt at each other replica that answers.
func (p progress) failsFast(op *Operation) bool {
	return op.SessionWait > 0 && !p.maybeApplied && p.refusal != nil && p.refusal.Code == store.SessionUnreachable
}

// onlySameNode reports whether the call may only be repeated at the node of the last attempt.
func (p progress) onlySameNode(op *Operation) bool {
	return p.maybeApplied && op.Kind.repeats == atSameNode
}

// stage says where an attempt has failed.
type stage int

const (
	exchanged    stage = iota // the transport was given the request
	awaitingTurn              // another call has just looked for the leader
	noMembers                 // no node is known to hold the group
	circuitsOpen              // each untried node has an open circuit, or is unreachable
	notAdmitted               // a gate or a bulkhead has rejected it
)

// failure describes a failed attempt, and the call at that moment. The error is progress.last.
type failure struct {
	stage       stage
	reach       transport.Reach
	slowLeader  bool // see Call.slowLeader
	redirected  bool // the node has named a leader that is in the cluster and was not tried
	quick       bool // the call is in its quick round
	briefWait   bool // see Call.waitsBriefly
	leaderKnown bool // the client knows a leader of the group
	reconnects  bool // the connection to the node of Config.At broke, and the request may be repeated on a new one

	untried      bool          // the route has more nodes
	attemptsLeft bool          // Config.Attempts allows another
	ended        bool          // the context has ended, or the client was closed
	timeLeft     time.Duration // until the deadline; the largest Duration without one
	roundTrip    time.Duration // to the node of the attempt
	wait         time.Duration // if the call waits: its backoff, or the time until its turn
}

// decision says what follows a failed attempt. The zero value ends the call.
type decision struct {
	again    bool
	delay    time.Duration
	sameNode bool // instead of the next one of the route
	charged  bool // it needs a retry from the budget
}

// decide returns what follows a failed attempt. p includes that attempt.
func decide(op *Operation, p progress, f failure) decision {
	othersLeft := f.untried && !p.onlySameNode(op)
	switch {
	case f.ended, p.maybeApplied && op.Kind.repeats == nowhere:
		return decision{}
	case f.stage == exchanged && op.isBackPressure(p.last) && !op.Hedge:
		return f.backOff(decision{sameNode: op.Kind.routing == toLeader}, p.last)
	case f.stage == exchanged && p.last.Reason == store.NoMemory && p.last.RetryAfter > minWait: // see isBackPressure
		return decision{}
	case op.Kind.routing == toEntry: // that node's client has made the retries
		return decision{again: f.reconnects}
	case f.stage == awaitingTurn:
		return decision{again: f.wait < f.timeLeft, delay: f.wait}
	case f.stage == noMembers, f.stage == notAdmitted, op.Hedge, !p.last.Retryable():
		return decision{}
	case p.last.Reason == keycopy.Paused && op.Kind.repeats == anywhere: // a write has waited at the node until its deadline
		return f.backOff(decision{}, p.last)
	case p.failsFast(op) && !f.quick:
		return decision{again: othersLeft && op.Kind.routing != toLeader}
	case (p.last.Code == store.SessionUnreachable || p.last.Reason == keycopy.Paused) && op.Kind.repeats != anywhere && f.timeLeft <= health.ShortestAttempt(f.roundTrip):
		return decision{} // a late attempt would turn the rejection into an unknown outcome
	case f.quick, p.last.Code == store.SessionUnreachable && f.briefWait:
		return decision{again: true}
	case !f.attemptsLeft:
		return decision{}
	case f.stage == circuitsOpen:
		return f.backOff(decision{}, p.last)
	}
	return decideExchanged(op, p, f, othersLeft)
}

// decideExchanged is decide for an exchange whose error and limits allow another attempt. That follows at once
// if the node did not answer and another one may serve the call, or if the leader is known. A node that answers
// with an error needs time, so another attempt follows after a backoff.
func decideExchanged(op *Operation, p progress, f failure, othersLeft bool) decision {
	next, code := decision{charged: wasReceived(f.reach, p.last)}, p.last.Code
	atOnce := false
	switch {
	case f.slowLeader, f.reach == transport.Answered && code == store.Overloaded && op.Kind.routing == toLeader:
		next.sameNode = true // the others would only redirect to it
	case f.reach != transport.Answered:
		atOnce = othersLeft
	case code == store.NotLeader:
		atOnce = f.redirected || !f.leaderKnown // a call that looks for the leader waits for its turn
	case code == store.NotReplicated:
		return decision{} // the write exists, and another attempt does not replicate it
	case code == store.Unknown && p.repeated && op.Kind.repeats == atSameNode:
		return decision{} // an ap node does not know the first attempt, which may still arrive
	case code == store.Unavailable:
		atOnce = op.Keyspace.Mode == store.AP && othersLeft // its replica may be moving, and the others do not need it
	}
	if !atOnce {
		return f.backOff(next, p.last)
	}
	next.again = true
	return next
}

// backOff returns next with a delay, or ends the call if the deadline leaves no time for an attempt afterwards.
func (f failure) backOff(next decision, err *store.Error) decision {
	next.again, next.delay = true, max(min(f.wait, f.timeLeft/2), err.RetryAfter)
	if f.timeLeft <= 2*LeastBackoff || next.delay+err.RetryAfter/2 >= f.timeLeft { // a busy node needs time even to reject
		return decision{}
	}
	return next
}

// refusesLevel reports whether a replica could not serve the level or the session, which says nothing
// about its node.
func refusesLevel(e *store.Error) bool {
	return e.Code == store.TooStale || e.Code == store.SessionUnreachable
}

// outcome returns the error of the call, over all its attempts. node is that of the last one.
func (p progress) outcome(op *Operation, node string) error {
	e := p.last
	if e == nil {
		return nil
	}
	unheard := e.Code == store.Unavailable || e.Code == store.CircuitOpen || (e.Code == store.Unknown && op.Kind.repeats == anywhere) ||
		(e.Code == store.NotLeader && !op.Kind.prefersLeader()) // the node has no open replica
	if p.refusal != nil && (unheard || e.Code == p.refusal.Code) {
		// A replica that refused has given the reason, which says more than that others were silent.
		e = p.refusal
	}
	e = e.WithCall(op.Name, op.Keyspace.Name, op.Group, node)
	if op.Kind.repeats == anywhere {
		return transport.AsRead(asUnavailable(e))
	}
	// A failed condition or a missing lease is the group's answer to this request number, whichever
	// attempt has arrived.
	decided := (e.Code == store.Conflict || e.Code == store.NotFound) && op.Kind.repeats == inGroup
	if mutant.M38 && (e.Code == store.Unavailable || e.Code == store.NotLeader) {
		decided = true
	}
	if p.maybeApplied && !e.MaybeApplied() && !decided {
		return &store.Error{
			Code: store.Unknown, Op: e.Op, Keyspace: e.Keyspace, Group: e.Group, Node: e.Node,
			Msg: "it was sent, but no node has reported its result", Cause: e,
		}
	}
	return asUnavailable(e)
}

// asUnavailable replaces NotLeader, which means nothing to a caller, by Unavailable.
func asUnavailable(e *store.Error) *store.Error {
	if e.Code != store.NotLeader {
		return e
	}
	return hint.NoLeaderReached.On(&store.Error{
		Code: store.Unavailable, Op: e.Op, Keyspace: e.Keyspace, Group: e.Group, Node: e.Node,
		Msg: "no leader was found in time; the replicas are electing one, or lack a majority", Cause: errors.New(e.Error()),
	})
}
