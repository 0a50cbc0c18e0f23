package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/jsonbody"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

const (
	heartbeat = 9 * time.Second // at least, between messages that keep a connection open
	// noticeInterval is the least time between two progress notices that wake an idle watch. They also trigger its
	// heartbeats, so the watches of a group wake together and need no timers.
	noticeInterval = heartbeat + time.Second/2
	keptBuffer     = 64 << 10 // bytes that a watch without changes may hold
)

// isEventSource reports whether the request is a watch of a client that asks for events.
func (c *call) isEventSource() bool {
	route, _, _ := split(c.URL)
	return c.Method == http.MethodGet && strings.HasSuffix(route, "}/watch") && c.accepts(eventsType) > 0
}

// askToReconnect answers a watch that cannot begin now with a stream that has only the problem. An EventSource
// reconnects when a stream ends, and gives up for good after any status but 200 (HTML standard, 9.2.2).
func (c *call) askToReconnect(err error) {
	s := &eventStream{call: c}
	if last := c.Header.Get("Last-Event-ID"); last != "" {
		fmt.Fprintf(&s.out, "id: %s\n", last) // the first event of a stream would reset it otherwise (9.2.6)
	}
	s.writeProblem(err)
	gateway.SetEventStream(c.w.Header())
	s.flush()
}

// read passes on the changes of a watch, and then its first error.
func (s *eventStream) read(ctx context.Context, w *client.Watch) {
	for {
		var c changeOrError
		c.Change, c.err = s.next(ctx, w)
		if held, ok := s.w.Conn.Take(int64(keyindex.Size(c.Events))); ok { // each group has a change that waits here
			c.held = held
		} else {
			c = changeOrError{err: budget.Refused()}
		}
		select {
		case s.changes <- c:
		case <-ctx.Done():
			s.w.Conn.Release(c.held)
			return
		}
		if c.err != nil {
			return
		}
	}
}

// next returns the next change or notice, or Unavailable if this node reaches no replica that serves the watch.
// The watch itself would keep trying, but its silence would look like no news, and another node may do better.
func (s *eventStream) next(ctx context.Context, w *client.Watch) (client.Change, error) {
	change, err := w.Next(ctx)
	if err != nil && store.AsError(err).Retryable() {
		err = &store.Error{
			Code: store.Unavailable, Op: "watch", Keyspace: s.keyspace.Name(), Try: "again with Last-Event-ID, at this node or another",
			Msg: "no replica serves the watch: this node reaches none or, on cp, no majority",
		}
	}
	return change, err
}

// run sends events until the client has gone, stops reading or may not connect any more, or a watch fails.
func (s *eventStream) run(ctx context.Context) {
	refused, release := s.monitorCaller()
	defer release()
	s.writeProgress()
	for err := error(nil); s.flush() && err == nil; {
		select {
		case c := <-s.changes:
			if err = cmp.Or(context.Cause(refused), c.err); err == nil {
				s.write(c.Change)
			}
			s.w.Conn.Release(c.held)
		case <-refused.Done():
			err = context.Cause(refused)
		case <-ctx.Done():
			return
		}
		if err != nil {
			s.writeProblem(err)
		} else if time.Since(s.lastBeat) >= heartbeat {
			s.writeProgress()
		}
	}
}

// monitorCaller returns a context that ends when the caller's certificate or token is not accepted any more.
func (s *eventStream) monitorCaller() (refused context.Context, release func()) {
	token, _ := s.token() // it was valid when the request entered
	enter, state := s.api.cfg.Enter, s.TLS
	return s.api.callers.monitor(s.Context(), credentialsOf(state, token), func(ctx context.Context) error {
		_, _, err := enter(ctx, state, token)
		return err
	})
}

// write adds an event. A notice of progress has only an ID, which clients remember without an event.
func (s *eventStream) write(c client.Change) {
	before := s.id
	if s.id = s.idAfter(c); s.id == before && len(c.Events) == 0 {
		return
	}
	fmt.Fprintf(&s.out, "id: %s\n", s.id)
	if len(c.Events) == 0 {
		s.notice = &c
		fmt.Fprintln(&s.out)
		return
	}
	s.notice = nil
	s.writeData(replies.ChangeOf(c, s.mode))
}

// writeData adds the data of an event, and ends the event.
func (s *eventStream) writeData(v any) {
	fmt.Fprint(&s.out, "data: ")
	encodeTo(&s.out, v)
	fmt.Fprintln(&s.out)
}

// writeProgress adds the last notice as an event with data, because some libraries ignore the ID of any other
// event. Its data is a change without events, which does no harm in programs that ignore the names of events.
// Without a new notice it adds a comment that keeps the connection open.
func (s *eventStream) writeProgress() {
	s.lastBeat = time.Now()
	if s.notice == nil {
		fmt.Fprint(&s.out, ": keep-alive\n\n")
		return
	}
	fmt.Fprintf(&s.out, "id: %s\nevent: progress\n", s.id)
	s.writeData(replies.ChangeOf(*s.notice, s.mode))
	s.notice = nil
}

// writeProblem adds the event that ends a watch, and says when to reconnect.
func (s *eventStream) writeProblem(err error) {
	wait := max(retryAfter, store.AsError(err).RetryAfter)
	fmt.Fprintf(&s.out, "retry: %d\nevent: problem\n", wait.Milliseconds())
	s.writeData(problemOf(statusOf(err), nil, err))
}

// flush sends the events, and reports whether the client has read them. If there is no memory for them, it
// sends a problem in their place.
func (s *eventStream) flush() bool {
	size := s.out.Size()
	if size == 0 {
		return true
	}
	held, ok := s.w.Conn.Take(size)
	defer s.w.Conn.Release(held)
	if !ok {
		s.out = jsonbody.Buffer{}
		s.writeProblem(budget.Refused())
	}
	_, err := s.out.WriteTo(s.w)
	s.out.Reset()
	if size > keptBuffer {
		s.out = jsonbody.Buffer{}
	}
	return err == nil && http.NewResponseController(s.w).Flush() == nil && ok
}
