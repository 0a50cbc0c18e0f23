// Package verdict defines what a checker returns. Package check adds the name and the claim of the
// checker, applies its floor, and converts the result to the public types of the same names.
package verdict

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Verdict is the decision of a checker.
type Verdict string

// The verdicts have the values and meanings of those in package check.
const (
	Pass    Verdict = "pass"
	Fail    Verdict = "fail"
	Unknown Verdict = "unknown"
	Invalid Verdict = "invalid"
)

// WorstFirst lists the verdicts in the order in which they decide a combined result.
var WorstFirst = []Verdict{Fail, Invalid, Unknown, Pass}

// Reason tells programs why a checker has reached its verdict.
type Reason string

// The reasons have the values and meanings of those in package check.
const (
	NoReads         Reason = "no-reads"
	UntestedSession Reason = "untested-session"
	NoLateRead      Reason = "no-late-read"
	ShortFaults     Reason = "short-faults"
)

// Compared has the numbers of operations that a checker has compared.
type Compared struct {
	Ops             int
	ConcurrentPairs int // of operations on one key that overlap, a write among them
	ReadsOfOthers   int // that returned another session's write
	ReadsInFault    int // answered, called during a fault or its heal

	// Reports do not include the following fields.
	Sessions int
	Reads    int  // that returned a value
	Repeats  int  // repeated requests with an answer
	Faulty   bool // the history has a fault, so reads during it are required
}

// Result is the result of one checker.
type Result struct {
	Verdict  Verdict
	Reason   Reason
	Compared Compared
	Sentence string  // what was found, for people
	Witness  []int64 // op ids that show it
	Stage    string  // which part of the checker decided
	Miss     *Miss   // nil unless the violation is a read that lacks one write

	Porcupine *Porcupine // nil except for linearizable
}

// Porcupine has the fields of the type in package check.
type Porcupine struct{ Keys, Checked, Refuted, TooLarge int }

// Miss has the IDs of a wrong read and of the write that it lacks.
type Miss struct{ Read, Write int64 }

// With returns the result with the numbers of compared operations.
func (res Result) With(c Compared) Result {
	res.Compared = c
	return res
}

// WithoutClock is the result of checkers that measure durations for a history without times.
var WithoutClock = Result{Verdict: Unknown, Sentence: "the history has no times to compare with a TTL or a bound; record t_ns on all lines"}

// MaxWitness limits the operations in a witness, so that a person can follow them.
const MaxWitness = 8

// Violation is the finding of a checker: a readable sentence and the operations that prove it.
type Violation struct {
	Sentence string
	Ops      []*history.Op
	miss     *Miss
}

// Missing notes that the violation is a read that lacks a write, and returns v.
func (v *Violation) Missing(write, read *history.Op) *Violation {
	v.miss = &Miss{Read: read.ID, Write: write.ID}
	return v
}

// Violationf returns a violation with a formatted sentence.
func Violationf(ops []*history.Op, format string, args ...any) *Violation {
	return &Violation{Sentence: fmt.Sprintf(format, args...), Ops: ops}
}

// distinct returns the operations in call order, without duplicates.
func (v *Violation) distinct() []*history.Op {
	ops := slices.Clone(v.Ops)
	slices.SortFunc(ops, func(a, b *history.Op) int { return cmp.Compare(a.Begin, b.Begin) })
	return slices.Compact(ops)
}

// Witness returns the ids of the operations in call order, at most MaxWitness: the first one and the
// last ones.
func (v *Violation) Witness() []int64 {
	ops := v.distinct()
	if over := len(ops) - MaxWitness; over > 0 {
		ops = slices.Delete(ops, 1, 1+over)
	}
	ids := make([]int64, 0, len(ops))
	for _, op := range ops {
		ids = append(ids, op.ID)
	}
	return ids
}

// Result returns the violation as a fail that was decided by stage.
func (v *Violation) Result(stage string) Result {
	return Result{Verdict: Fail, Stage: stage, Sentence: v.Text(), Witness: v.Witness(), Miss: v.miss}
}

// Text returns the sentence. If Witness omits operations, it adds a note.
func (v *Violation) Text() string {
	if n := len(v.distinct()); n > MaxWitness {
		return fmt.Sprintf("%s (of %d operations the first and the last %d are named)", v.Sentence, n, MaxWitness-1)
	}
	return v.Sentence
}

// SeenBy adds the operation that returned the view, and a description of it, to a violation.
func (v *Violation) SeenBy(op *history.Op, who string) *Violation {
	if v == nil {
		return nil
	}
	ops := slices.DeleteFunc(slices.Clone(v.Ops), func(op *history.Op) bool { return op == nil })
	return &Violation{Sentence: who + " " + v.Sentence, Ops: append(ops, op)}
}

// Proof is the result of an attempt to prove an order from revisions. Either the order is
// proved, or Wrong shows why the revisions do not explain the history. If both are unset, the
// history does not have enough revisions.
type Proof struct {
	Proved bool
	Wrong  *Violation
}
