package client

import (
	"cmp"
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// A session has an entry for each group that it has used. When there are many, a node shortens it: entries
// that all replicas hold are dropped, and others are stored in the catalog and replaced by its revision.

const (
	// A session is shortened when it has more groups or more bytes than these.
	compactGroups = 24
	compactBytes  = token.MaxBytes / 2
	// What a node could not shorten is sent again after so many more groups, or after this time.
	compactAgainGroups = 16
	compactAgainAfter  = time.Second
)

// compaction is the state of the shortening of a session.
type compaction struct {
	running chan struct{} // closed when the request in progress has ended; nil if there is none
	ended   time.Time     // of the last one
	left    int           // groups after it
}

// compactIfDue shortens a large session after a call. It keeps the entries of one keyspace, unless that is
// 0. A failure is no error of the call, and a later call tries again.
func (c *Client) compactIfDue(ctx context.Context, s *Session, keep uint64) {
	if s.isBranch {
		return
	}
	s.mu.Lock()
	groups, bytes := s.tok.Size()
	last := s.compaction
	due := (groups > compactGroups || bytes > compactBytes) && last.running == nil &&
		(groups >= last.left+compactAgainGroups || time.Since(last.ended) >= compactAgainAfter)
	if due {
		s.compaction.running = make(chan struct{})
	}
	s.mu.Unlock()
	if !due {
		return
	}
	// Nobody takes the token of the client's own session, so no caller needs to wait for it.
	if s.own == nil || !c.tasks.TryGo(func() {
		ctx, cancel := c.backgroundContext()
		defer cancel()
		_ = c.compact(ctx, s, 0)
	}) {
		_ = c.compact(ctx, s, keep)
	}
}

// wholeToken returns the token of the session. If that is too large to be sent, it shortens the session
// first.
func (c *Client) wholeToken(ctx context.Context, s *Session) ([]byte, error) {
	for compacted := false; ; {
		s.mu.Lock()
		tok, tooLarge := s.tok.Encode()
		running := s.compaction.running
		if tooLarge != nil && !compacted && running == nil {
			s.compaction.running = make(chan struct{})
		}
		s.mu.Unlock()
		switch {
		case tooLarge == nil || compacted:
			return tok, tooLarge
		case running == nil:
			if err := c.compact(ctx, s, 0); err != nil && store.AsError(err).Code != store.Unsupported {
				return nil, err
			}
			compacted = true
		default:
			select {
			case <-running:
			case <-ctx.Done():
				return nil, store.Expired(ctx, "the session to be shortened")
			}
		}
	}
}

// compact has a node shorten the session. The caller has set compaction.running.
func (c *Client) compact(ctx context.Context, s *Session, keep uint64) error {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		close(s.compaction.running)
		groups, _ := s.tok.Size()
		s.compaction = compaction{ended: time.Now(), left: groups}
	}()
	tok := s.snapshot()
	entries := tok.All()
	for group := range entries.All() {
		if group.Keyspace == keep {
			entries = entries.Without(group)
		}
	}
	for part := range entries.Split() {
		response := new(kvpb.CompactSessionResponse)
		if err := c.askAboutSession(ctx, "compact session", kvpb.KV_CompactSession_FullMethodName, &tok, part, "", response); err != nil {
			s.noteError(err)
			return err
		}
		drop, errDrop := token.DecodeDeps(response.GetDrop())
		add, errAdd := token.DecodeDeps(response.GetAdd())
		if err := cmp.Or(errDrop, errAdd); err != nil {
			return err
		}
		s.mu.Lock()
		s.tok.Drop(drop)
		s.tok.Learn(store.GroupID{}, add)
		s.mu.Unlock()
	}
	return nil
}

// backgroundContext returns the context of a call that no caller waits for.
func (c *Client) backgroundContext() (context.Context, context.CancelFunc) {
	return c.bounded(c.tasks.Context(), 0)
}
