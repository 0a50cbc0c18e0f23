package tracing

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// maxEchoed limits the spans that are returned for one request. Others are dropped.
const maxEchoed = 128

// Record is a span that has ended.
type Record struct {
	Trace      trace.TraceID // not of what a node sends back: it is in the caller's trace
	ID, Parent trace.SpanID
	Name, Node string // the node is "" of a client
	Began      time.Time
	Took       time.Duration
	Attributes []Attribute
	Notes      []Note
}

// Attribute is an attribute of a span or a note.
type Attribute struct{ Key, Value string }

// Note is an event of a span.
type Note struct {
	Name       string
	After      time.Duration // since the span began
	Attributes []Attribute
}

// Echo collects the spans of one request, from this process and from the nodes that served it, for
// a caller who prints them. A nil Echo does nothing.
type Echo struct {
	mu      sync.Mutex
	records []Record
}

// Add adds records up to the limit.
func (e *Echo) Add(records ...Record) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.records = append(e.records, records[:min(len(records), maxEchoed-len(e.records))]...)
}

// Records returns the records so far.
func (e *Echo) Records() []Record {
	if e == nil {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.records[:len(e.records):len(e.records)]
}

type echoKey struct{}

// WithEcho returns a context whose spans are collected.
func WithEcho(ctx context.Context) (context.Context, *Echo) {
	e := new(Echo)
	return e.into(ctx), e
}

// EchoOf returns the Echo of ctx, or nil.
func EchoOf(ctx context.Context) *Echo {
	e, _ := ctx.Value(echoKey{}).(*Echo)
	return e
}

func (e *Echo) into(ctx context.Context) context.Context {
	if e == nil {
		return ctx
	}
	return context.WithValue(ctx, echoKey{}, e)
}
