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
)

// refutation explains why a search found no order.
type refutation struct {
	*problem
	lemmas   []*lemma // each after those that it needs
	txns     []int32
	complete bool // all lemmas have their cycle
}

// describeRefutation returns the anomaly for a cycle that needs no choice. Its sentence derives the order
// of some writes, each from the cycle that the opposite order would close, and ends with the cycle.
func (p *problem) describeRefutation(cycle []link, l Level) *Anomaly {
	r := &refutation{problem: p, complete: true}
	r.collect(cycle)
	a := &Anomaly{Name: "no order of writes", Level: l}
	if !r.complete || len(r.lemmas) > maxLemmas {
		a.Transactions = p.h.ids(r.txns[:min(len(r.txns), maxNamed)])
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
	a.Transactions = p.h.ids(r.txns)
	a.Sentence = strings.Join(append(parts, "but "+r.describeLinks(cycle)), "; ")
	return a
}

// collect adds the transactions and lemmas on which a cycle rests.
func (r *refutation) collect(cycle []link) {
	add := func(txn int32) {
		if txn < r.g.txns && len(r.txns) <= maxProof && !slices.Contains(r.txns, txn) {
			r.txns = append(r.txns, txn)
		}
	}
	for _, l := range cycle {
		add(r.node(l.from))
		if l.choice.depth > 0 {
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
	s := r.describeChoice(l.choice, "must have written") + ", because otherwise " + r.describeLinks(l.cycle)
	if len(conditions) > 0 {
		return "if " + strings.Join(conditions, " and ") + ", then " + s
	}
	return s
}

func (r *refutation) describeChoice(c choice, verb string) string {
	return fmt.Sprintf("T%d %s %s before T%d", r.h.txns[c.first].ID, verb, Show(r.h.keys[c.key].name), r.h.txns[c.second].ID)
}

// describeLinks says why each transaction of a cycle comes before the next.
func (r *refutation) describeLinks(cycle []link) string {
	first := slices.IndexFunc(cycle, func(l link) bool { return r.node(l.from) < r.g.txns })
	var path []edge
	for _, l := range slices.Concat(cycle[first:], cycle[:first]) {
		if r.node(l.from) != r.node(l.to) {
			path = append(path, r.edgeOf(l))
		}
	}
	return r.h.reasons(join(path))
}

// edgeOf returns the dependency behind a link between two nodes.
func (r *refutation) edgeOf(l link) edge {
	from, to := r.node(l.from), r.node(l.to)
	switch {
	case l.lemma != nil:
		return edge{from, arc{to, l.lemma.key, ww}}
	case l.choice.depth > 0 && l.from == r.start(from) && from != l.choice.first:
		return edge{from, arc{to, l.choice.key, rw}}
	case l.choice.depth > 0:
		return edge{from, arc{to, l.choice.key, ww}}
	}
	arcs := r.g.leaving(from)
	return edge{from, arcs[slices.IndexFunc(arcs, func(a arc) bool {
		next, ok := r.follow(l.from, a)
		return ok && next == l.to
	})]}
}
