package client

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Each call of an application has a span, and each attempt a child span, whose context is sent to
// the node. What happens between attempts is an event of the call's span. Without a TracerProvider
// there are no spans, and one of the application in ctx is not used.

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
func opOf(q store.Query) string {
	if q.Scan() {
		return "scan"
	}
	return "get"
}

// traceContext returns the trace context of a request.
func (c *Client) traceContext(ctx context.Context) *kvpb.Trace {
	if c.tracer == nil {
		return nil
	}
	return protocol.ToTrace(ctx)
}

// withTraceContext adds the trace context of ctx to the metadata of a stream with the context life.
func (c *Client) withTraceContext(life, ctx context.Context) context.Context {
	at := c.traceContext(ctx)
	if at == nil {
		return life
	}
	life = metadata.AppendToOutgoingContext(life, tracing.ParentField, at.GetParent())
	if state := at.GetState(); state != "" {
		life = metadata.AppendToOutgoingContext(life, tracing.StateField, state)
	}
	return life
}

// span returns the span of the call, or nil.
func (c *Client) span(ctx context.Context) trace.Span {
	if c.tracer == nil {
		return nil
	}
	return tracing.Of(ctx)
}

// childSpan starts a child span of the call. It is nil if the call has none.
func (c *Client) childSpan(ctx context.Context, name string) (context.Context, trace.Span) {
	if c.tracer == nil {
		return ctx, nil
	}
	return tracing.Below(ctx, name, trace.SpanKindClient)
}

// traceAttempt starts the span of an attempt.
func (k *call) traceAttempt(ctx context.Context) (context.Context, trace.Span) {
	ctx, s := k.c.childSpan(ctx, "kv.attempt")
	if s == nil {
		return ctx, nil
	}
	s.SetAttributes(
		tracing.Op.String(k.op), tracing.Attempt.Int(k.attempts), tracing.Group.String(k.group.String()),
		tracing.Node.String(k.Node), tracing.Address.String(k.c.router.Addr(k.Node)),
	)
	return ctx, s
}

// note adds an event to the span of the call.
func (c *Client) note(ctx context.Context, what string, about attribute.KeyValue) {
	if s := c.span(ctx); s != nil {
		s.AddEvent(what, trace.WithAttributes(about))
	}
}

// waitOf returns the attribute of a wait before an attempt.
func waitOf(d time.Duration) attribute.KeyValue {
	return tracing.Wait.Float64(float64(d) / float64(time.Millisecond))
}

// noteLevel adds the level of a read to the span of the call.
func (c *Client) noteLevel(ctx context.Context, level store.Level) {
	if s := c.span(ctx); s != nil {
		s.SetAttributes(tracing.Level.String(level.String()))
	}
}
