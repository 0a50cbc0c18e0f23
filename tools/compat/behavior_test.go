package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

// runOf returns a run of 100 calls with a timeout of one second.
func runOf(mean, slowest time.Duration, failed int) outcome {
	return outcome{Streams: []streamOutcome{{Calls: 100, Failed: failed, Timeout: time.Second, Total: 100 * mean, Slowest: slowest}}}
}

// joined returns a run with the streams of two runs.
func joined(a, b outcome) outcome { return outcome{Streams: slices.Concat(a.Streams, b.Streams)} }

// afterBurst returns a run that must succeed, with the streams of burst as its incident.
func afterBurst(burst, run outcome) outcome {
	return outcome{MustSucceed: true, Burst: burst.Streams, Streams: run.Streams}
}

var (
	usualRun   = runOf(100*ms, 200*ms, 0)
	slowRun    = runOf(200*ms, 400*ms, 0)
	failingRun = runOf(100*ms, 200*ms, 1)
	abortedRun = outcome{Aborted: "panic"}
)

func TestJudgeRunsThatMustSucceed(t *testing.T) {
	usual := afterBurst(usualRun, usualRun)
	for name, c := range map[string]struct {
		before, after outcome
		want          verdict
	}{
		"the burst is slower":                  {usual, afterBurst(slowRun, usualRun), unharmed},
		"the burst fails":                      {usual, afterBurst(failingRun, usualRun), failing},
		"the burst fails on both":              {afterBurst(failingRun, usualRun), afterBurst(failingRun, usualRun), failing},
		"later calls fail on both":             {afterBurst(usualRun, failingRun), afterBurst(usualRun, failingRun), failing},
		"slower after a burst that has failed": {afterBurst(failingRun, usualRun), afterBurst(usualRun, slowRun), slower},
		"slower than calls that have failed":   {afterBurst(usualRun, failingRun), afterBurst(usualRun, slowRun), unharmed},
	} {
		if got := judgeRuns([]outcome{c.before}, []outcome{c.after}); got != c.want {
			t.Errorf("%s: got verdict %d, want %d", name, got, c.want)
		}
	}
}

func TestHooksApplyToTheCheckout(t *testing.T) {
	for _, h := range hooks {
		if _, err := h.apply(filepath.Join("..", "..")); err != nil {
			t.Error(err)
		}
	}
}

func TestJudgeRuns(t *testing.T) {
	for name, c := range map[string]struct {
		before, after outcome
		want          verdict
	}{
		"equal":                              {usualRun, usualRun, unharmed},
		"faster":                             {slowRun, usualRun, unharmed},
		"a quarter slower":                   {usualRun, runOf(125*ms, 200*ms, 0), unharmed},
		"just over a quarter slower":         {usualRun, runOf(125*ms+1, 200*ms, 0), slower},
		"one failed call":                    {usualRun, failingRun, failing},
		"failed and slower":                  {usualRun, runOf(300*ms, 400*ms, 1), failing},
		"subject aborts":                     {usualRun, abortedRun, failing},
		"subject needs over half":            {usualRun, runOf(100*ms, 900*ms, 0), unharmed},
		"release needs just under half":      {runOf(100*ms, 500*ms-1, 0), failingRun, failing},
		"release needs half":                 {runOf(100*ms, 500*ms, 0), failingRun, demanding},
		"release fails a call":               {failingRun, failingRun, demanding},
		"release aborts":                     {abortedRun, failingRun, demanding},
		"release needs half in one stream":   {joined(usualRun, runOf(100*ms, 500*ms, 0)), failingRun, demanding},
		"subject fails in one stream":        {joined(usualRun, usualRun), joined(usualRun, failingRun), failing},
		"mean of two streams at the limit":   {joined(usualRun, usualRun), joined(usualRun, runOf(150*ms, 200*ms, 0)), unharmed},
		"mean of two streams over the limit": {joined(usualRun, usualRun), joined(usualRun, runOf(151*ms, 200*ms, 0)), slower},
	} {
		if got := judgeRuns([]outcome{c.before}, []outcome{c.after}); got != c.want {
			t.Errorf("%s: got verdict %d, want %d", name, got, c.want)
		}
	}
}

// runnerWith returns a runner that has the given runs of seed 1. It fails if it is asked for more.
func runnerWith(t *testing.T, runs []outcome) *workloadRunner {
	t.Helper()
	dir := t.TempDir()
	for n, run := range runs {
		encoded, err := json.Marshal(run)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("1-%d.json", n)), encoded, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return &workloadRunner{results: dir, program: filepath.Join(dir, "missing")}
}

func TestOnlySuspiciousWorkloadsAreRepeated(t *testing.T) {
	times := func(n int, runs ...outcome) []outcome { return slices.Repeat(runs, n) }
	usual := times(minRuns, usualRun)
	outlier := runOf(500*ms, 900*ms, 0)
	for name, c := range map[string]struct {
		before, after []outcome
		want          verdict
	}{
		"no suspicion":              {usual[:1], usual[:1], unharmed},
		"too demanding":             {times(1, failingRun), nil, demanding},
		"too demanding on a repeat": {[]outcome{usualRun, failingRun}, times(1, failingRun), demanding},
		"must succeed":              {times(minRuns, afterBurst(usualRun, failingRun)), times(minRuns, afterBurst(usualRun, failingRun)), failing},
		"failing once":              {usual, slices.Concat(times(1, failingRun), usual[1:]), failing},
		"failing on a repeat":       {usual, []outcome{slowRun, usualRun, usualRun, failingRun}, failing},
		"slow once":                 {usual, slices.Concat(times(1, slowRun), usual[1:]), unharmed},
		"always slow":               {times(maxRuns, usualRun), times(maxRuns, slowRun), slower},
		"slow four times by chance": {times(16, usualRun), slices.Concat(times(4, slowRun), times(12, usualRun)), unharmed},
		"two early outliers":        {times(32, usualRun), slices.Concat(times(2, outlier), times(30, usualRun)), unharmed},
		"an outlier in ten runs":    {times(maxRuns, usualRun), times(maxRuns/10, slices.Concat(times(1, outlier), times(9, usualRun))...), slower},
		"slow in half of the runs":  {times(maxRuns, usualRun), times(maxRuns/2, slowRun, usualRun), slower},
		"slow in the first runs":    {times(8, usualRun), slices.Concat(times(2, slowRun), times(6, usualRun)), unharmed},
		"release is as slow later":  {slices.Concat(usual[:1], times(3, slowRun)), times(minRuns, slowRun), unharmed},
	} {
		t.Run(name, func(t *testing.T) {
			compared := comparison{baseline: runnerWith(t, c.before), subject: runnerWith(t, c.after)}
			if err := compared.check(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			if compared.counts[c.want] != 1 {
				t.Errorf("got the counts %v, want verdict %d", compared.counts, c.want)
			}
			if want := c.want == failing || c.want == slower; compared.foundHarm() != want {
				t.Errorf("foundHarm is not %v", want)
			}
		})
	}
}

func TestTradeoffAcceptsOnlyWhatItNames(t *testing.T) {
	older, newest, newer := releases[5], releases[6], releases[7]
	for name, c := range map[string]struct {
		seed     uint64
		baseline release
		after    outcome
		want     verdict
	}{
		"as slow as allowed": {1, newest, slowRun, tradedOff},
		"an older release":   {1, older, slowRun, tradedOff},
		"a newer release":    {1, newer, slowRun, slower},
		"another seed":       {2, newest, slowRun, slower},
		"even slower":        {1, newest, runOf(201*ms, 400*ms, 0), slower},
		"a failed call":      {1, newest, runOf(200*ms, 400*ms, 1), failing},
	} {
		compared := comparison{
			baseline:  runnerWith(t, slices.Repeat([]outcome{usualRun}, maxRuns)),
			subject:   runnerWith(t, slices.Repeat([]outcome{c.after}, maxRuns)),
			tradeoffs: []tradeoff{{seeds: []uint64{c.seed}, newest: newest.number, factor: 2}},
		}
		compared.baseline.release = c.baseline
		if err := compared.check(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		if compared.counts[c.want] != 1 || compared.foundHarm() != (c.want != tradedOff) {
			t.Errorf("%s: got the counts %v, want verdict %d", name, compared.counts, c.want)
		}
	}
}

func TestBehaviorComparesWithEveryReleaseThatRunsWorkloads(t *testing.T) {
	f, err := parseBehaviorFlags(nil)
	if err != nil {
		t.Fatal(err)
	}
	if f.against[0] != oldestWithWorkloads || f.against[len(f.against)-1] != releases[len(releases)-1] {
		t.Errorf("the default releases are %s", f.against)
	}
	f, err = parseBehaviorFlags([]string{"-subject", "0.7.0"})
	if err != nil || f.subject == (release{}) || slices.Contains(f.against, f.subject) {
		t.Errorf("the subject %q is compared with %s: %v", f.subject, f.against, err)
	}
	if _, err := parseBehaviorFlags([]string{"-against", "0.5.0"}); err == nil {
		t.Error("a release without workloads is accepted")
	}
}
