package cp

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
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
	if err := q.Check(); err != nil {
		return page, err
	}
	ra, err := r.awaitRaft(ctx)
	if err != nil {
		return page, err
	}
	if !r.readers.enter() {
		return page, r.stopping()
	}
	defer r.readers.leave()

	began := time.Now()
	var v readView
	var from token.Page // where a later page begins
	if q.Page == "" {
		v, err = r.acquireView(ctx, q, began)
	} else {
		v, from, err = r.pinnedView(ctx, q)
	}
	if err != nil {
		return page, err
	}
	defer v.Close()

	if q.Scan() {
		page, err = r.scan(ctx, q, v, from)
	} else {
		page.Items, err = v.get(q)
	}
	if err != nil {
		return page, err
	}
	page.Revision, page.Entry = v.revision, slices.Clone(v.entry)
	page.Deps = v.encoded
	if mutant.M37 && len(page.Items) == 0 && !q.Scan() {
		page.Deps = nil // as if dependencies were stored with each value
	}
	page.Proof = r.proofOf(ra)
	v.describe(&page.Proof, began)
	return page, nil
}

// readView is the view that a read is served from, and what the read may say of it.
type readView struct {
	*view
	asked, served store.Level
	waited        time.Duration
	waitedFor     string     // "" if for nothing
	provedAt      *time.Time // when the proof that the view is fresh was asked for; nil: there is none
}

// get returns the item of one key, or none.
func (v *view) get(q store.Query) ([]store.Item, error) {
	var rec *logpb.Record
	found, err := v.Decode(appendKey(make([]byte, 0, 128), v.gen, keyRecord, q.Key), func(row []byte) (err error) {
		rec, err = decodeRecord(row)
		return err
	})
	if err != nil || !found {
		return nil, err
	}
	return []store.Item{itemOf(q, q.Key, rec)}, nil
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
func (r *Replica) acquireView(ctx context.Context, q store.Query, began time.Time) (v readView, err error) {
	level := q.Level.Or(store.CP)
	// The proof is loaded before the view, because a later proof may belong to a later view.
	v = readView{asked: level, served: level, provedAt: r.proof.Load()}
	if level == store.Quorum {
		v.served = store.Strong
	}
	var after seen
	if level != store.Eventual && !mutant.M10 {
		if after, err = seenIn(q.After); err != nil {
			return v, err
		}
	}
	needsIndex, err := r.needsReadIndex(level, q.Bound, v.provedAt, began)
	if err != nil {
		return v, err
	}

	// Every replica may serve a strong read, whoever leads, if it has applied the log up to an
	// index that was confirmed after the read began.
	var index uint64
	var applied string // event for the trace
	if needsIndex {
		v.waitedFor, applied = "read index", "applied up to the read index"
		confirmed, err := r.sharedReadIndex(ctx, q.Batch)
		if err != nil {
			return v, r.indexError(ctx, q, began, err)
		}
		index, v.provedAt = confirmed.Index, &confirmed.AskedAt
		if span := tracing.From(ctx); span != nil {
			span.Note("read index confirmed", tracing.Index.Int64(int64(index)))
		}
	} else if after.revision > 0 {
		v.waitedFor, applied = "session", "applied what the session has seen"
	}
	v.view, err = r.wait(ctx, func(v *view) bool { return (v.index >= index || mutant.M3) && after.reachedBy(v) })
	if err != nil {
		return v, r.applyError(ctx, q, began, index, after, err)
	}
	if needsIndex {
		r.setProof(v.provedAt)
	}

	if v.waitedFor != "" {
		v.waited = time.Since(began)
		tracing.From(ctx).Note(applied)
	}
	if err := after.check(v.view); err != nil {
		v.Close()
		return v, err
	}
	return v, nil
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
	case !r.caughtUp.happened():
		return false, &store.Error{Code: store.Unavailable, Msg: "this replica has not caught up since it joined"}
	}
	return false, nil
}

// indexError returns the error of a read that needed a read index, and failed with err. A bounded
// read whose deadline came is TooStale.
func (r *Replica) indexError(ctx context.Context, q store.Query, began time.Time, err error) error {
	if q.Level == store.Bounded && ctx.Err() != nil {
		return r.tooStale(q.Bound, began, err)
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
		return r.indexError(ctx, q, began, store.Expired(ctx, fmt.Sprintf("log entry %d and %v to be applied", index, after)))
	}
	return &store.Error{
		Code: store.SessionUnreachable, Cause: context.Cause(ctx),
		Msg: fmt.Sprintf("the session has seen %v, which is not here", after),
		Try: "another node, or a longer --timeout",
	}
}

// wait returns the first view that is good enough, retained for the caller.
func (r *Replica) wait(ctx context.Context, good func(*view) bool) (*view, error) {
	for {
		v := r.machine.views.Load()
		if v == nil {
			return nil, r.stopping()
		}
		if good(v) {
			if v.Retain() {
				return v, nil
			}
			continue // replaced meanwhile
		}
		select {
		case <-v.next:
		case <-ctx.Done():
			return nil, store.Expired(ctx, "the state")
		}
	}
}

// Changed waits until the revision of the state is above since and the replica has caught up, and
// returns the revision. A node uses it to follow its own copy of the catalog.
func (r *Replica) Changed(ctx context.Context, since uint64) (uint64, error) {
	if _, err := r.awaitRaft(ctx); err != nil {
		return 0, r.opError(err, "watch")
	}
	if !r.readers.enter() {
		return 0, r.opError(r.stopping(), "watch")
	}
	defer r.readers.leave()
	select {
	case <-r.caughtUp.ch:
	case <-r.down:
		return 0, r.opError(r.stopping(), "watch")
	case <-ctx.Done():
		return 0, r.opError(store.Expired(ctx, "the replica to catch up"), "watch")
	}
	v, err := r.wait(ctx, func(v *view) bool { return v.revision > since })
	if err != nil {
		return 0, r.opError(err, "watch")
	}
	defer v.Close()
	return v.revision, nil
}
