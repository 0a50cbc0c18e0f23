package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Sessions proves the dependencies of sessions, and keeps them small with the catalog's floor (ADR 0013).
type Sessions interface {
	// Prove returns which of the writes that a session has seen in other groups this group must
	// note, before the session writes to it: those that not all members hold yet. It leaves out
	// those that a restore or a deletion has undone, and waits for those that may still arrive. If
	// they do not, it returns SessionUnreachable or WritesLost. session has the signatures of seen.
	Prove(ctx context.Context, group store.GroupID, seen token.Deps, session token.Token) (token.Deps, error)
	// Sign returns the signatures for the entry and the dependencies of a response to the session.
	Sign(group store.GroupID, entry store.Entry, deps token.Entries, session token.Token) []byte
	// Vouch returns the node's evidence of writes in some groups. It asks no other node.
	Vouch(groups []store.GroupID) Evidence
	// CheckMark returns TokenMismatch for a mark from before a recovery of the cluster.
	CheckMark(mark token.Mark) error
	// Floor returns the entry of a group that the mark in seen stands for. It waits until a reachable catalog has reached
	// the mark, and returns SessionUnreachable if ctx ends first. It returns WritesLost if seen has a receipt
	// from before a loss in the keyspace.
	Floor(ctx context.Context, seen token.Deps, group store.GroupID) (store.Entry, error)
	// Fit returns the dependencies that a write carries in place of the proved ones, so that its group
	// keeps room. refusals is how often the replica has answered TooLarge. If there was none, Fit neither
	// waits nor fails.
	Fit(ctx context.Context, group store.GroupID, proved token.Deps, refusals int) (token.Deps, error)
	// Shorten returns the dependencies of a response that are not settled, with a mark in place of those in the floor
	// if that is worthwhile. marked reports whether the session has a mark already.
	Shorten(deps token.Deps, marked bool) token.Deps
	// Compact returns the part of seen that a session need not keep, if it adds the mark and the receipts.
	Compact(ctx context.Context, seen token.Deps) (drop, add token.Deps)
	// Missing returns the groups for which the node reaches no replica that holds the entry in seen.
	Missing(ctx context.Context, seen token.Deps) []*kvpb.MissingWrites
}

// Evidence has entries that a node knows to be real, even if it does not hold their writes.
type Evidence struct {
	Recorded token.Deps // as dependencies, in its replicas or its floor
	Settled  token.Deps // held by all members, or lost
}

func (s *kv) CompactSession(ctx context.Context, r *kvpb.SessionRequest) (*kvpb.CompactSessionResponse, error) {
	response := new(kvpb.CompactSessionResponse)
	response.Error = s.serveSession(ctx, "compact-session", r, func(ctx context.Context, seen token.Deps) {
		drop, add := s.node.Sessions().Compact(ctx, seen)
		response.Drop, response.Add = drop.Encode(), add.Encode()
	})
	return response, nil
}

func (s *kv) CheckSession(ctx context.Context, r *kvpb.SessionRequest) (*kvpb.CheckSessionResponse, error) {
	response := new(kvpb.CheckSessionResponse)
	response.Error = s.serveSession(ctx, "check-session", r, func(ctx context.Context, seen token.Deps) {
		response.Missing = s.node.Sessions().Missing(ctx, seen)
	})
	return response, nil
}

// serveSession calls serve with the entries of a request, unless it returns why the request is refused.
func (s *kv) serveSession(ctx context.Context, op string, r *kvpb.SessionRequest, serve func(context.Context, token.Deps)) *kvpb.Error {
	ctx, cancel := protocol.ToAnswer(ctx)
	defer cancel()
	_, busy := s.begin()
	defer s.traffic.Requests.Add(-1)
	at := place{topology: s.node.Topology(), session: token.Token{Cluster: r.GetCluster(), Epoch: r.GetEpoch()}}
	if err := s.admitSession(ctx, &at, r.GetUser(), busy); err != nil {
		return at.explain(op, "", err)
	}
	seen, err := token.DecodeDeps(r.GetEntries())
	if err == nil && (seen.Len() > token.MaxPartGroups || len(r.GetEntries()) > token.MaxPartBytes) {
		err = &store.Error{
			Code: store.TooLarge,
			Msg:  fmt.Sprintf("the request names %d groups in %d bytes; the limits are %d and %d", seen.Len(), len(r.GetEntries()), token.MaxPartGroups, token.MaxPartBytes),
		}
	}
	if err = cmp.Or(err, s.node.Sessions().CheckMark(seen.Mark)); err == nil {
		serve(ctx, seen)
	}
	return at.explain(op, "", err)
}

// admitSession returns an error unless the caller is a known user within the node's limits, and the
// session is of this cluster.
func (s *kv) admitSession(ctx context.Context, at *place, user string, busy int64) error {
	if by := s.limiter.overdue(ctx, busy, false); by != "" {
		return s.limiter.refusal(by)
	}
	if at.topology.Cluster == "" {
		return errNoCluster
	}
	if err := checkIncarnation(ctx, at.topology.Incarnation()); err != nil {
		return err
	}
	if err := s.cfg.authorize(ctx, user, 0, auth.Target{}); err != nil {
		return s.cfg.countRejected(callerOf(ctx), err)
	}
	return at.session.Check(at.topology.Cluster, at.topology.Epoch)
}

// readWaits reports whether a read must wait for what its session has seen. A strong read sees all of
// that anyway, and a later page uses the view of the first.
func (p *place) readWaits(q *store.Query) bool {
	strong := p.level == store.Strong || (p.level == store.Quorum && p.keyspace.Mode == store.CP)
	return p.level != store.Eventual && !strong && q.Page == ""
}

// awaitSession waits until the replica holds what the session's mark stands for. If the request limits
// its wait, awaitSession also waits for after; otherwise the replica does.
func (s *kv) awaitSession(ctx context.Context, at *place, after store.Entry) error {
	if mutant.IgnoreSessionToken {
		return nil
	}
	if at.wait.limit > 0 && len(after) > 0 && !at.replica.Holds(after) {
		if err := at.wait.do(ctx, func(ctx context.Context) error { return at.replica.Await(ctx, after) }); err != nil {
			return err
		}
	}
	spilled := at.session.Spilled()
	_, receipt := spilled.Receipts[at.group.Keyspace]
	if spilled.Mark.Empty() && !receipt {
		return nil
	}
	return at.wait.do(ctx, func(ctx context.Context) error {
		floor, err := s.node.Sessions().Floor(ctx, spilled, at.group)
		if err != nil || len(floor) == 0 || at.replica.Holds(floor) {
			return err
		}
		if receipt { // lost writes in the floor may be those of this session
			return at.replica.Await(ctx, floor)
		}
		return at.replica.AwaitRemaining(ctx, floor)
	})
}

// prove waits until the session's entries of other groups are proved, and returns the dependencies
// that the write must carry.
func (s *kv) prove(ctx context.Context, at *place) (deps token.Deps, err error) {
	seen := at.session.Others(at.group)
	if seen.Empty() {
		return seen, nil
	}
	err = at.wait.do(ctx, func(ctx context.Context) error {
		deps, err = s.node.Sessions().Prove(ctx, at.group, seen, at.session)
		return err
	})
	return deps, err
}

// writeWithDeps writes c with proved dependencies, and sets the result. If the replica has no room for them, it has
// applied nothing, and the write is repeated with fewer.
func (s *kv) writeWithDeps(ctx context.Context, at *place, c *store.Command, deps token.Deps, result *store.Result) (err error) {
	if deps.Empty() {
		c.Deps = nil
		*result, err = at.replica.Write(ctx, *c)
		return err
	}
	for refusals := 0; ; refusals++ {
		deps, err = s.node.Sessions().Fit(ctx, at.group, deps, refusals)
		if err != nil {
			*result = store.Result{}
			return err
		}
		c.Deps = deps.Encode()
		*result, err = at.replica.Write(ctx, *c)
		// A refusal with an entry is from the log of a cp group, which repeats it for this request.
		if !errors.Is(err, store.TooManyDeps) || result.Entry != nil {
			return err
		}
	}
}

// shorten returns the dependencies of a response to the session, and their entries. With onlyUnseen, it leaves out
// those that the session has sent.
func (s *kv) shorten(at *place, deps store.Deps, onlyUnseen bool) (store.Deps, token.Entries) {
	all, err := token.DecodeDeps(deps)
	if err != nil || all.Empty() {
		return deps, token.Entries{}
	}
	d := all
	if onlyUnseen {
		d = at.session.Unseen(d)
	}
	d = s.node.Sessions().Shorten(d, !at.session.Spilled().Mark.Empty())
	if onlyUnseen || d.Mark != all.Mark || !all.Beyond(d).Empty() {
		deps = d.Encode()
	}
	return deps, d.Entries
}

// shortenAndSign returns the dependencies and the signatures of a response to the session.
func (s *kv) shortenAndSign(at *place, entry store.Entry, deps store.Deps, onlyUnseen bool) (store.Deps, []byte) {
	deps, others := s.shorten(at, deps, onlyUnseen)
	if at.keyspace.Mode != store.CP {
		entry = nil
	}
	if len(entry) == 0 && others.Empty() {
		return deps, nil
	}
	return deps, s.node.Sessions().Sign(at.group, entry, others, at.session)
}

// sessionWait limits how long a request waits in all for what its token names.
type sessionWait struct {
	limit  time.Duration // 0: until the deadline
	waited time.Duration
}

// do calls wait with a context that ends when the rest of the limit is used up. Most calls return without
// waiting, and then start no timer.
func (w *sessionWait) do(ctx context.Context, wait func(context.Context) error) error {
	if w.limit <= 0 {
		return wait(ctx)
	}
	began := time.Now()
	limited := deadline.With(ctx, began.Add(w.limit-w.waited))
	defer limited.Free()
	err := wait(limited)
	if limited.Started() {
		w.waited += time.Since(began)
	}
	return err
}

// describe adds the wait to the proof of an answer.
func (w *sessionWait) describe(p *store.Proof) {
	if w.waited > 0 && p.Node != "" {
		p.Waited += w.waited
		if p.WaitedFor == "" {
			p.WaitedFor = "session"
		}
	}
}
