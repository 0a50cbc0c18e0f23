package check

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// sequential checks sequential consistency (Lamport, "How to Make a Multiprocessor Computer That
// Correctly Executes Multiprocess Programs", 1979): there must be one order of all operations that
// keeps the order of each session and explains every answer. cp guarantees this to sessions that
// read at causal or above, on keyspaces with one group. Two groups have separate orders, which may
// not fit together.
//
// The revisions give that order. So it only has to be compared with the order of each session, in
// O(n log n) for any number of sessions. If revisions are missing or contradict each other, the
// checker searches for an order that explains the values.
func sequential(r *record) Result {
	var c Compared
	var results []Result
	spaces := r.sequentialSpaces()
	end := time.Now().Add(r.search.timeout)
	for i, space := range slices.Sorted(maps.Keys(spaces)) {
		results = append(results, r.checkSequential(space, time.Until(end)/time.Duration(len(spaces)-i)))
	}
	if len(results) == 0 {
		return Result{Verdict: Invalid, Sentence: "no session has read a cp keyspace of one group at causal or above"}
	}
	judged := func(op *history.Op) bool { return spaces[op.Keyspace] && sequenced(op) }
	for _, ops := range r.byKey(judged) {
		r.compare(&c, ops, judged)
	}
	c.sessions = r.sessions(judged)
	verdict := Worst(results)
	return withCompared(results[slices.IndexFunc(results, func(res Result) bool { return res.Verdict == verdict })], c)
}

// sequenced reports whether an operation must be in the one order. Reads below causal may be older
// than what their session has seen.
func sequenced(op *history.Op) bool { return op.Mode == "cp" && (op.Write() || atLeastCausal(op)) }

// sequentialSpaces returns the cp keyspaces with a read to which this guarantee applies, without
// those whose answers name several groups.
func (r *record) sequentialSpaces() map[string]bool {
	spaces := map[string]bool{}
	for _, op := range r.ops {
		if !spaces[op.Keyspace] && sequenced(op) && r.inSession(op) {
			spaces[op.Keyspace] = true
		}
	}
	maps.DeleteFunc(spaces, func(space string, _ bool) bool { return len(r.groupsOf(space)) > 1 })
	return spaces
}

// hasSequential reports whether the checker applies. An answer must name the group, because
// otherwise there may be several. If all reads are strong, several groups have one order, too.
func (r *record) hasSequential() bool {
	if !r.realTime() && !r.any(func(op *history.Op) bool { return sequenced(op) && !strong(op) }) {
		return len(r.sequentialSpaces()) > 0
	}
	for space := range r.sequentialSpaces() {
		if len(r.groupsOf(space)) == 1 {
			return true
		}
	}
	return false
}

func (r *record) byKey(judged func(*history.Op) bool) map[ref][]*history.Op {
	keys := map[ref][]*history.Op{}
	for _, op := range r.ops {
		if judged(op) {
			keys[key(op)] = append(keys[key(op)], op)
		}
	}
	return keys
}

func (r *record) checkSequential(space string, timeout time.Duration) Result {
	proof := r.ledgersOf(space)[0].proveSessionOrder()
	switch {
	case proof.wrong != nil:
		return proof.wrong.result("revisions")
	case proof.proved:
		return Result{Verdict: Pass, Stage: "revisions", Sentence: "the order of the revisions explains what every session saw"}
	case r.rich[space]:
		return Result{Verdict: Unknown, Sentence: fmt.Sprintf("%s holds more than registers, and its revisions show no order", show(space))}
	}
	return r.interleave(space, timeout)
}

// proveSessionOrder compares the order of the revisions with that of each session. If even the
// writes of the sessions are not in the order of their revisions, it returns no result, because
// then the revisions are not the order of the operations.
func (l *ledger) proveSessionOrder() orderProof {
	session := func(op *history.Op) any {
		if op.Session == "" {
			return op
		}
		return op.Session
	}
	if l.checkVersions() != nil {
		return orderProof{}
	}
	places, enough := l.placements(sequenced)
	writes := slices.DeleteFunc(slices.Clone(places), func(p placement) bool { return p.hi != 0 })
	if _, late := firstLate(writes, session); late != nil {
		return orderProof{}
	}
	if v := l.checkReads(places); v != nil {
		return orderProof{wrong: v}
	}
	if over, late := firstLate(places, session); late != nil {
		return orderProof{wrong: l.olderState(over, late)}
	}
	return orderProof{proved: enough}
}

// olderState returns the violation for a session that has read an older state than before.
func (l *ledger) olderState(over, late *placement) *violation {
	op := late.op
	ops := []*history.Op{over.op, op}
	what := fmt.Sprintf("%s at %s is at revision %d", op.Kind, atKey(op), late.lo)
	if seen, answered := op.Seen(); answered {
		what = fmt.Sprintf("%s, as of revision %d", describeRead(op), late.lo)
		if next, replaced := l.next(op.Key, late.lo); replaced && len(seen) > 0 {
			ops = append(ops, next.op())
			what = fmt.Sprintf("%s, which revision %d had replaced", describeRead(op), next.rev)
		}
	}
	return violationf(ops, "%s, but its session (%s) had seen revision %d before", what, show(op.Session), over.at)
}

// interleave searches for an order that explains the values, without revisions.
func (r *record) interleave(space string, timeout time.Duration) Result {
	var acts []act
	for _, k := range r.sortedKeys {
		if k.keyspace != space {
			continue
		}
		onKey := actsIf(sequenced, r.keys[k])
		if _, ambiguous := r.ambiguous[k]; !ambiguous && !hasBlindRefusal(onKey) {
			onKey = prune(onKey) // which needs values that identify their writes
		}
		acts = append(acts, onKey...)
	}
	s := searcher{timeout: timeout, check: interleaved}
	start := time.Now()
	switch s.run(acts) {
	case porcupine.Ok:
		return Result{Verdict: Pass, Stage: "search", Sentence: fmt.Sprintf("one order explains all %d operations", len(acts)) + in(space)}
	case porcupine.Illegal:
		s.timeout -= time.Since(start)
		return s.unordered(acts).result("search")
	}
	return Result{Verdict: Unknown, Stage: "search", Sentence: fmt.Sprintf("the revisions show no order, and the search found none for %d operations%s within %v", len(acts), in(space), r.search.timeout)}
}

// in names a keyspace at the end of a sentence, if it has a name.
func in(space string) string {
	if space == "" {
		return ""
	}
	return " in " + show(space)
}

// unordered returns a small set of acts that no order explains, grouped by session.
func (s searcher) unordered(acts []act) *violation {
	acts = s.shrink(acts)
	slices.SortStableFunc(acts, func(a, b act) int { return strings.Compare(a.op.Session, b.op.Session) })
	var ops []*history.Op
	says := ""
	for i := range acts {
		a := &acts[i]
		switch {
		case i > 0 && acts[i-1].op.Session == a.op.Session:
			says += ", "
		case initial(a.op):
			says += "; at the beginning: "
		default:
			says += fmt.Sprintf("; %s: ", show(a.op.Session))
		}
		says += fmt.Sprintf("%s (%s)", a.describe(), show(a.name().key))
		ops = append(ops, a.op)
	}
	return violationf(ops, "no one order explains what sessions did%s", says)
}
