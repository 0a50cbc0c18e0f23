package engine

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

const (
	// maxGaps limits the gaps of an engine with large memtables. Smaller ones allow one for each bytesPerGap.
	maxGaps, bytesPerGap = 4096, 4096
	// minGapSteps is the number of steps between two rows from which a scan learns a gap. An engine that checks its
	// caches takes checkedGapSteps, because tests delete few rows.
	minGapSteps, checkedGapSteps = 32, 2
	// maxSplits is the number of splits after which the part between two new rows is dropped. Otherwise a
	// producer that fills a gap would leave one for each row.
	maxSplits = 4
	// mergeAge is the number of commits after which a gap is merged with its neighbors. The result is valid only for
	// the views that the newer part was valid for, and few views are that old.
	mergeAge = 64
	// unconfirmed is set in gap.since, together with a unique number, until learn has checked the gap.
	unconfirmed = 1 << 63
)

// gaps caches ranges of keys that have no rows. Pebble steps over each deleted row in every scan until it
// compacts them, so a queue or a lock would get slower with each use. After a scan has stepped over many
// deleted rows, it records their range with learn. Later scans seek past that range.
//
// Invariant: no state of the engine from the commit gap.since on has a row in the gap. A commit keeps it by
// splitting the gaps at its rows before it becomes visible. Commits are numbered as in rowCache.
type gaps struct {
	limit    int
	minSteps uint64
	any      atomic.Bool // the list was ever filled

	mu      sync.RWMutex
	list    []gap  // in order, without overlaps
	learned uint64 // calls of reserve
}

// keyRange is the engine's keys from lo up to, not including, hi. Neither slice is ever changed.
type keyRange struct{ lo, hi []byte }

func (r keyRange) empty() bool { return bytes.Compare(r.lo, r.hi) >= 0 }

// successor returns a copy of the first key after key.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

type gap struct {
	keyRange
	since        uint64
	splits       int  // since it was learned
	cutLo, cutHi bool // the bound is the result of a split
}

// within returns the indexes of the gaps that overlap r. The caller holds mu.
func (c *gaps) within(r keyRange) (first, end int) {
	first = c.search(r.lo)
	return first, first + sort.Search(len(c.list)-first, func(i int) bool { return bytes.Compare(c.list[first+i].lo, r.hi) >= 0 })
}

// search returns the index of the first gap that ends after key. The caller holds mu.
func (c *gaps) search(key []byte) int {
	return sort.Search(len(c.list), func(i int) bool { return bytes.Compare(c.list[i].hi, key) > 0 })
}

// first returns the first part of r that may have rows in a view that includes the commit.
func (c *gaps) first(r keyRange, commit uint64) keyRange {
	if !c.any.Load() {
		return r
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	first, end := c.within(r)
	for _, g := range c.list[first:end] {
		switch {
		case g.since > commit:
		case bytes.Compare(g.lo, r.lo) <= 0:
			r.lo = g.hi
		default:
			return keyRange{r.lo, g.lo}
		}
	}
	return r
}

// last is like first, but returns the last part.
func (c *gaps) last(r keyRange, commit uint64) keyRange {
	if !c.any.Load() {
		return r
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	first, end := c.within(r)
	for _, g := range slices.Backward(c.list[first:end]) {
		switch {
		case g.since > commit:
		case bytes.Compare(g.hi, r.hi) >= 0:
			r.hi = g.lo
		default:
			return keyRange{g.hi, r.hi}
		}
	}
	return r
}

// beginCommit splits the gaps at the rows of a batch, which are all of one group. The caller holds the gate,
// and then applies the batch.
func (c *gaps) beginCommit(b rowBatch) {
	if !c.any.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var free keyRange // has no gap; most batches are sorted, so it saves the search for the next rows
	for rows, checked := b.Reader(), false; ; {
		kind, key, _, ok, err := rows.Next()
		must(err)
		switch {
		case !ok:
			return
		case kind != pebble.InternalKeyKindSet:
		case checked && bytes.Compare(free.lo, key) <= 0 && (free.hi == nil || bytes.Compare(key, free.hi) < 0):
		case checked || c.anyInGroup(key[:groupPrefixSize]):
			checked = true
			free = keyRange{key, c.split(key)}
		default:
			return
		}
	}
}

// anyInGroup reports whether the group with the prefix has a gap. The caller holds mu.
func (c *gaps) anyInGroup(prefix []byte) bool {
	i := c.search(prefix)
	return i < len(c.list) && bytes.HasPrefix(c.list[i].lo, prefix)
}

// split removes a key from the gap that contains it, if there is one. It returns a key up to which there is no
// further gap, or nil if none follows. The caller holds mu.
func (c *gaps) split(key []byte) (next []byte) {
	i := c.search(key)
	if i == len(c.list) {
		return nil
	}
	if bytes.Compare(key, c.list[i].lo) < 0 {
		return c.list[i].lo
	}
	if mutant.SkipNewRows && binary.BigEndian.Uint64(key) != contract.CatalogKeyspace { // or no cluster would start
		return key
	}
	g, after := c.list[i], successor(key)
	g.splits++
	parts := []gap{g, g}
	parts[0].hi, parts[0].cutHi = after[:len(key)], true
	parts[1].lo, parts[1].cutLo = after, true
	parts = slices.DeleteFunc(parts, func(p gap) bool { return p.empty() || (p.cutLo && p.cutHi && p.splits > maxSplits) })
	c.list = slices.Replace(c.list, i, i+1, parts...)
	c.shrink()
	return key
}

// shrink drops every second gap if there are too many. The caller holds mu.
func (c *gaps) shrink() {
	if len(c.list) <= c.limit {
		return
	}
	keep := true
	c.list = slices.DeleteFunc(c.list, func(gap) bool { keep = !keep; return keep })
}

// learn adds the parts of r that have no rows now. A view of the space has found none in r. It does nothing
// while a commit is in progress, and a later scan tries again.
func (c *gaps) learn(s *Space, r keyRange) {
	e := s.e
	select {
	case e.gate <- struct{}{}:
	default:
		return
	}
	// Behind the gate, the iterator sees all commits before reserve, and all later ones split the new gaps.
	since := e.rows.lastWrite(s.hash)
	added, ticket := c.reserve(r, e.rows.visible.Load())
	if len(added) == 0 {
		<-e.gate
		return
	}
	it, err := e.db.newIterator()
	<-e.gate
	if err != nil {
		c.settle(r, ticket, 0, false)
		return
	}
	for _, part := range added {
		it.SetBounds(part.lo, part.hi)
		if it.First() { // it was written after the view was taken
			c.reject(part, bytes.Clone(it.Key()), ticket)
		} else if err = it.Error(); err != nil {
			break
		}
	}
	_, steps := it.position()
	e.reads.Add(steps)
	closed := it.Close() // the scan itself reports a disk that fails
	c.settle(r, ticket, since, err == nil && closed == nil)
}

// reserve adds the parts of r that no gap covers as unconfirmed gaps, whose since is the ticket. It also merges
// the old gaps in r. visible is the last commit.
func (c *gaps) reserve(r keyRange, visible uint64) (added []keyRange, ticket uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.any.Store(true)
	c.learned++
	ticket = unconfirmed | c.learned
	var all []gap
	add := func(part keyRange) {
		if !part.empty() {
			added, all = append(added, part), append(all, gap{keyRange: part, since: ticket})
		}
	}
	first, end := c.within(r)
	for _, g := range c.list[first:end] {
		add(keyRange{r.lo, g.lo})
		r.lo = g.hi
		if n := len(all) - 1; n >= 0 && max(all[n].since, g.since)+mergeAge <= visible {
			all[n] = gap{keyRange: keyRange{all[n].lo, g.hi}, since: max(all[n].since, g.since)}
		} else {
			all = append(all, g)
		}
	}
	add(r)
	c.list = slices.Replace(c.list, first, end, all...)
	c.shrink()
	return added, ticket
}

// reject removes the keys from row on from the unconfirmed gaps in r.
func (c *gaps) reject(r keyRange, row []byte, ticket uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, end := c.within(keyRange{row, r.hi})
	for i := first; i < end; i++ {
		if c.list[i].since == ticket {
			c.list[i].hi = row
		}
	}
	c.list = slices.DeleteFunc(c.list, gap.empty)
}

// settle confirms or removes the unconfirmed gaps in r.
func (c *gaps) settle(r keyRange, ticket, since uint64, confirmed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !confirmed {
		c.list = slices.DeleteFunc(c.list, func(g gap) bool { return g.since == ticket })
		return
	}
	first, end := c.within(r)
	for i := first; i < end; i++ {
		if c.list[i].since == ticket {
			c.list[i].since = since
		}
	}
}
