package ap

import (
	"context"
	"iter"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/scan"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// pinned is the view of a scan, kept for its later pages, with the proof of the first page.
type pinned struct {
	views *views
	view  *view
	proof store.Proof
	taken time.Time
}

// Retain adds a holder of the view.
func (p pinned) Retain() bool { return p.views.retain(p.view) }

// Close releases the view.
func (p pinned) Close() { p.views.release(p.view) }

// rowsOf returns the rows of the keys in a range.
func (v *view) rowsOf(keys scan.Range) scan.Rows {
	lo, hi := keyRow(keys.From), keyRow(keys.To)
	if keys.To == "" {
		hi = []byte{rowKey + 1}
	}
	ordered := v.snap.Scan
	if keys.Reverse {
		ordered = v.snap.ScanBack
	}
	return func(failed *error) iter.Seq2[[]byte, []byte] {
		return func(yield func(key, row []byte) bool) {
			for key, row := range ordered(lo, hi, failed) {
				if !yield(key[1:], row) {
					return
				}
			}
		}
	}
}

// scan returns one page of the keys in a range, or their number. next is the key for the next
// page's token, or "" if there is no next page.
func (r *Replica) scan(ctx context.Context, v *view, q store.Query, keys scan.Range) (page store.Page, next string, err error) {
	if q.Count {
		var exists func(key string, row []byte) (bool, error)
		if r.cfg.Policy == store.Counter { // the row of a deleted counter may still exist
			exists = func(key string, row []byte) (bool, error) {
				_, found, err := r.present.item(key, row, false)
				return found, err
			}
		}
		page.Count, err = scan.Count(ctx, v.rowsOf(keys), exists)
		return page, "", err
	}
	return scan.Page(q, v.rowsOf(keys), func(page *store.Page, key string, row []byte) error {
		item, found, err := r.present.item(key, row, q.Siblings)
		if err != nil || !found {
			return err
		}
		if q.KeysOnly {
			item.Values, item.Fields, item.Remaining = nil, nil, nil
		}
		page.Items = append(page.Items, item)
		return nil
	})
}

// keep pins the view of a scan's first page, which the caller must hold, and returns the token of
// the next page.
func (r *Replica) keep(v *view, q store.Query, more string, proof store.Proof, taken time.Time) string {
	proof.Waited, proof.WaitedFor = 0, "" // later pages wait for nothing
	name := r.pins.Keep(pinned{r.views, v, proof, taken})
	return token.Page{Node: r.cfg.Node, View: name, Query: token.QueryOf(r.cfg.Group, q), Key: more}.Encode()
}

// nextPage continues a scan on the view of its first page.
func (r *Replica) nextPage(ctx context.Context, q store.Query, taken time.Time) (store.Page, error) {
	at, err := token.OpenPage(r.cfg.Node, r.cfg.Group, q)
	if err != nil {
		return store.Page{}, err
	}
	p, kept := r.pins.Take(at.View)
	if !kept {
		select {
		case <-r.applier.Stopped():
			return store.Page{}, errStopped
		default:
			return store.Page{}, at.Gone(engine.MaxPins, engine.PinIdle)
		}
	}
	defer func() { p.Close() }()
	if mutant.M18 {
		p.Close()
		if p.view, _, err = r.views.acquire(); err != nil {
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
	p.view.sign(&page, true)
	if page.Proof = p.proof; p.proof.Fresh {
		page.Proof.Staleness += store.Elapsed(p.taken, taken)
	}
	return page, nil
}

// keepPins releases the views of idle scans until ctx ends, and all views once the applier has stopped.
func (r *Replica) keepPins(ctx context.Context) {
	r.pins.Run(ctx)
	<-r.applier.Stopped()
	r.pins.Close()
}
