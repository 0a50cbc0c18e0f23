package record

import (
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Count adds the operations of one key to the statistics of a checker. judged selects the
// operations that it checks. Unanswered operations do not count: they overlap with everything and
// prove nothing.
func (r *Record) Count(c *verdict.Compared, ops []*history.Op, judged func(*history.Op) bool) {
	if len(ops) == 0 {
		return
	}
	writers := r.Writers[KeyOf(ops[0])]
	done := make([]*history.Op, 0, len(ops))
	for _, op := range ops {
		_, answered := op.Seen()
		if !judged(op) || !answered && !op.OK() {
			continue
		}
		done = append(done, op)
		c.Ops++
		if answered && r.History.InFault(op.Begin) {
			c.ReadsInFault++
		}
		seen, _ := ReadBy(op)
		if len(seen) > 0 {
			c.Reads++
		}
		if slices.ContainsFunc(seen, func(v string) bool { return ByOther(writers[v], op) }) {
			c.ReadsOfOthers++
		}
	}
	c.ConcurrentPairs += pairs(done)
}

// CountActs is Count for the acts of one key.
func (r *Record) CountActs(c *verdict.Compared, acts []Act) {
	var done []*history.Op
	for _, a := range acts {
		if !a.Sure {
			continue
		}
		done = append(done, a.Op)
		c.Ops++
		if a.Reads && !a.Absent {
			c.Reads++
		}
		if a.Reads && !a.Writes && r.History.InFault(a.Op.Begin) {
			c.ReadsInFault++
		}
		if w := r.Writers[a.Ref()][a.Seen]; a.Reads && !a.Absent && w != nil && w.Session != a.Op.Session {
			c.ReadsOfOthers++
		}
	}
	c.ConcurrentPairs += pairs(done)
}

// CountInFault counts a read at seq if a fault was in force then.
func (r *Record) CountInFault(c *verdict.Compared, seq int64) {
	if r.History.InFault(seq) {
		c.ReadsInFault++
	}
}

// ByOther reports whether the write w is not of the session or process of op.
func ByOther(w, op *history.Op) bool {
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

// CountSessions returns the number of sessions with an operation that the checker checks.
func (r *Record) CountSessions(judged func(*history.Op) bool) int {
	names := map[string]bool{}
	for i := range r.History.Ops {
		if op := &r.History.Ops[i]; Caller(op) != "" && !names[Caller(op)] && op.OK() && judged(op) {
			names[Caller(op)] = true
		}
	}
	return len(names)
}
