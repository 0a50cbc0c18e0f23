package engine

import (
	"context"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// The interfaces in this file exist to shorten builds. Go compiles the methods of a generic type again in every
// package that can reach the type, even through unexported fields, signatures of unexported methods, or inlined
// functions. Pebble's DB, Options, Batch, Snapshot, Iterator and file readers lead to about 700 such methods. So
// Engine, and the types and methods that it leads to, must not name them. Plain functions may.
// TestPebbleIsNotCompiledAboveTheEngine in tests/tidy checks this.
//
// The adapters do not allocate: each is a single pointer, or comes from a pool.

// rowGetter is a database or a snapshot.
type rowGetter interface {
	Get(key []byte) ([]byte, io.Closer, error)
}

// rowStore is a pebble.DB.
type rowStore interface {
	rowGetter
	io.Closer
	newBatch() rowBatch
	newSnapshot() rowSnapshot
	newIterator() (rowIterator, error)
	Flush() error
	AsyncFlush() (<-chan struct{}, error)
	Compact(ctx context.Context, lo, hi []byte, parallelize bool) error
	EstimateDiskUsage(lo, hi []byte) (uint64, error)
	SSTables(options ...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error)
	Metrics() *pebble.Metrics
}

type pebbleDB struct{ *pebble.DB }

// reuseLarge makes Pebble reuse the memory of the largest batches that replicas commit under load.
var reuseLarge = pebble.WithMaxRetainedSizeBytes(8 << 20)

func (db pebbleDB) newBatch() rowBatch {
	b := pebbleBatches.Get().(*pebbleBatch)
	b.Batch, b.db = db.NewBatch(reuseLarge), db.DB
	return b
}

func (db pebbleDB) newSnapshot() rowSnapshot { return pebbleSnapshot{db.NewSnapshot()} }

func (db pebbleDB) newIterator() (rowIterator, error) {
	it, err := db.NewIter(nil)
	return pebbleIterator{it}, err
}

// rowBatch is a pebble.Batch. addRow and addDeletion return buffers for the caller to fill, because a slice that
// is passed to an interface moves to the heap.
type rowBatch interface {
	addRow(keySize, valueSize int) (key, value []byte)
	addDeletion(keySize int) (key []byte)
	DeleteSized(key []byte, size uint32, _ *pebble.WriteOptions) error
	DeleteRange(lo, hi []byte, _ *pebble.WriteOptions) error
	LogData(data []byte, _ *pebble.WriteOptions) error
	Len() int
	Count() uint32
	Reader() batchrepr.Reader
	// apply makes the batch visible. With sync, the caller must then call SyncWait.
	apply(sync bool) error
	SyncWait() error
	// release frees the batch, which must not be used again.
	release()
}

type pebbleBatch struct {
	*pebble.Batch
	db *pebble.DB
}

var pebbleBatches = sync.Pool{New: func() any { return new(pebbleBatch) }}

func (b *pebbleBatch) addRow(keySize, valueSize int) (key, value []byte) {
	op := b.SetDeferred(keySize, valueSize)
	must(op.Finish()) // this batch has no index, which would need the key at this point
	return op.Key, op.Value
}

func (b *pebbleBatch) addDeletion(keySize int) (key []byte) {
	op := b.DeleteDeferred(keySize)
	must(op.Finish())
	return op.Key
}

func (b *pebbleBatch) apply(sync bool) error {
	if sync {
		return b.db.ApplyNoSyncWait(b.Batch, pebble.Sync)
	}
	return b.db.Apply(b.Batch, pebble.NoSync)
}

func (b *pebbleBatch) release() {
	_ = b.Close() // closing a batch only frees memory
	*b = pebbleBatch{}
	pebbleBatches.Put(b)
}

// rowSnapshot is a pebble.Snapshot.
type rowSnapshot interface {
	rowGetter
	io.Closer
	newIterator(r keyRange) (rowIterator, error)
}

type pebbleSnapshot struct{ *pebble.Snapshot }

func (s pebbleSnapshot) newIterator(r keyRange) (rowIterator, error) {
	it, err := s.NewIter(&pebble.IterOptions{LowerBound: r.lo, UpperBound: r.hi})
	return pebbleIterator{it}, err
}

// rowIterator is a pebble.Iterator.
type rowIterator interface {
	io.Closer
	SetBounds(lo, hi []byte)
	First() bool
	Last() bool
	Next() bool
	Prev() bool
	Error() error
	Key() []byte
	ValueAndErr() ([]byte, error)
	// valueSize returns the length of the value without reading it.
	valueSize() int
	// position returns Key, and the number of rows that the iterator has passed, including deleted ones.
	position() (key []byte, steps uint64)
}

type pebbleIterator struct{ *pebble.Iterator }

func (it pebbleIterator) valueSize() int {
	value := it.LazyValue()
	return value.Len()
}

func (it pebbleIterator) position() (key []byte, steps uint64) {
	return it.Key(), it.Stats().InternalStats.PointCount
}
