package linearize

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// freeWork is the work per placed operation that a search may do if its deadline is zero. One
	// unit is about one call of Step.
	freeWork = 200
	// scansPerWork is the number of unplaced operations that a search passes over in one unit of work.
	scansPerWork = 16
	// clockWork is the work between two looks at the clock.
	clockWork = 2048
	// patience is the number of dead ends without progress after which a search tries open operations.
	patience = 200
)

// Values of frame.move. The moves in between are first the ranks of the required operations, and
// then each class of open operations twice; see extendWithOpen.
const (
	firstMove = -1
	noMove    = math.MaxInt32
)

// search is a depth-first search for an order (Wing and Gong, 1993) that remembers its dead ends
// (Lowe, "Testing for linearizability", 2017). With bounded concurrency, its time and memory are
// linear in the number of operations.
//
// Operations that are not open are called required. The search ends when all of them are placed.
// Each open operation could double the number of orders to try. These rules avoid most of that, and
// none of them loses an order:
//
//   - Of the open operations of one class, only the earliest unused one is tried.
//   - An open operation is placed only if it makes a difference to the next operation.
//   - A dead end also rules out its position with more open operations used.
//   - Open operations are saved until the search is stuck without them; see thriftyFrom.
type search[S comparable] struct {
	*History[S]
	// reuse lets each open operation take effect any number of times. Such a search is fast, but it
	// can only refute, and it needs a model with finitely many states.
	reuse bool
	// greedy treats a dead end as one for any set of used open operations. Such a search is fast,
	// but it can only find an order, and cannot refute.
	greedy bool
	// maxSetbacks stops the search after so many dead ends without progress, unless it is 0.
	maxSetbacks int

	required []int32 // by Return; an index in it is a rank
	rank     []int32 // by operation; for an open one, the index of its class
	// next and prev link the ranks of the unplaced required operations in the order of their calls.
	// len(required) is the head of the list.
	next, prev []int32
	classes    []class // by Op.Class

	stack  []frame[S]
	placed []bool // by operation
	set    fingerprint
	used   *openList
	depth  int // number of placed required operations

	dead cache[S]
	// thriftyFrom is the depth from which no open operations are tried yet. Dead ends at such depths
	// are provisional, and the search revisits them before it backtracks to a lower depth.
	thriftyFrom int
	provisional cache[S]
	setbacks    int // dead ends since the last progress

	longest      []int // the order with the most required operations so far
	longestDepth int
	shared       int // length of the common prefix of longest and the current order

	work     int64
	nextLook int64 // work at which run looks at the clock again
}

// class has open operations that are interchangeable once they are called.
type class struct {
	ops  []int32 // by Call
	used int     // ops[:used] are placed
}

// frame is one step of the current order.
type frame[S comparable] struct {
	state S     // after op
	op    int32 // -1 in the first frame
	due   int32 // lowest rank that is not placed
	move  int32 // next move to try
}

func newSearch[S comparable](h *History[S]) *search[S] {
	s := &search[S]{History: h, rank: make([]int32, len(h.Ops)), placed: make([]bool, len(h.Ops))}
	byCall := make([]int32, len(h.Ops))
	for i := range byCall {
		byCall[i] = int32(i)
	}
	slices.SortStableFunc(byCall, func(a, b int32) int { return cmp.Compare(h.Ops[a].Call, h.Ops[b].Call) })
	s.groupOpen(byCall)
	byCall = slices.DeleteFunc(byCall, func(i int32) bool { return h.Ops[i].Open })
	s.required = slices.Clone(byCall)
	slices.SortStableFunc(s.required, func(a, b int32) int { return cmp.Compare(h.Ops[a].Return, h.Ops[b].Return) })
	for r, i := range s.required {
		s.rank[i] = int32(r)
	}
	head := s.head()
	s.next, s.prev = make([]int32, head+1), make([]int32, head+1)
	last := head
	for _, i := range byCall {
		s.next[last], s.prev[s.rank[i]] = s.rank[i], last
		last = s.rank[i]
	}
	s.next[last], s.prev[head] = head, last
	s.stack = append(make([]frame[S], 0, len(h.Ops)+1), frame[S]{state: h.Init, op: -1, move: firstMove})
	if len(s.classes) == 0 {
		s.thriftyFrom = math.MaxInt
	}
	return s
}

// groupOpen sorts the open operations into classes.
func (s *search[S]) groupOpen(byCall []int32) {
	open := slices.DeleteFunc(slices.Clone(byCall), func(i int32) bool { return !s.Ops[i].Open || s.Ops[i].ReadOnly })
	slices.SortStableFunc(open, func(a, b int32) int { return cmp.Compare(s.Ops[a].Class, s.Ops[b].Class) })
	for at, i := range open {
		if c := s.Ops[i].Class; at == 0 || c == 0 || c != s.Ops[open[at-1]].Class {
			s.classes = append(s.classes, class{})
		}
		last := len(s.classes) - 1
		s.classes[last].ops, s.rank[i] = append(s.classes[last].ops, i), int32(last)
	}
}

func (s *search[S]) head() int32    { return int32(len(s.required)) }
func (s *search[S]) top() *frame[S] { return &s.stack[len(s.stack)-1] }

// horizon returns the latest time at which the next operation of the order can have been called.
func (s *search[S]) horizon() int64 { return s.Ops[s.required[s.top().due]].Return }

// run searches until it has a verdict or must stop. After the verdict Undecided, another call
// continues the search.
func (s *search[S]) run(deadline time.Time) Result {
	for s.nextLook = s.work + clockWork; s.depth < len(s.required); {
		if s.work >= s.nextLook {
			if s.mustStop(deadline) {
				return Result{Stuck: -1}
			}
			s.nextLook = s.work + clockWork
		}
		if !s.extend() && !s.backtrack() {
			return Result{Verdict: NotLinearizable, Searched: true, Order: s.longest, Stuck: s.firstOmitted(s.longest)}
		}
	}
	return Result{Verdict: Linearizable, Searched: true, Order: s.longest, Stuck: -1}
}

func (s *search[S]) mustStop(deadline time.Time) bool {
	switch {
	case s.maxSetbacks > 0 && s.setbacks > s.maxSetbacks:
		return true
	case deadline.IsZero():
		return s.work > freeWork*int64(s.longestDepth+50)
	}
	return time.Now().After(deadline)
}

// extend makes the next possible move of the top frame. It returns false if there is none. It also
// returns true when the next look at the clock is due, and the next call then continues with the frame.
func (s *search[S]) extend() bool {
	f, head, horizon := s.top(), s.head(), s.horizon()
	if f.move == firstMove {
		f.move = 0
		// A read that fits now cannot be better placed later, so it is the only move.
		if op, state, ok := s.fittingRead(horizon); ok {
			f.move = noMove
			return s.enter(op, state)
		}
	}
	for f.move < head {
		if s.work >= s.nextLook {
			return true
		}
		r := s.nextCandidate(f.move, horizon)
		f.move = min(r+1, head)
		if r == head {
			break
		}
		op := s.required[r]
		if state, ok := s.step(f.state, op); ok && !s.needless(op, state) && s.enter(op, state) {
			return true
		}
	}
	return s.depth < s.thriftyFrom && s.extendWithOpen(horizon)
}

// fittingRead returns a read that may come next and fits the current state, and the state after it.
func (s *search[S]) fittingRead(horizon int64) (op int32, state S, ok bool) {
	head, scanned := s.head(), int64(0)
	for r := s.next[head]; !ok && r != head && s.Ops[s.required[r]].Call <= horizon; r = s.next[r] {
		scanned++
		if op = s.required[r]; s.Ops[op].ReadOnly {
			state, ok = s.step(s.top().state, op)
		}
	}
	s.work += scanned / scansPerWork
	return op, state, ok
}

// nextCandidate returns the lowest rank, not below from, of an operation that may change the state
// and may come next. It returns the head if there is none.
func (s *search[S]) nextCandidate(from int32, horizon int64) int32 {
	head := s.head()
	best, scanned := head, int64(0)
	for r := s.next[head]; r != head && s.Ops[s.required[r]].Call <= horizon; r = s.next[r] {
		scanned++
		if r >= from && r < best && !s.Ops[s.required[r]].ReadOnly {
			best = r
		}
	}
	s.work += scanned / scansPerWork
	return best
}

// extendWithOpen places an open operation. It passes over the classes twice: first for operations
// after which the due operation fits, and then for the others.
func (s *search[S]) extendWithOpen(horizon int64) bool {
	f, n := s.top(), len(s.classes)
	for f.move != noMove && int(f.move-s.head()) < 2*n {
		move := int(f.move - s.head())
		c, firstPass := &s.classes[move%n], move < n
		f.move++
		s.work++
		if c.used == len(c.ops) || s.Ops[c.ops[c.used]].Call > horizon {
			continue
		}
		op := c.ops[c.used]
		state, ok := s.step(f.state, op)
		if !ok || state == f.state || s.needless(op, state) {
			continue
		}
		if _, fits := s.step(state, s.required[f.due]); fits == firstPass && s.enter(op, state) {
			return true
		}
	}
	return false
}

// needless reports whether op would lead to the same state with fewer of the open operations at the
// end of the current order. The search tries that shorter order anyway.
func (s *search[S]) needless(op int32, state S) bool {
	for i := len(s.stack) - 1; i > 0 && s.Ops[s.stack[i].op].Open; i-- {
		before := s.stack[i-1].state
		if s.Ops[op].Open && before == state {
			return true
		}
		if same, ok := s.step(before, op); ok && same == state {
			return true
		}
	}
	return false
}

func (s *search[S]) step(state S, op int32) (S, bool) {
	s.work++
	return s.Step(state, int(op))
}

// enter appends an operation to the order. It returns false, and leaves the order as it was, if
// that leads to a known dead end.
func (s *search[S]) enter(op int32, state S) bool {
	s.push(op, state)
	if s.atDeadEnd() {
		s.pop()
		return false
	}
	if s.depth > s.longestDepth {
		s.longest = s.longest[:s.shared]
		for _, f := range s.stack[1+s.shared:] {
			s.longest = append(s.longest, int(f.op))
		}
		s.longestDepth, s.shared, s.setbacks = s.depth, len(s.longest), 0
	}
	return true
}

// atDeadEnd reports whether the current position was a dead end with a subset of the open
// operations that are used now.
func (s *search[S]) atDeadEnd() bool {
	for d := s.cache().get(position[S]{s.set, s.top().state}); d != nil; d = d.next {
		if s.greedy {
			return true
		}
		l := d.used
		for s.work++; l != nil && !l.current && s.placed[l.op]; l = l.rest {
			s.work++
		}
		if l == nil || l.current {
			return true
		}
	}
	return false
}

// cache returns the cache for the current depth.
func (s *search[S]) cache() *cache[S] {
	if s.depth >= s.thriftyFrom {
		return &s.provisional
	}
	return &s.dead
}

// backtrack leaves a frame that has no more moves. It returns false if the search is exhausted.
func (s *search[S]) backtrack() bool {
	s.setbacks++
	s.work++
	if s.depth == s.thriftyFrom || s.depth > s.thriftyFrom && s.setbacks > patience {
		s.allowOpen()
		return true
	}
	if len(s.stack) == 1 {
		return false
	}
	state, size := s.top().state, 0
	if s.Size != nil {
		size = s.Size(state)
	}
	s.cache().add(position[S]{s.set, state}, s.used, size)
	s.pop()
	return true
}

// allowOpen allows open operations at all depths that were reached. The frames that were explored
// without them start again.
func (s *search[S]) allowOpen() {
	for i := range s.depth - s.thriftyFrom + 1 {
		s.stack[len(s.stack)-1-i].move = firstMove
	}
	s.thriftyFrom, s.provisional = s.longestDepth+1, cache[S]{}
}

func (s *search[S]) push(op int32, state S) {
	due := s.top().due
	switch r := s.rank[op]; {
	case !s.Ops[op].Open:
		s.next[s.prev[r]], s.prev[s.next[r]] = s.next[r], s.prev[r]
		s.placed[op] = true
		s.set.toggle(op)
		s.depth++
		for due < s.head() && s.placed[s.required[due]] {
			due++
		}
	case !s.reuse:
		s.placed[op] = true
		s.classes[r].used++
		s.used = &openList{op: op, current: true, rest: s.used}
	}
	s.stack = append(s.stack, frame[S]{state: state, op: op, due: due, move: firstMove})
}

func (s *search[S]) pop() {
	op := s.top().op
	switch r := s.rank[op]; {
	case !s.Ops[op].Open:
		s.next[s.prev[r]], s.prev[s.next[r]] = r, r
		s.set.toggle(op)
		s.depth--
	case !s.reuse:
		s.classes[r].used--
		s.used.current, s.used = false, s.used.rest
	}
	s.placed[op] = false
	s.stack = s.stack[:len(s.stack)-1]
	s.shared = min(s.shared, len(s.stack)-1)
}
