package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/audit"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/causal"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/epoch"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/linear"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/isolation"
	"github.com/dialkv/dialkv/store"
)

// This file finds the operations that the checkers of a report have not judged.

// coverage knows which operations the checkers of a report have judged. It leaves out the checkers that
// do not compare an answer with the order of the writes, such as outcomes, versions, levels and raft.
type coverage struct {
	r   *record.Record
	ran map[string]bool // by name

	isolation  bool                // the checker of an isolation level ran
	sequential map[string]bool     // the keyspaces that sequential has judged
	expiring   map[record.Ref]bool // the keys that ttl has judged
	observed   map[string]bool     // the keyspaces with an answer or a dump that was judged
	raised     map[int64]bool      // the operations that a claim of Options.AllReads has judged
}

func newCoverage(r *record.Record, results []Result, raised map[int64]bool) *coverage {
	c := &coverage{r: r, raised: raised, ran: map[string]bool{}, expiring: map[record.Ref]bool{}, observed: map[string]bool{}}
	for _, res := range results {
		if !r.RealTime() && !slices.Contains(orderFree, res.Name) {
			continue
		}
		_, isLevel := isolation.ParseLevel(res.Name)
		c.ran[res.Name], c.isolation = true, c.isolation || isLevel
	}
	if c.ran["sequential"] {
		c.sequential = linear.SequentialSpaces(r)
	}
	for _, op := range r.Ops {
		if op.TTL > 0 && c.ran["ttl"] {
			c.expiring[record.KeyOf(op)] = true
		}
	}
	for _, op := range r.Ops {
		if !c.observed[op.Keyspace] && !op.Write() && informs(op) && c.judgedRead(op) {
			c.observed[op.Keyspace] = true
		}
	}
	if c.ran["durability"] || c.ran["resurrection"] || c.ran["siblings"] {
		for _, rep := range r.History.Replicas {
			c.observed[rep.Keyspace] = true
		}
	}
	return c
}

// informs reports whether an operation can tell anything about the data. A read without an answer cannot,
// and neither can a write that was refused without a look at its key.
func informs(op *history.Op) bool {
	return op.OK() || op.Code == store.Conflict || op.Write() && op.Unclear() || len(op.Changes) > 0
}

// judged reports whether a checker has judged an operation for which there is a model.
func (c *coverage) judged(op *history.Op) bool {
	switch {
	case op.Kind == history.Txn && c.r.Lists[op.Keyspace]:
		return c.isolation
	case audit.IsTimedLock(op):
		return c.ran["exclusion"]
	case op.Kind == history.Lock && op.OK():
		return c.ran["lock"]
	case op.Kind == history.Lock || op.Kind == history.Unlock:
		return c.ran["lock"] || c.ran["exclusion"]
	case c.r.Repeated[op]:
		return c.ran["exactly-once"]
	case !op.Write():
		return c.judgedRead(op)
	case record.IsTyped(op):
		return c.ran[op.Conflict]
	}
	return c.observed[op.Keyspace] || c.linearized(op) || op.Lock != "" && c.ran["lock"] ||
		op.Kind == history.Incr && c.ran["exactly-once"] || op.Kind == history.Txn && c.ran["bank"]
}

func (c *coverage) linearized(op *history.Op) bool {
	return c.ran["linearizable"] && record.Strong(op) && !c.r.Opaque(record.KeyOf(op))
}

func (c *coverage) judgedRead(op *history.Op) bool {
	switch {
	case c.raised[op.ID]:
		return true
	case op.Kind == history.Hold:
		return c.ran["restore"]
	case op.Kind == history.Watch:
		return c.ran["watch"] && watchHasOrder(op)
	case record.ReadsRange(op):
		return c.ran["scan"] && (op.Mode == "cp" || len(op.Vectors) > 0) || c.linearized(op)
	case record.IsTyped(op):
		return c.ran[op.Conflict]
	}
	return c.linearized(op) || c.sequential[op.Keyspace] && record.Sequenced(op) || c.expiring[record.KeyOf(op)] ||
		c.ran["staleness"] && causal.MustShow(op) != nil || c.judgedInSession(op)
}

func (c *coverage) judgedInSession(op *history.Op) bool {
	if !c.r.InSession(op) || !c.r.InCausalOrder(op) {
		return false
	}
	causal := c.ran["causal"] || c.ran["monotonic-writes"] || c.ran["writes-follow-reads"] || c.ran["causal-convergence"] && c.r.LWW[op.Keyspace]
	return causal && record.AtLeastCausal(op) || c.ran["read-your-writes"] && record.OwnWrites(op) || c.ran["monotonic-reads"] && record.OwnReads(op)
}

// kindsOfPolicy has the kinds of operations, besides get, delete, scan and watch, that the checkers know
// for each conflict policy of ap.
var kindsOfPolicy = map[string][]history.Kind{
	"lww":      {history.Put, history.CAS, history.Count, history.DeletePrefix},
	"siblings": {history.Put, history.CAS, history.Count, history.DeletePrefix},
	"counter":  {history.Incr},
	"set":      {history.Add, history.Remove},
	"map":      {history.Put, history.Remove},
}

// withoutModel names the operation if no checker can judge it, and returns "" otherwise.
func withoutModel(r *record.Record, op *history.Op) string {
	if op.Mode == "ap" {
		return withoutModelOnAP(op)
	}
	switch {
	case op.Kind == history.Add || op.Kind == history.Remove:
		return fmt.Sprintf("%s on cp", op.Kind)
	case op.Kind == history.Get && len(op.Values) > 1:
		return "get on cp that returns several values"
	case op.Kind != history.Txn:
		return ""
	case r.Lists[op.Keyspace]:
		if _, _, err := listSteps(op); err != nil {
			return "txn on lists that " + err.Error()
		}
		return ""
	case slices.ContainsFunc(op.Else, func(s history.Step) bool { return s.Kind == history.Append }):
		return "txn that appends in its else"
	}
	if _, _, answered := op.Branch(); op.OK() && !answered {
		return "txn whose response lacks held or does not match its steps"
	}
	return ""
}

func withoutModelOnAP(op *history.Op) string {
	policy := cmp.Or(op.Conflict, "lww")
	kinds, known := kindsOfPolicy[policy]
	if !known {
		return "conflict policy " + show.Text(policy)
	}
	if _, err := store.ParseW(op.W); err != nil && op.W != store.WDefault.String() {
		return "w " + show.Text(op.W)
	}
	switch op.Kind {
	case history.Get, history.Delete, history.Scan, history.Watch:
		return ""
	}
	if slices.Contains(kinds, op.Kind) {
		return ""
	}
	return fmt.Sprintf("%s on ap with the policy %s", op.Kind, policy)
}

// whyUnjudged returns the reason for an operation that has a model and was not judged, or "" if it was
// judged.
func (c *coverage) whyUnjudged(op *history.Op) string {
	judged := c.judged(op)
	switch {
	case judged && op.Kind == history.Get && !record.IsTyped(op) && record.Level(op) == "bounded" && causal.MustShow(op) == nil:
		return "get at level bounded without a valid bound: its staleness was not checked"
	case judged:
		return ""
	case op.Kind != history.Get:
		return fmt.Sprintf("%s on %s, because no claim applies to it", op.Kind, op.Mode)
	case record.Level(op) == "eventual":
		return fmt.Sprintf("eventual reads on %s, because that level promises no order; check replay --all-reads --claim NAME checks them", op.Mode)
	case record.Caller(op) == "" && !record.Strong(op):
		return fmt.Sprintf("get at level %s on %s without a session, because no claim applies to it", show.Text(record.Level(op)), op.Mode)
	}
	return fmt.Sprintf("get at level %s on %s, because no claim applies to it", show.Text(record.Level(op)), op.Mode)
}

// addCoverage counts the lines that the checkers of the report have not judged. If an operation without a
// model has succeeded, it replaces a pass by a refusal that names the operation.
func (rep *Report) addCoverage(r *record.Record, epochs *epoch.Index, raised map[int64]bool) {
	c := newCoverage(r, rep.Checkers, raised)
	skipped := skipCounter{h: r.History, list: slices.Clone(r.History.Skipped), index: map[string]int{}}
	for _, op := range r.Forbidden {
		if !c.ran["rights"] {
			skipped.add(op, "forbidden operations: only the claim rights covers them")
		}
	}
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		if record.Initial(op) || !informs(op) {
			continue
		}
		if epochs.InNoTimeline(op) {
			skipped.add(op, "reads that may have been served before or after a restore")
			continue
		}
		name := withoutModel(r, op)
		if name == "" {
			skipped.add(op, c.whyUnjudged(op))
			continue
		}
		skipped.add(op, name+": no checker knows it")
		if op.OK() && rep.Verdict == Pass {
			rep.Verdict, rep.Checkers = Invalid, append(rep.Checkers, Result{
				Name: "history", Claim: "the checkers know all operations", Verdict: Invalid,
				Sentence: clip("no checker knows this operation: " + name), Witness: []int64{op.ID},
			})
		}
	}
	rep.Skipped = skipped.list
	for i, res := range rep.Checkers {
		if res.Verdict == Pass && aboutReads(res.Name) {
			rep.Checkers[i].Covers = describeReads(r, res, raised)
		}
	}
}

// aboutReads reports whether a checker is about the order of reads. Which reads it covers depends on their levels.
func aboutReads(name string) bool {
	_, err := guarantee.Parse(name)
	return err == nil || name == "causal-convergence" || name == "staleness"
}

// describeReads returns a sentence that counts the answered gets that one checker has judged, and the others. It
// returns "" if there are no answered gets.
func describeReads(r *record.Record, res Result, raised map[int64]bool) string {
	if res.Status == "" {
		raised = nil // they belong to other claims
	}
	c := newCoverage(r, []Result{res}, raised)
	covered, leftOut := map[readKind]int{}, map[readKind]int{}
	for _, op := range r.Ops {
		if op.Kind != history.Get || !op.OK() {
			continue
		}
		if kind := (readKind{op.Mode, record.Level(op)}); c.judgedRead(op) {
			covered[kind]++
		} else {
			leftOut[kind]++
		}
	}
	switch {
	case len(covered) > 0 && len(leftOut) > 0:
		return "It covers " + listReads(covered) + ". It leaves out " + listReads(leftOut) + "."
	case len(covered) > 0:
		return "It covers " + listReads(covered) + "."
	case len(leftOut) > 0:
		return "It leaves out " + listReads(leftOut) + "."
	}
	return ""
}

// readKind is the mode and the consistency level of a read.
type readKind struct{ mode, level string }

// listReads returns a text such as "4 strong reads on cp, 1 causal read on ap".
func listReads(counts map[readKind]int) string {
	var parts []string
	byName := func(a, b readKind) int { return cmp.Or(cmp.Compare(a.mode, b.mode), cmp.Compare(a.level, b.level)) }
	for _, kind := range slices.SortedFunc(maps.Keys(counts), byName) {
		parts = append(parts, show.Count(counts[kind], kind.level+" read")+" on "+kind.mode)
	}
	return printable(strings.Join(parts, ", "))
}

// maxReasons limits the list of skipped lines, because a reason may quote the history.
const maxReasons = 100

// skipCounter counts the lines of operations by reason.
type skipCounter struct {
	h     *history.History
	list  []history.Skipped
	index map[string]int // by reason
}

// add counts the lines of an operation, unless the reason is empty.
func (s *skipCounter) add(op *history.Op, reason string) {
	if reason == "" {
		return
	}
	if _, known := s.index[reason]; !known && len(s.list) >= maxReasons {
		reason = "other operations that were not checked"
	}
	if _, known := s.index[reason]; !known {
		s.index[reason] = len(s.list)
		s.list = append(s.list, history.Skipped{Reason: reason, First: s.h.PositionOf(op.Begin).Line})
	}
	lines := &s.list[s.index[reason]].Lines
	*lines += 1 + len(op.Changes)
	if op.End != history.Open {
		*lines++
	}
}
