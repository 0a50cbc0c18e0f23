package client

import (
	"testing"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
)

// What a call does for traces, where nobody traces.
func TestUntracedCallAllocatesNothingMore(t *testing.T) {
	c, err := Open(t.Context(), Config{Seeds: []string{"127.0.0.1:7400"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ks, op := c.Keyspace("orders"), "get"
	traces := c.caller.Tracing
	if n := testing.AllocsPerRun(100, func() {
		ctx, call := ks.begin(t.Context(), op)
		c.noteLevel(ctx, store.Strong)
		inner, attempt := traces.Attempt(ctx)
		traces.Note(ctx, "circuit open", tracing.Node.String("n1"))
		traces.Note(ctx, "hedge", tracing.Kind.String(op))
		if traces.Context(inner) != nil {
			t.Error("the request says that it is traced")
		}
		tracing.End(attempt, nil)
		tracing.End(call, nil)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
