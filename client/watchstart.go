package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/watch"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// watched returns the groups of a watch.
func watched(ks *shard.Keyspace, q store.WatchQuery, only *uint32) ([]uint32, error) {
	if q.Key != "" {
		if n := ks.Shard(q.Key); only == nil || *only == n {
			return []uint32{n}, nil
		}
		return nil, invalid(fmt.Sprintf("the key is in group %d, not %d", ks.Shard(q.Key), *only), "")
	}
	list, err := shards(ks, q.Prefix, only)
	if err == nil && q.From > 0 && len(list) > 1 && ks.Mode == store.CP {
		err = invalidWith(hint.GoCall, fmt.Sprintf("the watch begins at revision %d, but it covers %d groups, and each group has its own revisions", q.From, len(list)),
			"client.InGroup, or a prefix with a {tag}")
	}
	return list, err
}

// watchStart returns the position in group n after which a watch starts.
func (k *Keyspace) watchStart(ctx context.Context, ks *shard.Keyspace, n uint32, q store.WatchQuery, o options) (watch.Start, error) {
	switch {
	case o.since != nil && k.c.predatesMigration(*o.since, ks, n):
		return watch.Start{}, protocol.OldPosition()
	case ks.Mode == store.AP && ks.WasCP && q.From == 1 && protocol.KeyspaceIDOf(ctx, k.name) == 0: // a caller with an ID knows the mode
		return watch.Start{}, invalid("the watch begins at revision 1, but the keyspace was converted to ap, where a scan has no revision", "a scan in a new session, and a watch since its token")
	case ks.Mode == store.CP && o.since != nil:
		return watch.Start{}, invalid("a watch of a cp keyspace resumes from a revision, not from a token", "From with the last seen revision plus one")
	}
	group := store.GroupID{Keyspace: ks.ID, Shard: n}
	a := access{group: group, keys: []needs.Span{needs.SpanOf(position(q))}, level: store.Causal}
	if q.Key != "" {
		a.keys[0] = needs.Span{From: q.Key}
	}
	startsNow := q.From == 0 && o.since == nil
	var seen *Session
	var revision uint64
	_, err := k.withSession(ctx, o.session, &a, func(s *Session, wait time.Duration) (err error) {
		seen = s.branchFor(group)
		// The beginning must be known, or a stream that breaks before its first message could not be resumed
		// without a gap. The read also finds out whether the client's own session can be reached.
		if startsNow || wait > 0 {
			seen, revision, err = k.readPosition(protocol.WithSessionWait(ctx, wait), ks, group, q, seen)
		}
		return err
	})
	if err != nil {
		return watch.Start{}, err
	}
	switch {
	case ks.Mode == store.AP:
		return k.c.apWatchStart(group, seen, q.From, o.since)
	case startsNow:
		return watch.Start{Group: group, Revision: revision, Seen: watchSession{seen}}, nil
	default:
		return watch.Start{Group: group, Revision: q.From - 1, Seen: watchSession{seen}}, nil
	}
}

// maxOwnPositions is how many watches of a client may each read their own position at a time. A shared read may be
// older than the call, and the watch then returns changes that were acknowledged before it.
const maxOwnPositions = 64

// positionKey identifies the watches that may start at the same position: the node would wait for the same writes.
type positionKey struct {
	group         store.GroupID
	session       string // its token
	user          string // for whom the client of a node asks
	prefersLeader bool
}

// positionRead is a read of a position. The other fields are set when done is closed.
type positionRead struct {
	done      chan struct{}
	seen      *Session // covers the position, and never changes; nil after an error
	revision  uint64
	abandoned bool // its caller has stopped waiting
}

// readPosition returns the current revision of a group, and a branch that covers both it and seen. It takes over seen.
//
// Watches beyond maxOwnPositions share one read, so their number does not add to the time that each takes. The position
// may then precede the call by a round trip, as it may at a follower.
func (k *Keyspace) readPosition(ctx context.Context, ks *shard.Keyspace, group store.GroupID, q store.WatchQuery, seen *Session) (*Session, uint64, error) {
	key := positionKey{group, seen.Token(), protocol.UserOf(ctx), route.LeaderPreferred(ctx)}
	own := &positionRead{done: make(chan struct{})}
	crowded := k.c.starting.Add(1) > maxOwnPositions
	defer k.c.starting.Add(-1)
	for crowded && !k.c.cfg.Resilience.NoSingleFlight {
		stored, joined := k.c.positions.LoadOrStore(key, own)
		if !joined {
			break
		}
		shared := stored.(*positionRead)
		if !k.c.awaitShared(ctx, shared.done) {
			return nil, 0, k.c.forCaller(ctx, contract.Expired(ctx, "the position of the group").WithCall("watch", ks.Name, group, ""))
		}
		if shared.seen != nil {
			return shared.seen.branch(), shared.revision, nil
		}
		if !shared.abandoned {
			break // the error may concern only the keys of the other watch
		}
	}
	defer close(own.done)
	defer k.c.positions.CompareAndDelete(key, own)
	page, err := k.readPage(ctx, ks, position(q), options{shard: &group.Shard, session: seen})
	if err != nil {
		own.abandoned = ctx.Err() != nil
		return nil, 0, err
	}
	own.seen, own.revision = seen.branch(), page.Revision
	return seen, page.Revision, nil
}

// awaitShared waits for the call of another goroutine, and reports whether that has ended before ctx.
func (c *Client) awaitShared(ctx context.Context, done <-chan struct{}) bool {
	defer deadline.ExtendWhile(ctx, c.pool.Delays)()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// position returns a query whose answer says where a watch that begins now starts. It asks for keys of
// the watch, because the user may have no right to others.
func position(q store.WatchQuery) store.Query {
	return store.Query{Prefix: cmp.Or(q.Key, q.Prefix), Limit: 1, LastPage: true, KeysOnly: true, Level: store.Causal}
}

// apWatchStart returns the start of a watch of an ap group: after the token if there is one, at the beginning of
// the log if from is 1, and otherwise after seen.
func (c *Client) apWatchStart(group store.GroupID, seen *Session, from uint64, token *string) (_ watch.Start, err error) {
	after := seen
	switch {
	case token != nil:
		after, err = c.resumePosition(*token, group.Keyspace)
	case from == 1:
		after = &Session{}
	case from > 1:
		err = invalidWith(hint.GoCall, fmt.Sprintf("the watch begins at revision %d, and an ap keyspace has no revisions", from), "client.Since, or 1")
	}
	if err != nil {
		return watch.Start{}, err
	}
	since, err := after.forGroup(group)
	if err != nil {
		return watch.Start{}, err
	}
	// The node counts the writes that the session covers. A session with both a number of closed
	// actors and one of these actors would count its writes twice.
	writes, err := since.progress(group)
	return watch.Start{Group: group, Revision: writes, Seen: watchSession{seen}, Since: watchSession{since}}, err
}

// resumePosition returns the session of a token after which a watch of an ap keyspace continues. It returns
// Compacted if the token has no entry of this keyspace, and has one of an older, deleted keyspace. The deleted
// keyspace may have had the same name, and the watch would not report that its keys are gone.
func (c *Client) resumePosition(since string, keyspaceID uint64) (*Session, error) {
	s, err := c.ResumeSession(since)
	if err != nil {
		return nil, err
	}
	topology, deleted := c.router.Topology(), false
	for group := range s.tok.All().Entries.Groups() {
		if group.Keyspace == keyspaceID {
			return s, nil
		}
		if group.Keyspace < keyspaceID && !listed(topology, group.Keyspace) {
			deleted = true
		}
	}
	if deleted {
		return nil, &store.Error{
			Code: store.Compacted, Op: "watch", Msg: "the watch continues after a position in a keyspace that was deleted",
			Try: "scan in a new session, and watch since its token",
		}
	}
	return s, nil
}
