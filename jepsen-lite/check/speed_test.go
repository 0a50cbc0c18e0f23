//go:build unix

package check

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// These benchmarks measure the checkers on long histories:
//
//	go test ./jepsen-lite/check -run - -bench Speed -benchtime 1x

// processorTime reports the processor time per operation, over all threads. On a shared machine it
// is more meaningful than the elapsed time.
func processorTime(b *testing.B) (done func()) {
	used := func() (s float64) {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		for _, t := range []syscall.Timeval{u.Utime, u.Stime} {
			s += float64(t.Sec) + float64(t.Usec)/1e6
		}
		return s
	}
	before := used()
	return func() { b.ReportMetric((used()-before)/float64(b.N), "cpu-s/op") }
}

// judged runs one checker as Run does, on a history that is already in memory.
func judged(b *testing.B, h *history.History, claim string) {
	b.Helper()
	b.ReportAllocs()
	defer processorTime(b)()
	for b.Loop() {
		rep := Run(h, Options{Claims: []string{claim}})
		for _, res := range rep.Checkers {
			if res.Verdict != Pass {
				b.Fatalf("%s: %s: %s", res.Name, res.Verdict, res.Sentence)
			}
		}
	}
	b.ReportMetric(float64(len(h.Ops)), "operations")
}

// registerHistory returns the history of a correct register with ten clients. Five percent of the
// writes have no outcome.
func registerHistory(b *testing.B, ops, keys int) *history.History {
	b.Helper()
	s := checktest.Register{Rand: rand.New(rand.NewPCG(3, 3)), Clients: 10, Lose: 0.05, Keys: keys}
	return checktest.Script(b, "cp", s.Run(ops))
}

func BenchmarkSpeedLinearizable100kOnOneKey(b *testing.B) {
	judged(b, registerHistory(b, 100_000, 1), "linearizable")
}

func BenchmarkSpeedLinearizable100kOn400Keys(b *testing.B) {
	judged(b, registerHistory(b, 100_000, 400), "linearizable")
}

// Without revisions there is no proof of the order, and every key is searched.
func BenchmarkSpeedLinearizable100kWithoutRevisions(b *testing.B) {
	h := registerHistory(b, 100_000, 400)
	for i := range h.Ops {
		h.Ops[i].Revision, h.Ops[i].Replaced = nil, nil
	}
	judged(b, h, "linearizable")
}

// causalHistory returns a history of twenty sessions in which no answer is lost, because each write
// without outcome that was read counts as a session.
func causalHistory(b *testing.B, ops int) *history.History {
	b.Helper()
	s := checktest.Register{Rand: rand.New(rand.NewPCG(3, 4)), Clients: 20, Keys: ops / 250}
	return checktest.Script(b, "cp", s.Run(ops))
}

func BenchmarkSpeedCausal100k(b *testing.B) { judged(b, causalHistory(b, 100_000), "causal") }

func BenchmarkSpeedCausal1M(b *testing.B) { judged(b, causalHistory(b, 1_000_000), "causal") }

// replicated returns the history of a causal store with three replicas and the policy lww.
func replicated(b *testing.B, ops int) *history.History {
	b.Helper()
	c := newCluster(rand.New(rand.NewPCG(5, 6)), "lww", "", 8)
	c.keys, c.sure = ops/250, true // who reads a write without an answer counts as a session
	return checktest.Script(b, "lww", c.run(ops))
}

func BenchmarkSpeedCausalConvergence1M(b *testing.B) {
	judged(b, replicated(b, 1_000_000), "causal-convergence")
}
