package client

import (
	"time"

	"github.com/dialkv/dialkv/store"
)

// Observer has functions that the client calls when something happens. Each may be nil. They are
// called from the goroutines of calls, several at once, and must return soon, because the calls
// wait for them. They must not use the client.
//
// A client with Config.At makes no attempts itself and reports only Fallback, Unordered and Lost.
type Observer struct {
	// Call is called at the end of each call on one group, after all its attempts.
	Call func(CallEvent)
	// Attempt is called at the end of each attempt.
	Attempt func(AttemptEvent)
	// Retry is called before each retry of a request that a node has received, and when the budget
	// does not allow one.
	Retry func(RetryEvent)
	// Rejected is called when an attempt finds no place in its bulkhead.
	Rejected func(node, keyspace string)
	// Breaker is called when the state of a node's circuit breaker changes.
	Breaker func(BreakerEvent)
	// Fallback is called when a Get was answered by a later step of Prefer, and weaker than by the
	// first.
	Fallback func(FallbackEvent)
	// Hedge is called at the end of each read that was sent twice.
	Hedge func(HedgeEvent)
	// Joined is called when a read has used the answer to an identical one.
	Joined func(keyspace string)
	// Unordered is called for each call that names no session and gives up the order across keys: see
	// store.Proof.Unordered.
	Unordered func(keyspace string)
	// Lost is called, from a goroutine of the client, when writes that calls without a session have seen
	// are lost for good, and the client goes on without them.
	Lost func(Missing)
}

// CallEvent describes a call that has ended.
type CallEvent struct {
	Op, Keyspace string
	Level        store.Level // of a read
	Took         time.Duration
	Err          error
}

// AttemptEvent describes an attempt that has ended.
type AttemptEvent struct {
	Op, Keyspace, Node string
	Failure            FailureKind // "" if it succeeded
	Took               time.Duration
}

// FailureKind classifies failed attempts.
type FailureKind string

// The kinds of failures.
const (
	Transient FailureKind = "transient"  // it may be served later, or elsewhere
	Overload  FailureKind = "overload"   // the node says when to come back
	NotLeader FailureKind = "not-leader" // another node leads
	Definite  FailureKind = "definite"   // it is the answer
	Unclear   FailureKind = "unknown"    // it may have been applied
)

// RetryEvent describes a retry.
type RetryEvent struct {
	Op, Keyspace string
	Wait         time.Duration // before it
	Refused      bool          // by the budget: the call ends
}

// FallbackEvent describes a degraded answer.
type FallbackEvent struct {
	Keyspace string
	Kind     FallbackKind
}

// HedgeEvent describes a read that was sent twice.
type HedgeEvent struct {
	Keyspace string
	Won      bool // by the second
}

// BreakerEvent describes a change of a circuit breaker.
type BreakerEvent struct {
	Node     string
	From, To CircuitState
}

func notify[E any](f func(E), e E) {
	if f != nil {
		f(e)
	}
}

// failureOf returns the kind of failure of an attempt that ended with err.
func (k *call) failureOf(err error) FailureKind {
	e := store.AsError(err)
	switch {
	case e == nil:
		return ""
	case e.Code == store.Overloaded:
		return Overload
	case e.Code == store.NotLeader:
		return NotLeader
	case k.repeatable != anywhere && e.MaybeApplied():
		return Unclear
	case e.Retryable():
		return Transient
	}
	return Definite
}
