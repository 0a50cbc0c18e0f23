package ap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/scan"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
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
	if err = cmp.Or(err, r.tracker.checkServing()); err != nil {
		return store.Page{}, r.annotate(op, err)
	}
	if q.Page != "" {
		page, err := r.nextPage(ctx, q, taken)
		return page, r.annotate(op, unreadable(err))
	}
	waited, err := r.await(ctx, op, needed)
	if err != nil {
		return store.Page{}, err
	}
	if !needed.empty() {
		tracing.From(ctx).Note("applied what the session has seen")
	}
	proof := r.proof("", waited, !needed.empty())
	if q.Level == store.Bounded {
		if err := r.provedWithin(ctx, taken, q.Bound, &proof); err != nil {
			return store.Page{}, r.annotate(op, err)
		}
	}
	// The proof takes the vector before the view is acquired, which may be newer.
	if vector, _, err := r.views.peek(); err == nil {
		proof.Staleness, proof.Fresh = r.tracker.fresh.age(taken, vector)
	}
	v, _, err := r.views.acquire()
	if err != nil {
		return store.Page{}, r.annotate(op, err)
	}
	defer r.views.release(v)
	proof.Vector, proof.Asked = v.text(), q.Level.Or(store.AP)
	proof.Served = proof.Asked
	page, more, err := r.answer(ctx, v, q, &proof)
	if err != nil {
		return store.Page{}, r.annotate(op, unreadable(err))
	}
	page.Proof = proof
	if more != "" {
		page.Next = r.keep(v, q, more, page.Proof, taken)
	}
	return page, nil
}

// answer reads the result of q from the view and, for quorum, from peers. more is the key at which
// the next page of a scan starts, or "" if there is none.
func (r *Replica) answer(ctx context.Context, v *view, q store.Query, proof *store.Proof) (page store.Page, more string, err error) {
	if q.Level == store.Quorum {
		page, err = r.quorumPage(ctx, v, q, proof)
		return page, "", err
	}
	page, more, err = r.page(ctx, v, q)
	v.sign(&page, len(page.Items) > 0 || q.Scan())
	if mutant.M35 && r.cfg.Policy == store.LWW && !q.Scan() {
		siblings, _ := v.siblings(q.Key)
		if winner, ok := causal.Winner(siblings); ok {
			page.Context = encodeDots(causal.Wrote(winner.Dot))
		}
	}
	return page, more, err
}

// needs returns the state that the view must cover to serve q, or an error if q is not valid.
func (r *Replica) needs(q store.Query) (need, error) {
	if err := q.Check(); err != nil {
		return need{}, err
	}
	if q.Leases {
		return need{}, noLease()
	}
	switch q.Level.Or(store.AP) {
	case store.Eventual:
		return need{}, nil
	case store.Quorum:
		if q.Scan() {
			return need{}, &store.Error{
				Code: store.LevelUnsupported, Msg: "an ap keyspace is not scanned at level quorum: replicas at different vectors have no page in common",
				Try: "a get, or a scan with --level bounded:2s or causal",
			}
		}
		fallthrough
	case store.Bounded, store.Monotonic, store.ReadYourWrites, store.Causal:
		if mutant.M10 {
			return need{}, nil
		}
		return decodeNeed(q.After)
	case store.Strong:
		return need{}, &store.Error{
			Code: store.LevelUnsupported, Msg: "an ap keyspace has no strong reads: every side of a cut takes writes",
			Try: "--level causal, or a cp keyspace",
		}
	}
	return need{}, &store.Error{Code: store.Invalid, Msg: q.Level.String() + " is not known", Try: "eventual, bounded, monotonic, read-your-writes, causal or quorum"}
}

// unreadable converts an error from reading a view into a store error.
func unreadable(err error) error {
	if err == nil {
		return nil
	}
	if e := store.AsError(err); e.Code != store.Unknown {
		return e
	}
	return &store.Error{Code: store.Unavailable, Msg: "the storage cannot be read", Cause: err}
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
func (r *Replica) page(ctx context.Context, v *view, q store.Query) (page store.Page, more string, err error) {
	if q.Scan() {
		return r.scan(ctx, v, q, scan.RangeOf(q))
	}
	siblings, err := v.siblings(q.Key)
	if err != nil {
		return store.Page{}, "", err
	}
	page.KeyEntry = v.keyEntry(siblings)
	if siblings = r.present.alive(siblings); len(siblings) > 0 {
		page.Items = []store.Item{r.present.shown(q.Key, siblings, q.Siblings)}
	}
	return page, "", nil
}

// item decodes a row of the view. A deleted counter counts as not found.
func (p presenter) item(key string, row []byte, dots bool) (item store.Item, found bool, err error) {
	siblings, err := decodeSiblings(row)
	if err != nil {
		return store.Item{}, false, fmt.Errorf("key %q: %w", key, err)
	}
	siblings = p.alive(siblings)
	return p.shown(key, siblings, dots), len(siblings) > 0, nil
}

// shown presents the siblings of a key according to the conflict policy. At least one of them must
// be alive.
func (p presenter) shown(key string, siblings []causal.Sibling, dots bool) store.Item {
	item := store.Item{Key: key}
	var deadlines []uint64 // of Values; 0 for a value without a TTL
	switch p.policy {
	case store.LWW:
		if winner, ok := causal.Winner(siblings); ok {
			item.Values, deadlines = [][]byte{winner.Value}, []uint64{winner.Deadline}
		}
	case store.Siblings:
		for _, s := range siblings {
			item.Values, deadlines = append(item.Values, s.Value), append(deadlines, s.Deadline)
		}
	case store.Counter:
		item.Values = [][]byte{[]byte(causal.Total(siblings).String())}
	case store.Set:
		for _, of := range byField(siblings) {
			item.Values, deadlines = append(item.Values, []byte(of[0].Field)), append(deadlines, lastDeadline(of))
		}
	case store.Map:
		for _, of := range byField(siblings) {
			winner, _ := causal.Winner(of)
			item.Fields, item.Values = append(item.Fields, winner.Field), append(item.Values, winner.Value)
			deadlines = append(deadlines, winner.Deadline)
		}
	}
	item.Remaining = remaining(p.now, deadlines)
	if dots {
		item.Siblings = dotted(siblings)
	}
	return item
}

// dotted returns all siblings with their dots.
func dotted(siblings []causal.Sibling) []store.Sibling {
	out := make([]store.Sibling, len(siblings))
	for i, s := range siblings {
		out[i] = store.Sibling{Dot: s.Dot.String(), Stamp: uint64(s.Stamp), Field: s.Field, Value: s.Value}
		if s.Sum != nil {
			out[i].Value = []byte(s.Sum.Value().String())
		}
	}
	return out
}

// byField groups the siblings by field or member, in byte order.
func byField(siblings []causal.Sibling) [][]causal.Sibling {
	siblings = slices.Clone(siblings)
	slices.SortStableFunc(siblings, func(a, b causal.Sibling) int { return cmp.Compare(a.Field, b.Field) })
	var fields [][]causal.Sibling
	for i, s := range siblings {
		if i == 0 || siblings[i-1].Field != s.Field {
			fields = append(fields, nil)
		}
		last := &fields[len(fields)-1]
		*last = append(*last, s)
	}
	return fields
}

// presenter turns the siblings of a key into what clients see.
type presenter struct {
	policy store.Policy
	now    func() time.Time // the clock of stamps and deadlines
	wall   func() time.Time // this node's own clock
}
