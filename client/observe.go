package client

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
)

// Observer has functions that the client calls when something happens. Each may be nil. They are
// called from the goroutines of calls, several at once, and must return soon, because the calls
// wait for them. They must not use the client.
//
// A client with Config.At makes no attempts itself and reports only Rejection, Fallback, Unordered, Lost, Staleness and Forwarding.
type Observer struct {
	// Call is called at the end of each call on one group, after all its attempts.
	Call func(CallEvent)
	// Attempt is called at the end of each attempt.
	Attempt func(AttemptEvent)
	// Retry is called before each retry of a request that a node has received, and when the budget
	// does not allow one.
	Retry func(RetryEvent)
	// Rejected is called when a call leaves a full bulkhead. It may still succeed at another node.
	Rejected func(node, keyspace string)
	// Rejection is called for each call that fails with Overloaded or CircuitOpen.
	Rejection func(RejectionEvent)
	// Breaker is called when the state of a node's circuit breaker changes.
	Breaker func(BreakerEvent)
	// Fallback is called when a Get was served by a later step of Prefer, with a weaker guarantee than the first.
	Fallback func(FallbackEvent)
	// Hedge is called at the end of each read that was sent twice.
	Hedge func(HedgeEvent)
	// Joined is called when a read has used the response to an identical one.
	Joined func(keyspace string)
	// Unordered is called for each call that names no session and gives up the order across keys: see
	// store.Proof.Unordered.
	Unordered func(keyspace string)
	// Lost is called, from a goroutine of the client, when writes that calls without a session have seen are lost
	// permanently, and the client continues without them.
	Lost func(Missing)
	// Staleness is called, from a goroutine of the client, for each read that Config.SampleStaleness has selected.
	Staleness func(StalenessEvent)
	// Forwarding is called when the client starts or stops connecting through its seeds, because no advertised
	// address responds. If it is nil, the client reports the start to the default logger of log/slog.
	Forwarding func(on bool)
}

// CallEvent describes a finished call.
type CallEvent struct {
	Op, Keyspace string
	Level        store.Level // of a read
	Took         time.Duration
	Err          error
}

// AttemptEvent describes a finished attempt.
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
	Overload  FailureKind = "overload"   // the node says when to retry
	NotLeader FailureKind = "not-leader" // another node leads
	Definite  FailureKind = "definite"   // a retry would fail in the same way
	Unclear   FailureKind = "unknown"    // it may have been applied
)

// RetryEvent describes a retry.
type RetryEvent struct {
	Op, Keyspace string
	Wait         time.Duration // the backoff before the retry
	Refused      bool          // the retry budget is exhausted, so the call fails
}

// RejectionEvent describes a call that the client or a node has rejected. It was not applied.
type RejectionEvent struct {
	Op, Keyspace string
	Cause        RejectionCause
}

// RejectionCause says who has rejected a call, and why.
type RejectionCause string

// The causes of a rejection. All but the last are limits of the client.
const (
	RejectedByAdmission RejectionCause = "admission" // the call would not have finished in time
	RejectedByBulkhead  RejectionCause = "bulkhead"  // too many calls were in progress at its node
	RejectedByCircuit   RejectionCause = "circuit"   // the circuits of all suitable nodes were open
	RejectedByNode      RejectionCause = "node"      // a node has responded with the error
)

// FallbackEvent describes a degraded response.
type FallbackEvent struct {
	Keyspace string
	Kind     FallbackKind
}

// HedgeEvent describes a read that was sent twice.
type HedgeEvent struct {
	Keyspace string
	Won      bool // the second request finished first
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

// events returns the callbacks by which calls report to the observer.
func (o Observer) events() call.Events {
	e := call.Events{Full: o.Rejected}
	if o.Call != nil {
		e.Call = func(op *call.Operation, took time.Duration, err error) {
			o.Call(CallEvent{op.Name, op.Keyspace.Name, op.Level, took, err})
		}
	}
	if o.Attempt != nil {
		e.Attempt = func(op *call.Operation, node string, took time.Duration, err error) {
			o.Attempt(AttemptEvent{op.Name, op.Keyspace.Name, node, failureOf(op, err), took})
		}
	}
	if o.Retry != nil {
		e.Retry = func(op *call.Operation, wait time.Duration, refused bool) {
			o.Retry(RetryEvent{op.Name, op.Keyspace.Name, wait, refused})
		}
	}
	if o.Rejection != nil {
		e.Rejected = func(op *call.Operation, by call.Limit) {
			o.Rejection(RejectionEvent{op.Name, op.Keyspace.Name, RejectionCause(by)})
		}
	}
	return e
}

// failureOf returns the kind of failure of an attempt that ended with err.
func failureOf(op *call.Operation, err error) FailureKind {
	e := store.AsError(err)
	switch {
	case e == nil:
		return ""
	case e.Code == store.Overloaded:
		return Overload
	case e.Code == store.NotLeader:
		return NotLeader
	case op.Changes() && e.MaybeApplied():
		return Unclear
	case e.Retryable():
		return Transient
	}
	return Definite
}

func newTracer(p trace.TracerProvider) trace.Tracer {
	if p == nil {
		return nil
	}
	return p.Tracer(tracing.Scope)
}

// begin starts the span of a call. It is nil without a tracer, or if the call is not sampled.
func (k *Keyspace) begin(ctx context.Context, op string) (context.Context, trace.Span) {
	if k.c.tracer == nil {
		return ctx, nil
	}
	ctx, s := k.c.tracer.Start(ctx, "kv."+op, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(tracing.Keyspace.String(k.name)))
	if !s.IsRecording() {
		return ctx, nil
	}
	return ctx, s
}

// opOf returns the name of a read.
func opOf(q *store.Query) string {
	if q.Scan() {
		return "scan"
	}
	return "get"
}

// withTraceContext adds the trace context of ctx to the metadata of a stream with the context life.
func (c *Client) withTraceContext(life, ctx context.Context) context.Context {
	at := c.caller.Tracing.Context(ctx)
	if at == nil {
		return life
	}
	life = metadata.AppendToOutgoingContext(life, tracing.ParentField, at.GetParent())
	if state := at.GetState(); state != "" {
		life = metadata.AppendToOutgoingContext(life, tracing.StateField, state)
	}
	return life
}

// noteLevel adds the level of a read to the span of the call.
func (c *Client) noteLevel(ctx context.Context, level store.Level) {
	if s := c.caller.Tracing.Span(ctx); s != nil {
		s.SetAttributes(tracing.Level.String(level.String()))
	}
}
