package isolation

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// plan tells a search which orders to try first. A search is fast if its plan is close to the order in
// which the database has committed the transactions.
type plan struct {
	roots []int32 // the committed transactions, in the order in which their commits are tried
	// guess has, for each transaction, one that is assumed to commit before it, or none. A search with
	// guesses can find a witness, but cannot prove that there is none.
	guess []int32
}

const (
	// freeWork is the work for each event and edge that a search may do before the timeout applies.
	// A search that never backtracks needs less.
	freeWork = 8
	// turnWork is the work of a search between two looks at the clock.
	turnWork = 1 << 16
)

// solve runs searches with different plans in turns. It returns the first that finds an order or proves
// that there is none, or nil after the timeout.
func (p *problem) solve(l Level, timeout time.Duration) *search {
	size := p.events() + len(p.before.items)
	for _, v := range p.writes.items {
		size += 2 + len(v.readers)
	}
	var searches []*search
	for _, pl := range p.h.plans(l) {
		s := newSearch(p, pl())
		if !s.run(freeWork*size + 1) {
			searches = append(searches, s)
		} else if s.conclusive() {
			return s
		}
	}
	for began := time.Now(); time.Since(began) < timeout; {
		s := searches[0]
		searches = searches[1:]
		if !s.run(turnWork) {
			searches = append(searches, s)
		} else if s.conclusive() {
			return s
		}
	}
	return nil
}

// conclusive reports whether a search that has ended decides the level.
func (s *search) conclusive() bool { return s.refuted == nil || s.guess == nil }

// plans returns functions that make the plans for a level. At least one plan has no guesses.
func (h *history) plans(l Level) []func() plan {
	byEnd := func() plan { return plan{roots: h.byEnd()} }
	byProgress := func() plan { return plan{roots: h.byProgress()} }
	switch {
	case l == ReadCommitted || l == StrictSerializable:
		return []func() plan{byEnd}
	case l.ordersSessions():
		return []func() plan{byEnd, byProgress}
	}
	return []func() plan{
		byEnd,
		func() plan { return plan{h.byEnd(), h.previousWriters()} },
		func() plan { return plan{h.byProgress(), h.previousWriters()} },
	}
}

// byEnd returns the committed transactions in the order of their answers.
func (h *history) byEnd() []int32 {
	return h.sortRoots(func(txn int32) int64 { return h.end(txn) })
}

// byProgress returns the committed transactions as if all sessions had run at the same time, each at an
// even pace. It suits histories whose positions say nothing across sessions.
func (h *history) byProgress() []int32 {
	progress := make([]int64, len(h.txns))
	for _, session := range h.sessions() {
		for i, txn := range session {
			progress[txn] = int64(i) * math.MaxInt32 / int64(len(session))
		}
	}
	return h.sortRoots(func(txn int32) int64 { return progress[txn] })
}

// sortRoots sorts the committed transactions by a time. Those with an unknown outcome come last, so that a
// search places them when they are first read.
func (h *history) sortRoots(at func(int32) int64) []int32 {
	roots := h.allCommitted()
	key := func(txn int32) int64 {
		if !h.succeeded(txn) {
			return math.MaxInt64
		}
		return at(txn)
	}
	slices.SortFunc(roots, func(a, b int32) int { return cmp.Or(cmp.Compare(key(a), key(b)), cmp.Compare(a, b)) })
	return roots
}

// previousWriters returns, for each transaction that writes, the last successful writer before it in its
// session. Even databases that serve stale snapshots usually commit writers in that order.
func (h *history) previousWriters() []int32 {
	previous := slices.Repeat([]int32{none}, len(h.txns))
	for _, session := range h.sessions() {
		last := int32(none)
		for _, txn := range session {
			if !slices.ContainsFunc(h.txns[txn].Ops, func(op Operation) bool { return op.Kind != Read }) {
				continue
			}
			previous[txn] = last
			if h.succeeded(txn) {
				last = txn
			}
		}
	}
	return previous
}
