package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A session has an entry for each group that it has used. When they take much space, a node shortens it: entries
// that all replicas hold are dropped, and others are stored in the catalog and replaced by its revision.

const (
	// What a node could not shorten is sent again after so many more bytes, or after this time.
	compactAgainBytes = 200
	compactAgainAfter = time.Second
)

// compaction is the state of the shortening of a session.
type compaction struct {
	running chan struct{} // closed when the request in progress has ended; nil if there is none
	ended   time.Time     // of the last one
	left    int           // bytes after it
	// dropped has the entries that it removed. Responses still name them until their nodes know of that.
	dropped token.Entries
}

// compactIfDue shortens a large session after a call. It keeps the entries of one keyspace, unless that is
// 0. A failure is no error of the call, and a later call tries again.
func (c *Client) compactIfDue(ctx context.Context, s *Session, keep uint64) {
	if s.isBranch {
		return
	}
	s.mu.Lock()
	size := s.tok.Size()
	if !s.tok.GivenUp().Empty() && token.ShortensEarly(ctx) {
		size.Groups *= 6 // tests must shorten it while other groups still depend on the given-up writes
	}
	last, limit := s.compaction, token.Full
	if s.own != nil {
		limit = token.Large
	}
	due := size.Exceeds(limit, false) && last.running == nil && // most calls need no look at ctx
		(size.Bytes >= last.left+compactAgainBytes || time.Since(last.ended) >= compactAgainAfter) &&
		size.Exceeds(limit, !token.ShortensEarly(ctx))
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

// Shorten makes the token of a session fit into MaxToken. A scan or a watch of an ap keyspace keeps an entry for each
// group in its session, because Since needs them. Call Shorten before such a session is sent to another process.
// If it had to be shortened, Since cannot continue after it. The error is TooLarge if nodes cannot shorten it now.
func (c *Client) Shorten(ctx context.Context, s *Session) error {
	if s == nil {
		return invalidWith(hint.GoCall, "the session is nil", "client.NewSession")
	}
	if _, tooLarge := s.encode(); tooLarge == nil {
		return nil
	}
	timed := c.timeout.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	_, err := c.wholeToken(ctx, s)
	return err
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
			if err := c.compact(ctx, s, 0); err != nil {
				return nil, err
			}
			compacted = true
		default:
			select {
			case <-running:
			case <-ctx.Done():
				return nil, contract.Expired(ctx, "the session to be shortened")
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
		s.compaction = compaction{ended: time.Now(), left: s.tok.Size().Bytes, dropped: s.compaction.dropped}
	}()
	tok := s.snapshot()
	seen := tok.All()
	seen.Entries = seen.Entries.Select(func(group store.GroupID) bool { return group.Keyspace != keep })
	for part := range seen.Split() {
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
		s.compaction.dropped = drop.Entries
		s.tok.Replace(drop, add)
		if mutant.ForgetGiveUp {
			s.tok.ForgetGivenUp(tok.GivenUp())
		}
		s.mu.Unlock()
	}
	return nil
}

// backgroundContext returns the context of a call that no caller waits for.
func (c *Client) backgroundContext() (context.Context, context.CancelFunc) {
	timed := c.timeout.limit(c.tasks.Context(), 0)
	return timed, timed.End
}

// Missing describes a group whose reachable replicas lack writes that a session has seen.
type Missing struct {
	Keyspace string
	Group    store.GroupID
	Lost     bool     // no replica will ever have them
	Nodes    []string // unreachable members, which may have them
}

// missingWrites adds to Missing the entry of what the reachable replicas hold.
type missingWrites struct {
	Missing
	held store.Entry
}

// GiveUp removes from the session the writes that are lost, or that no reachable replica holds, and returns their
// groups. The session keeps everything else that it has seen. Use it after SessionUnreachable or WritesLost, when
// continuing matters more than seeing those writes. They may still appear later. The token records up to 64 of them, so
// that the dependencies of later responses do not bring them back.
//
// A given-up put that appears later survives a Delete of its key, which has returned nil. Sets and maps report that
// instead: see [Keyspace.Remove].
//
// Reachable means reachable from the node that last rejected the session or, if that does not respond, from another
// one.
func (c *Client) GiveUp(ctx context.Context, s *Session) ([]Missing, error) {
	if s == nil {
		return nil, invalidWith(hint.GoCall, "the session is nil", "client.NewSession")
	}
	timed := c.timeout.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	refusal := s.refusal.Load()
	refuser := ""
	if refusal != nil {
		refuser = refusal.Node
	}
	checked, missing, err := c.checkSession(ctx, s, refuser)
	if s.noteError(err); err != nil {
		return nil, err
	}
	var list []Missing
	for _, m := range missing {
		if err := s.giveUp(checked, m); err != nil {
			return list, err
		}
		list = append(list, m.Missing)
		c.cfg.Recorder.GaveUp(recordedSession{s})
	}
	s.refusal.CompareAndSwap(refusal, nil)
	return list, nil
}

func (s *Session) giveUp(checked token.Token, m missingWrites) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compaction.dropped = token.Entries{} // the session may lose the mark that stands for them
	return s.tok.GiveUp(m.Group, checked, m.held)
}

// checkSession returns a copy of the session's token, and its writes that a node cannot reach. It
// asks the preferred node first.
func (c *Client) checkSession(ctx context.Context, s *Session, preferred string) (token.Token, []missingWrites, error) {
	tok := s.snapshot()
	var missing []missingWrites
	for part := range tok.All().Split() {
		response := new(kvpb.CheckSessionResponse)
		if err := c.askAboutSession(ctx, "check session", kvpb.KV_CheckSession_FullMethodName, &tok, part, preferred, response); err != nil {
			return tok, nil, err
		}
		t := c.router.Topology()
		for _, m := range response.GetMissing() {
			ks, _ := t.KeyspaceByID(m.GetKeyspaceId())
			group := store.GroupID{Keyspace: m.GetKeyspaceId(), Shard: m.GetShard()}
			missing = append(missing, missingWrites{Missing{ks.Name, group, m.GetLost(), m.GetNodes()}, m.GetHeld()})
		}
	}
	return tok, missing, nil
}

type sessionResponse interface {
	proto.Message
	GetError() *kvpb.Error
}

// askAboutSession sends entries of a token to the node of Config.At, to the preferred node, or to any other.
func (c *Client) askAboutSession(ctx context.Context, op, method string, tok *token.Token, entries token.Deps, preferred string, response sessionResponse) error {
	if c.router.Cluster() == "" {
		if err := c.contact(ctx, ""); err != nil {
			return err
		}
	}
	catalog, ok := c.router.Topology().KeyspaceByID(contract.CatalogKeyspace) // every node is a member
	if !ok {
		return &store.Error{Code: store.Unsupported, Op: op, Msg: "the cluster has no catalog"}
	}
	request := &kvpb.SessionRequest{Cluster: tok.Cluster, Epoch: tok.Epoch, Entries: entries.Encode(), User: protocol.UserOf(ctx), RenewsReceipts: true}
	catalog.Mode = store.AP // a node without a majority serves it, too
	k := c.newCall(call.Inquiry, op, &catalog, contract.CatalogGroup)
	k.Pick = func(route []string) []string {
		if c.cfg.At != "" {
			return []string{c.cfg.At}
		}
		if i := slices.Index(route, preferred); i > 0 && c.router.Rank(preferred) == health.Good {
			return slices.Insert(slices.Delete(route, i, i+1), 0, preferred)
		}
		return route
	}
	k.Send = func(ctx context.Context, cc *transport.Conn) (transport.Reach, error) {
		limit := deadline.With(ctx, k.Wait.Until)
		defer limit.Free()
		came, err := cc.Unary(limit, method, request, response)
		if refused := protocol.FromError(response.GetError()); err == nil && refused != nil {
			return transport.Answered, refused
		}
		return came, err
	}
	err := k.Run(ctx)
	if err == nil {
		return nil
	}
	e := storeerr.Copy(err)
	e.Keyspace, e.Group = "", store.GroupID{} // not the catalog's
	return e
}
