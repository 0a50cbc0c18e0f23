package cp

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// Read serves q from one consistent view of the state. The level determines the view:
//
//	strong, quorum    includes everything up to a read index that the leader noted
//	                  after the read began, and that a majority of voters confirmed
//	bounded           the same, but the read index may have been requested before the
//	                  read began, by at most the bound; if there is none, Read requests it
//	session's levels  includes everything that q.After names
//	eventual          is the latest one of this replica; q.After is ignored
//
// The views of all levels but eventual include what q.After names. A replica that joined and has
// not caught up yet serves a read only after a read index has proved its view fresh. A later page
// of a scan comes from the view of the first page and waits for nothing.
//
// If the deadline comes first, a strong read returns Unavailable, a bounded one TooStale, and one
// with a session's level SessionUnreachable. No read is ever answered below its level.
func (r *Replica) Read(ctx context.Context, q store.Query) (page store.Page, err error) {
	defer func() {
		if err != nil {
			name := "get"
			if q.Scan() {
				name = "scan"
			}
			page, err = store.Page{}, r.opError(err, name)
		}
	}()
	if err := contract.CheckQuery(q); err != nil {
		return page, err
	}
	if err := r.enter(ctx); err != nil {
		return page, err
	}
	defer r.machine.Leave()

	began := time.Now()
	var v readView
	var from token.Page // where a later page begins
	if q.Page == "" {
		v, err = r.acquireView(ctx, &q, began)
	} else {
		v, from, err = r.scans.pinnedView(q)
	}
	if err != nil {
		return page, err
	}
	var position kvstate.Position
	if q.Candidate != "" && q.Page == "" {
		if position, err = r.locate(ctx, &v, q.Candidate); err != nil {
			return page, err
		}
	}
	defer v.Close()

	if position.Known {
		page.Items, err = keysAt(v.View, q.Candidate, position.Ahead)
	} else if q.Scan() {
		page, err = r.scans.page(ctx, q, v, from)
		if len(page.Leases) > 0 && r.group.TermOpen() {
			for i, lease := range page.Leases {
				page.Leases[i].Remaining = r.machine.Expiry().Remaining(lease.ID)
			}
		}
	} else {
		page.Items, err = v.Items(q)
	}
	if err == nil {
		mayLag := v.served != store.Strong && v.served != store.Bounded && !r.group.Leads()
		err = r.machine.Expiry().SetRemaining(v.View, page.Items, mayLag)
	}
	if err != nil {
		return page, err
	}
	page.Revision, page.Entry = v.Revision, slices.Clone(v.Entry)
	page.Deps = v.EncodedDeps
	if mutant.M37 && len(page.Items) == 0 && !q.Scan() {
		page.Deps = nil // as if dependencies were stored with each value
	}
	page.Proof = r.proof()
	v.describe(&page.Proof, began)
	return page, nil
}

// locate returns the position of a key in its queue. Positions are known only in the latest state, so it
// moves v there. After an error v is closed.
func (r *Replica) locate(ctx context.Context, v *readView, key string) (kvstate.Position, error) {
	latest, position, err := r.machine.Locate(ctx, key)
	if err == nil && latest.Epoch != v.Epoch { // the session was checked against the epoch of v
		latest.Close()
		return kvstate.Position{}, nil
	}
	v.Close()
	v.View = latest
	return position, err
}

// keysAt returns the items of those keys that exist, in key order and without values. It ignores empty keys.
func keysAt(v *kvstate.View, keys ...string) (items []store.Item, _ error) {
	slices.Sort(keys)
	for _, key := range keys {
		if key == "" {
			continue
		}
		item, err := v.Items(store.Query{Key: key, KeysOnly: true})
		if err != nil {
			return nil, err
		}
		items = append(items, item...)
	}
	return items, nil
}

// readView is the view that a read is served from, and what the read may say of it.
type readView struct {
	*kvstate.View
	asked, served store.Level
	waited        time.Duration
	waitedFor     string     // "" if for nothing
	provedAt      *time.Time // when the proof that the view is fresh was asked for; nil: there is none
}

// describe adds the level, the wait and the staleness of the view to the proof of a read that began
// at that time.
func (v *readView) describe(p *store.Proof, began time.Time) {
	p.Asked, p.Served = v.asked, v.served
	p.Waited, p.WaitedFor = v.waited, v.waitedFor
	if age, known := proofAge(v.provedAt, began); known {
		p.Fresh, p.Staleness = true, age
	}
}

// acquireView waits for a view that the level of q allows and that covers q.After. The caller must
// close it.
func (r *Replica) acquireView(ctx context.Context, q *store.Query, began time.Time) (v readView, err error) {
	level := q.Level.Or(store.CP)
	// The proof is loaded before the view, because a later proof may belong to a later view.
	v = readView{asked: level, served: level, provedAt: r.fresh.proof()}
	if level == store.Quorum {
		v.served = store.Strong
	}
	var after seen
	if level != store.Eventual && !mutant.IgnoreSessionToken {
		if after, err = seenIn(q.After); err != nil {
			return v, err
		}
	}
	needsIndex, err := r.needsReadIndex(level, q.Bound, v.provedAt, began)
	if err != nil {
		return v, err
	}

	var index uint64
	var span *tracing.Origin
	var applied string // event for the trace
	if needsIndex {
		v.waitedFor, applied = "read index", "applied up to the read index"
		confirmed, err := r.sharedReadIndex(ctx)
		if err != nil {
			return v, r.indexError(ctx, *q, began, err)
		}
		index, v.provedAt = confirmed.Index, &confirmed.AskedAt
		span = tracing.From(ctx)
		if span != nil {
			span.Note("read index confirmed", tracing.Index.Int64(int64(index)))
		}
	} else if after.revision > 0 {
		v.waitedFor, applied = "session", "applied what the session has seen"
		span = tracing.From(ctx)
	}
	v.View, err = r.awaitView(ctx, index, after)
	if err != nil {
		return v, r.applyError(ctx, *q, began, index, after, err)
	}
	if needsIndex {
		r.fresh.setProof(v.provedAt)
	}

	if v.waitedFor != "" {
		v.waited = time.Since(began)
		span.Note(applied)
	}
	if err := after.check(v.View); err != nil {
		v.Close()
		return v, err
	}
	return v, nil
}

// awaitView waits until this replica has applied the log up to the read index, and has
// what the session has seen. It returns a view of that state, which the caller must
// close. The index is 0 if the level needs none.
//
// Any replica may serve a strong read this way, if the index was confirmed after the
// read began.
func (r *Replica) awaitView(ctx context.Context, index uint64, session seen) (*kvstate.View, error) {
	return r.machine.Wait(ctx, func(v *kvstate.View) bool {
		applied := v.Index >= index || mutant.SkipApplyWait
		return applied && session.reachedBy(v)
	})
}

// sharedReadIndex returns a read index for a read of the batch, which may be nil. Only the first
// read of a batch waits for a round, which covers all its groups that this node leads.
//
// Sharing is linearizable because all reads of a batch had arrived before the first one asked. The
// round thus began after each of them was invoked, and its index covers every write that was
// acknowledged before any of them.
func (r *Replica) sharedReadIndex(ctx context.Context) (*contract.ReadIndex, error) {
	batch := contract.ReadBatchOf(ctx)
	if shared := batch.Index(r); shared != nil {
		return shared, nil
	}
	together := func(groups []store.GroupID) map[store.GroupID]*contract.ReadIndex {
		return r.cfg.Mux.ReadIndexes(ctx, groups)
	}
	if shared := batch.Confirm(r.cfg.Group, together); shared != nil {
		return shared, nil
	}
	result, err := r.group.ReadIndex(ctx, true)
	if err == nil {
		batch.SetIndex(r, result)
	}
	return result, err
}

// needsReadIndex reports whether a read must ask for a read index. A bounded read needs none if the
// last proof of freshness is young enough. It returns an error if the level allows no read yet.
func (r *Replica) needsReadIndex(level store.Level, bound time.Duration, proof *time.Time, began time.Time) (bool, error) {
	switch {
	case (level == store.Strong || level == store.Quorum) && !mutant.M1:
		return true, nil
	case level == store.Bounded:
		age, known := proofAge(proof, began)
		return !known || age > bound, nil
	case !r.fresh.ready():
		return false, &store.Error{Code: store.Unavailable, Msg: "this replica has not caught up since it joined"}
	}
	return false, nil
}

// indexError returns the error of a read that needed a read index, and failed with err. A bounded
// read whose deadline came is TooStale.
func (r *Replica) indexError(ctx context.Context, q store.Query, began time.Time, err error) error {
	if q.Level == store.Bounded && ctx.Err() != nil {
		return r.fresh.tooStale(q.Bound, began, err)
	}
	return err
}

// applyError returns the error of a read that has waited for the state, and failed with err. index
// is its read index, or 0.
func (r *Replica) applyError(ctx context.Context, q store.Query, began time.Time, index uint64, after seen, err error) error {
	switch {
	case ctx.Err() == nil:
		return err
	case index > 0:
		return r.indexError(ctx, q, began, contract.Expired(ctx, "this replica to catch up with the leader"))
	}
	return after.notReceived(context.Cause(ctx))
}

// Changed waits until the revision of the state is above since and the replica has caught up, and
// returns the revision. A node uses it to follow its own copy of the catalog.
func (r *Replica) Changed(ctx context.Context, since uint64) (uint64, error) {
	if err := r.enter(ctx); err != nil {
		return 0, r.opError(err, "watch")
	}
	defer r.machine.Leave()
	select {
	case <-r.fresh.caughtUp:
	case <-r.group.Done():
		return 0, r.opError(r.stopping(), "watch")
	case <-ctx.Done():
		return 0, r.opError(contract.Expired(ctx, "the replica to catch up"), "watch")
	}
	v, err := r.machine.Await(ctx, func(v *kvstate.View) bool { return v.Revision > since })
	if err != nil {
		return 0, r.opError(err, "watch")
	}
	return v.Revision, nil
}

// Peek returns the item of a key in the latest state, or none. Unlike an eventual read it does not wait,
// and does not make the replica renew its proof of freshness.
func (r *Replica) Peek(key string) ([]store.Item, error) {
	if err := r.machine.Enter(); err != nil {
		return nil, err
	}
	defer r.machine.Leave()
	v, err := r.machine.Latest()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Items(store.Query{Key: key})
}

// seen is the latest state of the group that a session has seen: a revision of an epoch. The zero
// value means that it has seen nothing.
type seen struct{ epoch, revision uint64 }

// seenIn decodes a session's entry. If the session has seen two epochs, the older one counts.
func seenIn(e store.Entry) (seen, error) {
	components, err := token.DecodeEntry(e)
	if err != nil || len(components) == 0 {
		return seen{}, err
	}
	for _, c := range components {
		if c.ID >= token.MaxEpoch {
			return seen{}, &store.Error{Code: store.TokenMismatch, Msg: "the session's entry for this group does not belong to a cp keyspace", Try: "a new session"}
		}
	}
	if len(components) > 1 {
		return seen{}, anotherEpoch(components[0].ID, components[len(components)-1].ID)
	}
	return seen{components[0].ID, components[0].N}, nil
}

func anotherEpoch(from, to uint64) *store.Error {
	return &store.Error{
		Code: store.TokenMismatch,
		Msg:  fmt.Sprintf("the group was restored since the session saw it: the session is from epoch %d, and the group is in epoch %d", from, to),
		Try:  "a new session",
	}
}

// reachedBy reports whether the read can stop waiting, because the view includes everything that
// was seen or never will.
func (s seen) reachedBy(v *kvstate.View) bool {
	return s.revision == 0 || v.Epoch > s.epoch || v.Epoch == s.epoch && v.Revision >= s.revision || s.skippedBy(v)
}

// skippedBy reports whether s was seen at members that a forcing has left behind. Its epoch does not always
// tell, because they may have begun epochs that the forced member has missed.
func (s seen) skippedBy(v *kvstate.View) bool {
	return v.ForcedFrom < s.revision && s.revision < v.ForcedTo
}

// check returns an error if s was seen before the group was restored or forced.
func (s seen) check(v *kvstate.View) error {
	switch {
	case s.revision > 0 && v.Epoch > s.epoch:
		return anotherEpoch(s.epoch, v.Epoch)
	case s.skippedBy(v):
		return &store.Error{
			Code: store.TokenMismatch, Try: "a new session",
			Msg: fmt.Sprintf("the session has seen %v, which was lost when the group was recovered", s),
		}
	}
	return nil
}

// notReceived returns the error of a read that cannot wait any longer for s.
func (s seen) notReceived(cause error) *store.Error {
	return hint.ReplicaBehind.On(&store.Error{
		Code: store.SessionUnreachable, Cause: cause,
		Msg: fmt.Sprintf("the session has seen %v, which this replica has not received", s),
	})
}

func (s seen) String() string {
	if s.epoch == 0 {
		return fmt.Sprintf("revision %d", s.revision)
	}
	return fmt.Sprintf("revision %d of epoch %d", s.revision, s.epoch)
}

// scans keeps the view of a scan's first page for its later pages.
type scans struct {
	node    string
	id      store.GroupID
	machine *kvstate.Machine
	pins    *engine.Pins[readView]
}

// page reads a page of q. If more pages follow the first, its view is kept for them. from is the
// decoded token of a later page.
func (s *scans) page(ctx context.Context, q store.Query, v readView, from token.Page) (store.Page, error) {
	if q.Hold != 0 { // pinnedView has applied it
		return store.Page{}, nil
	}
	page, more, err := v.Page(ctx, q, from.Key)
	if err != nil {
		return page, err
	}
	if more == "" {
		if q.Page != "" {
			s.pins.Finish(from.View)
		}
		return page, nil
	}
	if q.Page == "" {
		v.waited, v.waitedFor = 0, "" // later pages wait for nothing
		from = token.Page{Node: s.node, View: s.pins.Keep(v, q), Query: token.QueryOf(s.id, q)}
	}
	from.Key = more
	page.Next = from.Encode()
	return page, nil
}

// pinnedView returns the view that was kept after the first page of a scan, and the decoded token
// of this page. The caller must close the view.
func (s *scans) pinnedView(q store.Query) (readView, token.Page, error) {
	from, err := token.OpenPage(s.node, s.id, q)
	if err != nil {
		return readView{}, from, err
	}
	v, ok := s.pins.Take(from.View, q.Hold)
	if !ok {
		return readView{}, from, from.Gone()
	}
	if now := s.machine.Current(); now != nil && now.Epoch != v.Epoch {
		// The view belongs to an old epoch. A session that reads from it could not continue in the
		// current one.
		v.Close()
		s.pins.Finish(from.View)
		return readView{}, from, &store.Error{Code: store.Compacted, Msg: "the group was restored from a snapshot since the scan began", Try: "start the scan again"}
	}
	if mutant.M18 { // later pages are read from the latest state
		v.Close()
		v.View, err = s.machine.Latest()
	}
	return v, from, err
}
