package engine

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// A small request can read or rewrite large rows, and no budget counts that memory. So such requests take turns.
// A request holds nothing while it waits: no rows, and no iterator or value of Pebble. Each of those keeps the memtables of its
// moment in memory, even after they are flushed, so a queue of readers would hold all that is written while they wait.

// LargeRow is the number of bytes that a Reader reads without a turn.
const LargeRow = 64 << 10

// A call of Decode waits for its turn for readPatience. Each has a goroutine with a large stack, so
// only waitersPerTurn may wait for each slot of Engine.largeReads.
const (
	readPatience   = 400 * time.Millisecond
	waitersPerTurn = 128
)

// ErrNoTurn is the error of a Reader that would exceed LargeRow, and finds no free turn.
var ErrNoTurn = errors.New("engine: the read must wait for its turn")

func tooManyLargeReads() error {
	return &store.Error{Code: store.Overloaded, Reason: store.NoMemory, Msg: "too many large values are being read", RetryAfter: readPatience / 2}
}

// Reader reads the rows of a view for one request. It takes a turn once they exceed LargeRow together.
type Reader struct {
	v       *View
	bytes   int
	hasTurn bool
	buffer  *[]byte // from expansions, or nil

	allow     func(size int) bool // see Limit
	postponed bool
}

// Read calls read with a reader. If that returns ErrNoTurn, Read waits for a turn and calls it again. The turn lasts
// until read returns, so read must not wait, or begin another Read.
func (v *View) Read(ctx context.Context, read func(*Reader) error) error {
	r := &Reader{v: v}
	defer r.close()
	if err := r.run(read); !errors.Is(err, ErrNoTurn) {
		return err
	}
	r.close()
	select {
	case v.s.e.largeReads <- struct{}{}:
		r.hasTurn = true
		return r.run(read)
	case <-ctx.Done():
		return contract.Expired(ctx, "other reads of large values")
	}
}

// run calls read. It is no error if that has stopped at the limit.
func (r *Reader) run(read func(*Reader) error) error {
	err := read(r)
	if r.postponed && errors.Is(err, ErrNoTurn) {
		return nil
	}
	return err
}

// Limit makes the reader ask allow, unless it is nil, before it reads a single row or value above LargeRow. If allow returns
// false, the reader fails with ErrNoTurn, and View.Read returns nil without waiting.
func (r *Reader) Limit(allow func(size int) bool) { r.allow = allow }

// awaitTurnBriefly returns Overloaded instead of waiting for long or behind many others.
func (r *Reader) awaitTurnBriefly() error {
	e := r.v.s.e
	defer e.waitingReads.Add(-1)
	if e.waitingReads.Add(1) > int64(waitersPerTurn*cap(e.largeReads)) {
		return tooManyLargeReads()
	}
	select {
	case e.largeReads <- struct{}{}:
		r.hasTurn = true
		return nil
	case <-time.After(readPatience):
		return tooManyLargeReads()
	}
}

func (r *Reader) close() {
	if r.hasTurn {
		<-r.v.s.e.largeReads
	}
	if r.buffer != nil {
		expansions.Put(r.buffer)
	}
	*r = Reader{v: r.v}
}

// Count counts n bytes that the caller is about to read or copy. It may return ErrNoTurn.
func (r *Reader) Count(n int) error {
	r.bytes += n
	if r.bytes <= LargeRow {
		return nil
	}
	if n > LargeRow && r.allow != nil && !r.allow(n) {
		r.postponed = true
		return ErrNoTurn
	}
	return r.TakeTurn()
}

// TakeTurn takes a turn unless the reader has one. It returns ErrNoTurn if none is free.
func (r *Reader) TakeTurn() error {
	// A node must follow its catalog however busy its clients keep it.
	if r.hasTurn || r.v.s.group == contract.CatalogGroup {
		return nil
	}
	select {
	case r.v.s.e.largeReads <- struct{}{}:
		r.hasTurn = true
		return nil
	default:
		return ErrNoTurn
	}
}

// Scan is View.Scan, or View.ScanBack if back is set.
func (r *Reader) Scan(lo, hi []byte, back bool, failed *error) iter.Seq2[[]byte, []byte] {
	return iterate(r.v, lo, hi, back, failed, func(it rowIterator) ([]byte, error) {
		if err := r.Count(len(it.Key()) + it.valueSize()); err != nil {
			return nil, err
		}
		return it.ValueAndErr()
	})
}

// Keys is Scan without the rows.
func (r *Reader) Keys(lo, hi []byte, back bool, failed *error) iter.Seq2[[]byte, []byte] {
	return iterate(r.v, lo, hi, back, failed, func(it rowIterator) ([]byte, error) { return nil, r.Count(len(it.Key())) })
}

// Expand returns a row of the view with its linked values, which is valid until the next call of Expand or Decode.
// A row without links is returned as it is.
func (r *Reader) Expand(row []byte) (_ []byte, err error) {
	if !isLinked(row) {
		return row, nil
	}
	_, _, size, _ := parseLinks(row) // expanding the row reports an error
	if err := r.Count(size); err != nil {
		return nil, err
	}
	if r.buffer == nil {
		r.buffer = expansions.Get().(*[]byte)
	}
	*r.buffer, err = r.v.s.expand(r.v.snap, *r.buffer, row)
	return *r.buffer, err
}

// get calls use with the stored row of one of the engine's keys, if there is one.
func (r *Reader) get(key []byte, use func(stored []byte) error) (found bool, err error) {
	s, counted := r.v.s, false
	if s.hasLargeRows.Load() && !r.hasTurn { // a get reads the row before it tells its size, and a scan is slower
		name, size := key[len(s.prefix):], 0
		for _, size = range r.v.Keys(name, successor(name), &err) {
		}
		if err == nil {
			counted, err = true, r.Count(size)
		}
		if err != nil {
			return false, err
		}
	}
	s.noteSearches(1)
	return s.e.get(r.v.snap, key, func(stored []byte) error {
		if len(stored) > LargeRow {
			s.hasLargeRows.Store(true)
		}
		if !counted {
			if err := r.Count(len(stored)); err != nil {
				return err
			}
		}
		return use(stored)
	})
}

// TryTurn takes one of the turns of the batches that rewrite large rows, if one is free. It reports whether the batch has
// a turn, which lasts until the batch is committed or closed.
func (b *Batch) TryTurn() bool {
	if !b.hasTurn {
		select {
		case b.s.e.largeBatches <- struct{}{}:
			b.hasTurn = true
		default:
		}
	}
	return b.hasTurn
}

// AwaitTurn is like TryTurn, but waits until a turn is free.
func (b *Batch) AwaitTurn() {
	if !b.hasTurn {
		b.s.e.largeBatches <- struct{}{}
		b.hasTurn = true
	}
}
