package jepsen

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// validateSet accepts any member but nil, and a collection or nil as the result of a read.
func validateSet(op *operation) error {
	switch {
	case !op.isRead() && op.value.isNil():
		return errors.New("the request must name the member")
	case !op.isRead():
		return validateAcknowledgement(op)
	case op.outcome == store.OK && op.result.kind != sequence && !op.result.isNil():
		return errors.New("a read must return a set, a vector or a list")
	}
	return validateNoArgument(op)
}

// checkSet checks grow-only sets. No read may return a member that was not added. The claim set demands
// that the final reads have every member that was acknowledged or read before them. The claim
// linearizable demands that all reads have an order.
func (h *History) checkSet(o Options) check.Result {
	c := h.convergence(o)
	res := h.checkEachKey(func(ops []*operation) check.Result {
		s := newSet(ops)
		if res := s.collectReads(ops, c); res.Verdict != check.Pass {
			return res
		}
		if o.Claim == linearizable {
			return s.checkOrder()
		}
		return c.checkFinalReads(ops, func(read *operation) check.Result { return s.checkComplete(read, c) })
	})
	res.Claim = "the final reads have every member that was acknowledged or read before, and no read has a member that was not added"
	sentence := fmt.Sprintf("every final read returned all acknowledged members (%d checked)", res.Compared.Ops)
	if o.Claim == linearizable {
		res.Claim, res.Compared.Ops = linearizableClaim, len(h.ops)
		sentence = "one order of the operations explains all responses"
	}
	if res.Verdict == check.Pass {
		res.Sentence = sentence
	}
	return res
}

// set has the members and the answered reads of one set.
type set struct {
	members []*member // in the order of their first adds
	byValue map[string]*member
	reads   []setRead
	known   []*member // those with a proof, in the order of the answers of their proofs
}

// member summarizes all adds of one value. The value enters the set after the call of first and before
// the answer of acknowledged. Any instant in between is possible, and later adds change nothing.
type member struct {
	value        string
	first        *operation // the first add that did not fail, or else a failed one
	acknowledged *operation // the add that was acknowledged first, or nil
	proof        *operation // the operation that showed first that the set has the value, or nil
	lastReader   *operation // detects a member that one read lists twice
}

// setRead is an answered read with the number of distinct members that it returned.
type setRead struct {
	*operation
	size int
}

func newSet(ops []*operation) *set {
	s := &set{byValue: map[string]*member{}}
	for _, op := range ops {
		if op.isRead() {
			continue
		}
		value := op.value.value()
		m := s.byValue[value]
		if m == nil {
			m = &member{value: value, first: op}
			s.byValue[value], s.members = m, append(s.members, m)
		}
		if m.first.outcome == store.Failed {
			m.first = op
		}
		if op.outcome == store.OK && (m.acknowledged == nil || op.ret < m.acknowledged.ret) {
			m.acknowledged, m.proof = op, op
		}
	}
	return s
}

// collectReads fills s.reads and s.known. It fails if a read returned a member that no add explains.
func (s *set) collectReads(ops []*operation, c convergence) check.Result {
	for _, op := range ops {
		if !op.isRead() || op.outcome != store.OK {
			continue
		}
		read := setRead{operation: op}
		for value := range op.result.texts() {
			switch m := s.byValue[value]; {
			case m == nil:
				return failure([]*operation{op}, "operation %d read %s, which nobody added", op.id, excerpt(value))
			case m.first.outcome == store.Failed:
				return failure([]*operation{m.first, op}, "operation %d read %s, whose add by operation %d failed", op.id, m.value, m.first.id)
			case !c.mayShow(op, m.first):
				return failure([]*operation{op, m.first}, "operation %d read %s before operation %d added it", op.id, m.value, m.first.id)
			case m.lastReader != op:
				m.lastReader = op
				read.size++
				if c.realTime && (m.proof == nil || op.ret < m.proof.ret) {
					m.proof = op
				}
			}
		}
		s.reads = append(s.reads, read)
	}
	s.known = slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return m.proof == nil })
	slices.SortStableFunc(s.known, func(a, b *member) int { return cmp.Compare(a.proof.ret, b.proof.ret) })
	return check.Result{Verdict: check.Pass}
}

// checkComplete fails if a final read lacks a member that was acknowledged or read before. It takes time
// in proportion to the size of the read.
func (s *set) checkComplete(read *operation, c convergence) check.Result {
	has := map[string]bool{}
	for value := range read.result.texts() {
		has[value] = true
	}
	for _, m := range s.known {
		if !c.mustShow(read, m.proof) {
			break
		}
		if has[m.value] {
			continue
		}
		proof, verb := m.proof, "read"
		if add := m.acknowledged; add != nil && c.mustShow(read, add) {
			proof, verb = add, "added"
		}
		return failure([]*operation{proof, read}, "%s was %s by operation %d, and is missing in the read of operation %d", m.value, verb, proof.id, read.id)
	}
	return check.Result{Verdict: check.Pass}
}

// checkOrder decides linearizability without a search. The set only grows, so the reads must form a
// chain under inclusion. The chain fixes the order up to operations that commute: each member enters
// between the last read without it and the first read with it. It remains to compare this order with
// real time.
func (s *set) checkOrder() check.Result {
	slices.SortStableFunc(s.reads, func(a, b setRead) int { return cmp.Compare(a.size, b.size) })
	out := check.Result{Verdict: check.Pass}
	var order setOrder
	var previous *operation
	present := map[*member]bool{}
	for _, read := range s.reads {
		var entering []*member
		for value := range read.result.texts() {
			if m := s.byValue[value]; !present[m] {
				present[m], entering = true, append(entering, m)
			}
		}
		if len(present) > read.size {
			return failure([]*operation{previous, read.operation}, "operations %d and %d each read a member that the other one lacks", previous.id, read.id)
		}
		if res := order.add(entering, read.operation); res.Verdict != check.Pass {
			return res
		}
		previous = read.operation
		out.Compared.ReadsOfOthers += min(read.size, 1)
	}
	unread := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return present[m] })
	if res := order.add(unread, nil); res.Verdict != check.Pass {
		return res
	}
	return out
}

// setOrder compares the order of a set's operations with real time. Reads of equal size must be added
// in the order of their calls.
type setOrder struct {
	latest *operation // has the latest call among the operations so far
	read   *operation // the last read so far
}

// add appends the adds of the members, in any order, and then the read unless it is nil. It fails if
// one of them had ended before an earlier operation of the order began.
func (o *setOrder) add(members []*member, read *operation) check.Result {
	for _, m := range members {
		if add := m.acknowledged; add != nil && o.latest != nil && add.ret < o.latest.call {
			return failure([]*operation{add, o.latest, o.read},
				"%s was added by operation %d before operation %d began, and is missing in the read of operation %d, which cannot have come earlier",
				m.value, add.id, o.latest.id, o.read.id)
		}
	}
	for _, m := range members {
		o.advance(m.first)
	}
	if read == nil {
		return check.Result{Verdict: check.Pass}
	}
	if o.latest != nil && read.ret < o.latest.call {
		return failure([]*operation{read, o.latest}, "the read of operation %d had completed when operation %d began, but its members put it later", read.id, o.latest.id)
	}
	o.advance(read)
	o.read = read
	return check.Result{Verdict: check.Pass}
}

func (o *setOrder) advance(op *operation) {
	if o.latest == nil || op.call > o.latest.call {
		o.latest = op
	}
}
