package httpapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/jsonbody"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// watch sends changes as server-sent events. A client that reconnects with the ID of the last event gets
// what follows it.
func (c *call) watch() (any, error) {
	p := c.parameters("prefix", "key", "from")
	q := store.WatchQuery{Key: p.text("key"), Prefix: p.text("prefix"), From: p.number("from", 0)}
	q.All = q.Key == "" && q.Prefix == ""
	if p.err == nil && p.values.Has("key") {
		p.err = contract.CheckKey(q.Key) // an empty one would mean all keys
	}
	if p.err != nil {
		return nil, p.err
	}
	if err := c.occupy(c.api.watches); err != nil {
		return nil, err
	}
	ks, err := c.currentKeyspace()
	if err != nil {
		return nil, err
	}
	backlog := c.w.Conn.Account().OpenBacklog()
	defer backlog.Close()
	ctx, cancel := context.WithCancel(protocol.WithWatchMemory(protocol.WithNoticeInterval(c.Context(), noticeInterval), backlog))
	defer cancel()
	s := &eventStream{call: c, mode: ks.Mode, changes: make(chan changeOrError), reached: make(map[uint32]uint64)}
	defer s.close()
	if err := s.open(protocol.WithKeyspaceID(ctx, ks.Name, ks.ID), ks, q); err != nil {
		return nil, err
	}
	if c.refuseRead() {
		return nil, nil
	}
	gateway.SetEventStream(c.w.Header())
	if c.Method == http.MethodHead {
		return nil, nil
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
	held int64 // bytes of the change that are charged to the connection
	err  error
}

// eventStream sends the changes of one or more watches to a client.
type eventStream struct {
	*call
	mode    store.Mode
	watches []*client.Watch
	changes chan changeOrError
	reached map[uint32]uint64 // cp: the last revision that was sent or skipped, by shard
	out     jsonbody.Buffer
	id      string         // of the last event or notice
	notice  *client.Change // the last progress notice, until an event with data is sent

	lastBeat time.Time // of the last call of writeProgress
}

// open establishes the watches. An ap keyspace has one, whose changes tell how to continue it. A cp
// keyspace has one for each group, because a watch continues at a revision of its group.
func (s *eventStream) open(ctx context.Context, ks shard.Keyspace, q store.WatchQuery) error {
	last := s.Header.Get("Last-Event-ID")
	shards := ks.Shards(q.Prefix)
	if q.Key != "" {
		shards = []uint32{ks.Shard(q.Key)}
	}
	misfit := last == "" && q.From > 1 && (s.mode == store.AP || len(shards) > 1)
	if ks.OriginID != 0 && (misfit || predatesMigration(last, ks)) {
		return protocol.OldPosition()
	}
	if s.mode == store.AP {
		return s.openAP(ctx, q, last)
	}
	if misfit {
		return invalid("from=1, or a prefix with a {tag}", "the watch begins at revision %d, but it covers %d groups, and each group has its own revisions", q.From, len(shards))
	}
	after, err := parseID(last, ks.ID, shards)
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
	s.id, s.notice = s.idAfter(first), &first
	return err
}

// currentKeyspace returns the keyspace of the call as the node knows it now.
func (c *call) currentKeyspace() (shard.Keyspace, error) {
	if _, err := c.keyspace.Mode(c.Context()); err != nil { // asks the catalog for a keyspace that was just created
		return shard.Keyspace{}, err
	}
	known, err := c.client.Topology(c.Context())
	k, ok := known.Keyspace(c.keyspace.Name())
	if err == nil && !ok {
		err = &store.Error{Code: store.NoSuchKeyspace, Op: "watch", Keyspace: c.keyspace.Name()}
	}
	return k, err
}

// predatesMigration reports whether an event ID is from earlier cp groups of the keyspace, or from before it became
// cp. The client recognizes the IDs of earlier ap groups.
func predatesMigration(id string, ks shard.Keyspace) bool {
	var first, keyspaceID uint64
	if _, err := fmt.Sscanf(id, "%d-%d.", &first, &keyspaceID); err == nil {
		return ks.MigratedFrom(keyspaceID)
	}
	_, err := token.Parse(id)
	return id != "" && err == nil && ks.Mode == store.CP
}

// idAfter returns the ID of a change. On cp it is SHARD-REVISION for each group, with dots between them.
//
// The revisions mean nothing in a keyspace that is created again. So the ID of the keyspace comes first, in the
// form of a revision of the first shard.
func (s *eventStream) idAfter(c client.Change) string {
	if s.mode == store.AP {
		return c.Resume
	}
	if revision, ok := s.reached[c.Group.Shard]; ok && revision == c.Revision {
		return s.id
	}
	s.reached[c.Group.Shard] = c.Revision
	shards := slices.Sorted(maps.Keys(s.reached))
	id := fmt.Appendf(nil, "%d-%d", shards[0], c.Group.Keyspace)
	for _, n := range shards {
		id = fmt.Appendf(id, ".%d-%d", n, s.reached[n])
	}
	return string(id)
}

// parseID returns the revision of each shard in an ID. It returns Compacted if the ID names another keyspace. IDs
// that callers have stored with earlier releases name none.
func parseID(id string, keyspaceID uint64, shards []uint32) (map[uint32]uint64, error) {
	after := make(map[uint32]uint64)
	if id == "" {
		return after, nil
	}
	for part := range strings.SplitSeq(id, ".") {
		group, revision, _ := strings.Cut(part, "-")
		n, err := strconv.ParseUint(group, 10, 32)
		r, bad := strconv.ParseUint(revision, 10, 63)
		if err != nil || bad != nil || !slices.Contains(shards, uint32(n)) {
			return nil, invalid(ownEvent, "Last-Event-ID: %.40q belongs to another watch", id)
		}
		if named, ok := after[uint32(n)]; ok && named != keyspaceID {
			return nil, &store.Error{Code: store.Compacted, Op: "watch", Msg: "Last-Event-ID belongs to another keyspace, or to an earlier one with this name"}
		}
		after[uint32(n)] = r
	}
	if len(after) != len(shards) {
		return nil, invalid(ownEvent, "Last-Event-ID: %.40q belongs to another watch", id)
	}
	return after, nil
}

func (s *eventStream) close() {
	for _, w := range s.watches {
		w.Close()
	}
}
