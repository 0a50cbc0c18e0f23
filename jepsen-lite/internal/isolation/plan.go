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
	// guess has, for each transaction, some that are assumed to commit before it. If a search with
	// guesses finds no order, the guesses may be the reason.
	guess [][]int32
}

const (
	// freeWork is the work for each event and edge that a search may do before the timeout applies.
	// A search that never backtracks needs less.
	freeWork = 16
	// turnWork is the work of a search between two looks at the clock.
	turnWork = 1 << 16
	// recentWriters limits the writers that are guessed to precede a transaction in time. Most older ones
	// precede these in turn.
	recentWriters = 16
)

// solve runs searches with different plans in turns, until one finds a witness or an anomaly. It returns
// false after the timeout.
func (p *problem) solve(l Level, timeout time.Duration) ([]action, *Anomaly, bool) {
	size := 1 + p.events() + len(p.before.items)
	for _, v := range p.writes.items {
		size += 2 + len(v.readers)
	}
	var searches []*search // never empty after the last plan, because a search without guesses decides
	var began time.Time
	for plans := p.plans(l); len(plans) > 0 || time.Since(began) < timeout; {
		var s *search
		var ended bool
		if len(plans) > 0 {
			s, plans = newSearch(p, plans[0]()), plans[1:]
			ended, began = s.run(freeWork*size), time.Now()
		} else {
			s, searches = searches[0], searches[1:]
			ended = s.run(turnWork)
		}
		if !ended {
			searches = append(searches, s)
		} else if s.refuted == nil {
			return s.witness(), nil, true
		} else if a := s.anomaly(l); a != nil {
			return nil, a, true
		}
	}
	return nil, nil, false
}

// anomaly returns the anomaly of a search that has found no order, or nil if it may depend on guesses.
func (s *search) anomaly(l Level) *Anomaly {
	r := s.refutation()
	if a := s.h.shrink(r.txns, l); a != nil || s.guess != nil {
		return a
	}
	return r.describe(l)
}

// plans returns functions that make the plans for a level. The last plan has no guesses. The others assume
// that writers commit in the order of time or of their sessions. That is true of most databases, also of
// those that serve stale snapshots, and it keeps a search from straying far from the real order.
func (p *problem) plans(l Level) (plans []func() plan) {
	h := p.h
	if len(p.writes.items) == 0 || l == StrictSerializable {
		return []func() plan{func() plan { return plan{roots: h.byEnd()} }}
	}
	roots := h.byProgress
	if !h.readsFromFuture() {
		roots = h.byEnd
		plans = append(plans, func() plan { return plan{h.byEnd(), h.earlierWriters([][]int32{h.allCommitted()}, recentWriters)} })
	}
	return append(plans,
		func() plan { return plan{h.byProgress(), h.earlierWriters(h.sessions(), 1)} },
		func() plan { return plan{roots: roots()} })
}

// readsFromFuture reports whether a transaction had ended before the writer of its result began. Then the
// positions of the history do not show real time.
func (h *history) readsFromFuture() bool {
	for _, k := range h.keys {
		for _, r := range k.reads {
			writer := r.txn
			if k.kind == Write && r.version != none {
				writer = k.writes[r.version].txn
			} else if r.version > 0 {
				writer = k.writerAt(r.version - 1)
			}
			if h.end(r.txn) < h.txns[writer].Begin {
				return true
			}
		}
	}
	return false
}

// byEnd returns the committed transactions in the order of their answers.
func (h *history) byEnd() []int32 { return h.sortRoots(h.end) }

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

// earlierWriters returns, for each transaction that writes, the last n successful writers of its group that
// had ended when it began. Each group must be sorted by byBegin.
func (h *history) earlierWriters(groups [][]int32, n int) [][]int32 {
	earlier := make([][]int32, len(h.txns))
	for _, group := range groups {
		writers := slices.DeleteFunc(group, func(txn int32) bool {
			return !slices.ContainsFunc(h.txns[txn].Ops, func(op Operation) bool { return op.Kind != Read })
		})
		ends, ended := h.timeline(writers, rt).ends, 0
		for _, txn := range writers {
			for ended < len(ends) && h.end(ends[ended]) < h.txns[txn].Begin {
				ended++
			}
			earlier[txn] = ends[max(0, ended-n):ended]
		}
	}
	return earlier
}
