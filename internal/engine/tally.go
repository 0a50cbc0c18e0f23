package engine

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"
)

// keyTally is reserved in a space that has a Tally. Its row holds the sum in eight bytes.
const keyTally = "~size"

// One call of Tally.Count reads at most so many rows, and about so many bytes.
const tallyStepRows, tallyStepBytes = 1024, 1 << 20

// Tally sums the sizes of the rows that have a prefix. Unlike Engine.GroupSize, it reflects each write and each
// delete at once. The writer of the rows reports its changes with Add, and calls Save before each commit.
//
// Without a stored sum, the writer calls Count until all rows are counted. Data directories of cluster versions
// 1 to 4 have none. Only Bytes may be called concurrently.
type Tally struct {
	space  *Space
	prefix []byte
	sizeOf func(key, row []byte) int

	sum      atomic.Int64
	complete bool
	next     string // unless complete, sum covers only the keys before this one
	saved    int64  // the stored sum
}

// Tally loads the tally of a space. sizeOf returns the size of a stored row. All keys are without the prefix.
func (s *Space) Tally(prefix []byte, sizeOf func(key, row []byte) int) (*Tally, error) {
	t := &Tally{space: s, prefix: prefix, sizeOf: sizeOf}
	row, _, err := s.Get([]byte(keyTally))
	if err != nil || len(row) != 8 {
		return t, err
	}
	t.saved = int64(binary.BigEndian.Uint64(row))
	if s.e.ChecksCaches() {
		return t, t.verify()
	}
	t.complete = true
	t.sum.Store(t.saved)
	return t, nil
}

// verify counts all rows, and fails the engine if the stored sum differs.
func (t *Tally) verify() error {
	for !t.complete {
		if err := t.scan(); err != nil {
			return err
		}
	}
	if sum := t.sum.Load(); sum != t.saved {
		return t.space.e.FailWrongCache(fmt.Sprintf("group %v has stored the size %d, and its rows have %d bytes", t.space.group, t.saved, sum))
	}
	return nil
}

// Bytes returns the sum. It is too low until all rows are counted.
func (t *Tally) Bytes() uint64 { return uint64(max(t.sum.Load(), 0)) }

// Add records that the size of a key's row changes by delta.
func (t *Tally) Add(key string, delta int) {
	if t.complete || key < t.next {
		t.sum.Add(int64(delta))
	}
}

// Save adds the sum to the batch that holds the changes, if it must be stored. It reports whether it did.
func (t *Tally) Save(b *Batch) bool {
	sum := t.sum.Load()
	if !t.complete || sum == t.saved {
		return false
	}
	b.Set([]byte(keyTally), binary.BigEndian.AppendUint64(nil, uint64(sum)))
	t.saved = sum
	return true
}

// Reset starts over with the rows of another prefix. The caller must commit b, and then call Count.
func (t *Tally) Reset(b *Batch, prefix []byte) {
	b.Delete([]byte(keyTally))
	t.prefix, t.complete, t.next, t.saved = prefix, false, "", 0
	t.sum.Store(0)
}

// Count counts further rows, and returns false if it must be called again. All changes that were passed to Add
// must be committed.
func (t *Tally) Count() (done bool, err error) {
	if t.complete {
		return true, nil
	}
	if err := t.scan(); err != nil {
		return false, err
	}
	b := t.space.Batch()
	defer b.Close()
	if t.Save(b) {
		err = b.Commit(false)
	}
	return t.complete, err
}

// scan adds the next rows to the sum.
func (t *Tally) scan() (err error) {
	view := t.space.View()
	defer view.Close()
	rows, bytes := 0, 0
	for key, row := range view.Scan(slices.Concat(t.prefix, []byte(t.next)), prefixEnd(t.prefix), &err) {
		key = key[len(t.prefix):]
		if rows == tallyStepRows || bytes >= tallyStepBytes {
			t.next = string(key)
			return err
		}
		size := t.sizeOf(key, row)
		t.sum.Add(int64(size))
		rows, bytes = rows+1, bytes+size
	}
	t.complete = err == nil
	return err
}
