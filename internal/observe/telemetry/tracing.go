package telemetry

import (
	"context"
	"strconv"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/internal/observe/tracing"
)

// Tracing records the spans of a node or a client program, and returns them to callers who asked
// for them.
type Tracing struct {
	provider *sdktrace.TracerProvider
	node     string
	kept     bool
}

// NewTracing returns a Tracing for a node, or for a client if the name is "". keep receives the
// ended spans; the caller closes it. If it is nil, no spans are kept.
func NewTracing(node string, keep sdktrace.SpanProcessor) *Tracing {
	of := []attribute.KeyValue{attribute.String("service.name", "dialkv")}
	if node != "" {
		of = append(of, attribute.String("service.instance.id", node))
	}
	opts := []sdktrace.TracerProviderOption{
		sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.AlwaysSample())),
		sdktrace.WithResource(resource.NewSchemaless(of...)),
		sdktrace.WithSpanProcessor(&echoes{node: node}),
	}
	if keep != nil {
		opts = append(opts, sdktrace.WithSpanProcessor(keep))
	}
	return &Tracing{provider: sdktrace.NewTracerProvider(opts...), node: node, kept: keep != nil}
}

// Provider returns the provider for a client.
func (t *Tracing) Provider() trace.TracerProvider { return t.provider }

// Begin begins the span of a request with a trace context. Without one, or if nobody wants the
// span, the span is nil; the trace context still travels on.
func (t *Tracing) Begin(ctx context.Context, name string) (context.Context, trace.Span) {
	if !trace.SpanContextFromContext(ctx).IsSampled() || !t.kept && tracing.EchoOf(ctx) == nil {
		return ctx, nil
	}
	return t.provider.Tracer(tracing.Scope).Start(ctx, name,
		trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(tracing.Node.String(t.node)))
}

// echoes passes ended spans to the callers who asked for them.
type echoes struct {
	node string
	open sync.Map // span id → *tracing.Echo
}

// OnStart implements sdktrace.SpanProcessor.
func (e *echoes) OnStart(ctx context.Context, s sdktrace.ReadWriteSpan) {
	if to := tracing.EchoOf(ctx); to != nil {
		e.open.Store(s.SpanContext().SpanID(), to)
	}
}

// OnEnd implements sdktrace.SpanProcessor.
func (e *echoes) OnEnd(s sdktrace.ReadOnlySpan) {
	if to, ok := e.open.LoadAndDelete(s.SpanContext().SpanID()); ok {
		to.(*tracing.Echo).Add(recordOf(s, e.node))
	}
}

// ForceFlush implements sdktrace.SpanProcessor.
func (e *echoes) ForceFlush(context.Context) error { return nil }

// Shutdown implements sdktrace.SpanProcessor.
func (e *echoes) Shutdown(context.Context) error { return nil }

func recordOf(s sdktrace.ReadOnlySpan, node string) tracing.Record {
	r := tracing.Record{
		Trace: s.SpanContext().TraceID(), ID: s.SpanContext().SpanID(), Parent: s.Parent().SpanID(), Name: s.Name(), Node: node,
		Began: s.StartTime(), Took: s.EndTime().Sub(s.StartTime()), Attributes: attributesOf(s.Attributes()),
	}
	for _, e := range s.Events() {
		r.Notes = append(r.Notes, tracing.Note{Name: e.Name, After: e.Time.Sub(s.StartTime()), Attributes: attributesOf(e.Attributes)})
	}
	return r
}

func attributesOf(list []attribute.KeyValue) (out []tracing.Attribute) {
	for _, a := range list {
		value := a.Value.String()
		if a.Value.Type() == attribute.FLOAT64 {
			value = strconv.FormatFloat(a.Value.AsFloat64(), 'f', 3, 64)
		}
		out = append(out, tracing.Attribute{Key: string(a.Key), Value: value})
	}
	return out
}
