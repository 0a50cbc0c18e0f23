package causal

import (
	"cmp"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Limits of the search in order.check. The manual states maxSearched.
const (
	maxSearched = 64   // operations; node.replaced has a bit for each
	maxTrials   = 1000 // for each claim
)

// claim is a guarantee that requires reads to show certain writes.
type claim struct {
	judge    func(*trial) *verdict.Violation // calls trial.lacks for each read and each write that it must show
	evidence evidence
	shared   bool // all sessions must agree on the order of a key's writes
	trials   int  // in a large order, if more than one
}

// debt is a write w that the read r must show.
type debt struct{ w, r int }

// trial is one attempt to explain the reads of a history.
type trial struct {
	*order
	relations []relation
	forced    map[debt]int // deletes that are the only excuse, and are not assumed yet
	open      *debt        // the first one with several excuses
	blamed    *debt        // its relation closes a cycle
}

// relation means that the write of a debt must be older than another write.
type relation struct {
	debt
	newer int
}

// lacks is order.lacks, and also notes what must be true if r does show w.
func (t *trial) lacks(w, r int) bool {
	d := debt{w, r}
	if t.blamed != nil {
		return d == *t.blamed
	}
	excuses, shown := t.excuses(w, r)
	if shown || len(excuses) > 1 && !t.small || t.mayBeForgotten(w, r) {
		return false
	}
	choice, assumed := t.assumed[d]
	if assumed {
		excuses = slices.DeleteFunc(excuses, func(e int) bool { return e != choice })
	}
	switch {
	case len(excuses) == 0:
		return true
	case t.nodes[w].op.Volatile && !t.before(w, r): // it may be lost
	case len(excuses) > 1:
		t.open = cmp.Or(t.open, &debt{w, r})
	default:
		e := excuses[0]
		if !t.nodes[r].siblings {
			t.relations = append(t.relations, relation{d, e})
		}
		if t.nodes[e].delete && !assumed && (t.small || !t.before(e, r)) {
			t.forced[d] = e
		}
	}
	return false
}

// check returns a violation if no choice of excuses satisfies a claim. A read that is excused by a delete has seen
// that delete, so each choice gives a new causal order. In a large history, check assumes only forced choices.
func (o *order) check(c claim) *verdict.Violation {
	left := c.trials
	if o.small {
		left = maxTrials
	}
	var search func(*order) *verdict.Violation
	search = func(guess *order) (v *verdict.Violation) {
		if guess.cycle != nil {
			return guess.thinAirOrCycle()
		}
		t := &trial{order: guess, forced: map[debt]int{}}
		if v = c.judge(t); v == nil && len(t.relations) > 0 {
			v = t.checkRelations(c, guess.olderWrites(o.trusted(c.evidence)))
		}
		if left--; v != nil || left <= 0 {
			return v
		}
		for _, assumed := range t.choices() {
			maps.Copy(assumed, guess.assumed)
			next, err := orderOf(o.r, assumed, o.small)
			if err != nil {
				return nil // the deletes make the clocks too large
			}
			found := search(next)
			if found == nil {
				return nil
			}
			v = cmp.Or(v, found)
		}
		return v
	}
	return search(o)
}

// choices returns sets of further assumptions, of which one must hold, or none if the trial is the last.
func (t *trial) choices() (all []map[debt]int) {
	if len(t.forced) > 0 {
		return append(all, t.forced)
	}
	if t.open != nil && t.small {
		excuses, _ := t.excuses(t.open.w, t.open.r)
		for _, e := range excuses {
			all = append(all, map[debt]int{*t.open: e})
		}
	}
	return all
}

// checkRelations looks for reads whose relations contradict each other, or the known order of the writes.
func (t *trial) checkRelations(c claim, older graph) *verdict.Violation {
	v := t.contradiction(c, older, t.relations)
	if v == nil || c.shared {
		return v
	}
	bySession := map[string][]relation{}
	for _, rel := range t.relations {
		session := t.nodes[rel.r].op.Session
		bySession[session] = append(bySession[session], rel)
	}
	for _, session := range slices.Sorted(maps.Keys(bySession)) {
		if v := t.contradiction(c, older, bySession[session]); v != nil && session != "" {
			return v
		}
	}
	return nil
}

// contradiction blames the last read on a cycle of relations and known edges. It returns nil if there is no cycle.
func (t *trial) contradiction(c claim, older graph, relations []relation) *verdict.Violation {
	way, last, ops := t.cycleWith(older, relations)
	switch {
	case way == nil:
		return nil
	case last == nil:
		return verdict.Violationf(ops, "a value is missing, and the delete that would explain this is older than the value")
	}
	t.blamed = &last.debt
	v := c.judge(t)
	v.Ops = append(v.Ops, ops...)
	return v
}

// cycleWith returns a short cycle of known edges and relations, or nil. last is the relation of its last read, if it
// has any, and ops has the operations that show the cycle.
func (o *order) cycleWith(known graph, relations []relation) (way []int, last *relation, ops []*history.Op) {
	g, first := slices.Clone(known), map[[2]int]*relation{}
	for i, rel := range relations {
		if !slices.Contains(g[rel.newer], rel.w) {
			g[rel.newer], first[[2]int{rel.newer, rel.w}] = append(slices.Clip(g[rel.newer]), rel.w), &relations[i]
		}
	}
	way = g.cycle()
	for i, newer := range way {
		if rel := first[[2]int{newer, way[(i+1)%len(way)]}]; rel != nil {
			ops = append(ops, o.nodes[rel.r].op, o.nodes[rel.w].op, o.nodes[newer].op)
			if last == nil || rel.r > last.r {
				last = rel
			}
		}
	}
	return way, last, append(ops, o.opsAlong(way)...)
}
