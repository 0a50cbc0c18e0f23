package jepsen

import (
	"errors"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// lockName returns the name in a value of the form [NAME nil], as jepsen.independent writes it. A value
// of nil has the name "". Any other value could be a name, an owner or a fencing token, so ok is false.
func lockName(value element) (name string, ok bool) {
	if pair := value.items(); value.kind == sequence && len(pair) == 2 && pair[1].isNil() {
		return pair[0].value(), true
	}
	return "", value.isNil()
}

func validateMutex(op *operation) error {
	if _, ok := lockName(op.value); !ok {
		return errors.New("the value must be nil or [NAME nil]; the name of a lock may also be in :key")
	}
	return validateAcknowledgement(op)
}

// mutex is the sequential specification of a lock that is not reentrant. As in Knossos, any process may
// release it, unless ownerAware is set.
type mutex struct {
	ownerAware bool // only the process that acquired the lock may release it
}

func (m mutex) check(h *History, o Options) check.Result {
	res := searched(m)(h, o)
	res.Compared.ReadsOfOthers = h.count(func(op *operation) bool { return op.f == ":acquire" && op.outcome == store.OK })
	return res
}

func (mutex) initial(Options) string { return "free" }

func (m mutex) steps(op *operation, _ *History, _ Options) []step {
	if op.outcome == store.Failed {
		return nil
	}
	s := step{operation: op, object: op.key, f: op.f, open: op.outcome == store.Unclear}
	if name, _ := lockName(op.value); name != "" {
		s.object, s.args = strings.TrimSpace(op.key+" "+name), []string{name}
	}
	if m.ownerAware {
		s.args = append(s.args, "for process "+op.process)
	}
	return []step{s}
}

func (m mutex) next(state string, s *step) (string, bool) {
	from, to := "free", "held"
	if m.ownerAware {
		to = "held " + s.args[len(s.args)-1]
	}
	if s.f == ":release" {
		from, to = to, from
	}
	if state != from {
		return state, s.open // an operation without an outcome may have been refused
	}
	return to, true
}
