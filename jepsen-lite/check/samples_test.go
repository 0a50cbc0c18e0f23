package check

import (
	"fmt"
	"iter"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
)

// This file draws the small histories that reference_test.go checks.

// opSet is a set of indexes of a sample's operations.
type opSet uint16

func (s opSet) has(i int) bool { return s>>i&1 != 0 }

func (s opSet) all() iter.Seq[int] {
	return func(yield func(int) bool) {
		for rest := s; rest != 0 && yield(bits.TrailingZeros16(uint16(rest))); {
			rest &= rest - 1
		}
	}
}

// anySubset reports whether f is true of a subset of s.
func (s opSet) anySubset(f func(opSet) bool) bool {
	for sub := opSet(0); !f(sub); sub = (sub - s) & s {
		if sub == s {
			return false
		}
	}
	return true
}

// sampleOp has what a history records of an operation. A number is 0 if it is not recorded.
type sampleOp struct {
	kind, level, value, expect string
	session, key, begin, end   int
	failed, unknown            bool
	reads, hasContext, toAll   bool
	saw, covers                opSet
	rev, node, actor           int
	dumped, wins               bool
	stamp                      int
}

func (op *sampleOp) writes() bool       { return op.kind != "get" && !op.failed }
func (op *sampleOp) acknowledged() bool { return op.writes() && !op.unknown }

// precedes reports whether op had taken effect when the other one began.
func (op *sampleOp) precedes(other *sampleOp) bool { return !op.unknown && op.end < other.begin }

// sample is a history of one keyspace.
type sample struct {
	ops  []sampleOp
	mode string // cp, lww or siblings

	// These select the evidence that the history records.
	revisions, absentAtZero, dots, nodes, dumps, stamps bool

	eventual bool // all gets have that level
	repeats  bool // values repeat
	skewed   bool
	causal   bool // the store has kept the sessions causal
}

func (s *sample) where(f func(*sampleOp) bool) (set opSet) {
	for i := range s.ops {
		if f(&s.ops[i]) {
			set |= 1 << i
		}
	}
	return set
}

// sampler is a store with three replicas, whose reads see any causally closed set of its writes.
type sampler struct {
	*sample
	rng                *rand.Rand
	applied            opSet
	replicas, sessions [3]opSet
	view, removes      [16]opSet // by operation; the view of a write includes it
	rank               [16]int
}

func (m *sampler) oneIn(n int) bool { return m.rng.IntN(n) == 0 }

func drawSample(seed uint64) *sample {
	s := &sample{mode: []string{"cp", "lww", "cp", "lww", "siblings"}[seed%5]}
	m := &sampler{sample: s, rng: rand.New(rand.NewPCG(seed, 1))}
	s.eventual, s.causal = m.oneIn(2), m.oneIn(8)
	if s.repeats = s.eventual && s.mode != "siblings" && m.oneIn(6); !s.repeats {
		s.revisions, s.absentAtZero = s.mode == "cp" && m.oneIn(2), m.oneIn(4)
		s.dots, s.nodes, s.skewed = s.mode != "cp" && m.oneIn(3), m.oneIn(3), m.oneIn(4)
		s.dumps, s.stamps = m.oneIn(3), s.mode != "cp" && m.oneIn(2)
	}
	n, keys, sessions := 5+m.rng.IntN(5), 1+m.rng.IntN(2), 2+m.rng.IntN(2)
	relay := m.oneIn(4) // one session writes, a second one reads and writes, and a third one reads
	if relay {
		n, keys = 9, 2
	}
	for i := range n {
		op := sampleOp{kind: "get", session: m.rng.IntN(sessions), key: m.rng.IntN(keys), begin: 100*i + 300 - i, end: 100*i + 301 + i}
		if m.oneIn(5) {
			op.begin, op.end = op.begin-100*m.rng.IntN(3), op.end+100*m.rng.IntN(3)
		}
		writes := m.rng.IntN(n+1) > i
		if relay {
			op.session, writes = min((i+1)/3, 2), i < 5 && i != 2
		}
		if s.ops = append(s.ops, op); writes {
			m.write(i)
		} else {
			m.get(i)
		}
	}
	for key := 0; s.dumps && key < keys; key++ {
		held, served := m.state(key, m.applied)
		for w := range held.all() {
			if s.ops[w].dumped, s.ops[w].wins = true, served.has(w); s.stamps {
				s.ops[w].stamp = m.rank[w]
			}
		}
	}
	return s
}

// state returns the values of a key that a view holds, and those that it serves.
func (m *sampler) state(key int, view opSet) (held, served opSet) {
	held = view & m.where(func(op *sampleOp) bool { return op.key == key && op.kind != "delete" })
	for w := range view.all() {
		held &^= m.removes[w]
	}
	if held == 0 || m.mode == "siblings" {
		return held, held
	}
	return held, 1 << slices.MaxFunc(slices.Collect(held.all()), func(a, b int) int { return m.rank[a] - m.rank[b] })
}

func (m *sampler) someView() (view opSet) {
	for w := range m.applied.all() {
		if m.oneIn(2) {
			view |= m.view[w]
		}
	}
	return view
}

func (m *sampler) get(i int) {
	op, view := &m.ops[i], m.someView()
	if op.level = "eventual"; !m.eventual {
		op.level = []string{"causal", "causal", "quorum", "bounded:150ms", "bounded:150ms", "monotonic", "read-your-writes"}[m.rng.IntN(7)]
	}
	if m.causal || m.oneIn(4) {
		view |= m.sessions[op.session]
	}
	m.read(i, view)
}

func (m *sampler) read(i int, view opSet) {
	op := &m.ops[i]
	_, op.saw = m.state(op.key, view)
	op.reads, m.view[i] = true, view
	m.sessions[op.session] |= view
	if m.revisions && op.saw != 0 {
		op.rev = bits.Len16(uint16(op.saw))
	} else if m.revisions && !m.absentAtZero {
		op.rev = bits.Len16(uint16(view))
	}
}

func (m *sampler) write(i int) {
	op, node := &m.ops[i], m.rng.IntN(3)
	if op.kind, op.value = "put", fmt.Sprint("v", i); m.repeats {
		op.value = fmt.Sprint("v", m.rng.IntN(2))
	}
	if deletes := m.where(func(op *sampleOp) bool { return op.kind == "delete" }); i > 0 && bits.OnesCount16(uint16(deletes)) < 2 && m.oneIn(3) {
		op.kind, op.value = "delete", fmt.Sprint("d", i)
	}
	op.failed = m.oneIn(20)
	op.unknown = !op.failed && m.oneIn(7)
	applies := !op.failed && (!op.unknown || !m.oneIn(3))
	view, removes := m.applied, m.applied
	if m.mode != "cp" {
		view, removes = m.contextOf(i, m.replicas[node]|m.sessions[op.session]|m.someView())
	} else if _, old := m.state(op.key, m.someView()); op.kind == "put" && old != 0 && applies && m.oneIn(2) {
		m.read(i, view)
		op.kind, op.expect = "cas", m.values(old)
		if applies = m.values(op.saw) == op.expect; !applies {
			op.failed, op.unknown = true, false
		}
	}
	if applies {
		m.removes[i] = removes & m.where(func(other *sampleOp) bool { return other.key == op.key })
		m.apply(i, node, view)
	}
}

// contextOf may give an ap write the context of an earlier operation. It returns the view of the write's replica, and
// the writes that it removes.
func (m *sampler) contextOf(i int, replica opSet) (view, removes opSet) {
	op := &m.ops[i]
	if op.hasContext = m.mode == "siblings" || m.oneIn(3); !op.hasContext {
		return replica, replica
	}
	for from := range m.where(func(from *sampleOp) bool { return from.precedes(op) && from.key == op.key }).all() {
		if from := m.view[from]; !m.oneIn(4) && from&^m.where(func(w *sampleOp) bool { return w.begin < op.begin }) == 0 {
			removes = from
		}
	}
	held, served := m.state(op.key, removes)
	if op.covers = held; m.repeats || m.oneIn(2) {
		op.covers = served
	}
	return replica | removes, removes
}

func (m *sampler) apply(i, node int, view opSet) {
	op := &m.ops[i]
	if m.rank[i] = 16*(i+1) + i; m.skewed {
		m.rank[i] += 16 * 5 * node
	}
	for w := range view.all() {
		m.rank[i] = max(m.rank[i], (m.rank[w]/16+1)*16+i)
	}
	view |= 1 << i
	m.view[i], m.replicas[node], m.applied = view, view, m.applied|view
	if op.rev = 0; op.unknown {
		return
	}
	m.sessions[op.session] |= view
	if op.toAll = m.mode != "cp" && m.oneIn(4); op.toAll {
		for n := range m.replicas {
			m.replicas[n] |= view
		}
	}
	if m.revisions {
		op.rev = i + 1
	}
	if m.dots {
		op.actor = node + 1
	}
	if m.nodes {
		op.node = node + 1
	}
}

func (s *sample) values(writes opSet) string {
	var values []string
	for w := range writes.all() {
		values = append(values, s.ops[w].value)
	}
	return strings.Join(values, ",")
}

// String returns the sample in the notation of checktest.Script.
func (s *sample) String() string {
	var b strings.Builder
	add := func(when bool, format string, args ...any) {
		if when {
			fmt.Fprintf(&b, format, args...)
		}
	}
	for i, op := range s.ops {
		add(op.unknown, "\ns%d %d-? %s", op.session, op.begin, op.kind)
		add(!op.unknown, "\ns%d %d-%d %s", op.session, op.begin, op.end, op.kind)
		add(op.failed, "!")
		add(true, " k%d %s %s", op.key, op.expect, op.value)
		add(op.reads && op.failed, " saw ")
		add(op.reads && !op.writes(), "%s", s.values(op.saw))
		add(op.reads && op.saw == 0, "nil")
		add(op.level != "", " level=%s", op.level)
		add(op.hasContext, " covers=%s", s.values(op.covers))
		add(op.toAll, " w=all")
		add(op.rev > 0 || s.revisions && op.reads, " rev=%d", op.rev)
		add(op.node > 0, " served_by=n%d", op.node)
		add(op.actor > 0, " dot=a%d:%d", op.actor, i+1)
	}
	add(s.skewed, "\n"+`ks line 1 {"type":"fault","fault":"skew","phase":"begin"}`+"\n"+`ks line 2000 {"type":"fault","fault":"skew","phase":"end"}`)
	for key := range 2 {
		var siblings []string
		for w := range s.where(func(op *sampleOp) bool { return op.key == key && op.dumped }).all() {
			siblings = append(siblings, fmt.Sprintf(`{"dot":"a%d:%d","stamp":"%.d","value":"v%d"}`, s.ops[w].actor, w+1, s.ops[w].stamp, w))
		}
		add(siblings != nil, "\n"+`ks line %d {"type":"dump","node":"n1","keyspace":"ks","key":"k%d",`, 3000+key, key)
		add(siblings != nil && s.mode != "siblings", `"value":%q,`, s.values(s.where(func(op *sampleOp) bool { return op.key == key && op.wins })))
		add(siblings != nil, `"siblings":[%s]}`, strings.Join(siblings, ","))
	}
	add(s.dumps, "\nn1 end")
	return b.String()
}
