package record

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Act is the effect of one operation on one register, which holds a value or is absent. An act can
// both read and write. For example, a successful cas has read the value that it expected. A delete
// writes absence.
type Act struct {
	Op           *history.Op
	on           string // the key, if the operation has several
	Call, Return int64  // Return is history.Open while the operation may still take effect

	Reads   bool
	Absent  bool   // it found the key absent
	Seen    string // otherwise the value that it read
	NotSeen string // for a failed cas, the expected value, which it cannot have found

	Writes  bool
	Deletes bool
	Value   string
	Adds    bool // an incr: it has read Value less Delta
	Delta   int64

	Sure bool   // it certainly took effect
	Rev  uint64 // the revision in its answer, or 0
}

// Ref returns the key of the act.
func (a *Act) Ref() Ref {
	if a.on != "" {
		return Ref{a.Op.Keyspace, a.on}
	}
	return KeyOf(a.Op)
}

// StrongActs converts the operations on one cp key that must be linearizable into acts.
func StrongActs(ops []*history.Op) []Act { return ActsIf(Strong, ops) }

// ActsIf converts the selected operations on one cp key into acts. It omits operations without any
// effect or result: reads without an answer and failed writes.
func ActsIf(judged func(*history.Op) bool, ops []*history.Op) []Act {
	acts := make([]Act, 0, len(ops))
	for _, op := range ops {
		if !judged(op) {
			continue
		}
		a := Act{Op: op, Call: op.Begin, Return: op.End, Sure: true, Rev: Revision(op)}
		seen, answered := op.Seen()
		switch {
		case answered:
			a.Reads, a.Absent = true, len(seen) == 0
			if !a.Absent {
				a.Seen = seen[0]
			}
			if op.Kind == history.CAS {
				a.NotSeen = op.Expect
			}
		case op.Kind == history.CAS && op.Failed() && op.Code == store.Conflict:
			a.NotSeen, a.Rev = op.Expect, 0 // the answer does not tell what was there instead
		case !op.Write() || op.Failed():
			continue
		default:
			a.Writes, a.Deletes, a.Value = true, op.Kind == history.Delete, op.Call.Value
			a.Sure = op.Outcome == store.OK
			if op.Kind == history.CAS {
				a.Reads, a.Seen = a.Sure, op.Expect
			}
			if !a.Sure {
				a.Return, a.Rev = history.Open, 0
			}
		}
		acts = append(acts, a)
	}
	return acts
}

// Step applies an act to a register. ok is false if the act is impossible in that state.
// A write with an unknown outcome is always possible: if it comes last, that is the same
// as if it had never happened.
func (a *Act) Step(s Register) (next Register, ok bool) {
	switch {
	case a.Adds: // an increment
		return a.add(s)
	case a.Reads && !a.saw(s), a.casWouldSucceed(s):
		return s, false // the response contradicts the state
	case !a.Writes, a.conditionFails(s):
		return s, true
	case a.Deletes:
		return Register{}, true
	}
	return Register{Present: true, Value: a.Value}, true
}

// saw reports whether s is the state that the act has read or expected.
func (a *Act) saw(s Register) bool { return s.Present != a.Absent && (a.Absent || s.Value == a.Seen) }

// casWouldSucceed reports whether the act is a failed cas, although s has the value that it expected.
func (a *Act) casWouldSucceed(s Register) bool {
	return a.NotSeen != "" && s.Present && s.Value == a.NotSeen
}

// conditionFails reports whether the act is a write that changes nothing in the state s.
func (a *Act) conditionFails(s Register) bool { return (a.OpenCAS() && !a.saw(s)) || a.Spares(s.Value) }

// add applies an incr. An absent key counts as 0. An incr without outcome changes nothing if the
// value is not a number.
func (a *Act) add(s Register) (next Register, ok bool) {
	was, number := s.Number()
	switch {
	case a.Sure:
		return Register{Present: true, Value: a.Value}, number && a.Value == Sum(was, a.Delta)
	case !number:
		return s, true
	}
	return Register{Present: true, Value: Sum(was, a.Delta)}, true
}

// OpenCAS reports whether the act is a cas without outcome.
func (a *Act) OpenCAS() bool { return !a.Sure && a.Op.Kind == history.CAS }

// HasContext reports whether the act is a delete that removes only the values in its context.
func (a *Act) HasContext() bool { return a.Deletes && a.Op.Covers != nil }

// Spares reports whether the act is a delete whose context does not cover the value.
func (a *Act) Spares(value string) bool {
	return a.HasContext() && !slices.Contains(a.Op.Covers, value)
}

// Sum returns the value of a counter after an incr.
func Sum(was, delta int64) string { return strconv.FormatInt(was+delta, 10) }

// Register is the state of a key.
type Register struct {
	Present bool
	Value   string
}

// Number returns the integer value of the key.
func (s Register) Number() (n int64, ok bool) {
	if !s.Present {
		return 0, true
	}
	n, err := strconv.ParseInt(s.Value, 10, 64)
	return n, err == nil
}

// Describe describes the act without its key and time.
func (a *Act) Describe() string {
	switch {
	case a.NotSeen != "" && !a.Reads:
		return "cas that did not find " + show.Text(a.NotSeen)
	case a.Adds && a.Sure:
		return fmt.Sprintf("incr by %d to %s", a.Delta, show.Text(a.Value))
	case a.Adds:
		return fmt.Sprintf("incr by %d", a.Delta)
	case a.Writes && a.Reads && a.Absent:
		return "create " + show.Text(a.Value)
	case a.Writes && a.Reads:
		return fmt.Sprintf("cas from %s to %s", show.Text(a.Seen), show.Text(a.Value))
	case a.Deletes:
		return "delete"
	case a.Writes:
		return "put " + show.Text(a.Value)
	case a.Absent:
		return fmt.Sprintf("%s → nothing", a.Op.Kind)
	}
	return fmt.Sprintf("%s → %s", a.Op.Kind, show.Text(a.Seen))
}

// DescribeRead describes an act and what it read of its key.
func (a *Act) DescribeRead() string {
	if a.Op.Kind == history.CAS && a.Op.Unclear() {
		return fmt.Sprintf("cas of %s at %s has an unknown outcome, but its value was read, so it found %s", a.Ref(), show.Time(a.Op.Start), show.Text(a.Seen))
	}
	if a.Op.Kind != history.Scan && a.Op.Kind != history.Txn && !a.Adds {
		return show.Read(a.Op)
	}
	what := show.Text(a.Seen)
	if a.Absent {
		what = "nothing"
	}
	return fmt.Sprintf("%s at %s read %s of %s", a.Op.Kind, show.Time(a.Op.Start), what, a.Ref())
}
