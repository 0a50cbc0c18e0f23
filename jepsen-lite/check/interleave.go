package check

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// maxTriedBytes limits the memory for visited states. A search that reaches it forgets them.
const maxTriedBytes = 128 << 20

// interleaving is a search for one order of acts on several keys. The order must keep the order of
// each session, and each read must return the last write before it. Real time between sessions does
// not count. The problem is NP-complete even if each value has one writer (Gibbons & Korach 1997),
// so the search remembers the states that it has visited.
type interleaving struct {
	acts  []act
	keys  []int   // number of each act's key
	next  [][]int // acts that must come after an act
	waits []int   // number of acts that must still be placed before it
	done  []bool
	left  int // number of acts that must still be placed

	now     []int            // by key: the act that wrote the current value, or -1
	writers []map[string]int // by key and value; -1 if there are several
	unread  []int            // by writer: reads of its value that are not placed yet

	tried      map[string]bool
	triedBytes int
	deadline   time.Time
	expired    bool
}

// interleaved reports whether there is such an order. It is used as the check function of a
// searcher.
func interleaved(acts []act, timeout time.Duration) porcupine.CheckResult {
	s := newInterleaving(acts)
	s.deadline = time.Now().Add(timeout)
	switch {
	case s.search():
		return porcupine.Ok
	case s.expired:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}

func newInterleaving(acts []act) *interleaving {
	n := len(acts)
	s := &interleaving{
		acts: acts, keys: make([]int, n), next: make([][]int, n), waits: make([]int, n),
		done: make([]bool, n), unread: make([]int, n), tried: map[string]bool{},
	}
	numbers := map[ref]int{}
	for i := range acts {
		k, known := numbers[acts[i].name()]
		if !known {
			k = len(numbers)
			numbers[acts[i].name()] = k
			s.now, s.writers = append(s.now, -1), append(s.writers, map[string]int{})
		}
		s.keys[i] = k
		if acts[i].writes && !acts[i].deletes {
			if _, twice := s.writers[k][acts[i].value]; twice {
				s.writers[k][acts[i].value] = -1
			} else {
				s.writers[k][acts[i].value] = i
			}
		}
		if acts[i].sure {
			s.left++
		}
	}
	for i := range acts {
		if w, known := s.read(i); known {
			s.unread[w]++
		}
	}
	s.linkSessions()
	return s
}

// linkSessions makes each act wait for the initial values, and for the acts that had ended when its
// session called it. A write without outcome is not waited for, because its session does not know
// when it happened. Edges that follow from others are omitted.
func (s *interleaving) linkSessions() {
	link := func(before, after int) {
		s.next[before] = append(s.next[before], after)
		s.waits[after]++
	}
	var initials, others []int
	for i := range s.acts {
		if initial(s.acts[i].op) {
			initials = append(initials, i)
		} else {
			others = append(others, i)
		}
	}
	for at := 1; at < len(initials); at++ {
		link(initials[at-1], initials[at]) // they write different keys, so any order will do
	}
	slices.SortStableFunc(others, func(a, b int) int { return cmp.Compare(s.acts[a].op.Begin, s.acts[b].op.Begin) })
	recent := map[string][]int{} // by session: the acts that a later act may have to wait for directly
	for _, i := range others {
		op, latest := s.acts[i].op, int64(math.MinInt64)
		for _, j := range recent[op.Session] {
			if before := s.acts[j].op; before.End < op.Begin {
				link(j, i)
				latest = max(latest, before.Begin)
			}
		}
		if s.waits[i] == 0 && len(initials) > 0 {
			link(initials[len(initials)-1], i)
		}
		if op.Session != "" && !op.Unclear() {
			recent[op.Session] = append(slices.DeleteFunc(recent[op.Session], func(j int) bool { return s.acts[j].op.End < latest }), i)
		}
	}
}

// read returns the act that wrote the value which act i read, if only one did.
func (s *interleaving) read(i int) (writer int, known bool) {
	if a := &s.acts[i]; a.reads && !a.absent {
		writer, known = s.writers[s.keys[i]][a.seen]
	}
	return writer, known && writer >= 0
}

// search tries to place all remaining acts, and reports whether it succeeded. It places reads first
// wherever they fit, which cannot make a solution impossible.
func (s *interleaving) search() bool {
	var placed []int
	for again := true; again && !s.outOfTime(); {
		again = false
		for i := range s.acts {
			if !s.acts[i].writes && s.fits(i) {
				s.place(i)
				placed, again = append(placed, i), true
			}
		}
	}
	if s.left == 0 {
		return true
	}
	if !s.expired && s.visit() {
		for i := 0; i < len(s.acts) && !s.expired; i++ {
			if !s.acts[i].writes || !s.fits(i) {
				continue
			}
			was := s.now[s.keys[i]]
			s.place(i)
			if (was < 0 || s.unread[was] == 0) && s.search() { // otherwise a pending read could never find its value again
				return true
			}
			s.remove(i, was)
		}
	}
	for _, i := range placed {
		s.remove(i, s.now[s.keys[i]])
	}
	return false
}

func (s *interleaving) outOfTime() bool {
	s.expired = s.expired || time.Now().After(s.deadline)
	return s.expired
}

// visit records the current state, and reports whether it is new.
func (s *interleaving) visit() bool {
	state := s.state()
	if s.tried[state] {
		return false
	}
	if s.triedBytes += len(state) + 48; s.triedBytes > maxTriedBytes {
		s.tried, s.triedBytes = map[string]bool{}, 0
	}
	s.tried[state] = true
	return true
}

func (s *interleaving) fits(i int) bool {
	if s.done[i] || s.waits[i] > 0 {
		return false
	}
	var have register
	if w := s.now[s.keys[i]]; w >= 0 {
		have = register{present: true, value: s.acts[w].value}
	}
	a := &s.acts[i]
	if _, ok := a.step(have); !ok || a.sure {
		return ok
	}
	// A write without outcome is placed only where it has an effect.
	switch a.op.Kind {
	case history.CAS:
		return have.present && have.value == a.seen
	case history.Delete:
		return have.present
	}
	return true
}

// place appends act i to the order.
func (s *interleaving) place(i int) {
	s.mark(i, true, -1)
	if a := &s.acts[i]; a.deletes {
		s.now[s.keys[i]] = -1
	} else if a.writes {
		s.now[s.keys[i]] = i
	}
}

// remove removes the last act from the order. was is the previous writer of its key.
func (s *interleaving) remove(i, was int) {
	s.mark(i, false, 1)
	s.now[s.keys[i]] = was
}

func (s *interleaving) mark(i int, done bool, by int) {
	s.done[i] = done
	if s.acts[i].sure {
		s.left += by
	}
	if w, known := s.read(i); known {
		s.unread[w] += by
	}
	for _, j := range s.next[i] {
		s.waits[j] += by
	}
}

// state encodes everything that determines the rest of the search: the placed acts and the values
// of the keys.
func (s *interleaving) state() string {
	b := make([]byte, (len(s.done)+7)/8, len(s.done)/8+1+2*len(s.now))
	for i, done := range s.done {
		if done {
			b[i/8] |= 1 << (i % 8)
		}
	}
	for _, w := range s.now {
		b = binary.AppendVarint(b, int64(w))
	}
	return string(b)
}
