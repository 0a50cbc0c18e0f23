package check

import (
	"slices"
	"strings"
)

// This file decides the claims of docs/testing.md by brute force. It shares no code with the checkers.

// sampleBound is the bound of the samples' bounded reads and claims, in milliseconds.
const sampleBound = 150

// opRelation has a set of operations for each operation.
type opRelation [16]opSet

// of returns the union of the sets of some operations.
func (r *opRelation) of(ops opSet) (union opSet) {
	for i := range ops.all() {
		union |= r[i]
	}
	return union
}

// makeTransitive closes the relation, and reports whether it has no cycle.
func (r *opRelation) makeTransitive(n int) bool {
	for k := range n {
		for i := range n {
			if r[i].has(k) {
				r[i] |= r[k]
			}
		}
		if r[k].has(k) {
			return false
		}
	}
	return true
}

// holds reports whether the sample satisfies a claim.
func (s *sample) holds(claim string) bool {
	if claim == "linearizable" || claim == "sequential" {
		return s.fitsSingleCopy(claim, s.where(func(op *sampleOp) bool { return op.writes() || s.judges(claim, op) }), [2]string{})
	}
	return s.anySources(0, func() bool { return newExecution(s, claim).anyDeletesSeen(0) })
}

// judges reports whether a claim applies to a read. In an eventual sample it is checked for all reads.
func (s *sample) judges(claim string, op *sampleOp) bool {
	switch {
	case s.eventual || op.kind != "get":
		return op.reads
	case claim == "linearizable":
		return op.level == "quorum"
	case op.level == "monotonic" || op.level == "read-your-writes":
		return claim == op.level || claim == op.level+"-reads"
	}
	return true
}

// revision returns the revision of an operation. Reads reveal that of a write without outcome.
func (s *sample) revision(i int) int {
	for r := range s.ops {
		if op := &s.ops[r]; op.saw.has(i) && !op.writes() {
			return op.rev
		}
	}
	return s.ops[i].rev
}

// linearizableByRevisions makes fitsSingleCopy keep both real time and the order of the revisions.
const linearizableByRevisions = "linearizable by revisions"

// fitsSingleCopy tries every order of the remaining operations on one copy of the data.
func (s *sample) fitsSingleCopy(claim string, rest opSet, state [2]string) bool {
	if rest&s.where(func(op *sampleOp) bool { return !op.unknown }) == 0 {
		return true
	}
	for i := range rest.all() {
		op, next := &s.ops[i], state
		fits := !op.reads || state[op.key] == s.values(op.saw)
		ordered := func(other *sampleOp) bool { // by its revision, relative to op
			return claim == "sequential" || (claim == linearizableByRevisions && other.key == op.key)
		}
		for j := range rest.all() {
			first := s.ops[j].precedes(op) && (claim != "sequential" || s.ops[j].session == op.session)
			fits = fits && !first && !(ordered(&s.ops[j]) && 0 < s.position(j) && s.position(j) < s.position(i))
			for k := range s.ops { // a revision names one state, so no write comes between two operations that have it
				placed := !rest.has(k) && (s.ops[k].writes() || s.judges(claim, &s.ops[k]))
				fits = fits && !(ordered(&s.ops[j]) && ordered(&s.ops[k]) && op.writes() && placed && s.position(j) == s.position(k)|1)
			}
		}
		if op.writes() && op.kind != "delete" {
			next[op.key] = op.value
		} else if op.writes() && (!op.hasContext || slices.Contains(strings.Split(s.values(op.covers), ","), state[op.key])) {
			next[op.key] = ""
		}
		if fits && s.fitsSingleCopy(claim, rest&^(1<<i), next) {
			return true
		}
	}
	return false
}

// position returns the place that a revision gives to a write or to a read of an absent key, or 0.
func (s *sample) position(i int) int {
	switch op := &s.ops[i]; {
	case op.writes():
		return 2 * s.revision(i)
	case op.saw == 0 && op.rev > 0:
		return 2*op.rev + 1
	}
	return 0
}

// anySources tries every write for each repeated value that the operations from i on have read or covered.
func (s *sample) anySources(i int, f func() bool) bool {
	if !s.repeats || i == len(s.ops) {
		return f()
	}
	op := &s.ops[i]
	source, until := &op.saw, op.end
	if op.hasContext {
		source, until = &op.covers, op.begin
	}
	was := *source
	defer func() { *source = was }()
	for w := range s.where(func(w *sampleOp) bool {
		return w != op && w.writes() && w.key == op.key && w.value == s.values(was) && (w.begin < until || op.unknown && op.reads)
	}).all() {
		if *source = 1 << w; s.anySources(i+1, f) {
			return true
		}
	}
	return was == 0 && s.anySources(i+1, f)
}

// execution is a guess at what a history does not record.
type execution struct {
	*sample
	claim                   string
	reads, writes, deletes  opSet
	onKey, earlierInSession opRelation

	seen    opRelation // guessed: the values that a read returned, and the deletes that hid others from it
	removed opRelation // guessed: further values that a delete on lww has removed

	causes, owed, replaces opRelation
}

func newExecution(s *sample, claim string) *execution {
	x := &execution{sample: s, claim: claim, writes: s.where((*sampleOp).writes)}
	x.deletes = x.writes & s.where(func(op *sampleOp) bool { return op.kind == "delete" })
	for i := range s.ops {
		op := &s.ops[i]
		x.onKey[i] = x.writes &^ (1 << i) & s.where(func(w *sampleOp) bool { return w.key == op.key })
		x.earlierInSession[i] = s.where(func(a *sampleOp) bool { return a.session == op.session && a.precedes(op) && (a.reads || a.writes()) })
	}
	var returned opSet // a cas without outcome has read only if its value was returned
	for range s.ops {
		for i := range s.ops {
			if op := &s.ops[i]; op.reads && (!op.unknown || returned.has(i)) {
				x.reads, returned = x.reads|1<<i, returned|op.saw
			}
		}
	}
	return x
}

// anyDeletesSeen tries every set of visible deletes for each read from r on.
func (x *execution) anyDeletesSeen(r int) bool {
	switch {
	case r == len(x.ops):
		return x.deriveOwed() && x.anyRemovals(0)
	case !x.reads.has(r):
		return x.anyDeletesSeen(r + 1)
	}
	op := &x.ops[r]
	certain, possible := op.saw, opSet(0)
	for d := range (x.deletes & x.onKey[r]).all() {
		if rev := x.ops[d].rev; x.ops[d].begin < op.end && (x.mode != "cp" || op.saw == 0) && (op.rev == 0 || rev <= op.rev) {
			if possible |= 1 << d; rev > 0 && op.rev > 0 {
				certain = 1 << d
			}
		}
	}
	return possible.anySubset(func(deletes opSet) bool {
		x.seen[r] = certain | deletes
		return x.anyDeletesSeen(r + 1)
	})
}

// deriveOwed computes the causal order and the writes that each read must show. It returns false for a cycle.
func (x *execution) deriveOwed() bool {
	for i := range x.ops {
		x.causes[i] = x.earlierInSession[i] | x.seen[i] | x.ops[i].covers
	}
	if !x.causes.makeTransitive(len(x.ops)) {
		return false
	}
	for r := range x.reads.all() {
		if x.judges(x.claim, &x.ops[r]) {
			x.owed[r] = x.onKey[r] & x.required(r)
		}
	}
	return true
}

// required defines each claim by the operations whose writes a read must show.
func (x *execution) required(r int) opSet {
	op, hadRead := &x.ops[r], x.seen.of(x.earlierInSession[r])
	ofOthers := hadRead & x.where(func(w *sampleOp) bool { return w.session != op.session })
	switch x.claim {
	case "causal", "causal-convergence":
		return x.causes[r]
	case "read-your-writes":
		return x.earlierInSession[r]
	case "monotonic-reads":
		return hadRead
	case "monotonic-writes":
		return x.earlierInSession.of(ofOthers)
	case "writes-follow-reads":
		return x.seen.of(x.earlierInSession.of(ofOthers))
	}
	bounded := x.claim == "bounded:150ms" || op.level == "bounded:150ms"
	return x.where(func(w *sampleOp) bool {
		due := x.claim == "fresh-reads" || bounded && op.begin-w.end > sampleBound || op.level == "quorum" && w.toAll
		return due && op.kind == "get" && w.precedes(op)
	})
}

func (x *execution) isAboutAge() bool {
	return x.claim == "staleness" || x.claim == "fresh-reads" || x.claim == "bounded:150ms"
}

// removable returns the values that the delete d may have removed on lww.
func (x *execution) removable(d int) (values opSet) {
	by := &x.ops[d]
	for i := range (x.onKey[d] &^ x.deletes).all() {
		w := &x.ops[i]
		inContext := !by.hasContext || by.covers != 0 && w.begin < by.begin
		if inContext && !by.precedes(w) && !x.causes[i].has(d) && (!w.dumped || by.unknown) {
			values |= 1 << i
		}
	}
	return values
}

// anyRemovals tries every set of removed values for each visible delete from d on.
func (x *execution) anyRemovals(d int) bool {
	if d == len(x.ops) {
		return x.deriveReplaces() && x.explainsReads()
	}
	var values opSet
	if x.mode == "lww" && (x.deletes & x.seen.of(x.reads)).has(d) {
		values = x.removable(d) &^ x.ops[d].covers
	}
	return values.anySubset(func(removed opSet) bool {
		x.removed[d] = removed
		return x.anyRemovals(d + 1)
	})
}

// known returns the writes of its key that the replica of a write certainly had.
func (x *execution) known(w int) opSet {
	b, known := &x.ops[w], x.causes[w]
	for i := range x.ops {
		a := &x.ops[i]
		if x.mode != "cp" && (a.actor > 0 && a.actor == b.actor && i < w || a.precedes(b) && (a.toAll || a.node > 0 && a.node == b.node)) {
			known |= 1 << i
		}
	}
	return known & x.onKey[w]
}

// deriveReplaces computes the writes that cannot be returned where each write is visible.
func (x *execution) deriveReplaces() bool {
	for w := range x.writes.all() {
		op := &x.ops[w]
		switch x.replaces[w] = op.covers | x.removed[w]; {
		case x.mode == "siblings":
		case !op.hasContext:
			x.replaces[w] |= x.known(w)
		case op.kind == "put":
			x.replaces[w] |= x.causes[w] & x.onKey[w]
		}
	}
	return x.replaces.makeTransitive(len(x.ops))
}

// explainsReads reports whether the guesses, with some order of the writes, explain every read.
func (x *execution) explainsReads() bool {
	var outranked opRelation // by read: the writes that must be older than the last one that it has seen
	acrossKeys := x.causes
	for r := range x.reads.all() {
		op := &x.ops[r]
		outranked[r] = x.owed[r] &^ x.seen[r]
		for d := range (x.seen[r] & x.deletes).all() {
			outranked[r] &^= x.replaces[d] & x.where(func(w *sampleOp) bool { return !w.dumped || x.ops[d].unknown })
		}
		if x.mode != "cp" || op.saw == 0 {
			outranked[r] &^= x.deletes
		}
		hidden := op.saw&x.replaces.of(x.owed[r]|x.seen[r]&x.deletes) != 0
		unordered := x.mode == "siblings" || x.mode == "lww" && op.saw == 0
		if hidden || unordered && outranked[r]&^x.replaces.of(op.saw) != 0 || x.isOutdated(r) {
			return false
		}
		for w := range outranked[r].all() { // no delete hides a write that began after its end
			if op.saw == 0 && x.seen[r]&^x.where(func(d *sampleOp) bool { return d.precedes(&x.ops[w]) }) == 0 {
				return false
			}
		}
		for w := range op.saw.all() {
			acrossKeys[w] |= outranked[r]
		}
	}
	if x.claim == "causal-convergence" && !acrossKeys.makeTransitive(len(x.ops)) {
		return false
	}
	shared, older := x.isAboutAge() || x.claim == "causal-convergence", x.recordedOrder()
	for r := range x.reads.all() {
		reads := x.where(func(op *sampleOp) bool { return op.key == x.ops[r].key && (shared || op.session == x.ops[r].session) })
		if x.mode != "siblings" && x.owed[r] != 0 && !x.anyOrder(x.onKey[r]|x.writes&(1<<r), reads, &older, &outranked) {
			return false
		}
	}
	return true
}

// isOutdated reports whether a read has a lower revision than a write that it owes. For the claims about age, real
// time orders two values even if clocks are wrong, unless a delete may have followed.
func (x *execution) isOutdated(r int) bool {
	op := &x.ops[r]
	for w := range x.owed[r].all() {
		later := x.where(func(a *sampleOp) bool { return !a.precedes(&x.ops[w]) && a.begin < op.end })
		if 0 < op.rev && op.rev < x.revision(w) || x.eventual && x.isAboutAge() && later&(op.saw|x.deletes&x.onKey[r]) == 0 {
			return true
		}
	}
	return false
}

// recordedOrder returns, for each write, those that are older by the evidence that the manual lists.
func (x *execution) recordedOrder() (older opRelation) {
	timed := x.eventual && (x.mode == "cp" || !x.skewed) || x.claim == "staleness" && x.mode == "cp"
	mayBeGone := x.deletes
	for d := range x.deletes.all() {
		mayBeGone |= x.removable(d)
	}
	for w := range x.writes.all() {
		b := &x.ops[w]
		older[w] = x.known(w) | x.removed[w]
		for i := range x.onKey[w].all() {
			a := &x.ops[i]
			inDump := b.wins && (a.dumped || a.acknowledged() && (x.mode == "cp" || !mayBeGone.has(i))) || 0 < a.stamp && a.stamp < b.stamp
			if timed && a.precedes(b) || inDump || 0 < x.revision(i) && x.revision(i) < x.revision(w) {
				older[w] |= 1 << i
			}
		}
		for r := range x.reads.all() {
			if rev := x.ops[r].rev; 0 < rev && rev < x.revision(w) {
				older[w] |= x.seen[r] & x.onKey[w]
			}
		}
	}
	return older
}

// anyOrder tries every order of the remaining writes of a key, from the oldest to the newest.
func (x *execution) anyOrder(rest, reads opSet, older, outranked *opRelation) bool {
	for r := range reads.all() {
		winners := x.ops[r].saw
		if winners == 0 {
			winners = x.seen[r]
		}
		if outranked[r]&rest != 0 && winners&rest == 0 {
			return false
		}
	}
	for w := range rest.all() {
		if older[w]&rest == 0 && x.anyOrder(rest&^(1<<w), reads, older, outranked) {
			return true
		}
	}
	return rest == 0
}
