package cp

import (
	"context"
	"sync"

	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// largeWrites holds the large commands that are being replicated, by their request numbers. A retry waits for the
// result of the first attempt. The state machine would apply only one of them, but a narrow link would carry both.
type largeWrites struct {
	byRequest sync.Map // of *largeWrite
}

type requestID struct {
	owner           string
	session, number uint64
}

type largeWrite struct {
	// done is closed when result is set.
	done   chan struct{}
	result outcome
}

// largeRequest returns the ID of a command. It returns false unless the command is large and may be retried.
func largeRequest(c *pending) (requestID, bool) {
	return requestID{c.command.Owner, c.command.Session, c.command.Number}, c.size >= stall.Large && c.command.Session != 0
}

// begin must be called when a command is proposed, and end when it has a result.
func (l *largeWrites) begin(c *pending) {
	if id, ok := largeRequest(c); ok {
		l.byRequest.LoadOrStore(id, &largeWrite{done: make(chan struct{})})
	}
}

func (l *largeWrites) end(c *pending, result outcome) {
	if id, ok := largeRequest(c); ok {
		if first, ok := l.byRequest.LoadAndDelete(id); ok {
			w := first.(*largeWrite)
			w.result = result
			close(w.done)
		}
	}
}

// awaitFirst waits for the result of an earlier attempt of c. It returns false if none is in flight.
func (l *largeWrites) awaitFirst(ctx context.Context, c *pending) (outcome, bool) {
	id, ok := largeRequest(c)
	if !ok {
		return outcome{}, false
	}
	first, ok := l.byRequest.Load(id)
	if !ok {
		return outcome{}, false
	}
	c.stage.Store(abandoned)
	deadline.Extend(ctx) // a retry may have too little time left to see any progress
	defer c.extendDeadline(ctx)()
	w := first.(*largeWrite)
	select {
	case <-w.done:
		return w.result, true
	case <-ctx.Done():
		return outcome{err: uncommitted(ctx)}, true
	}
}
