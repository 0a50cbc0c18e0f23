package engine

import (
	"bufio"
	"errors"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableBuffer is the size of the writes to a table. Pebble's own writes have 4 KiB, and the kernel
// takes about as long for each of them as Pebble takes to make it. Larger writes would hide the
// progress of a slow disk: see Engine.Progress.
const tableBuffer = 64 << 10

var tableWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, tableBuffer) }}

// bufferedTable is a table that is being written. Pebble only appends to it, and syncs and closes it
// before it reads it.
type bufferedTable struct {
	vfs.File
	w *bufio.Writer // nil after Close
}

func newBufferedTable(f vfs.File) *bufferedTable {
	w := tableWriters.Get().(*bufio.Writer)
	w.Reset(f)
	return &bufferedTable{f, w}
}

func (t *bufferedTable) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, tableBuffer) {
		if _, err := t.w.Write(piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

func (t *bufferedTable) Sync() error     { return errors.Join(t.w.Flush(), t.File.Sync()) }
func (t *bufferedTable) SyncData() error { return errors.Join(t.w.Flush(), t.File.SyncData()) }

func (t *bufferedTable) SyncTo(length int64) (full bool, err error) {
	if err := t.w.Flush(); err != nil {
		return false, err
	}
	return t.File.SyncTo(length)
}

func (t *bufferedTable) Close() error {
	err := t.w.Flush()
	t.w.Reset(nil)
	tableWriters.Put(t.w)
	t.w = nil
	return errors.Join(err, t.File.Close())
}
