package check

import (
	"hash/maphash"
	"runtime"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Porcupine gives a second opinion on small keys. These limits never make a verdict unknown.
const (
	smallKey    = 300 // operations of a key that porcupine checks; its memory is quadratic in them
	unprunedOps = 60  // up to this many, it also checks the history before pruning
	confirmOpen = 12  // operations without outcome; each of them can double its work
)

// searcher runs searches with a time limit. The check function of a record is porcupine, unless a
// test has replaced it with a wrong one.
type searcher struct {
	timeout time.Duration
	check   func([]act, time.Duration) porcupine.CheckResult
}

func (s searcher) run(acts []act) porcupine.CheckResult { return s.check(acts, s.timeout) }

// quick searches with a tenth of the time limit.
func (s searcher) quick(acts []act) porcupine.CheckResult { return s.check(acts, s.timeout/10+1) }

// confirm returns the opinions of porcupine on a key that is decided already, if it is small.
func (s searcher) confirm(acts []act) (ds []decision) {
	if len(acts) > smallKey {
		return nil
	}
	ask := func(stage string, acts []act) {
		if openOps(acts) > confirmOpen {
			return
		}
		if res := s.run(acts); res != porcupine.Unknown {
			ds = append(ds, decision{stage, res == porcupine.Ok, nil})
		}
	}
	if !oneWriterEach(acts) || hasBlindRefusal(acts) {
		ask("porcupine", acts)
		return ds
	}
	ask("porcupine", prune(acts))
	if len(acts) <= unprunedOps {
		ask("unpruned porcupine", acts)
	}
	return ds
}

func openOps(acts []act) int {
	n := 0
	for i := range acts {
		if !acts[i].sure {
			n++
		}
	}
	return n
}

func porcupineCheck(acts []act, timeout time.Duration) porcupine.CheckResult {
	return porcupine.CheckOperationsTimeout(model, operations(acts), timeout)
}

var seed = maphash.MakeSeed()

// model is the model of one register. Keys are always searched separately, because linearizability
// is a local property (Herlihy & Wing, theorem 1).
var model = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		if runtime.GOARCH == "wasm" {
			runtime.Gosched() // no goroutine is preempted there, and the search would miss its time limit
		}
		next, ok := input.(*act).step(state.(register))
		return ok, next
	},
	Equal: func(a, b any) bool { return a == b },
	Hash:  func(state any) uint64 { return maphash.Comparable(seed, state.(register)) },
}

func operations(acts []act) []porcupine.Operation {
	out := make([]porcupine.Operation, 0, len(acts))
	for i := range acts {
		a := &acts[i]
		out = append(out, porcupine.Operation{ClientId: a.op.Process, Input: a, Call: a.call, Return: a.ret})
	}
	return out
}

// window returns byCall[from:to] with the writers of all values that it reads, as plain puts. It
// omits reads that found the key absent, because a delete outside the window could explain them.
func window(byCall []act, from, to int) []act {
	need, have := map[string]bool{}, map[string]bool{}
	var part []act
	for _, a := range byCall[from:to] {
		if a.reads && a.absent {
			continue
		}
		part = append(part, a)
		if a.reads {
			need[a.seen] = true
		}
		if a.writes && !a.deletes {
			have[a.value] = true
		}
	}
	for _, a := range byCall {
		if a.writes && !a.deletes && need[a.value] && !have[a.value] {
			a.reads = false
			part = append(part, a)
		}
	}
	return part
}

// shrink removes acts from a history that is not linearizable, as long as the rest is not
// linearizable either. The rest always has all writers of every value that it reads and, if it has a
// read of absence, all deletes. Otherwise what was removed could explain it.
func (s searcher) shrink(acts []act) []act {
	left := time.Now().Add(s.timeout)
	for size := len(acts) / 2; size >= 1 && time.Now().Before(left); {
		smaller := false
		for from := 0; from < len(acts) && time.Now().Before(left); {
			rest := slices.Delete(slices.Clone(acts), from, min(from+size, len(acts)))
			if len(rest) > 0 && selfContained(rest, acts) && s.quick(rest) == porcupine.Illegal {
				acts, smaller = rest, true
				continue
			}
			from += size
		}
		if !smaller {
			size /= 2
		}
	}
	return acts
}

func selfContained(part, whole []act) bool {
	type value struct {
		ref
		value string
	}
	missing, deletes, absences := map[value]int{}, 0, false // writers that are not in the part
	for _, a := range whole {
		switch {
		case a.deletes:
			deletes++
		case a.writes:
			missing[value{a.name(), a.value}]++
		}
	}
	for _, a := range part {
		switch {
		case a.deletes:
			deletes--
		case a.writes:
			missing[value{a.name(), a.value}]--
		}
		absences = absences || a.reads && a.absent
	}
	return !(absences && deletes > 0) && !slices.ContainsFunc(part, func(a act) bool {
		return (a.reads || a.openCAS()) && !a.absent && missing[value{a.name(), a.seen}] != 0
	})
}
