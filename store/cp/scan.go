package cp

import (
	"context"
	"fmt"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/scan"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// rows is the range of a view that a query reads: the rows of one kind. Without an upper limit, the
// range ends with the kind.
type rows struct {
	scan.Range
	view *view
	kind byte
}

// rowsOf returns the rows that q asks for: all leases, or keys.
func rowsOf(v *view, q store.Query) rows {
	if q.Leases {
		return rows{scan.Range{Reverse: q.Reverse}, v, keyLease}
	}
	return rows{scan.RangeOf(q), v, keyRecord}
}

// all yields the names and values of the rows, which are valid until the next step. An error ends
// the sequence and is stored in *failed.
func (s rows) all(failed *error) iter.Seq2[[]byte, []byte] {
	lo, hi := s.view.key(s.kind, s.From), s.view.key(s.kind, s.To)
	if s.To == "" {
		hi = s.view.key(s.kind+1, "")
	}
	ordered := s.view.Scan
	if s.Reverse {
		ordered = s.view.ScanBack
	}
	skip := len(s.view.key(s.kind, ""))
	return func(yield func(name, value []byte) bool) {
		for key, value := range ordered(lo, hi, failed) {
			if !yield(key[skip:], value) {
				return
			}
		}
	}
}

// pageOf returns one page of q from the remaining rows, and the key for the next page's token.
func (r *Replica) pageOf(ctx context.Context, q store.Query, s rows) (store.Page, string, error) {
	if q.Count {
		n, err := scan.Count(ctx, s.all, nil)
		return store.Page{Count: n}, "", err
	}
	if q.Leases {
		return scan.Page(q, s.all, r.addLease)
	}
	return scan.Page(q, s.all, func(page *store.Page, name string, value []byte) error {
		rec, err := decodeRecord(value)
		if err == nil {
			page.Items = append(page.Items, itemOf(q, name, rec))
		}
		return err
	})
}

func itemOf(q store.Query, key string, rec *logpb.Record) store.Item {
	item := store.Item{Key: key, Revision: rec.ModifyRevision, Created: rec.CreateRevision, Version: rec.Version, Lease: rec.Lease}
	if !q.KeysOnly {
		item.Values = [][]byte{rec.Value}
	}
	return item
}

func (r *Replica) addLease(page *store.Page, name string, value []byte) error {
	l := new(logpb.Lease)
	if err := proto.Unmarshal(value, l); err != nil {
		return fmt.Errorf("%w: cp lease: %w", engine.ErrCorrupt, err)
	}
	lease := store.Lease{ID: l.Id, TTL: time.Duration(l.TtlMs) * time.Millisecond, Keys: l.Keys}
	if r.leads(r.raft.Load()) {
		lease.Remaining = r.machine.leases.remaining(l.Id)
	}
	page.Leases = append(page.Leases, lease)
	return nil
}

// scan reads a page of q. If more pages follow the first, its view is kept for them. from is the
// decoded token of a later page.
func (r *Replica) scan(ctx context.Context, q store.Query, v readView, from token.Page) (store.Page, error) {
	left := rowsOf(v.view, q)
	if q.Page != "" {
		left.Range = left.Rest(from.Key)
	}
	page, more, err := r.pageOf(ctx, q, left)
	if err != nil {
		return page, err
	}
	if more == "" {
		if q.Page != "" {
			r.pins.Finish(from.View)
		}
		return page, nil
	}
	if q.Page == "" {
		v.waited, v.waitedFor = 0, "" // later pages wait for nothing
		from = token.Page{Node: r.cfg.Node, View: r.pins.Keep(v), Query: token.QueryOf(r.cfg.Group, q)}
	}
	from.Key = more
	page.Next = from.Encode()
	return page, nil
}

// pinnedView returns the view that was kept after the first page of a scan, and the decoded token
// of this page. The caller must close the view.
func (r *Replica) pinnedView(ctx context.Context, q store.Query) (readView, token.Page, error) {
	from, err := token.OpenPage(r.cfg.Node, r.cfg.Group, q)
	if err != nil {
		return readView{}, from, err
	}
	v, ok := r.pins.Take(from.View)
	if !ok {
		return readView{}, from, from.Gone(engine.MaxPins, engine.PinIdle)
	}
	if now := r.machine.views.Load(); now != nil && now.epoch != v.epoch {
		// The view belongs to an old epoch. A session that reads from it could not continue in the
		// current one.
		v.Close()
		r.pins.Finish(from.View)
		return readView{}, from, &store.Error{Code: store.Compacted, Msg: "the group was restored from a snapshot since the scan began", Try: "start the scan again"}
	}
	v, err = r.moved(ctx, v)
	return v, from, err
}

// moved implements mutant M18: later pages of a scan are read from the latest state, not from the
// view of the first page.
func (r *Replica) moved(ctx context.Context, v readView) (readView, error) {
	if !mutant.M18 {
		return v, nil
	}
	v.Close()
	var err error
	v.view, err = r.wait(ctx, func(*view) bool { return true })
	return v, err
}
