package jepsen

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// registerSpec has two registers with the given functions. value returns the value of the nth operation.
func registerSpec(initial string, value func(r *rand.Rand, n int) string, functions ...string) objectSpec {
	old := func(r *rand.Rand) string { return pick(r, initial, value(r, r.IntN(2)), value(r, r.IntN(5))) }
	return objectSpec{
		request: func(r *rand.Rand, n int, op *randomOp) {
			op.f, op.key = pick(r, functions...), pick(r, "x", "x", "y")
			switch op.f {
			case "write":
				op.args = []string{value(r, n)}
			case "cas":
				op.args = []string{old(r), value(r, n)}
			}
		},
		apply: func(state map[string]string, op *randomOp) ([]string, bool) {
			current := cmp.Or(state[op.key], initial)
			if op.reads() {
				return []string{current}, true
			}
			if op.f == "cas" && op.args[0] != current {
				return nil, false
			}
			state[op.key] = op.args[len(op.args)-1]
			return nil, true
		},
		format: func(op *randomOp, answered bool) string {
			if op.f == "cas" {
				return fmt.Sprint(op.args)
			}
			return formatSingle(op, answered)
		},
		corrupt: func(r *rand.Rand, op *randomOp) {
			if op.reads() {
				op.result = []string{old(r)}
			}
		},
	}
}

// formatSingle formats an operation with at most one argument or result.
func formatSingle(op *randomOp, answered bool) string {
	switch {
	case len(op.args) > 0:
		return op.args[0]
	case answered && len(op.result) > 0:
		return op.result[0]
	}
	return "nil"
}

func uniqueValue(_ *rand.Rand, n int) string   { return strconv.Itoa(n + 1) }
func repeatedValue(r *rand.Rand, _ int) string { return pick(r, "1", "2", "3", "0") }
func valueOrNil(r *rand.Rand, _ int) string    { return pick(r, "1", "2", "3", "nil") }

func TestRegistersAgainstBruteForce(t *testing.T) {
	linktest.Large(t)
	for _, c := range []struct {
		name, init string
		value      func(*rand.Rand, int) string
		functions  []string
	}{
		{"unique", "", uniqueValue, []string{"read", "write"}},
		{"unique with cas", "", uniqueValue, []string{"read", "write", "cas"}},
		{"unique with init", "0", uniqueValue, []string{"read", "write", "cas"}},
		{"repeated", "", repeatedValue, []string{"read", "write"}},
		{"repeated with init", "0", repeatedValue, []string{"read", "write", "cas"}},
		{"repeated with nil", "", valueOrNil, []string{"read", "write", "cas"}},
	} {
		spec := registerSpec(cmp.Or(c.init, "nil"), c.value, c.functions...)
		t.Run(c.name+"/linearizable", property{spec: spec, options: Options{Init: c.init}, correct: spec.linearizable}.run)
		t.Run(c.name+"/sequential", property{
			spec: spec, options: Options{Init: c.init, Claim: "sequential"},
			correct: func(ops []*randomOp) bool { return spec.explains(ops, precedesInProcess) },
			undecided: func(ops []*randomOp) bool {
				return !slices.ContainsFunc(ops, func(op *randomOp) bool { return op.reads() && op.outcome == "ok" })
			},
		}.run)
	}
}

// causalHistory has the operations that took effect, and the write that each of them read.
type causalHistory struct {
	ops    []*randomOp
	source map[*randomOp]*randomOp // nil for the initial value; no entry for a plain write
}

func (op *randomOp) written() string {
	if op.reads() {
		return ""
	}
	return op.args[len(op.args)-1]
}

// found returns the value that a read returned or a cas expected, or "".
func (op *randomOp) found() string {
	switch {
	case op.f == "cas":
		return op.args[0]
	case op.reads():
		return op.result[0]
	}
	return ""
}

// before reports whether a chain of process order and reads leads from a to b. The initial value, nil,
// is before all operations.
func (c causalHistory) before(a, b *randomOp) bool {
	for past, i := []*randomOp{b}, 0; i < len(past) && a != nil; i++ {
		for _, op := range c.ops {
			if !precedesInProcess(op, past[i]) && c.source[past[i]] != op {
				continue
			}
			if op == a {
				return true
			}
			if !slices.Contains(past, op) {
				past = append(past, op)
			}
		}
	}
	return a == nil
}

// visibility says whether a claim obliges a read to reflect a write.
type visibility func(c causalHistory, write, read *randomOp) bool

// hasRead reports whether the process of op had read the write before op.
func (c causalHistory) hasRead(write, op *randomOp) bool {
	return slices.ContainsFunc(c.ops, func(read *randomOp) bool { return c.source[read] == write && precedesInProcess(read, op) })
}

// hasReadAfter reports whether the process of read had read another process's write with the condition.
func (c causalHistory) hasReadAfter(read *randomOp, condition func(*randomOp) bool) bool {
	return slices.ContainsFunc(c.ops, func(w *randomOp) bool { return w.process != read.process && c.hasRead(w, read) && condition(w) })
}

// visibilities follows Bouajjani et al. (POPL 2017) for causal, and Terry et al. (PDIS 1994) for the rest.
var visibilities = map[string]visibility{
	"causal":           causalHistory.before,
	"read-your-writes": func(_ causalHistory, write, read *randomOp) bool { return precedesInProcess(write, read) },
	"monotonic-reads":  causalHistory.hasRead,
	"monotonic-writes": func(c causalHistory, write, read *randomOp) bool {
		return c.hasReadAfter(read, func(later *randomOp) bool { return precedesInProcess(write, later) })
	},
	"writes-follow-reads": func(c causalHistory, write, read *randomOp) bool {
		return c.hasReadAfter(read, func(later *randomOp) bool { return c.hasRead(write, later) })
	},
}

func (c causalHistory) cyclic() bool {
	return slices.ContainsFunc(c.ops, func(op *randomOp) bool { return c.before(op, op) })
}

// satisfies reports whether each process can order the writes of a key so that they follow their causes, and each of
// its reads returns the last visible one.
func (c causalHistory) satisfies(visible visibility) bool {
	for read, source := range c.source {
		newer := []*randomOp{source}
		for i := 0; i < len(newer); i++ {
			for _, w := range c.ops {
				if w.key == read.key && !w.reads() && !slices.Contains(newer, w) && c.replaces(w, newer[i], read.process, visible) {
					newer = append(newer, w)
				}
			}
		}
		if slices.ContainsFunc(newer[1:], func(w *randomOp) bool { return w != read && visible(c, w, read) }) {
			return false
		}
	}
	return !c.cyclic()
}

// replaces reports whether w follows old causally, or the process has read w although old was visible.
func (c causalHistory) replaces(w, old *randomOp, process int, visible visibility) bool {
	return c.before(old, w) || slices.ContainsFunc(c.ops, func(read *randomOp) bool {
		return read.process == process && read != old && c.source[read] == w && visible(c, old, read)
	})
}

// anyCausalHistory tries every subset of the writes without an outcome and every choice of the write that
// each operation read. It reports whether one of them is accepted.
func anyCausalHistory(ops []*randomOp, initial string, accept func(causalHistory) bool) bool {
	var assign func(c causalHistory, i int) bool
	assign = func(c causalHistory, i int) bool {
		if i == len(c.ops) {
			return accept(c)
		}
		op := c.ops[i]
		if op.found() == "" {
			return assign(c, i+1)
		}
		return slices.ContainsFunc(append(slices.Clone(c.ops), nil), func(w *randomOp) bool {
			c.source[op] = w
			return (w == nil && op.found() == initial || w != nil && w.key == op.key && w.written() == op.found()) && assign(c, i+1)
		})
	}
	return anySubset(ops, func(op *randomOp) bool { return op.outcome == "ok" },
		func(op *randomOp) bool { return op.outcome == "info" && !op.reads() },
		func(subset []*randomOp) bool { return assign(causalHistory{subset, map[*randomOp]*randomOp{}}, 0) })
}

// anySubset reports whether accept holds for all required operations together with some optional ones.
func anySubset(ops []*randomOp, required, optional func(*randomOp) bool, accept func([]*randomOp) bool) bool {
	var choose func(i int, chosen []*randomOp) bool
	choose = func(i int, chosen []*randomOp) bool {
		if i == len(ops) {
			return accept(chosen)
		}
		op := ops[i]
		return !required(op) && choose(i+1, chosen) || (required(op) || optional(op)) && choose(i+1, append(slices.Clip(chosen), op))
	}
	return choose(0, nil)
}

// repeatsValue reports whether a register may have received the same value twice.
func repeatsValue(ops []*randomOp, initial string) bool {
	written := map[string]bool{"x" + initial: true, "y" + initial: true}
	return slices.ContainsFunc(ops, func(op *randomOp) bool {
		if op.reads() || op.outcome == "fail" {
			return false
		}
		repeated := written[op.key+op.written()]
		written[op.key+op.written()] = true
		return repeated
	})
}

// readAnyWrite lets most reads return any value of their key, so that the order of sessions decides.
func readAnyWrite(initial string) func(*rand.Rand, []*randomOp) {
	return func(r *rand.Rand, ops []*randomOp) {
		for _, op := range ops {
			values := []string{initial}
			for _, w := range ops {
				if !w.reads() && w.key == op.key && w.outcome != "fail" && (w.call < op.call || r.IntN(4) == 0) {
					values = append(values, w.written())
				}
			}
			if op.reads() && r.IntN(2) == 0 {
				op.result = []string{pick(r, values...)}
			}
		}
	}
}

func TestCausalClaimsAgainstBruteForce(t *testing.T) {
	linktest.Large(t)
	for claim, visible := range visibilities {
		for name, c := range map[string]struct {
			options   Options
			value     func(*rand.Rand, int) string
			functions []string
		}{
			"unique":   {Options{}, uniqueValue, []string{"read", "read", "write"}},
			"cas":      {Options{Init: "0", Order: history.SessionOrder}, uniqueValue, []string{"read", "read", "write", "cas"}},
			"repeated": {Options{}, valueOrNil, []string{"read", "read", "write", "cas"}},
		} {
			initial := cmp.Or(c.options.Init, "nil")
			c.options.Claim = claim
			t.Run(claim+"/"+name, property{
				spec: registerSpec(initial, c.value, c.functions...), options: c.options, size: 11, prepare: readAnyWrite(initial),
				correct: func(ops []*randomOp) bool {
					return anyCausalHistory(ops, initial, func(c causalHistory) bool { return c.satisfies(visible) })
				},
				undecided: func(ops []*randomOp) bool {
					return repeatsValue(ops, initial) || claim != "causal" && !anyCausalHistory(ops, initial, func(c causalHistory) bool { return !c.cyclic() })
				},
			}.run)
		}
	}
}

// multiRegisterSpec has arguments such as "w x 1" and "r y", and one result for each read.
func multiRegisterSpec() objectSpec {
	return objectSpec{
		request: func(r *rand.Rand, _ int, op *randomOp) {
			op.f = "txn"
			for range 1 + r.IntN(3) {
				key := pick(r, "x", "y", "xy")
				op.args = append(op.args, pick(r, "read "+key, "write "+key+" "+pick(r, "1", "2", `";"`, "nil")))
			}
		},
		apply: func(state map[string]string, op *randomOp) (result []string, ok bool) {
			for _, arg := range op.args {
				if part := strings.Fields(arg); part[0] == "write" {
					state[part[1]] = part[2]
				} else {
					result = append(result, cmp.Or(state[part[1]], "nil"))
				}
			}
			return result, true
		},
		format: func(op *randomOp, answered bool) string {
			text, result := "", op.result
			for _, arg := range op.args {
				if strings.HasPrefix(arg, "read") && answered {
					arg, result = arg+" "+result[0], result[1:]
				} else if strings.HasPrefix(arg, "read") {
					arg += " nil"
				}
				text += "[:" + arg + "]"
			}
			return "[" + text + "]"
		},
		corrupt: func(r *rand.Rand, op *randomOp) {
			op.result = nil
			for range strings.Count(fmt.Sprint(op.args), "read") {
				op.result = append(op.result, pick(r, "1", "2", "nil"))
			}
		},
	}
}

func TestMultiRegisterAgainstBruteForce(t *testing.T) {
	spec := multiRegisterSpec()
	property{spec: spec, correct: spec.linearizable}.run(t)
}

func TestStringAppendAgainstBruteForce(t *testing.T) {
	spec := objectSpec{
		request: func(r *rand.Rand, _ int, op *randomOp) {
			if op.f, op.key = pick(r, "get", "get", "put", "append", "append"), pick(r, "x", "x", "x", "y"); !op.reads() {
				op.args = []string{pick(r, "a", "b", "ab", "", `"`)}
			}
		},
		apply: func(state map[string]string, op *randomOp) ([]string, bool) {
			switch op.f {
			case "get":
				return []string{state[op.key]}, true
			case "put":
				state[op.key] = ""
			}
			state[op.key] += op.args[0]
			return nil, true
		},
		format: func(op *randomOp, answered bool) string {
			if op.reads() && !answered {
				return "nil"
			}
			return strconv.Quote(formatSingle(op, answered))
		},
		corrupt: func(r *rand.Rand, op *randomOp) {
			if op.reads() {
				op.result = []string{pick(r, "", "a", "b") + pick(r, "", "a", "b")}
			}
		},
	}
	property{spec: spec, options: Options{Model: "string-append"}, correct: spec.linearizable}.run(t)
}
