package engine

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// Each compaction, ours or Pebble's, keeps the deleted and overwritten rows that an open view shows. Pebble records
// their size in the new table, but may never compact that table again. So the reclaimer reads this size from each table,
// and compacts the table when all views from before it are closed. After a restart the tables also tell of the
// deletions that were not compacted yet.

// settledAge is the age from which a busy engine compacts a table. Pebble replaces most tables before that.
const settledAge = time.Minute

// tableGarbage is the range of a table, and the size of the rows that its compaction would remove.
type tableGarbage struct {
	garbage
	inside []byte // a key in the table's range, which rarely has a row
	epoch  uint64 // the views up to this epoch may show the rows
	seen   time.Time
}

// readTables updates r.tables. With restarted it also finds the deletions of the last process.
func (r *reclaimer) readTables(ctx context.Context, restarted bool) error {
	levels, err := r.e.db.SSTables()
	if err != nil {
		return err
	}
	// An iterator keeps Pebble from removing a table that is open here, which would fail on Windows.
	hold, err := r.e.db.newIterator()
	if err != nil {
		return err
	}
	known, found := r.tables, false
	r.tables = make(map[pebble.TableNum]*tableGarbage, len(known))
	for level, tables := range levels {
		for _, table := range tables {
			g, ok := known[table.FileNum]
			if !ok && ctx.Err() == nil {
				g = r.garbageOf(ctx, &table, restarted && level < len(levels)-1)
				found = found || g != nil
			}
			r.tables[table.FileNum] = g
		}
	}
	if found {
		r.views.end()
		wake.Notify(r.noted)
	}
	return errors.Join(hold.Close(), ctx.Err())
}

// garbageOf returns the garbage of a table, or nil if it has little. With deletions, the rows that the table
// deletes in other tables count too.
func (r *reclaimer) garbageOf(ctx context.Context, table *pebble.SSTableInfo, deletions bool) *tableGarbage {
	props, ranges, err := readDeletions(ctx, r.e, r.e.Path(database, table.BackingSSTNum.String()+".sst"))
	if err != nil {
		return nil // the table was just removed, or a read that needs it will report the error
	}
	size := props.SnapshotPinnedKeySize + props.SnapshotPinnedValueSize
	if deletions {
		size += props.RawPointTombstoneKeySize + props.RawPointTombstoneValueSize
		r.note(ranges)
	}
	if size < table.Size/reclaimShare {
		return nil
	}
	first, last := table.Smallest.UserKey, table.Largest.UserKey
	g := &tableGarbage{
		garbage: garbage{lo: first, hi: successor(last), bytes: size},
		inside:  successor(first), epoch: r.views.current.Load().number, seen: time.Now(),
	}
	if bytes.Compare(g.inside, last) >= 0 {
		g.inside = first
	}
	return g
}

// readDeletions returns the properties of a table, and the ranges that it deletes.
func readDeletions(ctx context.Context, e *Engine, path string) (props sstable.Properties, ranges []garbage, err error) {
	r, err := openTable(ctx, e.cfg.FS, path, sstable.ReaderOptions{KeySchemas: defaultKeySchemas()})
	if err != nil {
		return props, nil, err
	}
	defer r.Close()
	if props, err = r.ReadPropertiesBlock(ctx, nil); err != nil {
		return props, nil, err
	}
	it, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if it == nil || err != nil {
		return props, nil, err
	}
	defer it.Close()
	span, err := it.First()
	for ; span != nil; span, err = it.Next() {
		if n := len(ranges); n > 0 && bytes.Equal(ranges[n-1].hi, span.Start) {
			ranges[n-1].hi = bytes.Clone(span.End)
		} else {
			ranges = append(ranges, garbage{lo: bytes.Clone(span.Start), hi: bytes.Clone(span.End)})
		}
	}
	return props, ranges, err
}

// defaultKeySchemas returns the formats of keys in the tables.
var defaultKeySchemas = sync.OnceValue(func() sstable.KeySchemas {
	opts := new(pebble.Options)
	opts.EnsureDefaults()
	return opts.KeySchemas
})

// appendTables appends the ranges of the tables whose garbage no view shows, if it is worth a compaction.
// It prepares these tables for that: see rewriteRow.
func (r *reclaimer) appendTables(ctx context.Context, due []*garbage, busy bool) ([]*garbage, error) {
	var ready []*tableGarbage
	var readyBytes, waitingBytes uint64
	for _, number := range slices.Sorted(maps.Keys(r.tables)) {
		g := r.tables[number]
		if g == nil || g.bytes == 0 {
			continue
		}
		if !r.views.closedThrough(g.epoch) || (busy && time.Since(g.seen) < settledAge) {
			waitingBytes += g.bytes
			continue
		}
		size, err := r.e.db.EstimateDiskUsage(g.lo, g.hi)
		if err != nil {
			return nil, err
		}
		if g.bytes >= size/reclaimShare {
			ready, readyBytes = append(ready, g), readyBytes+g.bytes
		}
	}
	if waitingBytes > 0 && readyBytes+waitingBytes >= r.least() {
		wake.Notify(r.noted)
	}
	if readyBytes < r.least() {
		return due, nil
	}
	for _, g := range ready {
		if err := r.e.rewriteRow(ctx, g.inside); err != nil {
			return nil, err
		}
		due, g.bytes = append(due, &g.garbage), 0
	}
	return due, nil
}

// rewriteRow writes the current value of a key again, or deletes the key again if it has none. Pebble compacts a table
// of the last level only if a table above overlaps it. No reader sees a change, so the caches are not told.
func (e *Engine) rewriteRow(ctx context.Context, key []byte) error {
	leave, err := e.enterGate(ctx)
	if err != nil {
		return err
	}
	defer leave()
	b := e.db.newBatch()
	defer b.release()
	found, err := e.get(e.db, key, func(value []byte) error {
		k, v := b.addRow(len(key), len(value))
		copy(k, key)
		copy(v, value)
		return nil
	})
	if err != nil {
		return err
	}
	if !found {
		copy(b.addDeletion(len(key)), key)
	}
	return e.checked(b.apply(false))
}
