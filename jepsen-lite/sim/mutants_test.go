//go:build mutants

package sim_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/bugs"
	"github.com/dialkv/dialkv/jepsen-lite/check"
)

var (
	seeds    = flag.Int("sim.seeds", 1, "runs of each planted bug, each with a seed of its own")
	controls = flag.Bool("sim.controls", false, "TestNegativeControls also runs the rows that take longer than a virtual minute")
)

// quick is the longest virtual time of a row whose negative controls always run.
const quick = time.Minute

// TestMutantsThatNoPlanCatches checks that the unit test named for a bug fails with it.
func TestMutantsThatNoPlanCatches(t *testing.T) {
	byPackage := map[string][]bugs.Unseen{}
	for _, bug := range bugs.Missed {
		byPackage[bug.Package] = append(byPackage[bug.Package], bug)
	}
	for path, missed := range byPackage {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			dir, tests := filepath.Join("..", "..", path), filepath.Join(t.TempDir(), "tests")
			if log, err := exec.CommandContext(t.Context(), "go", "test", "-tags=mutants", "-vet=off", "-c", "-o", tests, dir).CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, log)
			}
			for _, bug := range missed {
				t.Run(bug.Bug, func(t *testing.T) {
					cmd := exec.CommandContext(t.Context(), tests, "-test.timeout=5m", "-test.run=^"+bug.Test+"$")
					cmd.Dir, cmd.Env = dir, append(os.Environ(), mutant.Switch(bug.Bug))
					if log, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(log), "--- FAIL: "+bug.Test) {
						t.Errorf("%s does not catch it: %v\n%s", bug.Test, err, log)
					}
				})
			}
		})
	}
}

func (one trialOf) mustAttempt(t *testing.T) bugs.Finding {
	t.Helper()
	r, log, err := one.attempt(t)
	if err != nil {
		t.Fatalf("%+v: %v\n%s", one, err, log)
	}
	return r.Finding
}

// minCleanRuns is the number of runs without a bug that must pass, over all plans. Each plan has as
// many seeds as that takes, and at least one.
const minCleanRuns = 100

// cleanRuns runs each plan without a bug, once per seed even if several rows share the plan.
type cleanRuns struct {
	mu    sync.Mutex
	plans map[string]*sync.Once
}

// check checks that the plan passes without a bug, at the greatest length and rate of all rows that
// share it.
func (h *cleanRuns) check(t *testing.T, plan bugs.Plan, seed int64) {
	t.Helper()
	one := trialOf{Plan: plan, Seed: seed}
	for _, row := range bugs.Table {
		if pace := row.InVirtualTime(); row.Plan.String() == plan.String() {
			one.Pace = bugs.Pace{Length: max(one.Pace.Length, pace.Length), Rate: max(one.Pace.Rate, pace.Rate)}
		}
	}
	name := fmt.Sprintf("%v, seed %d", plan, seed)
	h.mu.Lock()
	once := h.plans[name]
	if once == nil {
		once = new(sync.Once)
		h.plans[name] = once
	}
	h.mu.Unlock()
	once.Do(func() {
		began := time.Now()
		if f := one.mustAttempt(t); f.Verdict != check.Pass {
			t.Errorf("%s without the bug: %s: %s", name, f.Verdict, strings.Join(f.Others(), "; "))
		}
		t.Logf("%s without the bug in %v", name, time.Since(began).Round(time.Second))
	})
}

// shortRunDivisor is the divisor of a plan's length for the first attempt. Most bugs are caught
// long before the end.
const shortRunDivisor = 4

// findBug runs the row's plan with its bug, first for a part of its length and then, if no checker
// catches the bug, for all of it. A short run is invalid in any case, so a row that expects Invalid
// has the whole length at once.
func findBug(t *testing.T, row bugs.Row, seed int64) (f bugs.Finding, caught bool) {
	t.Helper()
	one := trialOf{Bug: row.Bug, Plan: row.Plan, Pace: row.InVirtualTime(), Seed: seed}
	short := one
	short.Pace.Length /= shortRunDivisor
	if row.As != check.Invalid && short.possible() {
		if f = short.mustAttempt(t); row.Caught(f) != nil {
			return f, true
		}
	}
	f = one.mustAttempt(t)
	return f, row.Caught(f) != nil
}

// TestMutants checks that the checkers named for a planted bug catch it in as many seeds as
// bugs.Gate requires, and that the same plans pass without a bug.
func TestMutants(t *testing.T) {
	clean := &cleanRuns{plans: map[string]*sync.Once{}}
	want, most := bugs.Gate(*seeds)
	plans := map[string]bool{}
	for _, row := range bugs.Table {
		plans[row.Plan.String()] = true
	}
	each := (minCleanRuns + len(plans) - 1) / len(plans)
	for _, row := range bugs.Table {
		t.Run(row.Bug, func(t *testing.T) {
			t.Parallel()
			caught, tried, took := 0, 0, time.Duration(0)
			for ; tried < *seeds || caught < want && tried < most; tried++ {
				began, seed := time.Now(), *seed+int64(tried)
				f, seen := findBug(t, row, seed)
				if seen {
					caught++
				}
				spent := time.Since(began)
				took += spent
				t.Logf("seed %d: %s in %v: %s", seed, f.Verdict, spent.Round(time.Second), strings.Join(f.Others(), "; "))
				if tried < each {
					clean.check(t, row.Plan, seed)
				}
			}
			t.Logf("%s caught by %s in %d of %d seeds, %v each", row.Plan, strings.Join(row.CaughtBy, " or "), caught, tried, (took / time.Duration(tried)).Round(time.Second/10))
			if caught < want {
				t.Errorf("%d seeds must catch it", want)
			}
		})
	}
}

// TestNegativeControls removes from each row's plan the parts in Must, one at a time. Then no
// checker may catch the bug, or the bug does not need them.
func TestNegativeControls(t *testing.T) {
	for _, row := range bugs.Table {
		for _, need := range row.Must {
			if pace := row.InVirtualTime(); !*controls && pace.Length > quick {
				continue
			}
			t.Run(row.Bug+" without "+row.Plan.Tell(need), func(t *testing.T) {
				t.Parallel()
				for tried := range *seeds {
					one := trialOf{Bug: row.Bug, Plan: row.Plan.Without(need), Pace: row.InVirtualTime(), Seed: *seed + int64(tried)}
					if c := row.Caught(one.mustAttempt(t)); c != nil {
						t.Errorf("seed %d: %s %s: %s", one.Seed, c.Name, c.Verdict, c.Sentence)
					}
				}
			})
		}
	}
}

// M22 needs a partition and nothing else. Shrinking must leave one partition, and a shorter run or
// fewer clients.
func TestThePlanOfAPlantedBugIsShrunk(t *testing.T) {
	one := trialOf{
		Bug: "M22", Plan: bugs.Plan{Workload: "register", Faults: []string{"kill", "partition"}},
		Pace: bugs.Pace{Length: 30 * time.Second, Rate: 100}, Seed: *seed,
	}
	s := shrinking{t: t, tries: 2, most: 25}
	small, ok := s.shrink(one)
	if !ok {
		t.Fatal("the plan does not fail")
	}
	t.Logf("after %d runs: %s\n%s", s.runs, small, small.command())
	if !slices.Equal(small.kinds(), []string{"partition"}) || len(small.selected()) != 1 {
		t.Errorf("it needs one cut, and is left with %s", small)
	}
	if small.Pace.Length == one.Pace.Length && small.Clients == defaultClients {
		t.Error("it is as long, and has as many clients, as before")
	}
}
