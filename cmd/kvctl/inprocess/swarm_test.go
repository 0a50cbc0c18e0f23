package inprocess_test

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/inprocess"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
)

var (
	firstSeed = flag.Int("first", 1, "the first seed of TestSwarm")
	seeds     = flag.Int("seeds", 40, "the number of seeds of TestSwarm")
	runFlags  = flag.String("flags", "", "flags of kvctl check run for TestSwarm (default --swarm --rate 100)")
	nodeLogs  = flag.Bool("logs", false, "show the logs of the nodes")
)

// judge records a run in virtual time, and returns its outcome.
func judge(t *testing.T, flags string, progress io.Writer) scenario.Outcome {
	t.Helper()
	var recording *scenario.Recording
	linktest.Bubble(t, func(t *testing.T) {
		logs := io.Discard
		if *nodeLogs {
			logs = t.Output()
		}
		args := append([]string{"--report="}, strings.Fields(flags)...)
		if err := inprocess.Record(t.Context(), args, progress, logs, func(r *scenario.Recording) { recording = r }); err != nil {
			t.Error(err)
		}
	})
	if recording == nil {
		t.FailNow()
	}
	outcome, err := recording.Judge()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range outcome.Checkers {
		if c.Verdict != check.Pass {
			t.Logf("%s %s: %s %v", c.Name, c.Verdict.Label(), c.Sentence, c.Witness)
		}
	}
	return outcome
}

// textFinder notes whether a single write has contained its text. It is safe for concurrent use.
type textFinder struct {
	text  string
	found atomic.Bool
}

func (f *textFinder) Write(p []byte) (int, error) {
	if strings.Contains(string(p), f.text) {
		f.found.Store(true)
	}
	return len(p), nil
}

func TestOperatorWorksAmongFaults(t *testing.T) {
	linktest.Bulk(t)
	for i, tt := range []struct{ name, flags, wantProgress string }{
		{"members", "-w causal --nemesis partition --events add,remove,alter,crash", "$ kvctl cluster remove"},
		{"restores", "-w register --nemesis kill --events restore,delete", "$ kvctl keyspace delete"},
		{"migrations", "-w register --nemesis none --events reshard,convert,read-only,w", "switched=true"},
		{"losses", "-w register --nemesis none --replicas 1 --events backup,lose-majority", " is lost"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if i > 0 {
				linktest.Large(t)
			}
			finder := &textFinder{text: tt.wantProgress}
			flags := tt.flags + " --nodes 3 --time 6s --rate 60 --seed 1 --latency 10ms"
			if v := judge(t, flags, io.MultiWriter(t.Output(), finder)).Verdict; v != check.Pass {
				t.Errorf("verdict %s", v)
			}
			if !finder.found.Load() {
				t.Errorf("the events had no effect: no line of progress has %q", tt.wantProgress)
			}
		})
	}
}

func TestMigrationsWithRestoresAndLostDisks(t *testing.T) {
	linktest.Long(t)
	for _, workloads := range []string{"-w watch --beside ttl", "-w lock --beside ap-scan"} {
		t.Run(workloads, func(t *testing.T) {
			flags := workloads + " --nodes 3 --nemesis wipe --events reshard,convert,restore --time 15s --rate 40 --latency 2ms --seed 101"
			if v := judge(t, flags, t.Output()).Verdict; v != check.Pass {
				t.Errorf("verdict %s", v)
			}
		})
	}
}

func TestRunEndsWithLivenessPhase(t *testing.T) {
	linktest.Bulk(t)
	outcome := judge(t, "-w causal --groups 2 --nodes 3 --nemesis none --time 3s --rate 150 --liveness --seed 1", t.Output())
	if outcome.Verdict != check.Pass {
		t.Errorf("verdict %s", outcome.Verdict)
	}
	if !slices.ContainsFunc(outcome.Checkers, func(c check.Result) bool { return c.Name == "liveness" }) {
		t.Error("the checker liveness did not run")
	}
}

// A seed fixes the plan and not the interleaving. Package dst fixes both, and is several times slower.
func TestSwarm(t *testing.T) {
	linktest.Long(t)
	unchecked := 0
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			outcome := judge(t, fmt.Sprint(cmp.Or(*runFlags, "--swarm --rate 100"), " --seed ", seed), t.Output())
			switch {
			case outcome.Verdict == check.Fail:
				t.Error("verdict fail")
			case slices.ContainsFunc(outcome.Checkers, func(c check.Result) bool { return c.Name == "run" }):
				t.Error("the run was not completed") // in virtual time, a busy machine is no excuse
			case outcome.Verdict != check.Pass:
				unchecked++
				t.Skip(outcome.Verdict.Label())
			}
		})
	}
	if 10*unchecked > *seeds {
		t.Errorf("%d of %d seeds were not checked, and at most a tenth may be", unchecked, *seeds)
	}
}
