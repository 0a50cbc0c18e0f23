package state

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// Reader reads a view for a scan or a watch of a client. Its methods may fail with engine.ErrNoTurn.
type Reader struct {
	View *View
	rows *engine.Reader
}

// Read calls read once or twice, as engine.View.Read does.
func (v *View) Read(ctx context.Context, read func(Reader) error) error {
	return v.snap.Read(ctx, func(rows *engine.Reader) error { return read(Reader{v, rows}) })
}

// Context is that of engine.View.
func (v *View) Context() context.Context { return v.snap.Context() }

// Limit is that of engine.Reader.
func (r Reader) Limit(allow func(size int) bool) { r.rows.Limit(allow) }

// TakeTurn is that of engine.Reader.
func (r Reader) TakeTurn() error { return r.rows.TakeTurn() }

// Rows returns the rows of the keys in a range. With keysOnly, it reads no rows and yields nil in their place.
func (r Reader) Rows(keys scan.Range, keysOnly bool) scan.Rows {
	lo, hi := keyBounds(keys)
	stored := r.rows.Scan
	if keysOnly {
		stored = r.rows.Keys
	}
	return func(failed *error) iter.Seq2[[]byte, []byte] {
		return func(yield func(key, row []byte) bool) {
			for key, row := range stored(lo, hi, keys.Reverse, failed) {
				row, *failed = r.rows.Expand(row)
				if *failed != nil || !yield(key[1:], row) {
					return
				}
			}
		}
	}
}

// SiblingsAfter returns the siblings of a write's key right after its position in the log. e is the decoded outline.
// The caller owns the result.
func (r Reader) SiblingsAfter(position uint64, o Outline, e codec.Entry) (siblings []causal.Sibling, err error) {
	found, err := r.decodeSiblingsRow(position, func(row []byte) (err error) {
		siblings, err = codec.DecodeSiblings(row)
		return err
	})
	if found || err != nil {
		return siblings, err
	}
	if o.linked == nil {
		err = r.rows.Count(len(e.Value))
	} else if o.Raw, err = r.rows.Expand(o.linked); err == nil {
		e, err = DecodeEntryAt(position, o.Raw)
	}
	if err != nil {
		return nil, err
	}
	e.Value = bytes.Clone(e.Value)
	return causal.Apply(nil, e.Write), nil
}

// decodeSiblingsRow calls decode with the siblings row of the entry at a position, if there is one.
func (r Reader) decodeSiblingsRow(position uint64, decode func(row []byte) error) (found bool, err error) {
	recent, all := r.View.recently(position)
	if !all || len(recent) == 0 {
		return r.rows.Decode(numbered(rowSiblings, position), decode)
	}
	row := recent[0].siblingsRow
	if err := r.rows.Count(len(row)); err != nil || row == nil {
		return false, err
	}
	return true, decode(row)
}

// EntryAt returns the entry at a position of the log. The caller owns it.
func (r Reader) EntryAt(position uint64) (e codec.Entry, found bool, err error) {
	found, err = r.rows.Decode(numbered(rowLog, position), func(raw []byte) (err error) {
		e, err = DecodeEntryAt(position, bytes.Clone(raw))
		return err
	})
	return e, found, err
}

// DecodeEntryAt decodes the entry at a position of the log. It returns Corrupt if that fails.
func DecodeEntryAt(position uint64, raw []byte) (codec.Entry, error) {
	e, err := codec.DecodeEntry(raw)
	if err != nil {
		return e, codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
	}
	return e, nil
}
