package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/isolation"
)

// violation is the finding of a checker: a readable sentence and the operations that prove it.
type violation struct {
	sentence string
	ops      []*history.Op
}

func violationf(ops []*history.Op, format string, args ...any) *violation {
	return &violation{sentence: fmt.Sprintf(format, args...), ops: ops}
}

// distinct returns the operations in call order, without duplicates.
func (v *violation) distinct() []*history.Op {
	ops := slices.Clone(v.ops)
	slices.SortFunc(ops, func(a, b *history.Op) int { return cmp.Compare(a.Begin, b.Begin) })
	return slices.Compact(ops)
}

// ids returns the ids of the operations in call order, at most maxWitness: the first one and the
// last ones.
func (v *violation) ids() []int64 {
	ops := v.distinct()
	if over := len(ops) - maxWitness; over > 0 {
		ops = slices.Delete(ops, 1, 1+over)
	}
	ids := make([]int64, 0, len(ops))
	for _, op := range ops {
		ids = append(ids, op.ID)
	}
	return ids
}

func (v *violation) result(stage string) Result {
	return Result{Verdict: Fail, Stage: stage, Sentence: v.text(), Witness: v.ids()}
}

// text returns the sentence. If ids omits operations, it adds a note.
func (v *violation) text() string {
	if n := len(v.distinct()); n > maxWitness {
		return fmt.Sprintf("%s (of %d operations the first and the last %d are named)", v.sentence, n, maxWitness-1)
	}
	return v.sentence
}

func show(s string) string { return isolation.Show(s) }

func showAll(values []string) string {
	if len(values) == 0 {
		return "nothing"
	}
	out := make([]string, 0, len(values))
	for _, v := range values {
		out = append(out, show(v))
	}
	return strings.Join(out, ", ")
}

// at formats a time since the start of the run.
func at(t time.Duration) string { return fmt.Sprintf("%.3f s", t.Seconds()) }

// before formats how much earlier something happened.
func before(d time.Duration) string {
	switch {
	case d <= 0:
		return "before"
	case d < time.Millisecond:
		return fmt.Sprintf("%d µs before", d.Microseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%d ms before", d.Milliseconds())
	default:
		return fmt.Sprintf("%.1f s before", d.Seconds())
	}
}

// describeRead describes a read and its result.
func describeRead(op *history.Op) string {
	seen, _ := op.Seen()
	if op.Kind == history.CAS && op.OK() {
		return fmt.Sprintf("cas of %s at %s found %s", key(op), at(op.Start), show(op.Expect))
	}
	verb := "returned"
	if op.Kind == history.CAS {
		verb = "saw"
	}
	return fmt.Sprintf("%s of %s at %s %s %s", op.Kind, key(op), at(op.Start), verb, showAll(seen))
}

// describeRead describes an act and what it read of its key.
func (a *act) describeRead() string {
	if a.op.Kind == history.CAS && a.op.Unclear() {
		return fmt.Sprintf("cas of %s at %s has no outcome, but its value was read, so it found %s", a.name(), at(a.op.Start), show(a.seen))
	}
	if a.op.Kind != history.Scan && a.op.Kind != history.Txn && !a.adds {
		return describeRead(a.op)
	}
	what := show(a.seen)
	if a.absent {
		what = "nothing"
	}
	return fmt.Sprintf("%s at %s read %s of %s", a.op.Kind, at(a.op.Start), what, a.name())
}

// describeWrite describes a write by its value or its operation.
func describeWrite(op *history.Op) string {
	switch op.Kind {
	case history.Delete:
		return "delete " + show(op.Call.Value)
	case history.Txn, history.Incr:
		return fmt.Sprintf("the %s of operation %d", op.Kind, op.ID)
	}
	return show(op.Call.Value)
}
