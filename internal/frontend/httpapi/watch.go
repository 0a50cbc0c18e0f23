package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/protocol/budget"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

const (
	eventTime  = 10 * time.Second // for a client to read events
	heartbeat  = 10 * time.Second // between comments that keep a connection open
	checkUsers = time.Second      // between checks that the user may still connect
	keptBuffer = 64 << 10         // bytes that a watch without changes may hold
)

// watch sends changes as server-sent events. A client that reconnects with the ID of the last event gets
// what follows it.
func (c *call) watch() (any, error) {
	p := c.parameters("prefix", "key", "from")
	q := store.WatchQuery{Key: p.text("key"), Prefix: p.text("prefix"), From: p.number("from", 0)}
	q.All = q.Key == "" && q.Prefix == ""
	if p.err == nil && p.values.Has("key") {
		p.err = store.CheckKey(q.Key) // an empty one would mean all keys
	}
	if p.err != nil {
		return nil, p.err
	}
	release, err := c.api.watches.take()
	if err != nil {
		return nil, err
	}
	defer release()
	mode, err := c.keyspace.Mode(c.Context())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	s := &eventStream{call: c, mode: mode, changes: make(chan changeOrError), reached: make(map[uint32]uint64)}
	defer s.close()
	if err := s.open(ctx, q); err != nil {
		return nil, err
	}
	for _, w := range s.watches {
		go s.read(ctx, w)
	}
	s.run(ctx)
	return nil, nil
}

// ownEvent is the remedy for a Last-Event-ID that cannot be used.
const ownEvent = "the ID of an event of the same watch"

type changeOrError struct {
	client.Change
	err error
}

// eventStream sends the changes of one or more watches to a client.
type eventStream struct {
	*call
	mode    store.Mode
	watches []*client.Watch
	changes chan changeOrError
	reached map[uint32]uint64 // cp: the last revision that was sent or skipped, by shard
	out     bytes.Buffer
	id      string // of the last event or notice
}

// open establishes the watches. An ap keyspace has one, whose changes tell how to continue it. A cp
// keyspace has one for each group, because a watch continues at a revision of its group.
func (s *eventStream) open(ctx context.Context, q store.WatchQuery) error {
	last := s.Header.Get("Last-Event-ID")
	if s.mode == store.AP {
		return s.openAP(ctx, q, last)
	}
	shards, err := s.shards(ctx, q)
	if err != nil {
		return err
	}
	if last == "" && q.From > 1 && len(shards) > 1 {
		return invalid("from=1, or a prefix with a {tag}", "the watch begins at revision %d, and it is of %d groups, each with revisions of its own", q.From, len(shards))
	}
	after, err := parseID(last, shards)
	for _, n := range shards {
		if last != "" {
			q.From = after[n] + 1
		}
		if err == nil {
			err = s.begin(ctx, q, client.InGroup(n))
		}
	}
	return err
}

func (s *eventStream) openAP(ctx context.Context, q store.WatchQuery, last string) error {
	switch {
	case last != "":
		q.From = 0
		return misread(s.begin(ctx, q, client.Since(last)), "Last-Event-ID", ownEvent)
	case q.From > 1:
		return invalid("from=1, or the header Last-Event-ID", "the watch begins at revision %d, and an ap keyspace has no revisions", q.From)
	}
	return s.begin(ctx, q)
}

// begin establishes one watch.
func (s *eventStream) begin(ctx context.Context, q store.WatchQuery, opts ...client.Option) error {
	w, err := s.keyspace.Watch(ctx, q, append(append(opts, client.Progress()), s.opts...)...)
	if err != nil {
		return err
	}
	s.watches = append(s.watches, w)
	first, err := w.Next(ctx) // a notice of where the watch begins
	s.id = s.idAfter(first)
	return err
}

// shards returns the groups of a watch.
func (s *eventStream) shards(ctx context.Context, q store.WatchQuery) (list []uint32, err error) {
	known, err := s.client.Topology(ctx)
	if err != nil {
		return nil, err
	}
	k, ok := known.Keyspace(s.keyspace.Name())
	switch {
	case !ok:
		return nil, &store.Error{Code: store.NoSuchKeyspace, Op: "watch", Keyspace: s.keyspace.Name()}
	case q.Key != "":
		return []uint32{k.Shard(q.Key)}, nil
	case shard.Tagged(q.Prefix):
		return []uint32{k.Shard(q.Prefix)}, nil
	}
	for i := range k.Groups {
		list = append(list, i)
	}
	return list, nil
}

// idAfter returns the ID of a change. On cp it is SHARD-REVISION for each group, with dots between them.
func (s *eventStream) idAfter(c client.Change) string {
	if s.mode == store.AP {
		return c.Resume
	}
	s.reached[c.Group.Shard] = c.Revision
	var parts []string
	for _, n := range slices.Sorted(maps.Keys(s.reached)) {
		parts = append(parts, fmt.Sprintf("%d-%d", n, s.reached[n]))
	}
	return strings.Join(parts, ".")
}

// parseID returns the revision of each shard in an ID.
func parseID(id string, shards []uint32) (map[uint32]uint64, error) {
	after := make(map[uint32]uint64)
	if id == "" {
		return after, nil
	}
	for part := range strings.SplitSeq(id, ".") {
		group, revision, _ := strings.Cut(part, "-")
		n, err := strconv.ParseUint(group, 10, 32)
		r, bad := strconv.ParseUint(revision, 10, 63)
		if err != nil || bad != nil || !slices.Contains(shards, uint32(n)) {
			return nil, invalid(ownEvent, "Last-Event-ID: %.40q is of another watch", id)
		}
		after[uint32(n)] = r
	}
	if len(after) != len(shards) {
		return nil, invalid(ownEvent, "Last-Event-ID: %.40q is of another watch", id)
	}
	return after, nil
}

func (s *eventStream) close() {
	for _, w := range s.watches {
		w.Close()
	}
}

// read passes on the changes of a watch until it ends.
func (s *eventStream) read(ctx context.Context, w *client.Watch) {
	for {
		change, err := w.Next(ctx)
		select {
		case s.changes <- changeOrError{change, err}:
		case <-ctx.Done():
			return
		}
		if err != nil && !store.AsError(err).Retryable() {
			return
		}
	}
}

// run sends events until the client has gone, stops reading or may not connect any more, or a watch ends.
func (s *eventStream) run(ctx context.Context) {
	s.w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprintf(&s.out, "id: %s\n\n", s.id)
	beat, check := time.NewTicker(heartbeat), time.NewTicker(checkUsers)
	defer beat.Stop()
	defer check.Stop()
	for err := error(nil); s.flush() && err == nil; {
		select {
		case c := <-s.changes:
			switch {
			case c.err == nil:
				s.write(c.Change)
			case store.AsError(c.err).Retryable(): // the watch goes on
				s.out.WriteString(": no replica can be reached\n\n")
			default:
				err = c.err
			}
		case <-beat.C:
			s.out.WriteString(": no news\n\n")
		case <-check.C:
			err = s.recheck()
		case <-ctx.Done():
			return
		}
		if err != nil {
			s.writeProblem(err)
		}
	}
}

// recheck returns an error if the caller's certificate or token is not accepted any more.
func (s *eventStream) recheck() error {
	token, err := s.token()
	if err == nil {
		_, _, err = s.api.cfg.Enter(s.Context(), s.TLS, token)
	}
	return err
}

// write adds an event. A notice of progress has only an ID, which clients remember without an event.
func (s *eventStream) write(c client.Change) {
	before := s.id
	if s.id = s.idAfter(c); s.id == before && len(c.Events) == 0 {
		return
	}
	fmt.Fprintf(&s.out, "id: %s\n", s.id)
	if len(c.Events) > 0 {
		fmt.Fprintf(&s.out, "data: %s", encode(replies.ChangeOf(c, s.mode)))
	}
	s.out.WriteByte('\n')
}

// writeProblem adds the event that ends a watch.
func (s *eventStream) writeProblem(err error) {
	fmt.Fprintf(&s.out, "event: problem\ndata: %s\n", encode(problemOf(statusOf(err), nil, err)))
}

// flush sends the events, and reports whether the client has read them. If there is no memory for them, it
// sends a problem in their place.
func (s *eventStream) flush() bool {
	s.writeUntil(time.Now().Add(eventTime))
	account, ok := s.hold(int64(s.out.Len()), (*call).writeUntil)
	defer account.Close()
	if !ok {
		s.out = bytes.Buffer{}
		s.writeProblem(budget.Refused())
	}
	_, err := s.w.Write(s.out.Bytes())
	s.out.Reset()
	if s.out.Cap() > keptBuffer {
		s.out = bytes.Buffer{}
	}
	return err == nil && http.NewResponseController(s.w).Flush() == nil && ok
}
