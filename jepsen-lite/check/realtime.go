package check

import (
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// orderFree has the checkers that need no order of the operations of different sessions.
var orderFree = []string{
	"outcomes", "versions", "sequential", "causal", "causal-convergence", "read-your-writes", "monotonic-reads", "monotonic-writes",
	"writes-follow-reads", "serializable", "snapshot-isolation", "read-committed", "levels", "raft", "rights",
	"strong-session-serializable", "strong-session-snapshot-isolation",
}

// weakerClaims has what can be checked instead of a claim if only sessions are ordered.
var weakerClaims = map[string]string{"linearizable": "sequential", "strict-serializable": "serializable"}

// WithoutRealTime returns the result of a checker that needs the order of all operations, for a history
// that orders only those of each session.
func WithoutRealTime(name string) Result {
	res := Result{Name: name, Verdict: Unknown, Sentence: "the history orders only the operations of each session; record the order of all requests and answers"}
	if weaker := weakerClaims[name]; weaker != "" {
		res.Sentence += fmt.Sprintf(", or use --claim %s, which needs no more", weaker)
	}
	return res
}

// withoutClock is the result of checkers that measure durations for a history without times.
var withoutClock = Result{Verdict: Unknown, Sentence: "the history has no times to compare with a TTL or a bound; record t_ns on all lines"}

// timeless reports whether all events have the same time.
func timeless(h *history.History) bool {
	for i := range h.NumEvents() {
		if h.Position(i).T != h.Position(0).T {
			return false
		}
	}
	return true
}

// realTime reports whether the history orders the operations of different sessions.
func (r *record) realTime() bool { return r.h.Order != history.SessionOrder }

// until returns the seq before which an operation of another session must have been called to have an
// effect on what op saw.
func (r *record) until(op *history.Op) int64 {
	if !r.realTime() {
		return history.Open
	}
	return op.End
}

// effectUntil returns the seq until which a write may take effect, compared with other sessions.
func (r *record) effectUntil(op *history.Op) int64 {
	if !r.realTime() {
		return history.Open
	}
	return ends(op)
}

// initial reports whether the operation is the write of a value that a key had at the beginning.
func initial(op *history.Op) bool { return op.Begin < 0 }

// withoutTimes removes the times from a sentence about a history that has none.
func withoutTimes(sentence string) string { return strings.ReplaceAll(sentence, " at "+at(0), "") }
