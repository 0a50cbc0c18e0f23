// Package tracing records traces with OpenTelemetry's API. Only package telemetry uses the SDK.
//
// The application begins a trace through its client. The trace context travels as W3C Trace Context
// with the request to a node, and from there to other nodes. Without one nothing is recorded or
// allocated. A trace that was not sampled does not travel.
//
// No span has a key or a value, because keys are often names of people, and traces are sent to
// others. The group says where the key is.
package tracing

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/dialkv/dialkv/store"
)

// Scope is the instrumentation scope of all spans.
const Scope = "github.com/dialkv/dialkv"

// Attributes. docs/traces.md has a row for each.
const (
	Keyspace = attribute.Key("kv.keyspace")
	Group    = attribute.Key("kv.group")
	Level    = attribute.Key("kv.level")
	Code     = attribute.Key("kv.code")
	Op       = attribute.Key("kv.op")
	Node     = attribute.Key("kv.node")
	Address  = attribute.Key("kv.address")
	Attempt  = attribute.Key("kv.attempt")
	Commands = attribute.Key("kv.commands")
	Readers  = attribute.Key("kv.readers")
	Role     = attribute.Key("kv.role")
	Index    = attribute.Key("kv.index")
	Wait     = attribute.Key("kv.wait_ms")
	Acked    = attribute.Key("kv.acked")
	Wanted   = attribute.Key("kv.wanted")
	Kind     = attribute.Key("kv.kind")
)

// Of returns the span of ctx if it is recorded, and nil otherwise.
func Of(ctx context.Context) trace.Span {
	if s := trace.SpanFromContext(ctx); s.IsRecording() {
		return s
	}
	return nil
}

// Below begins a child span of that of ctx. If that is not recorded, it returns ctx and nil.
func Below(ctx context.Context, name string, kind trace.SpanKind, links ...trace.Link) (context.Context, trace.Span) {
	parent := Of(ctx)
	if parent == nil {
		return ctx, nil
	}
	return parent.TracerProvider().Tracer(Scope).Start(ctx, name, trace.WithSpanKind(kind), trace.WithLinks(links...))
}

// cancelled is the code of a call whose answer was not needed, which is no error.
const cancelled = "cancelled"

// End ends a span, which may be nil. It records only the code of an error, because a message may
// have a key.
func End(s trace.Span, err error) {
	if s == nil {
		return
	}
	switch {
	case errors.Is(err, context.Canceled):
		s.SetAttributes(Code.String(cancelled))
	case err != nil:
		code := string(store.AsError(err).Code)
		s.SetAttributes(Code.String(code))
		s.SetStatus(codes.Error, code)
	}
	s.End()
}

// Apart returns ctx without its trace, for work that outlives the call.
func Apart(ctx context.Context) context.Context { return trace.ContextWithSpan(ctx, noop.Span{}) }

// Origin is the position in a trace for which another goroutine works, perhaps for several callers.
// A nil Origin is none.
type Origin struct {
	span trace.Span
	echo *Echo
}

// From returns the origin of ctx; nil if it is not traced.
func From(ctx context.Context) *Origin {
	s := trace.SpanFromContext(ctx)
	if !s.SpanContext().IsSampled() {
		return nil
	}
	return &Origin{s, EchoOf(ctx)}
}

// Into returns ctx at the origin's position.
func (o *Origin) Into(ctx context.Context) context.Context {
	if o == nil {
		return ctx
	}
	return o.echo.into(trace.ContextWithSpan(ctx, o.span))
}

// Note adds an event to the span. Callers with attributes should check for nil first, because
// attributes are allocated before the call.
func (o *Origin) Note(event string, attrs ...attribute.KeyValue) {
	if o != nil {
		o.span.AddEvent(event, trace.WithAttributes(attrs...))
	}
}

// Link is how another span names this place.
func (o *Origin) Link() trace.Link { return trace.Link{SpanContext: o.span.SpanContext()} }

// A request brings what others have written, so it has limits. The standard asks that 512
// characters of tracestate are passed on.
const (
	maxParent = 128
	maxState  = 512
)

// The fields of W3C Trace Context.
const (
	ParentField = "traceparent"
	StateField  = "tracestate"
)

// Parent returns the W3C Trace Context of ctx; "" if there is none that was sampled.
func Parent(ctx context.Context) (parent, state string) {
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return "", ""
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	if state = carrier[StateField]; len(state) > maxState {
		state = ""
	}
	return carrier[ParentField], state
}

// WithParent returns ctx with the trace context from Parent. It ignores one that is malformed, too
// long or not sampled, and drops a state that is too long.
func WithParent(ctx context.Context, parent, state string) context.Context {
	if parent == "" || len(parent) > maxParent {
		return ctx
	}
	if len(state) > maxState {
		state = ""
	}
	there := propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{ParentField: parent, StateField: state})
	if !trace.SpanContextFromContext(there).IsSampled() {
		return ctx
	}
	return there
}

// OnlyBelow returns a provider that begins no traces: it records only spans with a recorded parent.
func OnlyBelow(p trace.TracerProvider) trace.TracerProvider { return below{TracerProvider: p} }

type below struct{ trace.TracerProvider }

func (b below) Tracer(name string, opts ...trace.TracerOption) trace.Tracer {
	return belowTracer{b.TracerProvider.Tracer(name, opts...)}
}

type belowTracer struct{ trace.Tracer }

func (t belowTracer) Start(ctx context.Context, name string, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	if Of(ctx) == nil {
		return ctx, noop.Span{}
	}
	return t.Tracer.Start(ctx, name, opts...)
}

type providerKey struct{}

// WithProvider returns a context whose clients use the provider.
func WithProvider(ctx context.Context, p trace.TracerProvider) context.Context {
	return context.WithValue(ctx, providerKey{}, p)
}

// ProviderOf returns the provider of ctx, or nil.
func ProviderOf(ctx context.Context) trace.TracerProvider {
	p, _ := ctx.Value(providerKey{}).(trace.TracerProvider)
	return p
}
