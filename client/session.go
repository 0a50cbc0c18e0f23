package client

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/client/internal/recording"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// Session records what a sequence of calls has read and written, in all groups and keyspaces of a cluster. Later calls
// of the session see at least that, as far as their level promises it. If no reachable replica has it, they fail with
// SessionUnreachable or WritesLost: see [Client.GiveUp]. It is safe for concurrent use, but concurrent calls are not
// ordered.
type Session struct {
	hosts    route.Hosts
	outdated atomic.Bool
	refusal  atomic.Pointer[store.Error] // of the last call that blocksSession reports, until GiveUp
	own      *ownSession                 // nil, unless it is the client's own session or a branch of it
	isBranch bool                        // it is a copy for some calls, and is not shortened
	batch    *recording.Call             // of a branch in a recorded batch
	imports  atomic.Int32                // see recording.Session

	mu         sync.Mutex
	tok        token.Token
	compaction compaction
}

// ResumeSession returns the session with this Token, which may be from another process. The empty
// string is a new session.
func (c *Client) ResumeSession(tok string) (*Session, error) {
	t, err := token.ParseLong(tok)
	if err != nil {
		return nil, err
	}
	return resumed(t), nil
}

func resumed(t token.Token) *Session {
	s := &Session{tok: t}
	s.imports.Store(1)
	return s
}

// Token returns the session as a string that can be sent in a header or a cookie. It is not secret.
// The token of a new session is empty. After a scan or a watch of many ap groups it may be longer than MaxToken:
// see [Client.Shorten].
func (s *Session) Token() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tok.String()
}

// Outdated reports whether a call of the session failed with TokenMismatch: a keyspace or the
// cluster was restored since the session read it. Continue in a new session.
func (s *Session) Outdated() bool { return s.outdated.Load() }

// Err returns why calls of the session were rejected: TokenMismatch if it is Outdated, or else the last
// SessionUnreachable or WritesLost since [Client.GiveUp]. It returns nil if there was none.
func (s *Session) Err() error {
	if s.Outdated() {
		return hint.GoCall.On(&store.Error{Code: store.TokenMismatch, Msg: "the session is from before a restore"}, "client.NewSession")
	}
	if refusal := s.refusal.Load(); refusal != nil {
		return refusal
	}
	return nil
}

// JoinErr adds the Err that the session had in another process, to which it was sent. It ignores other
// errors.
func (s *Session) JoinErr(err error) { s.noteError(err) }

// blocksSession reports whether a call was refused because writes that its session has seen are missing.
func blocksSession(err error) bool {
	if err == nil {
		return false
	}
	code := store.AsError(err).Code
	return code == store.SessionUnreachable || code == store.WritesLost
}

// noteError notes the error of a call that has sent this session's token only.
func (s *Session) noteError(err error) {
	s.noteRefusal(err)
	if err != nil && store.AsError(err).Code == store.TokenMismatch {
		s.outdated.Store(true)
	}
}

// noteRefusal notes the error of any call of the session.
func (s *Session) noteRefusal(err error) {
	if blocksSession(err) {
		s.refusal.Store(store.AsError(err))
	}
}

// hostsIn returns the nodes that are known to have the session's writes. On cp it returns nil: all replicas get the
// same writes in the same order, so a replica that lags does so for all sessions.
func (s *Session) hostsIn(ks *shard.Keyspace) *route.Hosts {
	if ks.Mode == store.CP {
		return nil
	}
	return &s.hosts
}

// encode returns the whole token.
func (s *Session) encode() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tok.Encode()
}

// encodeFor returns the part of the token that a read of the group needs.
func (s *Session) encodeFor(group store.GroupID) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tok.Only(group).Encode()
}

// snapshot returns a copy of the token.
func (s *Session) snapshot() token.Token {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tok.Clone()
}

// branch returns a copy of the session for calls whose answers it gets later, by absorb.
func (s *Session) branch() *Session { return &Session{own: s.own, isBranch: true, tok: s.snapshot()} }

// branchFor returns a strict copy of what a read of the group needs of the session.
func (s *Session) branchFor(group store.GroupID) *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Session{isBranch: true, tok: s.tok.Only(group).Clone()}
}

// emptyBranch returns a branch of the same cluster that has seen nothing.
func (s *Session) emptyBranch() *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Session{isBranch: true, tok: token.Token{Cluster: s.tok.Cluster, Epoch: s.tok.Epoch}}
}

// answer is what a session must remember of an answer: its entry, and its dependencies in other
// groups.
type answer struct {
	group      store.GroupID
	entry      store.Entry
	deps       store.Deps
	signatures []byte
	token      []byte      // that was sent, if the answer covers it
	level      store.Level // at which the answer covers it
	// resumable reports that a watch may continue after the answer: see Since.
	resumable bool
}

func (s *Session) read(t *shard.Topology, a *answer) error {
	return s.fold(t, a, (*token.Token).Read)
}

func (s *Session) wrote(t *shard.Topology, a *answer) error {
	return s.fold(t, a, (*token.Token).Wrote)
}

func (s *Session) fold(t *shard.Topology, a *answer, into func(*token.Token, store.GroupID, store.Entry) error) error {
	others, err := token.DecodeDeps(a.deps)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tok.Cluster == "" {
		s.tok.Cluster, s.tok.Epoch = t.Cluster, t.Epoch
	}
	others.Entries = others.Entries.Beyond(s.compaction.dropped)
	if a.resumable {
		s.tok.LearnUnread(a.group, others)
	} else {
		s.tok.Learn(a.group, others)
	}
	if err := into(&s.tok, a.group, a.entry); err != nil {
		return err
	}
	s.tok.AddSignatures(a.signatures)
	if len(a.token) == 0 || !token.HasClosed(a.entry) {
		return nil
	}
	// The answer represents some actors of the token by the number of their closure.
	sent, err := token.Decode(a.token)
	if err != nil {
		return err
	}
	return s.tok.Fold(a.group, sent.For(a.group, a.level), a.entry)
}

// merge adds the session as the client of a node has returned it. If this session has not changed
// since it was sent, the returned one replaces it, because it may be shorter.
func (s *Session) merge(encoded, sent []byte) error {
	t, err := token.Decode(encoded)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(encoded) == 0 {
		return nil // the node has added nothing
	}
	if now, err := s.tok.Encode(); err != nil || len(sent) == 0 || !bytes.Equal(now, sent) {
		return s.tok.Merge(t)
	}
	if err := t.Check(s.tok.Cluster, s.tok.Epoch); err != nil {
		return err
	}
	s.tok, s.compaction.dropped = t, token.Entries{}
	return nil
}

// forGroup returns a session that has read what this one has read of the group, and nothing else.
func (s *Session) forGroup(group store.GroupID) (*Session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of := &Session{tok: token.Token{Cluster: s.tok.Cluster, Epoch: s.tok.Epoch}}
	return of, of.tok.Read(group, s.tok.For(group, store.Monotonic))
}

// progress returns how much of a group the session has read: a revision, or a number of writes.
func (s *Session) progress(group store.GroupID) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return token.Sum(s.tok.For(group, store.Monotonic))
}

// absorb adds what a branch has seen in a call, and returns the outcome of that call.
func (s *Session) absorb(branch *Session, outcome error) error {
	s.noteRefusal(outcome)
	if branch.Outdated() {
		s.outdated.Store(true)
	}
	seen := branch.snapshot()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.tok.Merge(seen); err != nil && outcome == nil {
		return &store.Error{Code: store.Unknown, Msg: "the session cannot record the response: " + err.Error()}
	}
	return outcome
}

// sessionKey is the key under which a context holds the session for one client. Other clients do not
// see it.
type sessionKey struct{ c *Client }

// Within returns a context whose calls with this client are part of the session, unless they have
// the option In. Packages sessionhttp and sessiongrpc use it for the session of a request.
func (c *Client) Within(ctx context.Context, s *Session) context.Context {
	return context.WithValue(ctx, sessionKey{c}, s)
}

// SessionOf returns the session that Within put into the context; nil if none did.
func (c *Client) SessionOf(ctx context.Context) *Session {
	s, _ := ctx.Value(sessionKey{c}).(*Session)
	return s
}

// sessionIn returns the session of a call that names none: that of its context, or the client's own,
// which is replaced when it is outdated.
func (c *Client) sessionIn(ctx context.Context) *Session {
	if s := c.SessionOf(ctx); s != nil {
		return s
	}
	if own := c.session.Load(); own.Outdated() {
		c.session.CompareAndSwap(own, c.newOwnSession())
	}
	return c.session.Load()
}

// AdmitSession is ResumeSession for a token from an untrusted sender. It returns TokenMismatch for a token of another
// cluster, which otherwise the first call would return. It accepts a token from before a restore or a recovery, which
// only the groups can recognize. It may ask a node for the topology. If no node responds, it accepts the token.
func (c *Client) AdmitSession(ctx context.Context, tok string) (*Session, error) {
	t, err := token.Parse(tok)
	if err != nil {
		return nil, err
	}
	if c.router.Cluster() == "" && tok != "" {
		timed := c.timeout.limit(ctx, 0)
		defer timed.End()
		_ = c.discovery.Fetch(timed, "") // on failure the token is accepted
	}
	if known := c.router.Topology(); known.Cluster != "" {
		// The cluster may be at a later epoch than this client knows.
		if err := t.Check(known.Cluster, max(known.Epoch, t.Epoch)); err != nil {
			return nil, err
		}
	}
	return resumed(t), nil
}

// Join adds the Token of a response from another process, to which this session was sent.
func (s *Session) Join(tok string) error {
	t, err := token.Parse(tok)
	if err != nil || tok == "" {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.imports.Add(1)
	s.compaction.dropped = token.Entries{} // the other process may have given up the mark
	return s.tok.Merge(t)
}

// MaxToken is the maximum length of a token that AdmitSession and Join take. Nodes shorten a session long before,
// however many groups it uses. While they cannot, the writes of a session with a longer token fail with TooLarge.
const MaxToken = token.MaxString

// remember adds the answer to a write to the session: what was written, or what a failed condition
// has read. If that fails, the session is incomplete, and the error says so; errors.Is still finds
// the Conflict.
func (c *Client) remember(s *Session, group store.GroupID, tok []byte, r *store.Result, outcome error) error {
	t := c.router.Topology()
	came := &answer{group: group, entry: r.Entry, deps: r.Deps, signatures: r.Signatures, token: tok}
	switch {
	case outcome == nil:
		if err := s.wrote(t, came); err != nil {
			return &store.Error{Code: store.Unknown, Group: group, Msg: "the session entry in the response cannot be read", Cause: err}
		}
	case isDefinite(outcome):
		if err := s.read(t, came); err != nil {
			return forgotten(outcome, err)
		}
	}
	return outcome
}

// isDefinite reports whether a write failed because of the state that it found.
func isDefinite(err error) bool {
	code := store.AsError(err).Code
	return code == store.Conflict || code == store.NotFound
}

func forgotten(outcome, why error) error {
	e := storeerr.Copy(outcome)
	e.Code, e.Cause = store.Corrupt, outcome
	e.Msg, e.Try = "nothing was written, and the session cannot remember what was seen: "+why.Error(), "a new session"
	return e
}
