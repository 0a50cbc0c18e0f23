package check

import (
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// act is the effect of one operation on one register, which holds a value or is absent. An act can
// both read and write. For example, a successful cas has read the value that it expected. A delete
// writes absence.
type act struct {
	op        *history.Op
	on        string // the key, if the operation has several
	call, ret int64  // ret is history.Open while the operation may still take effect

	reads   bool
	absent  bool   // it found the key absent
	seen    string // otherwise the value that it read
	notSeen string // for a failed cas, the expected value, which it cannot have found

	writes  bool
	deletes bool
	value   string
	adds    bool // an incr: it has read value less delta
	delta   int64

	sure bool   // it certainly took effect
	rev  uint64 // the revision in its answer, or 0
	rank rank   // position in the order of revisions, set by orderByRevision
}

// name returns the key of the act.
func (a *act) name() ref {
	if a.on != "" {
		return ref{a.op.Keyspace, a.on}
	}
	return key(a.op)
}

// registerOf converts the operations on one cp key that must be linearizable into acts.
func registerOf(ops []*history.Op) []act { return actsIf(strong, ops) }

// actsIf converts the selected operations on one cp key into acts. It omits operations without any
// effect or result: reads without an answer and failed writes.
func actsIf(judged func(*history.Op) bool, ops []*history.Op) []act {
	acts := make([]act, 0, len(ops))
	for _, op := range ops {
		if !judged(op) {
			continue
		}
		a := act{op: op, call: op.Begin, ret: op.End, sure: true}
		if op.Revision != nil {
			a.rev = *op.Revision
		}
		seen, answered := op.Seen()
		switch {
		case answered:
			a.reads, a.absent = true, len(seen) == 0
			if !a.absent {
				a.seen = seen[0]
			}
			if op.Kind == history.CAS {
				a.notSeen = op.Expect
			}
		case op.Kind == history.CAS && op.Failed() && op.Code == store.Conflict:
			a.notSeen, a.rev = op.Expect, 0 // the answer does not tell what was there instead
		case !op.Write() || op.Failed():
			continue
		default:
			a.writes, a.deletes, a.value = true, op.Kind == history.Delete, op.Call.Value
			a.sure = op.Outcome == store.OK
			if op.Kind == history.CAS {
				a.reads, a.seen = a.sure, op.Expect
			}
			if !a.sure {
				a.ret, a.rev = history.Open, 0
			}
		}
		acts = append(acts, a)
	}
	return acts
}

// prune removes the uncertainty of writes without outcome where possible. It drops a write whose
// value was never read: if it happened, it can have happened after everything else. A write whose
// value was read did happen, before the first answer with that value. If the write is a cas, it
// must have read the value that it expected, so the same holds for the writer of that value, and so
// on. Deletes have no value that could be read, so they stay open. Pruning can turn a
// linearizable history with a blind refusal into one that is not; see hasBlindRefusal.
func prune(acts []act) []act {
	if !slices.ContainsFunc(acts, func(a act) bool { return !a.sure && !a.deletes }) {
		return acts
	}
	first := firstSeen(acts)
	kept := make([]act, 0, len(acts))
	for _, a := range acts {
		if !a.sure && !a.deletes {
			seen, ok := first[a.value]
			if !ok {
				continue
			}
			a.sure, a.ret = true, seen
			a.reads = a.op.Kind == history.CAS
		}
		kept = append(kept, a)
	}
	return kept
}

// firstSeen returns, for each value, a time by which it had certainly been written.
func firstSeen(acts []act) map[string]int64 {
	first := map[string]int64{}
	note := func(value string, seq int64) bool {
		old, ok := first[value]
		if ok && old <= seq {
			return false
		}
		first[value] = seq
		return true
	}
	cas := map[string]act{}
	for _, a := range acts {
		if a.op.Kind == history.CAS && a.writes && !a.sure {
			cas[a.value] = a
		}
	}
	for _, a := range acts {
		if !a.sure || !a.reads || a.absent {
			continue
		}
		value := a.seen
		for note(value, a.ret) {
			c, unknown := cas[value]
			if !unknown {
				break
			}
			value = c.seen
		}
	}
	return first
}

// step applies an act to a register. ok is false if the act is impossible in that state. An act
// that is not sure is always possible: if it comes last, this is the same as if it never happened.
func (a *act) step(s register) (next register, ok bool) {
	if a.adds {
		return a.add(s)
	}
	match := s.present != a.absent && (a.absent || s.value == a.seen)
	switch {
	case a.reads && !match:
		return s, false
	case a.notSeen != "" && s.present && s.value == a.notSeen:
		return s, false
	case !a.writes:
		return s, true
	case a.openCAS() && !match:
		return s, true
	case a.deletes:
		return register{}, true
	}
	return register{present: true, value: a.value}, true
}

// add applies an incr. An absent key counts as 0. An incr without outcome changes nothing if the
// value is not a number.
func (a *act) add(s register) (next register, ok bool) {
	was, number := s.number()
	switch {
	case a.sure:
		return register{present: true, value: a.value}, number && a.value == sum(was, a.delta)
	case !number:
		return s, true
	}
	return register{present: true, value: sum(was, a.delta)}, true
}

func sum(was, delta int64) string { return strconv.FormatInt(was+delta, 10) }

// number returns the integer value of the key.
func (s register) number() (n int64, ok bool) {
	if !s.present {
		return 0, true
	}
	n, err := strconv.ParseInt(s.value, 10, 64)
	return n, err == nil
}

// register is the state of a key.
type register struct {
	present bool
	value   string
}
