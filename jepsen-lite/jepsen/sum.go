package jepsen

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/isolation"
	"github.com/dialkv/dialkv/store"
)

// checkSet checks the last reads: they must have every member whose add was acknowledged, and no
// member that was not added.
func (h *History) checkSet(o Options) check.Result {
	if o.Claim == linearizable {
		return h.checkSetOrder()
	}
	if res, ok := h.unmarked(o); ok {
		return res
	}
	out := check.Result{Verdict: check.Pass, Claim: "the last reads have every acknowledged member, and no other"}
	added := map[string]*operation{}
	for i := range h.ops {
		if op := &h.ops[i]; op.f != ":read" {
			added[op.key+" "+op.value.value()] = op
		}
	}
	for _, r := range h.lastReads() {
		out.Compared.Ops++
		has := map[string]bool{}
		for _, member := range r.result.items() {
			id := r.key + " " + member.value()
			has[id] = true
			out.Compared.ReadsOfOthers++
			if added[id] == nil {
				return failed(out, []int64{r.id}, "operation %d read %s, which nobody added", r.id, member.value())
			}
		}
		for id, op := range added {
			if op.outcome == store.OK && op.key == r.key && !has[id] {
				return failed(out, []int64{op.id, r.id}, "%s was added by operation %d, and is missing in the read of operation %d", op.value.value(), op.id, r.id)
			}
		}
	}
	out.Sentence = fmt.Sprintf("%d adds are complete in %d last reads", len(added), out.Compared.Ops)
	return out
}

// checkSetOrder checks that an order of all adds and reads exists. Each is a transaction with one
// operation.
func (h *History) checkSetOrder() check.Result {
	txns := make([]isolation.Transaction, 0, len(h.ops))
	for i := range h.ops {
		op := &h.ops[i]
		one := isolation.Operation{Kind: isolation.Add, Key: op.key, Value: op.value.value()}
		if op.f == ":read" {
			one = isolation.Operation{Key: op.key}
			for _, item := range op.result.items() {
				one.Seen = append(one.Seen, item.value())
			}
		}
		txns = append(txns, isolation.Transaction{ID: op.id, Begin: op.call, End: op.ret, Outcome: op.outcome, Ops: []isolation.Operation{one}})
	}
	return check.Isolation(txns, isolation.StrictSerializable)
}

// checkCounter checks that the last reads return a sum of all acknowledged adds and some of those
// without a known outcome.
func (h *History) checkCounter(o Options) check.Result {
	if o.Claim == linearizable {
		return searched(counter{})(h, o)
	}
	if res, ok := h.unmarked(o); ok {
		return res
	}
	out := check.Result{Verdict: check.Pass, Claim: "the last reads return the sum of the acknowledged adds"}
	for _, r := range h.lastReads() {
		least, most := int64(0), int64(0)
		for i := range h.ops {
			op := &h.ops[i]
			n, err := strconv.ParseInt(op.value.text, 10, 64)
			if op.f != ":add" || op.key != r.key || err != nil || op.outcome == store.Failed {
				continue
			}
			if op.outcome == store.OK || n < 0 {
				least += n
			}
			if op.outcome == store.OK || n > 0 {
				most += n
			}
		}
		out.Compared.Ops++
		out.Compared.ReadsOfOthers++
		sum, err := strconv.ParseInt(r.result.text, 10, 64)
		if err != nil || sum < least || sum > most {
			return failed(out, []int64{r.id}, "operation %d read %s, and the sum of all adds is between %d and %d", r.id, r.result.value(), least, most)
		}
	}
	out.Sentence = fmt.Sprintf("%d last reads returned the sum", out.Compared.Ops)
	return out
}

func failed(r check.Result, witness []int64, format string, args ...any) check.Result {
	r.Verdict, r.Witness, r.Sentence = check.Fail, witness, fmt.Sprintf(format, args...)
	return r
}

// unmarked returns a result if the last reads are not known: only the operations of each process are
// ordered, and no read has the mark :final?.
func (h *History) unmarked(o Options) (res check.Result, ok bool) {
	if o.Order != history.SessionOrder || slices.ContainsFunc(h.ops, func(op operation) bool { return op.final }) {
		return check.Result{}, false
	}
	return check.Result{Verdict: check.Unknown, Sentence: "the history does not say which reads came last; mark them with :final? true"}, true
}

// lastReads returns the reads with the mark :final?, or else the last one of each object that began
// after the last change had ended.
func (h *History) lastReads() (reads []*operation) {
	last, changed := map[string]*operation{}, map[string]int64{}
	for i := range h.ops {
		op := &h.ops[i]
		switch {
		case op.f != ":read":
			if op.outcome == store.OK {
				changed[op.key] = max(changed[op.key], op.ret)
			}
		case op.outcome != store.OK:
		case op.final:
			reads = append(reads, op)
		default:
			last[op.key] = op
		}
	}
	if len(reads) > 0 {
		return reads
	}
	for key, op := range last {
		if op.call > changed[key] {
			reads = append(reads, op)
		}
	}
	return reads
}

// counter is a number to which is added.
type counter struct{}

func (counter) initial(Options) string { return "0" }

func (counter) steps(op *operation, _ *History, _ Options) []step {
	s := step{operation: op, object: op.key, f: op.f, open: op.outcome == store.Unclear}
	switch {
	case op.f == ":read" && op.outcome == store.OK:
		s.seen = op.result.value()
	case op.f == ":read", op.outcome == store.Failed:
		return nil
	default:
		s.args = []string{op.value.value()}
	}
	return []step{s}
}

func (counter) next(state string, s *step) (string, bool) {
	if s.f == ":read" {
		return state, s.seen == state
	}
	was, _ := strconv.ParseInt(state, 10, 64)
	n, err := strconv.ParseInt(s.args[0], 10, 64)
	return strconv.FormatInt(was+n, 10), err == nil
}
