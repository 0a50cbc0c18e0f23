package jepsen

import "github.com/dialkv/dialkv/store"

// mutex is held by at most one process.
type mutex struct{}

func (mutex) initial(Options) string { return "free" }

func (mutex) steps(op *operation, _ *History, _ Options) []step {
	if op.outcome == store.Failed {
		return nil
	}
	return []step{{operation: op, object: op.key, f: op.f, open: op.outcome == store.Unclear}}
}

func (mutex) next(state string, s *step) (string, bool) {
	from, to := "free", "held"
	if s.f == ":release" {
		from, to = to, from
	}
	if s.open && state != from {
		return state, true
	}
	return to, state == from
}
