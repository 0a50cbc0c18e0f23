package isolation

import (
	"fmt"
	"slices"
	"strings"
)

const (
	// maxLemmas limits the steps of a refutation that its sentence spells out.
	maxLemmas = 4
	// maxNamed limits the transactions that a longer refutation names.
	maxNamed = 8
	// maxSuspects limits the transactions that are collected from a refutation.
	maxSuspects = 500
)

// refutation explains why a search found no order.
type refutation struct {
	*problem
	cycle    []link   // needs no choice
	lemmas   []*lemma // each after those that it needs
	txns     []int32
	complete bool // all lemmas have their cycle
}

// refutation returns the refutation of a search that has found no order.
func (s *search) refutation() *refutation {
	r := &refutation{problem: s.problem, cycle: s.refuted, complete: true}
	r.collect(r.cycle)
	return r
}

// describe returns the anomaly. Its sentence derives the order of some writes, each from the cycle that the
// opposite order would close, and ends with the cycle that remains.
func (r *refutation) describe(l Level) *Anomaly {
	if len(r.lemmas) == 0 {
		return r.h.describeCycle(r.edges(r.cycle), l)
	}
	a := &Anomaly{Name: "no order of writes", Level: l}
	if !r.complete || len(r.lemmas) > maxLemmas {
		a.Transactions = r.h.ids(r.txns[:min(len(r.txns), maxNamed)])
		a.Sentence = fmt.Sprintf("every order of the writes contradicts a read; the contradiction involves T%d", a.Transactions[0])
		for _, id := range a.Transactions[1:] {
			a.Sentence += fmt.Sprintf(", T%d", id)
		}
		if !r.complete || len(r.txns) > maxNamed {
			a.Sentence += " and others"
		}
		return a
	}
	var parts []string
	for _, step := range r.lemmas {
		parts = append(parts, r.describeLemma(step))
	}
	a.Transactions = r.h.ids(r.txns)
	a.Sentence = strings.Join(append(parts, "but "+r.h.reasons(r.edges(r.cycle))), "; ")
	return a
}

// collect adds the transactions and lemmas on which a cycle rests.
func (r *refutation) collect(cycle []link) {
	add := func(txn int32) {
		if txn < r.g.txns && len(r.txns) < maxSuspects && !slices.Contains(r.txns, txn) {
			r.txns = append(r.txns, txn)
		}
	}
	for _, l := range cycle {
		add(r.node(l.from))
		if l.choice != (choice{}) {
			add(l.choice.first)
		}
	}
	for _, l := range cycle {
		if l.lemma != nil && !slices.Contains(r.lemmas, l.lemma) {
			r.complete = r.complete && l.lemma.cycle != nil
			r.collect(l.lemma.cycle)
			r.lemmas = append(r.lemmas, l.lemma)
		}
	}
}

func (r *refutation) describeLemma(l *lemma) string {
	var conditions []string
	for _, c := range l.given {
		conditions = append(conditions, r.describeChoice(c, "wrote"))
	}
	s := r.describeChoice(l.choice, "must have written") + ", because otherwise " + r.h.reasons(r.edges(l.cycle))
	if len(conditions) > 0 {
		return "if " + strings.Join(conditions, " and ") + ", then " + s
	}
	return s
}

func (r *refutation) describeChoice(c choice, verb string) string {
	return fmt.Sprintf("T%d %s %s before T%d", r.h.txns[c.first].ID, verb, showKey(r.h.keys[c.key].name), r.h.txns[c.second].ID)
}

// edges returns the dependencies between the transactions of a cycle.
func (r *refutation) edges(cycle []link) []edge {
	first := slices.IndexFunc(cycle, func(l link) bool { return r.node(l.from) < r.g.txns })
	var path []edge
	for _, l := range slices.Concat(cycle[first:], cycle[:first]) {
		if r.node(l.from) != r.node(l.to) {
			path = append(path, r.edgeOf(l))
		}
	}
	return join(path)
}

// edgeOf returns the dependency behind a link between two nodes.
func (r *refutation) edgeOf(l link) edge {
	from, to := r.node(l.from), r.node(l.to)
	switch {
	case l.lemma != nil:
		return edge{from, arc{to, l.lemma.key, ww}}
	case l.choice != (choice{}) && l.from == r.start(from) && from != l.choice.first:
		return edge{from, arc{to, l.choice.key, rw}}
	case l.choice != (choice{}):
		return edge{from, arc{to, l.choice.key, ww}}
	}
	arcs := r.g.leaving(from)
	return edge{from, arcs[slices.IndexFunc(arcs, func(a arc) bool {
		next, ok := r.follow(l.from, a)
		return ok && next == l.to
	})]}
}
