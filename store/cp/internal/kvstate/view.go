package kvstate

import (
	"context"
	"iter"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
)

// View is an immutable snapshot of the state after a log entry.
type View struct {
	*engine.View
	Generation       uint64 // of the rows; it grows when a snapshot replaces them
	Index, Term      uint64 // of the log entry
	Revision         uint64
	Epoch            uint64 // number of restores and forcings
	Lineage          uint64 // drawn by the last forcing; 0 if there was none
	LeaderMS         int64  // leader-proposed time
	Sessions, Leases uint64 // how many there are
	Gate             logpb.Gate
	Deps             token.Deps
	EncodedDeps      store.Deps
	Entry            store.Entry // of a session that has read the view

	// If a forcing began the epoch, it skipped the revisions between these two.
	ForcedFrom, ForcedTo uint64

	History uint64 // the first revision whose change is kept
	total   uint64 // bytes of all changes ever kept
	// Recent holds all changes after the revision Since, so that watches need not read them from
	// the engine.
	Since  uint64
	Recent []Change
	// imported is set if keys were imported after the revision Since. Recent lacks them.
	imported bool

	Next chan struct{} // closed when there is a newer view, or none

	counts *counts // of the replica
}

func (s *state) view() *View {
	m := s.meta
	return &View{
		View: s.space.View(), Generation: s.gen, Index: m.AppliedIndex, Term: m.AppliedTerm, Revision: m.Revision,
		Epoch: m.Epoch, Lineage: m.Lineage, LeaderMS: m.LeaderMs, Sessions: m.Sessions, Leases: m.Leases,
		Deps: s.deps, EncodedDeps: m.Deps, Entry: EntryOf(m.Epoch, m.Revision),
		ForcedFrom: m.ForcedFrom, ForcedTo: m.ForcedTo, Gate: m.Gate,
		History: m.History, total: m.Total, Since: m.Revision, Next: make(chan struct{}), counts: &s.counts,
	}
}

// EntryOf returns the session's entry for a revision in an epoch of the group.
func EntryOf(epoch, revision uint64) store.Entry {
	return token.EncodeEntry([]token.Component{{ID: epoch, N: revision}})
}

func (v *View) key(kind byte, key string) []byte { return appendKey(nil, v.Generation, kind, key) }

// Meta returns the metadata of the state.
func (v *View) Meta() (*logpb.State, error) {
	meta := &logpb.State{Version: formatVersion}
	b, ok, err := v.Get(v.key(keyState, ""))
	if err == nil && ok {
		err = decodeRow("state", b, meta)
	}
	return meta, err
}

// Items returns the item of one key, or none.
func (v *View) Items(q store.Query) ([]store.Item, error) {
	var rec *logpb.Record
	found, err := v.Decode(appendKey(make([]byte, 0, 128), v.Generation, keyRecord, q.Key), func(row []byte) (err error) {
		rec, err = decodeRecord(row)
		return err
	})
	if err != nil || !found {
		return nil, err
	}
	one := new(struct { // allocated together
		item  [1]store.Item
		value [1][]byte
	})
	one.item[0] = itemOf(q.Key, rec)
	if !q.KeysOnly {
		one.item[0].Values = append(one.value[:0], rec.Value)
	}
	return one.item[:], nil
}

// itemOf returns the item of a record without its value.
func itemOf(key string, rec *logpb.Record) store.Item {
	return store.Item{Key: key, Revision: rec.ModifyRevision, Created: rec.CreateRevision, Version: rec.Version, Lease: rec.Lease}
}

// Page returns one page of the keys or the leases that q asks for, and the name after which the next
// page begins, or "". If q has a page token, after is that name from the page before. The leases
// lack their remaining time.
func (v *View) Page(ctx context.Context, q store.Query, after string) (page store.Page, more string, err error) {
	if !q.Count {
		return v.List(ctx, q, after)
	}
	page.Count, more, err = v.count(ctx, v.rowsOf(q, after).Range, q.CountStep)
	return page, more, err
}

// rowsOf returns the rows that are left for a page.
func (v *View) rowsOf(q store.Query, after string) rows {
	left := rows{scan.RangeOf(q), v, keyRecord}
	if q.Leases {
		left = rows{scan.Range{Reverse: q.Reverse}, v, keyLease}
	}
	if q.Page != "" {
		left.Range = left.Rest(after)
	}
	return left
}

// List is Page for a query that does not count.
func (v *View) List(ctx context.Context, q store.Query, after string) (page store.Page, more string, err error) {
	left := v.rowsOf(q, after)
	var rec logpb.Record
	add := func(page *scan.Collector, name string, row []byte) error {
		if err := peekRecord(row, &rec); err != nil {
			return err
		}
		item := itemOf(name, &rec)
		if !q.KeysOnly {
			item.Values = page.Values(rec.Value)
		}
		page.AddItem(item)
		return nil
	}
	if q.Leases {
		add = addLease
	}
	err = v.Read(ctx, func(r *engine.Reader) (err error) {
		page, more, err = scan.Page(q, left.readBy(r, !q.KeysOnly && !q.Leases), add)
		return err
	})
	return page, more, err
}

// peekRecord replaces rec by the record in a row. The value refers to the row, and is not valid if the row links to it.
func peekRecord(row []byte, rec *logpb.Record) error {
	return engine.Peek(row, func(hollow []byte, _ []engine.Link) error {
		if err := logcodec.PeekRecord(hollow, rec); err != nil {
			return corruptRecord(err)
		}
		return nil
	})
}

func addLease(page *scan.Collector, _ string, value []byte) error {
	l := new(logpb.Lease)
	err := decodeRow("lease", value, l)
	if err == nil {
		page.AddLease(store.Lease{ID: l.Id, TTL: time.Duration(l.TtlMs) * time.Millisecond, Keys: l.Keys})
	}
	return err
}

// rows is the range of a view that a query reads: the rows of one kind. Without an upper limit, the
// range ends with the kind.
type rows struct {
	scan.Range
	view *View
	kind byte
}

// bounds returns the range as keys of the engine.
func (s rows) bounds() (lo, hi []byte) {
	if s.To == "" {
		return s.view.key(s.kind, s.From), s.view.key(s.kind+1, "")
	}
	return s.view.key(s.kind, s.From), s.view.key(s.kind, s.To)
}

// all yields the names and values of the rows, which are valid until the next step. An error ends
// the sequence and is stored in *failed.
func (s rows) all(failed *error) iter.Seq2[[]byte, []byte] {
	lo, hi := s.bounds()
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

// readBy is all for the request of a client. If expand is set, the rows have their linked values.
func (s rows) readBy(r *engine.Reader, expand bool) scan.Rows {
	lo, hi := s.bounds()
	skip := len(s.view.key(s.kind, ""))
	return func(failed *error) iter.Seq2[[]byte, []byte] {
		return func(yield func(name, value []byte) bool) {
			for key, row := range r.Scan(lo, hi, s.Reverse, failed) {
				if expand {
					row, *failed = r.Expand(row)
				}
				if *failed != nil || !yield(key[skip:], row) {
					return
				}
			}
		}
	}
}
