package call

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Events has the callbacks from which client.Observer gets its events. Each may be nil.
type Events struct {
	Call     func(op *Operation, took time.Duration, err error)
	Attempt  func(op *Operation, node string, took time.Duration, err error)
	Retry    func(op *Operation, wait time.Duration, refused bool)
	Full     func(node, keyspace string) // the call leaves a full bulkhead
	Rejected func(op *Operation, by Limit)
}

// Limit names the cause of a rejection. The values are those of client.RejectionCause.
type Limit string

// The limits.
const (
	ByGate     Limit = "admission"
	ByBulkhead Limit = "bulkhead"
	ByCircuit  Limit = "circuit"
	ByNode     Limit = "node"
)

// reportRejection reports a call that has ended with err, if that is a rejection.
func (k *Call) reportRejection(err error) {
	code := store.AsError(err).Code
	if k.Caller.Events.Rejected == nil || (code != store.Overloaded && code != store.CircuitOpen) {
		return
	}
	by := k.rejectedBy
	switch {
	case code == store.CircuitOpen && k.Kind.routing != toEntry:
		by = ByCircuit
	case by == "":
		by = ByNode
	}
	k.Caller.Events.Rejected(&k.Operation, by)
}

// Tracing says whether the client records spans. Each call of an application has a span, and each attempt a child span,
// whose context is sent to the node. What happens between attempts is an event of the call's span. Without tracing,
// a span of the application in ctx is not used.
type Tracing bool

// Span returns the span of the call, or nil.
func (t Tracing) Span(ctx context.Context) trace.Span {
	if !t {
		return nil
	}
	return tracing.Of(ctx)
}

// Attempt starts the span of an attempt. It is nil if the call has none.
func (t Tracing) Attempt(ctx context.Context) (context.Context, trace.Span) {
	if !t {
		return ctx, nil
	}
	return tracing.Below(ctx, "kv.attempt", trace.SpanKindClient)
}

// Context returns the trace context of a request.
func (t Tracing) Context(ctx context.Context) *kvpb.Trace {
	if !t {
		return nil
	}
	return protocol.ToTrace(ctx)
}

// Note adds an event to the span of the call.
func (t Tracing) Note(ctx context.Context, what string, about attribute.KeyValue) {
	if s := t.Span(ctx); s != nil {
		s.AddEvent(what, trace.WithAttributes(about))
	}
}

// noteWait adds a wait before an attempt to the span of the call.
func (k *Call) noteWait(ctx context.Context, what string, d time.Duration) {
	k.Caller.Tracing.Note(ctx, what, tracing.Wait.Float64(float64(d)/float64(time.Millisecond)))
}

// traceAttempt starts the span of an attempt, with its attributes.
func (k *Call) traceAttempt(ctx context.Context) (context.Context, trace.Span) {
	ctx, s := k.Caller.Tracing.Attempt(ctx)
	if s == nil {
		return ctx, nil
	}
	s.SetAttributes(
		tracing.Op.String(k.Name), tracing.Attempt.Int(k.attempts), tracing.Group.String(k.Group.String()),
		tracing.Node.String(k.Node), tracing.Address.String(k.Caller.Router.Addr(k.Node)),
	)
	return ctx, s
}

// reportAttempt reports an attempt that has ended with err.
func (k *Call) reportAttempt(err error) {
	if report := k.Caller.Events.Attempt; report != nil {
		report(&k.Operation, k.Node, time.Since(k.began), err)
	}
}
