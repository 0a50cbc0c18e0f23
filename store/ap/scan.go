package ap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
)

// pinned is the view of a scan, kept for its later pages, with the proof of the first page.
type pinned struct {
	views *state.Views
	view  *state.View
	proof store.Proof
	taken time.Time
}

// Retain adds a holder of the view.
func (p pinned) Retain() bool { return p.views.Retain(p.view) }

// Close releases the view.
func (p pinned) Close() { p.views.Release(p.view) }

// scan returns one page of the keys in a range, or their number. next is the key for the next
// page's token, or "" if there is no next page.
func (r *Replica) scan(ctx context.Context, v *state.View, q store.Query, keys scan.Range) (page store.Page, next string, err error) {
	if q.Count {
		page.Count, next, err = r.count(ctx, v, q.CountStep, keys)
		return page, next, err
	}
	err = v.Read(ctx, func(rows state.Reader) (err error) {
		page, next, err = r.list(rows, q, keys)
		return err
	})
	return page, next, err
}

// list is scan for a query that does not count.
func (r *Replica) list(rows state.Reader, q store.Query, keys scan.Range) (page store.Page, next string, err error) {
	keysSuffice := q.KeysOnly && !q.Siblings && r.cfg.Policy != store.Counter // the row of a deleted counter may still exist
	showsStoredValues := !q.Siblings && (r.cfg.Policy == store.LWW || r.cfg.Policy == store.Siblings)
	return scan.Page(q, rows.Rows(keys, keysSuffice), func(page *scan.Collector, key string, row []byte) error {
		if keysSuffice {
			page.AddItem(store.Item{Key: key})
			return nil
		}
		if only, ok := codec.PeekSibling(row); ok && showsStoredValues {
			page.AddItem(store.Item{Key: key, Values: page.Values(only.Value)})
			return nil
		}
		item, found, err := r.present.item(key, row, q.Siblings)
		if err != nil || !found {
			return err
		}
		if q.KeysOnly {
			item.Values, item.Fields, item.Remaining = nil, nil, nil
		}
		page.AddItem(item)
		return nil
	})
}

// count is scan.Count for a range of the view. It reads no values, except those of counters.
func (r *Replica) count(ctx context.Context, v *state.View, step uint32, keys scan.Range) (n uint64, next string, err error) {
	if r.cfg.Policy != store.Counter {
		return scan.Count(ctx, step, v.Keys(keys), nil)
	}
	return scan.Count(ctx, step, v.Rows(keys), func(key string, row []byte) (bool, error) {
		_, found, err := r.present.item(key, row, false) // the row of a deleted counter may still exist
		return found, err
	})
}

// keep pins the view of a scan's first page, which the caller must hold, and returns the token of
// the next page.
func (r *Replica) keep(v *state.View, q store.Query, more string, proof store.Proof, taken time.Time) string {
	proof.Waited, proof.WaitedFor = 0, "" // later pages wait for nothing
	name := r.pins.Keep(pinned{r.views, v, proof, taken}, q)
	return token.Page{Node: r.cfg.Node, View: name, Query: token.QueryOf(r.cfg.Group, q), Key: more}.Encode()
}

// nextPage continues a scan on the view of its first page.
func (r *Replica) nextPage(ctx context.Context, q store.Query, taken time.Time) (store.Page, error) {
	at, err := token.OpenPage(r.cfg.Node, r.cfg.Group, q)
	if err != nil {
		return store.Page{}, err
	}
	p, kept := r.pins.Take(at.View, q.Hold)
	if !kept {
		if wake.Closed(r.applier.Stopped()) {
			return store.Page{}, state.ErrStopped
		}
		return store.Page{}, at.Gone()
	}
	defer func() { p.Close() }()
	if q.Hold != 0 {
		return store.Page{Entry: p.view.Entry(), Proof: p.proof}, nil
	}
	if mutant.M18 {
		p.Close()
		if p.view, _, err = r.views.Acquire(); err != nil {
			return store.Page{}, err
		}
	}
	page, more, err := r.scan(ctx, p.view, q, scan.RangeOf(q).Rest(at.Key))
	if err != nil {
		return store.Page{}, err
	}
	if at.Key = more; more == "" {
		r.pins.Finish(at.View)
	} else {
		page.Next = at.Encode()
	}
	p.view.Sign(&page, true)
	if page.Proof = p.proof; p.proof.Fresh {
		page.Proof.Staleness += realtime.Elapsed(p.taken, taken)
	}
	return page, nil
}

// keepPins releases the views of idle scans until ctx ends, and all views once the applier has stopped.
func (r *Replica) keepPins(ctx context.Context) {
	r.pins.Run(ctx)
	<-r.applier.Stopped()
	r.pins.Close()
}

// presenter turns the siblings of a key into what clients see.
type presenter struct {
	policy store.Policy
	now    func() time.Time // the clock of stamps and deadlines
	wall   func() time.Time // this node's own clock
}

// alive returns the siblings that are shown. The planted bug M41 hides values whose TTL has passed
// by this node's clock, and never deletes them.
func (p presenter) alive(siblings []causal.Sibling) []causal.Sibling {
	alive := causal.Alive(siblings)
	if !mutant.M41 {
		return alive
	}
	now := uint64(max(0, p.wall().UnixMilli()))
	return slices.DeleteFunc(slices.Clone(alive), func(s causal.Sibling) bool { return s.Deadline > 0 && s.Deadline <= now })
}

// item decodes a row of the view. A deleted counter counts as not found.
func (p presenter) item(key string, row []byte, dots bool) (item store.Item, found bool, err error) {
	siblings, err := codec.DecodeSiblings(row)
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
			item.Values, deadlines = append(item.Values, []byte(of[0].Field)), append(deadlines, causal.LastDeadline(of))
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

// remaining returns the time until each deadline, or nil if there is none. It is positive even for
// a deadline that has passed, because the value exists until it is deleted.
func remaining(clock func() time.Time, deadlines []uint64) []time.Duration {
	if !slices.ContainsFunc(deadlines, func(d uint64) bool { return d > 0 }) {
		return nil
	}
	now, left := clock(), make([]time.Duration, len(deadlines))
	for i, d := range deadlines {
		if d > 0 {
			left[i] = max(time.UnixMilli(int64(d)).Sub(now), time.Millisecond)
		}
	}
	return left
}
