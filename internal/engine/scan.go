package engine

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
)

// Scan yields the keys and values from lo up to, not including, hi, in the order of the keys. If hi
// is nil, it continues to the end of the space. The slices are valid until the next step. An error
// ends the sequence and is stored in *failed.
func (v *View) Scan(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return iterate(v, lo, hi, false, failed, rowIterator.ValueAndErr)
}

// ScanBack yields the same pairs as Scan, from the last to the first.
func (v *View) ScanBack(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return iterate(v, lo, hi, true, failed, rowIterator.ValueAndErr)
}

// Keys yields the same keys as Scan, with the sizes of their rows. It does not read large rows.
func (v *View) Keys(lo, hi []byte, failed *error) iter.Seq2[[]byte, int] {
	return iterate(v, lo, hi, false, failed, func(it rowIterator) (int, error) { return it.valueSize(), nil })
}

// Last returns a copy of the greatest key below hi and its value; a nil hi is the
// end of the space.
func (v *View) Last(hi []byte) (key, value []byte, ok bool, err error) {
	for k, row := range v.ScanBack(nil, hi, &err) {
		key, value, ok = bytes.Clone(k), bytes.Clone(row), true
		break
	}
	return key, value, ok && err == nil, err
}

func iterate[V any](v *View, lo, hi []byte, back bool, failed *error, read func(rowIterator) (V, error)) iter.Seq2[[]byte, V] {
	return func(yield func(key []byte, value V) bool) {
		whole := keyRange{v.s.key(lo), v.s.bound(hi)}
		it, err := v.snap.newIterator(whole)
		if err != nil {
			*failed = v.s.e.unread("scan", err)
			return
		}
		c := cursor{view: v, it: it, back: back, whole: whole, rest: whole}
		defer func() { // also if the loop body panics
			if err := cmp.Or(err, c.close()); err != nil {
				*failed = v.s.e.unread("scan", err)
			}
		}()
		for c.next() {
			var value V
			if value, err = read(it); err != nil || !yield(c.key[len(v.s.prefix):], value) {
				return
			}
		}
	}
}

const (
	// seekSteps is the number of steps that a seek past a gap counts as.
	seekSteps = 8
	// stepsPerSearch is the number of steps that cost as much as the search for one key.
	stepsPerSearch = 16
)

// cursor moves over the rows of a range, and seeks past its gaps.
type cursor struct {
	view  *View
	it    rowIterator
	back  bool
	whole keyRange
	part  keyRange // that it reads
	rest  keyRange // after part
	key   []byte   // of the last row; valid until the next move
	row   []byte   // a copy of key; nil before the first row
	seeks uint64
	steps uint64 // up to the last row
	err   error
}

// next moves to the next row. It returns false at the end, and after an error.
func (c *cursor) next() bool {
	found := c.row != nil && c.step()
	for !found && c.err == nil && !c.rest.empty() {
		found = c.seek()
	}
	if c.err != nil {
		return false
	}
	key, steps := c.it.position()
	if !found {
		key = nil
	}
	steps += c.seeks * seekSteps
	if steps-c.steps >= c.view.s.e.gaps.minSteps {
		c.view.s.e.gaps.learn(c.view.s, c.between(key))
	}
	c.key, c.row, c.steps = key, append(c.row[:0], key...), steps
	return found
}

// step moves to the next row of the part.
func (c *cursor) step() bool {
	switch n := len(c.row); {
	case c.back:
		return c.checked(c.it.Prev())
	case len(c.part.hi) == n+1 && c.part.hi[n] == 0 && bytes.HasPrefix(c.part.hi, c.row):
		return false // Next would step over all older versions of the row
	}
	return c.checked(c.it.Next())
}

// seek moves to the first row of the next part.
func (c *cursor) seek() bool {
	e := c.view.s.e
	commit, first := e.rows.effectiveCommit(c.view.s.hash, c.view.commit), c.it.First
	var skipped keyRange
	if c.back {
		c.part, first = e.gaps.last(c.rest, commit), c.it.Last
		skipped, c.rest.hi = keyRange{c.part.hi, c.rest.hi}, c.part.lo
	} else {
		c.part = e.gaps.first(c.rest, commit)
		skipped, c.rest.lo = keyRange{c.rest.lo, c.part.lo}, c.part.hi
	}
	if e.cfg.CheckCaches && !skipped.empty() {
		c.err = c.view.checkEmpty(skipped)
	}
	if c.err != nil || c.part.empty() {
		c.rest = keyRange{}
		return false
	}
	c.seeks++
	c.it.SetBounds(c.part.lo, c.part.hi)
	return c.checked(first())
}

// checked records the error of a move that has found no row.
func (c *cursor) checked(found bool) bool {
	if !found {
		c.err = c.it.Error()
	}
	return found
}

// between returns the keys between the last row and the one with the key, which is nil at the end.
func (c *cursor) between(key []byte) keyRange {
	r, below, above := c.whole, c.row, key
	if c.back {
		below, above = above, below
	}
	if below != nil {
		r.lo = successor(below)
	}
	if above != nil {
		r.hi = bytes.Clone(above)
	}
	return r
}

func (c *cursor) close() error {
	_, steps := c.it.position()
	c.view.s.e.reads.Add(steps)
	c.view.s.noteSearches(c.seeks + steps/stepsPerSearch)
	return cmp.Or(c.err, c.it.Close())
}

// checkEmpty fails the engine if the view has a row in a range that a scan has skipped.
func (v *View) checkEmpty(r keyRange) error {
	it, err := v.snap.newIterator(r)
	if err != nil {
		return err
	}
	if it.First() {
		err = v.s.e.FailWrongCache(fmt.Sprintf("a scan has skipped the row %q", it.Key()))
	}
	return cmp.Or(err, it.Close())
}
