package check

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// hasOrder tries every order of a few operations of one keyspace, on one or several keys.
func hasOrder(h *history.History) bool {
	var ops []*history.Op
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Kind != history.Watch {
			ops = append(ops, op)
		}
	}
	dead := map[string]bool{}
	var try func(left uint64, state map[string]cell) bool
	try = func(left uint64, state map[string]cell) bool {
		here := fmt.Sprint(left, state)
		if dead[here] {
			return false
		}
		dead[here] = true
		first, over := int64(history.Open), true
		for i, op := range ops {
			if left&(1<<i) != 0 && !op.Unclear() {
				first, over = min(first, op.End), false
			}
		}
		if over && holds(h, state) {
			return true // what is left may never have happened
		}
		for i, op := range ops {
			if left&(1<<i) == 0 || op.Begin > first {
				continue
			}
			for _, next := range happens(op, state) {
				if try(left&^(1<<i), next) {
					return true
				}
			}
		}
		return false
	}
	return try(1<<len(ops)-1, map[string]cell{})
}

// holds reports whether the dumps match a state.
func holds(h *history.History, state map[string]cell) bool {
	for _, rep := range h.Replicas {
		right := len(rep.Keys) == len(state)
		for _, d := range rep.Keys {
			right = right && state[d.Key].value == *d.Value
		}
		if !right {
			return false
		}
	}
	return true
}

// happens returns the states that an operation may result in. There are none if the operation would
// have had another answer, and several if a comparison depends on the revision of a write without
// outcome.
func happens(op *history.Op, was map[string]cell) []map[string]cell {
	now := maps.Clone(was)
	here, there := was[op.Key]
	sees := func(found bool, value string) bool { return found == there && value == here.value }
	put := func(value string) { now[op.Key] = cell{value, record.Revision(op)} }
	ok := true
	switch op.Kind {
	case history.Get:
		ok = !op.OK() || sees(*op.Found, op.Answer.Value)
	case history.Scan:
		ok = !op.OK() || shows(op, was)
	case history.Put:
		put(op.Call.Value)
	case history.Delete:
		delete(now, op.Key)
	case history.CAS:
		match := sees(true, op.Expect)
		if match {
			put(op.Call.Value)
		}
		ok = op.Unclear() || match == op.OK() && (match || sees(*op.Found, op.Answer.Value))
	case history.Incr:
		n, _ := strconv.ParseInt(here.value, 10, 64)
		put(record.Sum(n, op.Delta))
		ok = op.Unclear() || now[op.Key].value == op.Answer.Value
	case history.Txn:
		return happensAtOnce(op, was)
	}
	if !ok {
		return nil
	}
	return []map[string]cell{now}
}

func shows(op *history.Op, state map[string]cell) bool {
	var shown, there []string
	for _, item := range op.Items {
		shown = append(shown, item.Key+"="+item.Value)
	}
	for _, key := range slices.Sorted(maps.Keys(state)) {
		if strings.HasPrefix(key, op.Prefix) {
			there = append(there, key+"="+state[key].value)
		}
	}
	return slices.Equal(shown, there)
}

func happensAtOnce(op *history.Op, was map[string]cell) (after []map[string]cell) {
	for _, held := range []bool{true, false} {
		if op.OK() && held != *op.Held || !mayHold(op.If[0], was, held) {
			continue
		}
		now, steps, ok := maps.Clone(was), op.Else, true
		if held {
			steps = op.Then
		}
		for i, s := range steps {
			there, found := now[s.Key]
			if s.Kind == history.Put {
				now[s.Key] = cell{s.Value, record.Revision(op)}
			} else if op.OK() {
				ok = ok && op.Steps[i].Found == found && op.Steps[i].Value == there.value
			}
		}
		if ok {
			after = append(after, now)
		}
	}
	return after
}

// mayHold reports whether an equality comparison may hold, and whether it may fail.
func mayHold(c history.Compare, state map[string]cell, holds bool) bool {
	there, found := state[c.Key]
	if c.Target == "value" {
		return holds == (found && there.value == c.Value)
	}
	unnamed := found && there.rev == 0 && c.Number != 0
	return unnamed || holds == (there.rev == c.Number && found == (c.Number != 0))
}

// For a keyspace with operations on several keys, only the order of the revisions proves a pass. If
// the checker passes, an order must exist.
func TestAKeyspaceThatPassesHasAnOrder(t *testing.T) {
	linktest.Long(t)
	passed, refused := 0, 0
	for seed := range uint64(3000) {
		bug := ""
		if seed%4 != 0 {
			bug = "anybody may see the past"
		}
		h := play(seed, bug, 4+int(seed%12))
		h.Replicas = nil
		o := zero()
		o.Claims = []string{"linearizable"}
		got, has := Run(h, o), hasOrder(h)
		accused := slices.ContainsFunc(got.Checkers, func(r Result) bool { return r.Name == "linearizable" && r.Verdict == Fail })
		switch {
		case got.Verdict == Pass && !has, accused && has, got.Verdict == Invalid, bug == "" && got.Verdict != Pass:
			var lines strings.Builder
			if _, err := h.WriteTo(&lines); err != nil {
				t.Fatal(err)
			}
			t.Errorf("seed %d: an order: %t, and %s: %+v\n%s", seed, has, got.Verdict, got.Checkers, lines.String())
		case has:
			passed++
		default:
			refused++
		}
	}
	if passed < 500 || refused < 300 {
		t.Errorf("the histories prove little: %d have an order, %d have none", passed, refused)
	}
}

// The final dumps must be the result of an order. The checker misses one case: a txn without
// outcome of which only one write was applied, if no other write to that key is known.
func TestWhatReplicasForgetIsNoticed(t *testing.T) {
	linktest.Long(t)
	caught, passed := 0, 0
	for seed := range uint64(2000) {
		h := play(seed, "replicas forget", 4+int(seed%12))
		if hasOrder(h) {
			continue
		}
		o := zero()
		o.Claims = []string{"convergence", "durability", "resurrection"}
		if Run(h, o).Verdict == Fail {
			caught++
		} else {
			passed++
		}
	}
	if caught < 500 || passed > caught/100 {
		t.Errorf("%d caught, %d passed", caught, passed)
	}
}
