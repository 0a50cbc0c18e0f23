package check

import (
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// compare adds the operations of one key to the statistics of a checker. judged selects the
// operations that it checks. Unanswered operations do not count: they overlap with everything and
// prove nothing.
func (r *record) compare(c *Compared, ops []*history.Op, judged func(*history.Op) bool) {
	if len(ops) == 0 {
		return
	}
	writers := r.writers[key(ops[0])]
	done := make([]*history.Op, 0, len(ops))
	for _, op := range ops {
		seen, answered := op.Seen()
		if !judged(op) || !answered && !op.OK() {
			continue
		}
		done = append(done, op)
		c.Ops++
		if answered && r.h.InFault(op.Begin) {
			c.ReadsInFault++
		}
		if op.Kind == history.CAS && op.OK() {
			seen = []string{op.Expect}
		}
		if len(seen) > 0 {
			c.reads++
		}
		if slices.ContainsFunc(seen, func(v string) bool { return anothers(writers[v], op) }) {
			c.ReadsOfOthers++
		}
	}
	c.ConcurrentPairs += pairs(done)
}

// compareActs is compare for the acts of one key.
func (r *record) compareActs(c *Compared, acts []act) {
	var done []*history.Op
	for _, a := range acts {
		if !a.sure {
			continue
		}
		done = append(done, a.op)
		c.Ops++
		if a.reads && !a.absent {
			c.reads++
		}
		if a.reads && !a.writes && r.h.InFault(a.op.Begin) {
			c.ReadsInFault++
		}
		if w := r.writers[a.name()][a.seen]; a.reads && !a.absent && w != nil && w.Session != a.op.Session {
			c.ReadsOfOthers++
		}
	}
	c.ConcurrentPairs += pairs(done)
}

// anothers reports whether the write w is not of the session or process of op.
func anothers(w, op *history.Op) bool {
	return w != nil && (w.Session != op.Session || w.Session == "" && w.Process != op.Process)
}

// pairs returns the number of pairs of operations that overlap and include a write. O(n log n).
func pairs(ops []*history.Op) int {
	type edge struct {
		seq   int64
		begin bool
		write bool
	}
	edges := make([]edge, 0, 2*len(ops))
	for _, op := range ops {
		w := op.Write() && op.OK()
		edges = append(edges, edge{op.Begin, true, w}, edge{op.End, false, w})
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Compare(a.seq, b.seq) })
	n, reads, writes := 0, 0, 0
	for _, e := range edges {
		d := 1
		if !e.begin {
			d = -1
		}
		switch {
		case e.begin && e.write:
			n += reads + writes
		case e.begin:
			n += writes
		}
		if e.write {
			writes += d
		} else {
			reads += d
		}
	}
	return n
}

// sessions returns the number of sessions with an operation that the checker checks.
func (r *record) sessions(judged func(*history.Op) bool) int {
	names := map[string]bool{}
	for i := range r.h.Ops {
		if op := &r.h.Ops[i]; caller(op) != "" && !names[caller(op)] && op.OK() && judged(op) {
			names[caller(op)] = true
		}
	}
	return len(names)
}
