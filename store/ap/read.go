package ap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/replication"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/watch"
)

// Read serves q from one view, which covers q.After unless the level is eventual:
//
//	eventual                             the view of the last commit
//	monotonic, read-your-writes, causal  the first view that covers q.After
//	bounded                              the first view that is proved to be recent enough
//	quorum                               merged with the key's state at a majority
//
// The level strong is not supported. At the deadline, a bounded read fails with TooStale, a quorum
// read with Unavailable, and a read whose session is not covered with SessionUnreachable. Later
// pages of a scan use the view of the first page and do not wait.
func (r *Replica) Read(ctx context.Context, q store.Query) (store.Page, error) {
	op := "get"
	if q.Scan() {
		op = "scan"
	}
	taken := time.Now()
	needed, err := r.needs(q)
	if err = cmp.Or(err, r.tracker.CheckServing()); err != nil {
		return store.Page{}, r.annotate(op, err)
	}
	if q.Page != "" {
		page, err := r.nextPage(ctx, q, taken)
		return page, r.annotate(op, codec.Unreadable(err))
	}
	waited, err := r.await(ctx, op, needed)
	if err != nil {
		return store.Page{}, err
	}
	if !needed.Empty() {
		tracing.From(ctx).Note("applied what the session has seen")
	}
	proof := r.proof("", waited, !needed.Empty())
	if q.Level == store.Bounded {
		if err := r.bounded(ctx, taken, q.Bound, &proof); err != nil {
			return store.Page{}, r.annotate(op, err)
		}
	}
	// The proof takes the vector before the view is acquired, which may be newer.
	if vector, _, err := r.views.Peek(); err == nil {
		proof.Staleness, proof.Fresh = r.tracker.Fresh.Age(taken, vector)
	}
	v, _, err := r.views.Acquire()
	if err != nil {
		return store.Page{}, r.annotate(op, err)
	}
	defer r.views.Release(v)
	proof.Vector, proof.Asked = v.Text(), q.Level.Or(store.AP)
	proof.Served = proof.Asked
	page, more, err := r.answer(ctx, v, q, &proof)
	if err != nil {
		return store.Page{}, r.annotate(op, codec.Unreadable(err))
	}
	page.Proof = proof
	if more != "" {
		page.Next = r.keep(v, q, more, page.Proof, taken)
	}
	return page, nil
}

// Peek returns the item of a key in the view of the last commit, with its siblings, or none. Unlike an
// eventual read it does not wait, and also works while the replica does not serve.
func (r *Replica) Peek(key string) ([]store.Item, error) {
	if v, _, _ := r.views.Latest(); v == nil {
		return nil, r.fault(store.Unavailable, "get", "the replica has not started", "")
	}
	v, _, err := r.views.Acquire()
	if err != nil {
		return nil, err
	}
	defer r.views.Release(v)
	siblings, err := v.Siblings(key)
	if siblings = r.present.alive(siblings); err != nil || len(siblings) == 0 {
		return nil, err
	}
	return []store.Item{r.present.shown(key, siblings, true)}, nil
}

// answer reads the result of q from the view and, for quorum, from peers. more is the key at which
// the next page of a scan starts, or "" if there is none.
func (r *Replica) answer(ctx context.Context, v *state.View, q store.Query, proof *store.Proof) (page store.Page, more string, err error) {
	if q.Level == store.Quorum {
		page, err = r.quorumPage(ctx, v, q, proof)
		return page, "", err
	}
	page, more, err = r.page(ctx, v, q)
	v.Sign(&page, len(page.Items) > 0 || q.Scan())
	if mutant.M35 && r.cfg.Policy == store.LWW && !q.Scan() {
		siblings, _ := v.Siblings(q.Key)
		if winner, ok := causal.Winner(siblings); ok {
			page.Context = codec.EncodeDots(causal.Wrote(winner.Dot))
		}
	}
	return page, more, err
}

// needs returns the writes that this replica must have before it serves q, or an error
// if q is not valid.
func (r *Replica) needs(q store.Query) (codec.Need, error) {
	if err := checkQuery(&q); err != nil {
		return codec.Need{}, err
	}
	if q.Level == store.Eventual || mutant.IgnoreSessionToken {
		return codec.Need{}, nil
	}
	return codec.DecodeNeed(q.After)
}

// checkQuery returns an error if q is not valid, or an ap keyspace does not support it.
func checkQuery(q *store.Query) error {
	if err := contract.CheckQuery(*q); err != nil {
		return err
	}
	if q.Leases {
		return noLease()
	}
	switch q.Level.Or(store.AP) {
	case store.Eventual, store.Bounded, store.Monotonic, store.ReadYourWrites, store.Causal:
		return nil
	case store.Quorum:
		if q.Scan() {
			return hint.NoQuorumScans.On(&store.Error{
				Code: store.LevelUnsupported, Msg: "an ap keyspace is not scanned at level quorum: replicas at different vectors have no page in common",
			})
		}
		return nil
	case store.Strong:
		return hint.NoStrongReads.On(&store.Error{
			Code: store.LevelUnsupported, Msg: "an ap keyspace has no strong reads: every side of a network partition accepts writes",
		})
	}
	return &store.Error{Code: store.Invalid, Msg: q.Level.String() + " is not known", Try: "eventual, bounded, monotonic, read-your-writes, causal or quorum"}
}

// proof returns the guarantees of an answer from this replica, without its freshness.
func (r *Replica) proof(vector string, waited time.Duration, session bool) store.Proof {
	p := store.Proof{Node: r.cfg.Node, Group: r.cfg.Group, Role: role, Vector: vector}
	if session {
		p.Waited, p.WaitedFor = waited, "session"
	}
	return p
}

// page returns the first page of a scan, or the single key of a get.
func (r *Replica) page(ctx context.Context, v *state.View, q store.Query) (page store.Page, more string, err error) {
	if q.Scan() {
		return r.scan(ctx, v, q, scan.RangeOf(q))
	}
	siblings, err := v.Siblings(q.Key)
	if err != nil {
		return store.Page{}, "", err
	}
	page.KeyEntry = v.KeyEntry(siblings)
	if mutant.ServeLosingValue && q.Level == store.Monotonic && r.cfg.Policy == store.LWW && len(siblings) > 1 {
		winner, _ := causal.Winner(siblings)
		siblings = slices.DeleteFunc(slices.Clone(siblings), func(s causal.Sibling) bool { return s.Dot == winner.Dot })
	}
	if siblings = r.present.alive(siblings); len(siblings) > 0 {
		page.Items = []store.Item{r.present.shown(q.Key, siblings, q.Siblings)}
	}
	if mutant.ServeDeletedValue {
		if key := [2]any{r, q.Key}; len(page.Items) > 0 {
			lastServed.Store(key, page.Items[0])
		} else if item, ok := lastServed.Load(key); ok && q.Level == store.Bounded {
			page.Items = []store.Item{item.(store.Item)}
		}
	}
	return page, "", nil
}

// lastServed has the last item of each replica and key. Only mutant.ServeDeletedValue uses it.
var lastServed sync.Map

// quorumPage serves a get with level quorum. The entry for the session and the context describe the
// merged state, which may not exist at any single replica yet.
func (r *Replica) quorumPage(ctx context.Context, v *state.View, q store.Query, proof *store.Proof) (store.Page, error) {
	siblings, err := v.Siblings(q.Key)
	if err != nil {
		return store.Page{}, err
	}
	began := time.Now()
	inner, traced := tracing.Below(ctx, "kv.quorum", trace.SpanKindInternal)
	saw, err := r.peers.Quorum(inner, q.Key, replication.KeyState{Vector: v.Vector, Siblings: siblings, Deps: v.Deps})
	tracing.End(traced, err)
	if err != nil {
		return store.Page{}, err
	}
	if len(r.tracker.Current().Counted) > 1 {
		proof.Waited += time.Since(began)
		proof.WaitedFor = "a majority"
	}
	seen := codec.Shortened(saw.Vector, v.Covered)
	proof.Vector = seen.Text()
	page := store.Page{Entry: codec.EncodeDots(seen.EntryDots(v.Closures)), Context: codec.EncodeContext(seen, v.Closures), Deps: saw.Deps.Encode()}
	if alive := causal.Alive(saw.Siblings); len(alive) > 0 {
		page.Items = []store.Item{r.present.shown(q.Key, alive, q.Siblings)}
	}
	return page, nil
}

// bounded waits until the published view is proved to hold every write that was acknowledged more
// than bound before began. It returns at once if the last proof is recent enough. Otherwise it asks
// all members in parallel, and waits for their answers and then for the writes that the answers
// include. It records the wait in the proof, and returns TooStale when ctx ends first.
//
// An unreachable member may accept writes that no other member knows. So once bound has passed
// since its last answer, no replica can serve bounded reads.
func (r *Replica) bounded(ctx context.Context, began time.Time, bound time.Duration, proof *store.Proof) error {
	defer r.cfg.Tap.AwaitProbes(ctx)()
	asked, waited := time.Now(), time.Duration(0)
	for {
		vector, changed, err := r.views.Peek()
		if err != nil {
			return err
		}
		heard := r.tracker.Fresh.Request(began, bound)
		if age, ok := r.tracker.Fresh.Age(began, vector); ok && age <= bound {
			break
		}
		select {
		case <-changed:
		case <-heard:
		case <-ctx.Done():
			return r.tooStale(ctx, began, bound)
		}
		waited = time.Since(asked)
	}
	if waited > 0 {
		proof.Waited += waited
		proof.WaitedFor = "a proof of freshness"
		tracing.From(ctx).Note("proved to be fresh")
	}
	return nil
}

// tooStale returns the error of a bounded read that could not be proved. It names the member that
// did not answer, and the age of the view when the read began.
func (r *Replica) tooStale(ctx context.Context, began time.Time, bound time.Duration) error {
	vector, _, err := r.views.Peek()
	if err != nil {
		return err
	}
	e := hint.StaleAP.On(&store.Error{
		Code: store.TooStale, Cause: context.Cause(ctx),
	})
	peer, age, ok := r.tracker.Fresh.Oldest(began, vector)
	if ok {
		e.Msg = fmt.Sprintf("this replica's copy may be %v old, over the bound of %v, because %s has not confirmed it since", age.Round(time.Millisecond), bound, peer)
	} else {
		e.Msg = fmt.Sprintf("this replica's copy may be older than the bound of %v, because %s has not confirmed it", bound, peer)
	}
	return e
}

// watchOpen limits the wait for this replica to cover the start of a watch. It is shorter than the attempt of a
// client, which would otherwise not learn the reason, and would take the node for silent.
const watchOpen = 400 * time.Millisecond

// Watch follows the writes to a key or a range, in the order in which this replica applied them,
// each once. A write is returned after all matching writes that it depends on.
//
// A watch can be continued at any member, after the entry of the last change that was returned. If
// that member does not cover the entry soon, Watch returns SessionUnreachable, or WritesLost. It
// returns Compacted if the log of this replica lacks writes after the entry, because the log was
// cut or they came with a snapshot.
//
// If a replica has received nothing from any peer for some seconds, it ends the watch with
// Unavailable, so that the client tries another node. It accepts the watch again if the client
// returns.
func (r *Replica) Watch(ctx context.Context, q store.WatchQuery) (contract.Changes, error) {
	w, err := r.watch(ctx, q)
	if err != nil {
		return nil, r.annotate("watch", err)
	}
	return w, nil
}

func (r *Replica) watch(ctx context.Context, q store.WatchQuery) (*feed.Watch, error) {
	if err := cmp.Or(contract.CheckWatch(q), r.tracker.CheckServing()); err != nil {
		return nil, err
	}
	since, given, err := sinceOf(q)
	if err != nil {
		return nil, err
	}
	op := "watch"
	if given { // before the wait, because the writes that a recovery has given up never arrive
		if err := r.checkNotRecovered(since); err != nil {
			return nil, err
		}
		op = opResume
	}
	needed, err := codec.DecodeNeed(q.After)
	if err != nil {
		return nil, err
	}
	needed.Add(since)
	ctx, cancel := context.WithTimeout(ctx, watchOpen)
	defer cancel()
	if _, err := r.await(ctx, op, needed); err != nil {
		return nil, err
	}
	var cursor feed.Cursor
	if given {
		cursor, err = watch.After(r.watchConfig(), q, since)
	} else {
		cursor, err = r.latestCursor()
	}
	if err != nil {
		return nil, err
	}
	return r.watches.Watch(cursor, q), nil
}

func (r *Replica) watchConfig() watch.Config {
	return watch.Config{Views: r.views, Tracker: r.tracker, Show: r.present.shown}
}

func (r *Replica) latestCursor() (feed.Cursor, error) { return watch.Latest(r.watchConfig()) }

// sinceOf returns the state after which a watch starts. given is false if the watch starts at the
// present.
func sinceOf(q store.WatchQuery) (since codec.Need, given bool, err error) {
	switch {
	case q.Since != nil:
		since, err := codec.DecodeNeed(q.Since)
		return since, true, err
	case q.From > 1:
		return since, false, &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the watch begins at revision %d, and an ap keyspace has no revisions", q.From),
			Try: "resume after an earlier read or watch, or from 1 for the whole log",
		}
	}
	return since, q.From == 1, nil
}
