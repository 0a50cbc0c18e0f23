package jepsen

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// emptyAnswers are the results with which a dequeue or drain says that the queue is empty.
var emptyAnswers = []string{"nil", ":empty", ":exhausted"}

func isEmptyAnswer(e element) bool { return slices.Contains(emptyAnswers, valueOf(e)) }

// validateQueue accepts any element that cannot be mistaken for the answer of an empty queue.
func validateQueue(op *operation) error {
	switch {
	case op.f == ":enqueue" && isEmptyAnswer(op.value):
		return errors.New("this value stands for an empty queue, and cannot be an element")
	case op.f == ":enqueue":
		return validateAcknowledgement(op)
	case op.f == ":drain" && op.outcome == store.OK && op.result.kind != sequence && !isEmptyAnswer(op.result):
		return errors.New("a drain must return a collection of elements")
	}
	return validateNoArgument(op)
}

// checkQueue checks that queues are linearizable as multisets: elements may leave in any order, but only
// as often as they entered. A drain is not atomic. It dequeues each of its elements, and finds the queue
// empty, at some instants between its call and its answer. A dequeue without an outcome may have removed
// any one element, and a drain without an outcome any number.
func (h *History) checkQueue(Options) check.Result {
	res := h.checkEachKey(func(ops []*operation) check.Result {
		q := newQueue(ops)
		res := q.checkDequeues()
		if res.Verdict == check.Pass {
			res = q.checkEmptiness()
		}
		res.Compared = check.Compared{Ops: len(ops), ReadsOfOthers: q.dequeued}
		return res
	})
	res.Claim = linearizableClaim
	if res.Verdict == check.Pass {
		res.Sentence = "one order of the operations explains all responses, if elements may leave in any order"
		if !h.any(func(op *operation) bool { return op.f == ":drain" && op.outcome == store.OK }) {
			res.Sentence += "; without a completed drain, a lost element may go unnoticed"
		}
	}
	return res
}

// queue has the events of one queue in the order of time.
type queue struct {
	events   []queueEvent
	elements []string // by number
	dequeued int
}

// queueEvent is the call or the answer of an operation, or of the part of a drain that concerns one element.
type queueEvent struct {
	kind    queueEventKind
	time    int64
	op      *operation
	element int // for the events of enqueues and dequeues
	// spare is the number of copies of the element that can vanish after the event without leaving a
	// later dequeue unexplained.
	spare int
}

type queueEventKind byte

const (
	enqueueCall queueEventKind = iota
	enqueueAnswer
	dequeueCall
	dequeueAnswer
	emptyCall // of an operation that found the queue empty
	emptyAnswer
	openRemoval // the call of a dequeue or drain without an outcome
)

func newQueue(ops []*operation) *queue {
	q, numbers := &queue{}, map[string]int{}
	number := func(e element) int {
		value := valueOf(e)
		if _, ok := numbers[value]; !ok {
			numbers[value], q.elements = len(q.elements), append(q.elements, value)
		}
		return numbers[value]
	}
	add := func(op *operation, call, answer queueEventKind, element int) {
		q.events = append(q.events, queueEvent{kind: call, time: op.call, op: op, element: element})
		if op.outcome == store.OK {
			q.events = append(q.events, queueEvent{kind: answer, time: op.ret, op: op, element: element})
		}
	}
	for _, op := range ops {
		switch {
		case op.outcome == store.Failed:
		case op.f == ":enqueue":
			add(op, enqueueCall, enqueueAnswer, number(op.value))
		case op.outcome == store.Unclear:
			q.events = append(q.events, queueEvent{kind: openRemoval, time: op.call, op: op})
		case op.f == ":dequeue" && !isEmptyAnswer(op.result):
			add(op, dequeueCall, dequeueAnswer, number(op.result))
			q.dequeued++
		default:
			for value := range op.result.texts() {
				if q.dequeued > len(ops) {
					break // more elements have left than can have entered, so checkDequeues fails
				}
				add(op, dequeueCall, dequeueAnswer, number(elementOf(value)))
				q.dequeued++
			}
			add(op, emptyCall, emptyAnswer, 0)
		}
	}
	slices.SortStableFunc(q.events, func(a, b queueEvent) int { return cmp.Compare(a.time, b.time) })
	return q
}

// checkDequeues fails if, at some time, more dequeues have returned an element than enqueues of it have
// begun. Otherwise it sets the field spare of the events.
func (q *queue) checkDequeues() check.Result {
	balance := make([]int, len(q.elements)) // enqueues that began, less dequeues that ended
	lastDequeue := make([]*operation, len(q.elements))
	for _, e := range q.events {
		switch {
		case e.kind == enqueueCall:
			balance[e.element]++
		case e.kind != dequeueAnswer:
		case balance[e.element] > 0:
			balance[e.element]--
			lastDequeue[e.element] = e.op
		case lastDequeue[e.element] == nil:
			return failure([]*operation{e.op}, "operation %d dequeued %s, but no enqueue of it had begun that can have succeeded", e.op.id, q.elements[e.element])
		default:
			last := lastDequeue[e.element]
			return failure([]*operation{last, e.op}, "%s was dequeued more often than it was enqueued: by operation %d, and again by operation %d", q.elements[e.element], last.id, e.op.id)
		}
	}
	spare := slices.Clone(balance) // the least balance from the current event on
	for i := len(q.events) - 1; i >= 0; i-- {
		e := &q.events[i]
		if e.kind > dequeueAnswer {
			continue
		}
		e.spare = spare[e.element]
		switch e.kind {
		case enqueueCall:
			balance[e.element]--
		case dequeueAnswer:
			balance[e.element]++
		}
		spare[e.element] = min(spare[e.element], balance[e.element])
	}
	return check.Result{Verdict: check.Pass}
}

// checkEmptiness looks for an instant at which the queue can have been empty, within each operation that
// found it so. The first sweep judges each instant by itself, so its failure is a proof. The second one
// commits to the earliest possible instants, so its success is a proof. They differ only if operations
// without an outcome must have removed an element that was enqueued several times.
func (q *queue) checkEmptiness() check.Result {
	relaxed := q.newSweep(false)
	if op := relaxed.run(); op != nil {
		return relaxed.explain(op)
	}
	if op := q.newSweep(true).run(); op != nil {
		return check.Result{
			Verdict: check.Unknown, Witness: []int64{op.id},
			Sentence: fmt.Sprintf("operation %d found the queue empty, and it is not certain that the dequeues without an outcome explain that; enqueue each element only once", op.id),
		}
	}
	return check.Result{Verdict: check.Pass}
}

// queueSweep walks through the events of a queue and tracks whether the queue can be empty.
type queueSweep struct {
	*queue
	commits bool
	counts  []elementCounts
	changed []int // elements whose counts changed since the last commit

	needed    int  // copies that operations without an outcome must have removed if the queue is empty
	available int  // dequeues without an outcome that have begun
	unlimited bool // a drain without an outcome has begun
	blocked   int  // elements that cannot have been removed, because they are dequeued later
}

// elementCounts is the state of one element in a sweep.
type elementCounts struct {
	present int        // enqueues that ended, less dequeues that began
	removed int        // copies that were given to operations without an outcome
	spare   int        // see queueEvent
	enqueue *operation // the last one that ended
}

func (c elementCounts) needed() int { return max(c.present, c.removed) }

func (q *queue) newSweep(commits bool) *queueSweep {
	return &queueSweep{queue: q, commits: commits, counts: make([]elementCounts, len(q.elements))}
}

// run returns the first operation that found the queue empty although it cannot have been, or nil.
func (s *queueSweep) run() *operation {
	waiting := map[*operation]bool{}
	for _, e := range s.events {
		switch e.kind {
		case emptyCall:
			waiting[e.op] = true
		case emptyAnswer:
			if waiting[e.op] {
				return e.op
			}
		case openRemoval:
			s.available++
			s.unlimited = s.unlimited || e.op.f == ":drain"
		default:
			s.count(e)
		}
		if len(waiting) > 0 && s.blocked == 0 && (s.unlimited || s.needed <= s.available) {
			clear(waiting)
			s.commit()
		}
	}
	return nil
}

// count applies the event of an enqueue or dequeue.
func (s *queueSweep) count(e queueEvent) {
	c := &s.counts[e.element]
	s.needed -= c.needed()
	if c.present > c.spare {
		s.blocked--
	}
	switch c.spare = e.spare; e.kind {
	case enqueueAnswer:
		c.present++
		c.enqueue = e.op
	case dequeueCall:
		c.present--
	}
	s.needed += c.needed()
	if c.present > c.spare {
		s.blocked++
	}
	if s.commits {
		s.changed = append(s.changed, e.element)
	}
}

// commit gives all present elements to the operations without an outcome.
func (s *queueSweep) commit() {
	for _, n := range s.changed {
		s.counts[n].removed = s.counts[n].needed()
	}
	s.changed = s.changed[:0]
}

// explain returns the failure for the operation at which run stopped.
func (s *queueSweep) explain(op *operation) check.Result {
	n := slices.IndexFunc(s.counts, func(c elementCounts) bool { return c.present > c.spare })
	excuse := ""
	if n < 0 {
		n = slices.IndexFunc(s.counts, func(c elementCounts) bool { return c.present > 0 })
		if s.available > 0 {
			excuse = fmt.Sprintf("; %d elements are missing, and only %d dequeues have no outcome", s.needed, s.available)
		}
	}
	enqueue := s.counts[n].enqueue
	return failure([]*operation{enqueue, op}, "the %s of operation %d found the queue empty, but it never was in that time: %s, enqueued by operation %d, is missing%s",
		op.f[1:], op.id, s.elements[n], enqueue.id, excuse)
}
