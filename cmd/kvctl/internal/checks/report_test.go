package checks

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/jepsen-lite/check"
)

// passedRun returns the report of a run with three passes and n equal partitions.
func passedRun(n int) check.Report {
	reads, writes := check.CallKind{Mode: "cp", Level: "strong"}, check.CallKind{Mode: "cp", Write: true}
	served := []check.Calls{{CallKind: reads, Completed: 400, Served: 399, P50: 1.2}, {CallKind: writes, Completed: 90, Served: 90, P50: 12}}
	refused := []check.Calls{{CallKind: reads, Completed: 11, Errors: map[string]int{"Unavailable": 11}}, {CallKind: writes, Waiting: 4}}
	rep := check.Report{Verdict: check.Pass, Figures: check.Figures{WithoutFault: served}}
	for _, name := range []string{"outcomes", "linearizable", "convergence"} {
		rep.Checkers = append(rep.Checkers, check.Result{Name: name, Verdict: check.Pass, Compared: check.Compared{Ops: 500}})
	}
	rep.Checkers[1].Porcupine = &check.Porcupine{Keys: 11, Checked: 10, TooLarge: 1}
	for range n {
		rep.Faults = append(rep.Faults, check.Fault{Name: "partition", Detail: "n1|n2,n3", From: time.Second, To: 3800 * time.Millisecond, Sides: []check.Side{
			{Role: check.Majority, Nodes: []string{"n2", "n3"}, Calls: served},
			{Role: check.Minority, Nodes: []string{"n1"}, Calls: refused},
		}})
	}
	return rep
}

func printed(rep check.Report, show shown) string {
	ui, stdout, _ := quiet()
	New(ui, nil, nil).printVerdict(rep, show)
	return stdout.String()
}

func TestPassPrintsTheClaimAndThePartitions(t *testing.T) {
	const want = `✓ linearizable         pass     500 operations
    Porcupine checked 10 of 11 keys too, and found no violation in them; it reached its work limit on 1 key.

Share of the calls that each side served, and their median latency:
partition n1|n2,n3, from 1.0s to 3.8s
                    majority n2,n3       minority n1             without a fault
  cp strong reads   >99% of 400, 1.2ms   0 of 11 (Unavailable)   >99% of 400, 1.2ms
  cp writes         100% of 90, 12ms     none; 4 still waiting   100% of 90, 12ms

✓ 2 other checkers passed; --verbose lists them
verdict: pass
`
	if got := printed(passedRun(1), shown{}); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestVerboseShowsAllCheckersAndPartitions(t *testing.T) {
	rep := passedRun(30)
	short, all := printed(rep, shown{}), printed(rep, shown{all: true})
	if n := strings.Count(short, "\npartition "); n > 5 || !strings.Contains(short, fmt.Sprintf("--verbose shows %d more partitions", 30-n)) {
		t.Errorf("without --verbose:\n%s", short)
	}
	if strings.Count(all, "\npartition ") != 30 || strings.Count(all, "✓") != 3 || strings.Contains(all, "--verbose") {
		t.Errorf("with --verbose:\n%s", all)
	}
}

func TestOnlyPassesAreFolded(t *testing.T) {
	for _, verdict := range []check.Verdict{check.Fail, check.Unknown, check.Invalid} {
		rep := passedRun(0)
		rep.Checkers = append(rep.Checkers, check.Result{Name: "durability", Verdict: verdict})
		rep.Verdict = verdict
		if got := printed(rep, shown{}); !strings.Contains(got, " durability ") || !strings.Contains(got, " 2 other checkers passed") {
			t.Errorf("%s:\n%s", verdict, got)
		}
	}
}

func TestTextOfAPartitionStaysInItsLine(t *testing.T) {
	const forged = "x\nverdict: fail"
	rep := passedRun(1)
	p := &rep.Faults[0]
	p.Detail, p.Overlaps, p.Sides[1].Nodes = forged, []string{forged}, []string{forged}
	p.Sides[1].Calls[0].Errors = map[string]int{forged: 11}
	rep.WithoutFault[0].Level = forged
	if got := printed(rep, shown{}); strings.Contains(got, "\nverdict: fail") {
		t.Error(got)
	}
}

func TestHelpOfRunGroupsEveryFlag(t *testing.T) {
	help, err := execute(t, "run", "--help")
	if err != nil {
		t.Fatal(err)
	}
	_, flags, _ := strings.Cut(help, "\nWhat to check:\n")
	grouped, _, _ := strings.Cut(flags, "\nGlobal Flags:\n")
	if !strings.HasPrefix(strings.TrimSpace(grouped), "--level ") {
		t.Errorf("the flags do not begin with --level:\n%s", help)
	}
	defined := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(runFlags).define(defined)
	defined.VisitAll(func(f *pflag.Flag) {
		if !regexp.MustCompile(`(?m)^  (-\w, |    )--` + f.Name + `[ []`).MatchString(grouped) {
			t.Errorf("--%s is in no group", f.Name)
		}
	})
}
