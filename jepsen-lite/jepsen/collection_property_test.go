package jepsen

import (
	"cmp"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func formatCollection(op *randomOp, answered bool) string {
	if answered && (op.f == "read" || op.f == "drain") {
		return fmt.Sprint(op.result)
	}
	return formatSingle(op, answered)
}

// toggle adds a value to a sorted list, or removes it.
func toggle(list []string, value string) []string {
	i, found := slices.BinarySearch(list, value)
	if found {
		return slices.Delete(slices.Clone(list), i, i+1)
	}
	return slices.Insert(slices.Clone(list), i, value)
}

// requestAddOrRead returns a request function whose later operations are mostly reads.
func requestAddOrRead(values ...string) func(*rand.Rand, int, *randomOp) {
	return func(r *rand.Rand, n int, op *randomOp) {
		if op.f, op.key = "read", pick(r, "x", "x", "x", "x", "x", "y"); r.IntN(6) > n {
			op.f, op.args = "add", []string{pick(r, values...)}
		}
	}
}

func setSpec() objectSpec {
	return objectSpec{
		request: requestAddOrRead("1", "2", "3"),
		apply: func(state map[string]string, op *randomOp) ([]string, bool) {
			if op.reads() {
				return slices.Compact(slices.Sorted(strings.FieldsSeq(state[op.key]))), true
			}
			state[op.key] += " " + op.args[0]
			return nil, true
		},
		format: formatCollection,
		corrupt: func(r *rand.Rand, op *randomOp) {
			if op.reads() {
				op.result = toggle(op.result, pick(r, "1", "2", "3"))
			}
		},
	}
}

func counterSpec() objectSpec {
	return objectSpec{
		request: requestAddOrRead("1", "2", "5", "-3", "0"),
		apply: func(state map[string]string, op *randomOp) ([]string, bool) {
			if op.reads() {
				return []string{cmp.Or(state[op.key], "0")}, true
			}
			sum, _ := strconv.Atoi(state[op.key])
			delta, _ := strconv.Atoi(op.args[0])
			state[op.key] = strconv.Itoa(sum + delta)
			return nil, true
		},
		format: formatSingle,
		corrupt: func(r *rand.Rand, op *randomOp) {
			if op.reads() {
				op.result = []string{strconv.Itoa(r.IntN(9) - 2)}
			}
		},
	}
}

// anyResult reports whether accept holds for the result of a read after some adds that had begun before it
// ended. If complete is set, they include all that were acknowledged before it began.
func (s objectSpec) anyResult(ops []*randomOp, read *randomOp, complete bool, accept func(result []string) bool) bool {
	return anySubset(ops, func(op *randomOp) bool { return complete && op.f == "add" && precedesInRealTime(op, read) },
		func(op *randomOp) bool { return op.f == "add" && op.outcome != "fail" && op.call < read.ret },
		func(adds []*randomOp) bool {
			state := map[string]string{}
			for _, add := range adds {
				s.apply(state, add)
			}
			result, _ := s.apply(state, read)
			return accept(result)
		})
}

func (s objectSpec) explainsRead(ops []*randomOp, read *randomOp, complete bool) bool {
	return s.anyResult(ops, read, complete, func(result []string) bool { return slices.Equal(result, read.result) })
}

// isFinal is the definition of a final read.
func isFinal(ops []*randomOp, read *randomOp) bool {
	if slices.ContainsFunc(ops, func(op *randomOp) bool { return op.final }) {
		return read.final
	}
	return !slices.ContainsFunc(ops, func(op *randomOp) bool {
		continues := op.process == read.process && op.call > read.call && (op.key == read.key || op.outcome == "info")
		return continues || op.f == "add" && op.key == read.key && op.outcome == "ok" && op.ret > read.call
	})
}

// convergenceProperty demands that final reads are complete, and that the others are plausible.
func convergenceProperty(s objectSpec, model string, plausible func(ops []*randomOp, read *randomOp) bool) property {
	return property{
		spec: s, options: Options{Model: model}, size: 9,
		prepare: func(r *rand.Rand, ops []*randomOp) {
			for _, op := range ops[pick(r, len(ops), len(ops)-3):] {
				op.final = op.reads()
			}
		},
		correct: func(ops []*randomOp) bool {
			return !slices.ContainsFunc(ops, func(op *randomOp) bool {
				return op.reads() && op.outcome == "ok" && (!plausible(ops, op) || isFinal(ops, op) && !s.explainsRead(ops, op, true))
			})
		},
	}
}

func TestSetAgainstBruteForce(t *testing.T) {
	spec := setSpec()
	t.Run("linearizable", property{spec: spec, options: Options{Model: "set", Claim: linearizable}, size: 8, correct: spec.linearizable}.run)
	t.Run("set", convergenceProperty(spec, "set", func(ops []*randomOp, read *randomOp) bool {
		forgets := slices.ContainsFunc(ops, func(op *randomOp) bool {
			return op.reads() && op.key == read.key && precedesInRealTime(op, read) &&
				slices.ContainsFunc(op.result, func(member string) bool { return !slices.Contains(read.result, member) })
		})
		return spec.explainsRead(ops, read, false) && (!forgets || !isFinal(ops, read))
	}).run)
}

func TestCounterAgainstBruteForce(t *testing.T) {
	spec := counterSpec()
	t.Run("linearizable", property{spec: spec, options: Options{Model: "counter", Claim: linearizable}, correct: spec.linearizable}.run)
	t.Run("counter", convergenceProperty(spec, "counter", func(ops []*randomOp, read *randomOp) bool {
		number := func(result []string) int { n, _ := strconv.Atoi(result[0]); return n }
		return spec.anyResult(ops, read, false, func(result []string) bool { return number(result) <= number(read.result) }) &&
			spec.anyResult(ops, read, false, func(result []string) bool { return number(result) >= number(read.result) })
	}).run)
}

func TestSubsetSumsAgainstBruteForce(t *testing.T) {
	r, found := rand.New(rand.NewPCG(37, 2)), map[bool]int{}
	for range 500 {
		scale := pick[int64](r, 1, 6, 1<<40) // the last one is too large for a table
		integers, sums := []*big.Int{}, []int64{7}
		for range r.IntN(9) {
			n := pick[int64](r, 1, 1, 1, -4, 0, 9)*scale + pick[int64](r, 0, 0, 0, 3)
			integers = append(integers, big.NewInt(n))
			for _, sum := range sums {
				sums = append(sums, sum+n)
			}
		}
		s := newSubsetSums(big.NewInt(7), integers)
		for range 10 {
			value := pick(r, sums...) + pick(r, 0, 1, 3, scale)
			got, err := s.contains(big.NewInt(value), time.Now().Add(time.Hour))
			if found[got]++; err != nil || got != slices.Contains(sums, value) {
				t.Fatalf("7 and %v have the sum %d: got %v, %v", integers, value, got, err)
			}
		}
	}
	if found[true] < 1000 || found[false] < 1000 {
		t.Errorf("an answer is too rare: %v", found)
	}
}

func queueSpec(value func(*rand.Rand, int) string) objectSpec {
	return objectSpec{
		request: func(r *rand.Rand, n int, op *randomOp) {
			if op.f = pick(r, "enqueue", "enqueue", "enqueue", "dequeue", "dequeue", "drain"); op.f == "enqueue" {
				op.args = []string{value(r, n)}
			}
		},
		apply: func(state map[string]string, op *randomOp) (result []string, ok bool) {
			elements := append(strings.Fields(state[""]), op.args...)
			n := map[string]int{"dequeue": min(1, len(elements)), "drain": len(elements)}[op.f]
			state[""] = strings.Join(elements[n:], " ")
			return elements[:n], true
		},
		format: formatCollection,
		corrupt: func(r *rand.Rand, op *randomOp) {
			if op.f != "enqueue" {
				op.result = pick(r, nil, []string{value(r, r.IntN(4))})
			}
		},
	}
}

// queueIsLinearizable splits each drain into dequeues and tries all orders. The state has one character
// for each element.
func queueIsLinearizable(ops []*randomOp) bool {
	var parts []*randomOp
	for _, op := range ops {
		if op.f != "drain" || op.outcome != "ok" {
			parts = append(parts, op)
			continue
		}
		for i := range len(op.result) + 1 { // the last one finds nothing
			parts = append(parts, &randomOp{f: "dequeue", outcome: "ok", call: op.call, ret: op.ret, result: op.result[i:min(i+1, len(op.result))]})
		}
	}
	for _, op := range ops {
		for _, enqueue := range ops {
			if op.f == "drain" && op.outcome == "info" && enqueue.f == "enqueue" && enqueue.outcome == "ok" {
				parts = append(parts, &randomOp{f: "dequeue", outcome: "info", call: op.call, result: enqueue.args})
			}
		}
	}
	return hasOrder(parts, precedesInRealTime, "", func(state string, op *randomOp) (next []string) {
		switch {
		case op.f == "enqueue":
			return []string{state + op.args[0]}
		case op.outcome == "ok" && len(op.result) == 0 && state == "":
			return []string{""}
		}
		anyElement := op.outcome == "info" && slices.Contains(ops, op)
		for i := range state {
			if strings.IndexByte(state, state[i]) == i && (anyElement || slices.Contains(op.result, state[i:i+1])) {
				next = append(next, state[:i]+state[i+1:])
			}
		}
		return next
	})
}

func TestQueueAgainstBruteForce(t *testing.T) {
	t.Run("unique", property{spec: queueSpec(uniqueValue), correct: queueIsLinearizable}.run)
	t.Run("repeated", property{
		spec: queueSpec(func(r *rand.Rand, _ int) string { return pick(r, "1", "2") }), correct: queueIsLinearizable,
		undecided: func(ops []*randomOp) bool {
			return slices.ContainsFunc(ops, func(op *randomOp) bool { return op.f == "dequeue" && op.outcome == "info" })
		},
	}.run)
}

func TestMutexAgainstBruteForce(t *testing.T) {
	for _, model := range []string{"mutex", "owner-aware-mutex"} {
		spec := objectSpec{
			request: func(r *rand.Rand, _ int, op *randomOp) {
				op.f, op.args = pick(r, "acquire", "release"), []string{pick(r, "[:door nil]", "[:door nil]", "[:gate nil]")}
			},
			apply: func(state map[string]string, op *randomOp) ([]string, bool) {
				name, process := op.args[0], strconv.Itoa(op.process)
				switch holder := state[name]; {
				case op.f == "acquire" && holder == "":
					state[name] = process
				case op.f == "release" && holder != "" && (model == "mutex" || holder == process):
					delete(state, name)
				default:
					return nil, false
				}
				return nil, true
			},
			format:  formatSingle,
			corrupt: func(*rand.Rand, *randomOp) {},
		}
		t.Run(model, property{spec: spec, options: Options{Model: model}, correct: spec.linearizable}.run)
	}
}
