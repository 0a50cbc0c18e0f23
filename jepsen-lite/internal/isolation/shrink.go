package isolation

import "slices"

// A part of a history has every level that the whole history has, if it keeps only the reads of its own
// writes. So an anomaly of a part is an anomaly of the history, and it is easier to find and to explain.

// These limit the number of the parts that shrink checks, and the sum of their operations.
const (
	maxAttempts  = 200
	maxShrinkOps = 1_000_000
)

// shrink looks for an anomaly among some suspects and the transactions whose writes they have read. It
// returns the anomaly of the smallest part in which it finds one, or nil.
func (h *history) shrink(suspects []int32, l Level) *Anomaly {
	txns := h.withWriters(suspects)
	best := quickAnomaly(part(txns), l)
	if best == nil {
		return nil
	}
	attempts, ops := 0, 0
	for n := len(txns) / 2; n > 0; n /= 2 {
		for i := 0; i < len(txns) && attempts < maxAttempts && ops < maxShrinkOps; attempts++ {
			fewer := slices.Concat(txns[:i], txns[min(i+n, len(txns)):])
			for _, t := range fewer {
				ops += len(t.Ops)
			}
			if a := quickAnomaly(part(fewer), l); a != nil {
				best, txns = a, fewer
			} else {
				i += n
			}
		}
	}
	return best
}

// withWriters returns the suspects and the writers of the versions of registers that they have read.
func (h *history) withWriters(suspects []int32) (txns []Transaction) {
	suspected := make([]bool, len(h.txns))
	for _, txn := range suspects {
		suspected[txn] = true
	}
	all := slices.Clone(suspects)
	for _, k := range h.keys {
		for _, r := range k.reads {
			if suspected[r.txn] && k.kind == Write && r.version != none {
				all = append(all, k.writes[r.version].txn)
			}
		}
	}
	slices.Sort(all)
	for _, txn := range slices.Compact(all) {
		txns = append(txns, h.txns[txn])
	}
	return txns
}

// part returns a copy of the transactions without the reads of values that none of them wrote.
func part(txns []Transaction) []Transaction {
	written := map[[2]string]bool{}
	for _, t := range txns {
		for _, op := range t.Ops {
			if op.Kind != Read {
				written[[2]string{op.Key, op.Value}] = true
			}
		}
	}
	txns = slices.Clone(txns)
	for i := range txns {
		txns[i].Ops = slices.DeleteFunc(slices.Clone(txns[i].Ops), func(op Operation) bool {
			return op.Kind == Read && slices.ContainsFunc(op.Seen, func(value string) bool { return !written[[2]string{op.Key, value}] })
		})
	}
	return txns
}

// quickAnomaly returns an anomaly that takes at most one turn of a search, or nil.
func quickAnomaly(txns []Transaction, l Level) *Anomaly {
	h, err := newHistory(txns)
	if err != nil {
		return nil
	}
	a, g := h.findAnomaly(l)
	if a != nil {
		return a
	}
	s := newSearch(newProblem(h, g, l), plan{roots: h.byEnd()})
	if s.run(turnWork); s.refuted == nil {
		return nil
	}
	return s.refutation().describe(l)
}
