package protocol

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// ToTrace returns the trace context of ctx for a request; nil if there is none.
func ToTrace(ctx context.Context) *kvpb.Trace {
	parent, state := tracing.Parent(ctx)
	if parent == "" {
		return nil
	}
	return &kvpb.Trace{Parent: parent, State: state, Echo: tracing.EchoOf(ctx) != nil}
}

// FromTrace returns ctx with the trace context of a request. If the sender wants the spans, they
// are collected.
func FromTrace(ctx context.Context, t *kvpb.Trace) context.Context {
	if t == nil {
		return ctx
	}
	ctx = tracing.WithParent(ctx, t.GetParent(), t.GetState())
	if t.GetEcho() && tracing.From(ctx) != nil {
		ctx, _ = tracing.WithEcho(ctx)
	}
	return ctx
}

// ToSpans returns the spans collected in ctx for the sender of a request with t.
func ToSpans(ctx context.Context, t *kvpb.Trace) []*kvpb.Span {
	if !t.GetEcho() {
		return nil
	}
	var out []*kvpb.Span
	for _, r := range tracing.EchoOf(ctx).Records() {
		s := &kvpb.Span{
			Id: r.ID[:], Parent: r.Parent[:], Name: r.Name, Node: r.Node,
			BeganNs: r.Began.UnixNano(), TookNs: int64(r.Took), Attributes: toAttributes(r.Attributes),
		}
		for _, n := range r.Notes {
			s.Notes = append(s.Notes, &kvpb.Span_Note{Name: n.Name, AfterNs: int64(n.After), Attributes: toAttributes(n.Attributes)})
		}
		out = append(out, s)
	}
	return out
}

// FromSpans adds returned spans to those collected in ctx. Spans without an ID are dropped.
func FromSpans(ctx context.Context, list []*kvpb.Span) {
	if len(list) == 0 {
		return
	}
	e := tracing.EchoOf(ctx)
	for _, s := range list {
		r := tracing.Record{
			Name: s.GetName(), Node: s.GetNode(), Began: time.Unix(0, s.GetBeganNs()),
			Took: time.Duration(s.GetTookNs()), Attributes: fromAttributes(s.GetAttributes()),
		}
		if copy(r.ID[:], s.GetId()) < len(trace.SpanID{}) {
			continue
		}
		copy(r.Parent[:], s.GetParent())
		for _, n := range s.GetNotes() {
			r.Notes = append(r.Notes, tracing.Note{Name: n.GetName(), After: time.Duration(n.GetAfterNs()), Attributes: fromAttributes(n.GetAttributes())})
		}
		e.Add(r)
	}
}

func toAttributes(list []tracing.Attribute) (out []*kvpb.Span_Attribute) {
	for _, a := range list {
		out = append(out, &kvpb.Span_Attribute{Key: a.Key, Value: a.Value})
	}
	return out
}

func fromAttributes(list []*kvpb.Span_Attribute) (out []tracing.Attribute) {
	for _, a := range list {
		out = append(out, tracing.Attribute{Key: a.GetKey(), Value: a.GetValue()})
	}
	return out
}
