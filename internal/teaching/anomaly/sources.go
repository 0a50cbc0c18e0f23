package anomaly

import (
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// The checkers of causal consistency and of the session guarantees need values that identify their writes.
// Students may write a value twice, and an absent key may be new or deleted. So each write gets a value of
// its own, and a model is violated only if it is violated for every choice of the writes that were read.

// observation is a value that an operation has read, or that the context of a write covers.
type observation struct {
	op      int   // index of the operation
	sources []int // indexes of the writes that can explain it, the latest first
	chosen  int   // one of sources, or undecided
}

// Values of observation.chosen that are not writes.
const (
	undecided    = -1
	neverWritten = -2 // the key was still absent
	thinAir      = -3 // no write has the value
)

// violatedForAllSources reports whether the model is violated whichever writes the operations observed.
func (j *judge) violatedForAllSources(ops []history.Op) (bool, error) {
	all := observations(ops)
	var open []*observation
	for i := range all {
		if all[i].chosen == undecided {
			open = append(open, &all[i])
		}
	}
	var search func(next int) (bool, error)
	search = func(next int) (bool, error) {
		// A violation among the decided operations stays, whatever is chosen for the others.
		if violated, err := j.run(j.withSources(ops, all)); violated || err != nil || next == len(open) {
			return violated, err
		}
		o := open[next]
		defer func() { o.chosen = undecided }()
		for _, o.chosen = range o.sources {
			if violated, err := search(next + 1); !violated {
				return false, err
			}
		}
		return true, nil
	}
	return search(0)
}

// observations returns the observations of the operations. Those with a single source are decided.
func observations(ops []history.Op) []observation {
	var all []observation
	add := func(i int, explains func(w history.Op) bool, otherwise ...int) {
		o := observation{op: i, chosen: undecided}
		for k := len(ops) - 1; k >= 0; k-- {
			if w := &ops[k]; k != i && w.Kind != history.Get && w.Begin < ops[i].End && sameKey(*w, ops[i]) && explains(*w) {
				o.sources = append(o.sources, k)
			}
		}
		switch o.sources = append(o.sources, otherwise...); len(o.sources) {
		case 0:
			o.chosen = thinAir
		case 1:
			o.chosen = o.sources[0]
		}
		all = append(all, o)
	}
	for i, op := range ops {
		if isRead(op) && len(op.Values) == 0 && !hasSiblings(op) {
			add(i, func(w history.Op) bool { return w.Kind == history.Delete }, neverWritten)
		}
		for _, v := range observedValues(op) {
			add(i, func(w history.Op) bool {
				return w.Kind != history.Delete && w.Call.Value == v && (!hasSiblings(op) || isRead(op) || w.Begin < op.Begin)
			})
		}
	}
	return all
}

func observedValues(op history.Op) []string {
	switch {
	case isRead(op):
		return op.Values
	case op.Kind == history.CAS && op.OK():
		return []string{op.Expect}
	case hasSiblings(op):
		return op.Covers
	}
	return nil
}

// withSources rewrites the operations with the index of each write as its value. It leaves out the reads
// with an undecided observation, and everything that a write with an undecided context can affect.
func (j *judge) withSources(ops []history.Op, all []observation) []history.Op {
	sources := make([][]int, len(ops))
	horizon := int64(history.Open)
	for _, o := range all {
		if o.chosen != neverWritten {
			sources[o.op] = append(sources[o.op], o.chosen)
		}
		if o.chosen == undecided && !isRead(ops[o.op]) {
			horizon = min(horizon, ops[o.op].Begin)
		}
	}
	var out []history.Op
	for i, op := range ops {
		if slices.Contains(sources[i], undecided) || op.Begin >= horizon || isRead(op) && op.End > horizon {
			continue
		}
		op := rewriteWithSources(op, i, sources[i])
		if !hasSiblings(op) && !j.unordered[keyOf(ops[i])] {
			op.Revision = revision(ops, i, sources[i])
		}
		out = append(out, op)
	}
	return out
}

// rewriteWithSources rewrites the operation with index i. Without siblings, every write becomes a put.
func rewriteWithSources(op history.Op, i int, sources []int) history.Op {
	values := make([]string, len(sources))
	for k, source := range sources {
		values[k] = strconv.Itoa(source)
	}
	out := rewritten(op)
	out.Expect = ""
	if hasSiblings(op) {
		out.Keyspace, out.Mode, out.Conflict = "siblings", op.Mode, store.Siblings.String()
	}
	if isRead(op) {
		out.Found, out.Values = new(len(values) > 0), values
		return out
	}
	out.Call.Value = strconv.Itoa(i)
	if len(values) > 0 || hasSiblings(op) && op.Covers != nil {
		out.Covers = values
	}
	if !hasSiblings(op) {
		out.Kind = history.Put
	}
	return out
}

// revision returns a revision that tells the checkers which values are older, although no client may have
// seen both. For them a read lacks a write if its revision is smaller. A write gets its beginning, and a read
// the end of its source. So a value is older than a write if it was acknowledged before that write began.
func revision(ops []history.Op, i int, sources []int) *uint64 {
	switch {
	case !isRead(ops[i]):
		return new(uint64(max(ops[i].Begin, 0)) + 1)
	case len(sources) == 1 && sources[0] >= 0:
		return new(uint64(max(ops[sources[0]].End, 0)) + 1)
	}
	return nil
}
