package checks

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/report"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/tradeoff"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

func printingTo(out io.Writer) *Commands {
	ui := &cli.Console{Out: out, Err: io.Discard, Getenv: func(string) string { return "" }}
	return New(ui, nil, func(localcluster.Cluster) nemesis.Kvctl { return nil })
}

// execute runs kvctl check with arguments, and returns its output.
func execute(t *testing.T, args ...string) (string, error) {
	var out strings.Builder
	cmd := printingTo(&out).Check()
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestWeakerLevelFailsAStrongerClaim(t *testing.T) {
	linktest.Bulk(t)
	for flags, want := range map[string]check.Verdict{"--level eventual": check.Fail, "--level strong": check.Pass} {
		var recording *scenario.Recording
		dir := t.TempDir()
		linktest.Bubble(t, func(t *testing.T) {
			args := append(strings.Fields(flags+" --claim linearizable --nodes 3 --rate 100 --seed 1 --report"), dir)
			if err := printingTo(io.Discard).Record(t.Context(), args, io.Discard, func(r *scenario.Recording) { recording = r }); err != nil {
				t.Fatal(err)
			}
		})
		outcome, err := recording.Judge()
		if err != nil || outcome.Verdict != want {
			t.Fatalf("%s: %v, %+v", flags, err, outcome.Checkers)
		}
		replayed, _ := execute(t, "replay", dir)
		explained := strings.Contains(replayed, "\n    Stale read: client ") && strings.Contains(replayed, " was cut off")
		if !strings.Contains(replayed, "verdict: "+string(want)) || explained != (want == check.Fail) || strings.Count(replayed, "✗") > 1 {
			t.Errorf("%s, replayed:\n%s", flags, replayed)
		}
	}
}

func TestRunSaysWhatAClaimHasProved(t *testing.T) {
	linktest.Large(t)
	for _, c := range []struct {
		flags      string
		verdict    check.Verdict
		text, page string
	}{
		{"--mode ap --level eventual --claim bounded:5s", check.Fail, "✗ bounded:5s", "Stale read"},
		{"--mode ap --level eventual --claim bounded:15s --time 4s", check.Invalid, "--time 40s", "∅ not checked"},
		{"--mode ap --level bounded:4s --claim bounded:4s", check.Pass, "✓ bounded:4s", "no read was stale by more than"},
		{"--mode ap --level bounded:1s --nemesis none --time 4s", check.Invalid, "? staleness", "∅ not checked"},
		{"--level bounded:1s --claim read-your-writes --rate 100 --time 8s", check.Pass, "verdict: pass   (read-your-writes: not guaranteed, not seen)", "~ not seen"},
	} {
		var recording *scenario.Recording
		dir := t.TempDir()
		linktest.Bubble(t, func(t *testing.T) {
			args := append(strings.Fields("--nodes 3 --rate 50 --seed 1 --liveness=false "+c.flags), "--report", dir)
			if err := printingTo(io.Discard).Record(t.Context(), args, io.Discard, func(r *scenario.Recording) { recording = r }); err != nil {
				t.Fatal(err)
			}
		})
		outcome, err := recording.Judge()
		page, _ := os.ReadFile(outcome.Path)
		text, failed := execute(t, "replay", dir)
		if err != nil || outcome.Verdict != c.verdict || (failed == nil) != (c.verdict == check.Pass) || !strings.Contains(text, c.text) || !strings.Contains(string(page), c.page) {
			t.Errorf("%+v: %s, %v\n%s", c, outcome.Verdict, err, text)
		}
	}
}

func TestLevelsAdvisesNoHigherRateOnABusyMachine(t *testing.T) {
	table := tradeoff.Table{Verdict: check.Invalid, Warning: "timers were late"}
	if got := table.Conclusion(); !strings.Contains(got, "too busy") || strings.Contains(got, "higher") {
		t.Error(got)
	}
}

func TestWrongSettingsAreRefusedWithAHint(t *testing.T) {
	for args, hint := range map[string]string{
		"run --mode ap --level strong": "--mode cp", "run --mode cp --w all": "--mode ap", "run --level serializable": "strong",
		"run -w majority": "--w majority", "run --w bank": "-w bank", "run --w 3": "majority", "run --mode ca": "cp",
		"run -w bank --level eventual": "register", "run --swarm --mode ap": "without --mode", "run --mode ap --entry redis": "--entry client",
		"run --claim nonsense": "linearizable", "replay x --all-reads": "--claim",
		"levels --nodes 2": "--nodes 3", "levels --time 1s": "--time", "levels --rate NaN": "--rate", "levels --latency 0": "--latency",
	} {
		if _, err := execute(t, strings.Fields(args)...); err == nil || !strings.Contains(store.AsError(err).Try, hint) {
			t.Errorf("%s: %v; want the hint %q", args, err, hint)
		}
	}
}

func TestListDescribesEveryWorkloadAndFault(t *testing.T) {
	out, err := execute(t, "list")
	names := slices.Concat(workload.Names, nemesis.Names)
	if lines := strings.Count(out, "\n  "); err != nil || lines != len(names) {
		t.Errorf("%d lines for %d names: %v", lines, len(names), err)
	}
	for _, name := range names {
		if !strings.Contains(out, "\n  "+name+" ") {
			t.Errorf("%s is not listed", name)
		}
	}
}

func TestLevelsShowsTheTradeOff(t *testing.T) {
	linktest.Large(t)
	var recording *scenario.Levels
	flags := levelsFlags{nodes: 3, latency: 10 * time.Millisecond, load: workload.Config{Rate: 50, Duration: 20 * time.Second, Seed: 1}}
	linktest.Bubble(t, func(t *testing.T) {
		var err error
		recording, err = printingTo(io.Discard).recordLevels(t.Context(), flags)
		if err != nil {
			t.Fatal(err)
		}
	})
	table, err := recording.Judge()
	if err != nil {
		t.Fatal(err)
	}
	if err := printingTo(t.Output()).showLevels(table, report.WriteLevels(t.TempDir(), table)); err != nil || table.Verdict != check.Pass || len(table.Rows) != 13 {
		t.Fatalf("%v, verdict %s", err, table.Verdict)
	}
	page, _ := os.ReadFile(table.Path)
	for _, row := range table.Rows {
		got := ""
		for _, c := range row.Guarantees {
			got += string(c.Status[0]) // guaranteed and held, violated, or not guaranteed
			if _, id, _ := strings.Cut(c.Link, "#"); strings.Contains(string(page), fmt.Sprintf("<section id=%q>", id)) != (c.Status == guarantee.Violated) {
				t.Errorf("%s, %s: %s with the link %q", row.Name, c.Claim, c.Status, c.Link)
			}
		}
		if remote := row.Level == "strong" || row.Level == "quorum"; remote != (row.ReadLatency.P50 >= 20) {
			t.Errorf("%s: the median read takes %v ms of virtual time", row.Name, row.ReadLatency.P50)
		}
		got += fmt.Sprint(row.Texts()[:4], row.StalePartitioned.Count > 0)
		want := map[string]string{
			"cp eventual": "vvvvvvg[100% 100% 100% 0%] true", "cp strong": "ggggggg[100% 100% 0% 0%] false",
			"ap eventual": "vvvvvvg[100% 100% 100% 100%] true", "ap causal": "vvvgggg[100% 100% 100% 100%] true",
		}[row.Name]
		if want != "" && got != want {
			t.Errorf("%s: %s, want %s", row.Name, got, want)
		}
	}
}

func TestLevelsFailsOnlyIfAGuaranteeIsBroken(t *testing.T) {
	for failed, broken := range map[string]bool{"linearizable": false, "causal": true, "convergence": true, "durability": true} {
		var table tradeoff.Table
		table.Add(tradeoff.Run{
			Setting:  guarantee.Setting{Mode: store.AP, Level: store.Causal},
			History:  &history.History{Faults: []history.Window{{Detail: "n1|n2,n3"}}},
			Report:   check.ReportOf(check.Result{Name: failed, Verdict: check.Fail}),
			Checkers: map[guarantee.Claim]string{guarantee.Linearizable: "linearizable", guarantee.Causal: "causal"},
		})
		var out strings.Builder
		err := printingTo(&out).showLevels(&table, nil)
		if errors.Is(err, cli.ErrFailed) != broken || strings.Contains(out.String(), "breaks its guarantee "+failed) != broken {
			t.Errorf("%s: %v\n%s", failed, err, &out)
		}
	}
}
