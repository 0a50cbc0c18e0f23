package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// ExactlyOnce checks repeated requests and counters. A repeated request must get the same revision
// and value as before. The sums of a counter must follow the order of the revisions. The difference
// between two sums must be explained by the increments in between, including those without outcome.
// The same holds for the value on the replicas at the end.
func ExactlyOnce(r *record.Record) verdict.Result {
	var c verdict.Compared
	if v := answeredTwice(r, &c); v != nil {
		return v.Result("requests").With(c)
	}
	counters := 0
	for _, k := range r.ActKeys {
		if !slices.ContainsFunc(r.Acts[k], func(a record.Act) bool { return a.Adds }) {
			continue
		}
		counters++
		if v := checkCounter(r, k, &c, r.History.Replicas); v != nil {
			return v.Result("counters").With(c)
		}
	}
	return verdict.Result{
		Verdict: verdict.Pass, Compared: c, Stage: "requests and counters",
		Sentence: fmt.Sprintf("no write was applied twice (%s, %s)", show.Count(c.Repeats, "retried request"), show.Count(counters, "counter")),
	}
}

// answeredTwice compares the answers to each request that was sent more than once.
func answeredTwice(r *record.Record, c *verdict.Compared) *verdict.Violation {
	first := map[record.RequestID]*history.Op{}
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		if op.Request == "" || op.Mode != "cp" || !op.OK() && !record.Conflicted(op) {
			continue
		}
		name := record.RequestID{Keyspace: op.Keyspace, Request: op.Request}
		if old := first[name]; old != nil {
			c.Ops++
			c.Repeats++
			if a, b := comparableAnswer(old), comparableAnswer(op); a != b {
				return verdict.Violationf([]*history.Op{old, op}, "request %s (%s of %s) was sent twice, and returned %s and %s", show.Text(op.Request), op.Kind, record.KeyOf(op), a, b)
			}
			continue
		}
		first[name] = op
	}
	return nil
}

// comparableAnswer returns the part of an answer that must be the same for a repeated request.
func comparableAnswer(op *history.Op) string {
	if record.Conflicted(op) {
		return fmt.Sprintf("Conflict at revision %d", record.Revision(op))
	}
	return fmt.Sprintf("revision %d, value %s", record.Revision(op), show.Text(op.Answer.Value))
}

// checkCounter checks the sums of a key that is only incremented, and its value on the replicas at
// the end.
func checkCounter(r *record.Record, k record.Ref, c *verdict.Compared, replicas []history.Replica) *verdict.Violation {
	var sums, open []record.Act
	for _, a := range r.Acts[k] {
		switch {
		case a.Writes && !a.Adds:
			return nil // a key that is also written otherwise is not a counter
		case a.Adds && a.Sure:
			sums = append(sums, a)
		case a.Adds:
			open = append(open, a)
		}
	}
	c.Ops += len(sums)
	if slices.ContainsFunc(sums, func(a record.Act) bool { return a.Rev == 0 }) {
		return nil
	}
	slices.SortFunc(sums, func(a, b record.Act) int { return cmp.Compare(a.Rev, b.Rev) })
	h := openIncrs{open: open, sums: sumsOf(open)}
	var was int64
	var before *record.Act
	for i := range sums {
		a := &sums[i]
		now, _ := strconv.ParseInt(a.Value, 10, 64)
		if v := h.checkGap(k, before, a, now-a.Delta-was); v != nil {
			return v
		}
		was, before = now, a
	}
	return h.checkReplicas(k, replicas, before, was)
}

// openIncrs has the increments without outcome, and the sum of them that the gaps so far have used.
type openIncrs struct {
	open []record.Act   // sorted by call
	sums []possibleSums // sums[i] is for the first i of them
	used int64
}

// possibleSums is the set of sums that some increments without outcome can have added, where each
// may have happened or not.
type possibleSums struct {
	least, most int64
	exactly     map[int64]bool // nil if there are too many; then all numbers from least to most count
}

const maxSums = 1000

func sumsOf(open []record.Act) []possibleSums {
	last := possibleSums{exactly: map[int64]bool{0: true}}
	all := []possibleSums{last}
	for _, a := range open {
		next := possibleSums{least: last.least + min(0, a.Delta), most: last.most + max(0, a.Delta)}
		if last.exactly != nil && len(last.exactly) < maxSums {
			next.exactly = maps.Clone(last.exactly)
			for n := range last.exactly {
				next.exactly[n+a.Delta] = true
			}
		}
		all, last = append(all, next), next
	}
	return all
}

func (m possibleSums) has(n int64) bool {
	return m.exactly[n] || m.exactly == nil && m.least <= n && n <= m.most
}

// checkGap checks the part of a sum that acknowledged increments do not explain. Some of the
// increments without outcome that were called so far must add up to it, and some of them must add
// up to all gaps so far.
func (h *openIncrs) checkGap(k record.Ref, before, a *record.Act, missing int64) *verdict.Violation {
	h.used += missing
	can := h.sumsBefore(a.Return)
	if can.has(missing) && can.has(h.used) {
		return nil
	}
	ops := []*history.Op{a.Op}
	prior := "nothing"
	if before != nil {
		ops, prior = append(ops, before.Op), fmt.Sprintf("%s (revision %d)", before.Value, before.Rev)
	}
	return verdict.Violationf(ops, "incr of %s by %d at %s returned %s (revision %d) after %s: the acknowledged incrs leave a difference of %d, %d in all, and no subset of the incrs with an unknown outcome adds up to it (%d to %d)",
		k, a.Delta, show.Time(a.Op.Start), a.Value, a.Rev, prior, missing, h.used, can.least, can.most)
}

// sumsBefore returns the possible sums of the increments that were called before a seq.
func (h *openIncrs) sumsBefore(end int64) possibleSums {
	n, _ := slices.BinarySearchFunc(h.open, end, func(a record.Act, end int64) int { return cmp.Compare(a.Call, end) })
	return h.sums[n]
}

// checkReplicas checks the value on the replicas at the end.
func (h *openIncrs) checkReplicas(k record.Ref, replicas []history.Replica, last *record.Act, was int64) *verdict.Violation {
	for rep, values := range record.Holders(replicas, k) {
		now, err := strconv.ParseInt(values[0], 10, 64)
		can := h.sumsBefore(history.Open)
		if err != nil || !can.has(h.used+now-was) {
			var ops []*history.Op
			if last != nil {
				ops = append(ops, last.Op)
			}
			return verdict.Violationf(ops, "after the heal %s holds %s for the counter %s; the last acknowledged sum was %d, and no subset of the incrs with an unknown outcome adds up to the difference (%d to %d)",
				show.Text(rep.Node), show.Text(values[0]), k, was, can.least-h.used, can.most-h.used)
		}
	}
	return nil
}
