package check

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/isolation"
)

// serializable returns a check of all operations of the keyspaces that hold lists. An operation that it
// cannot interpret prevents a pass. If that operation may have written, it also prevents a failure,
// because it may explain the anomaly.
func serializable(level isolation.Level) judge {
	return func(s *suite) verdict.Result {
		var txns []isolation.Transaction
		var unjudged *verdict.Result
		for _, op := range listOps(s.r) {
			t, err := transaction(op)
			if err == nil {
				txns = append(txns, t)
				continue
			}
			res := verdict.Result{Verdict: verdict.Invalid, Witness: []int64{op.ID}, Sentence: fmt.Sprintf("operation %d on the lists of %s %v", op.ID, show.Text(op.Keyspace), err)}
			if op.Write() {
				return res
			}
			unjudged = cmp.Or(unjudged, &res)
		}
		res := checkIsolation(txns, level, s.timeout)
		if res.Verdict == verdict.Pass && unjudged != nil {
			res.Verdict, res.Witness, res.Sentence = verdict.Invalid, unjudged.Witness, unjudged.Sentence
		}
		return res
	}
}

// listOps returns the operations of the keyspaces that hold lists. It leaves out those that have neither
// an effect nor a result, except for transactions, whose aborted appends may have been read.
func listOps(r *record.Record) (ops []*history.Op) {
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		if !r.Lists[op.Keyspace] {
			continue
		}
		if _, answered := op.Seen(); answered || op.Kind == history.Txn || op.OK() || op.Write() && !op.Failed() {
			ops = append(ops, op)
		}
	}
	return ops
}

// transaction converts a txn of gets and appends, or a strong get. It returns the error of listSteps for any
// other operation.
func transaction(op *history.Op) (isolation.Transaction, error) {
	t := isolation.Transaction{ID: op.ID, Begin: op.Begin, End: op.End, Outcome: op.Outcome, Session: transactionSession(op)}
	steps, answers, err := listSteps(op)
	for i, s := range steps {
		step := isolation.Operation{Key: op.Keyspace + "/" + s.Key}
		switch {
		case s.Kind == history.Append:
			step.Kind, step.Value = isolation.Append, s.Value
		case op.OK():
			step.Seen = strings.Fields(answers[i].Value)
		default:
			continue
		}
		t.Ops = append(t.Ops, step)
	}
	return t, err
}

// listSteps returns the steps of an operation on lists and their results. If the operation cannot be
// checked, the error continues a sentence whose subject is the operation.
func listSteps(op *history.Op) (steps []history.Step, answers []history.StepSeen, err error) {
	steps, answers = op.Then, op.Steps
	switch {
	case op.Kind == history.Get && !record.Strong(op):
		return nil, nil, fmt.Errorf("is a get at the level %s, which promises no isolation", show.Text(record.Level(op)))
	case op.Kind == history.Get:
		steps, answers = []history.Step{{Kind: history.Get, Key: op.Key}}, nil
		if op.Found != nil && len(op.Values) == 0 {
			answers = []history.StepSeen{{Found: *op.Found, Value: op.Answer.Value}}
		}
	case op.Kind != history.Txn:
		return nil, nil, fmt.Errorf("is a %s, and only transactions of gets and appends can be checked", show.Text(string(op.Kind)))
	}
	if !op.OK() && (!op.Write() || op.Failed()) {
		return steps, nil, nil // it has neither an effect nor a result
	}
	if op.Kind == history.Txn && (len(op.If) > 0 || len(op.Else) > 0 || op.OK() && op.Held != nil && !*op.Held) {
		return nil, nil, errors.New("is conditional, and only transactions without conditions can be checked")
	}
	for _, s := range steps {
		switch {
		case s.Kind == history.Append && !isElement(s.Value):
			return nil, nil, fmt.Errorf("appends %s, but an element must be one word", show.Text(s.Value))
		case s.Kind != history.Append && s.Kind != history.Get:
			return nil, nil, fmt.Errorf("has the step %s, and only gets and appends can be checked", show.Text(string(s.Kind)))
		case s.Kind == history.Get && op.OK() && len(answers) != len(steps):
			return nil, nil, fmt.Errorf("has results for %d of %d steps", len(answers), len(steps))
		}
	}
	return steps, answers, nil
}

// isElement reports whether a value stays one element when a list is split at its spaces.
func isElement(value string) bool {
	return value != "" && !strings.ContainsFunc(value, unicode.IsSpace)
}

// transactionSession returns the session of an operation, or else a name for its process. A call that its
// client has ordered only by key has no session.
func transactionSession(op *history.Op) string {
	if op.Session != "" || op.Unordered || op.Volatile {
		return op.Session
	}
	return "process " + strconv.Itoa(op.Process)
}

// IsolationWithin returns the result of checking transactions for an isolation level. The verdict is Pass
// only if an order of them was found and replayed, and Unknown if the search for it has not ended within the
// timeout. A timeout of 0 means 10 seconds.
func IsolationWithin(txns []isolation.Transaction, level isolation.Level, timeout time.Duration) Result {
	claim := "an order of all transactions explains what they read, as " + level.String() + " demands"
	return publish(level.String(), claim, checkIsolation(txns, level, timeout))
}

func checkIsolation(txns []isolation.Transaction, level isolation.Level, timeout time.Duration) (out verdict.Result) {
	found, err := isolation.CheckWithin(txns, level, timeout)
	out.Compared = verdict.Compared{Ops: len(txns), ReadsOfOthers: found.Reads}
	var repeated *isolation.RepeatedError
	var undecided *isolation.UndecidedError
	switch {
	case errors.As(err, &undecided):
		out.Verdict, out.Sentence = verdict.Unknown, err.Error()
	case errors.As(err, &repeated):
		out.Verdict, out.Sentence, out.Witness = verdict.Invalid, err.Error(), repeated.IDs[:]
	case err != nil:
		out.Verdict, out.Sentence = verdict.Invalid, err.Error()
	case found.Anomaly != nil:
		out.Verdict, out.Sentence, out.Witness = verdict.Fail, found.Anomaly.Name+": "+found.Anomaly.Sentence, found.Anomaly.Transactions
	case found.Reads == 0 || found.Writes == 0:
		out.Verdict, out.Reason = verdict.Invalid, verdict.NoReads
		out.Sentence = nothingCompared + ": no transaction has read what another one wrote"
	default:
		out.Verdict, out.Sentence = verdict.Pass, fmt.Sprintf("one order of the transactions explains their %s and %s", show.Count(found.Reads, "read"), show.Count(found.Writes, "write"))
	}
	return out
}
