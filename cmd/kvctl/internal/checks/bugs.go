package checks

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/sys/osproc"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/bugs"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/store"
)

const (
	maxSeeds = 100
	// rowMargin is how much longer than its load a run may take. A bug can keep the cluster from
	// finishing.
	rowMargin = 6 * time.Minute
	rowGrace  = 5 * time.Second // how long a child process may take to end after SIGTERM
)

// bugSelection selects the rows of the table that are run, and how often.
type bugSelection struct {
	seeds int
	seed  int64
	only  []string
	list  bool
	trial int // in a child process the index of the row to run, otherwise -1
}

func (cs *Commands) checkBugsCommand() *cobra.Command {
	h := bugSelection{trial: -1}
	cmd := &cobra.Command{
		Use: "bugs", Short: "test that each planted bug is caught", Args: cli.RangeArgs(0, 0),
		Long: `Run a cluster with each planted bug, and test that the checkers named in the table catch it.

Each run is a process of its own with five nodes, in real time: the whole table takes about
forty minutes. It needs a build with planted bugs, which releases do not have:
go build -tags mutants. Exit status 7 means that a bug was not caught.`,
		Example: `  kvctl check bugs --list
  kvctl check bugs --only M4,M7
  kvctl check bugs --runs 3 --seed 11 -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := h.check(); err != nil {
				return err
			}
			switch {
			case h.trial >= 0:
				return cs.bugTrial(cmd.Context(), bugs.Table[h.trial], h.seed)
			case h.list:
				return cs.showBugs(h.rows())
			}
			return cs.runBugs(cmd.Context(), h)
		},
	}
	f := cmd.Flags()
	f.IntVar(&h.seeds, "runs", 1, "runs of each bug, each with its own seed; 19 of 20 must catch it")
	f.Int64Var(&h.seed, "seed", 1, "seed of the first run")
	f.StringSliceVar(&h.only, "only", nil, "only these bugs, separated by commas (default: all)")
	f.BoolVar(&h.list, "list", false, "print the table and run nothing")
	f.IntVar(&h.trial, "trial", -1, "the row that this child process runs")
	_ = f.MarkHidden("trial")
	cli.Complete(cmd, "only", mutant.Names()...)
	return cmd
}

func (h bugSelection) check() error {
	invalid := func(try, format string, args ...any) error {
		return &store.Error{Code: store.Invalid, Op: "check bugs", Msg: fmt.Sprintf(format, args...), Try: try}
	}
	switch {
	case h.seeds < 1 || h.seeds > maxSeeds:
		return invalid("--runs 1", "--runs is %d, it must be between 1 and %d", h.seeds, maxSeeds)
	case h.trial >= len(bugs.Table):
		return invalid("a row of the table", "--trial %d, there are %d rows", h.trial, len(bugs.Table))
	}
	for _, name := range h.only {
		if _, ok := mutant.Find(name); !ok {
			return invalid("kvctl check bugs --list", "there is no planted bug %q", name)
		}
	}
	if !h.list && !mutant.Enabled {
		return &store.Error{
			Code: store.Unsupported, Op: "check bugs", Msg: "no bugs are planted in this build",
			Try: "go build -tags mutants -o kvctl-mutants ./cmd/kvctl, then ./kvctl-mutants check bugs; or --list",
		}
	}
	return nil
}

func (h bugSelection) wants(bug string) bool {
	return len(h.only) == 0 || slices.Contains(h.only, bug) || slices.Contains(h.only, aliasOf(bug))
}

// aliasOf returns the descriptive name of a numbered bug, or "".
func aliasOf(name string) string {
	bug, _ := mutant.Find(name)
	return bug.Alias
}

// runBugs runs the selected rows one after the other, because they run in real time and would slow
// each other down.
func (cs *Commands) runBugs(ctx context.Context, h bugSelection) error {
	rows := h.rows()
	for i, row := range rows {
		if row.row == nil {
			continue
		}
		cs.ui.Progress("%s (%d of %d): %s, for %v", row.Bug, i+1, len(rows), row.row.Plan, row.row.InRealTime().Length)
		if cs.runBug(ctx, h, row); ctx.Err() != nil {
			cs.ui.Progress("interrupted")
			break
		}
	}
	missed := slices.ContainsFunc(rows, func(r *bugRow) bool { return r.row != nil && (r.Caught == nil || !*r.Caught) })
	if err := cs.showBugs(rows); err != nil || !missed {
		return err
	}
	return cli.ErrFailed
}

// runBug runs a row once for each seed. While too few runs have caught the bug, it goes on with
// further seeds, up to the limit of bugs.Gate.
func (cs *Commands) runBug(ctx context.Context, h bugSelection, row *bugRow) {
	want, most := bugs.Gate(h.seeds)
	caught := 0
	for tried := 0; tried < h.seeds || caught < want && tried < most; tried++ {
		began := time.Now()
		run := row.run(ctx, h.seed+int64(tried))
		if ctx.Err() != nil {
			return
		}
		took := time.Since(began)
		run.TookMS, row.took = took.Milliseconds(), row.took+took
		row.Runs = append(row.Runs, run)
		how := "not caught"
		if run.Caught {
			caught++
			how = "caught by " + run.Checker
		}
		cs.ui.Progress("  %s seed %d: %s in %s: %s", cs.ui.Mark(run.Caught), run.Seed, how, format.Duration(took), run.Sentence)
	}
	row.Caught = new(caught >= want)
}

// run runs the row once, in a new process, because a planted bug is active for the whole life of a
// process.
func (r *bugRow) run(ctx context.Context, seed int64) bugRun {
	out := bugRun{Seed: seed}
	ctx, cancel := context.WithTimeout(ctx, r.row.InRealTime().Length+rowMargin)
	defer cancel()
	self, err := os.Executable()
	if err != nil {
		out.Sentence = err.Error()
		return out
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, self, "check", "bugs", "--trial", strconv.Itoa(r.index), "--seed", strconv.FormatInt(seed, 10))
	cmd.Env = append(os.Environ(), mutant.Switch(r.Bug))
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Cancel = func() error { return osproc.Terminate(cmd.Process) }
	cmd.WaitDelay = rowGrace
	err = cmd.Run()
	var f bugs.Finding
	if err == nil {
		err = json.Unmarshal(stdout.Bytes(), &f)
	}
	if err != nil {
		out.Sentence = fmt.Sprintf("the process exited without a verdict (%v): %s", err, endOf(stderr.String()))
		return out
	}
	out.Verdict, out.Sentence = string(f.Verdict), cmp.Or(strings.Join(f.Others(), "; "), "no checker found a violation")
	if c := r.row.Caught(f); c != nil {
		out.Caught, out.Checker, out.Sentence = true, c.Name, c.Sentence
	}
	return out
}

// endOf returns the end of the output of a process, on one line.
func endOf(log string) string {
	const most = 300
	words := strings.Join(strings.Fields(log), " ")
	return strings.ToValidUTF8(words[max(0, len(words)-most):], "")
}

// bugTrial is what a child process does: it runs one row with the planted bug that its environment
// selects, and prints the finding as JSON. It does not close the cluster, because a bug could
// prevent that. The cluster ends with the process.
func (cs *Commands) bugTrial(ctx context.Context, row bugs.Row, seed int64) error {
	if mutant.Name() != row.Bug {
		return &store.Error{Code: store.Invalid, Op: "check bugs", Msg: fmt.Sprintf("this process has the planted bug %q, but the row needs %s", mutant.Name(), row.Bug), Try: "kvctl check bugs --only " + row.Bug}
	}
	starting, cancel := context.WithTimeout(ctx, target.StartTimeout)
	defer cancel()
	c, err := localcluster.NewMemory(starting, row.Plan.Cluster(seed))
	if err != nil {
		return err
	}
	defer func() { _ = c.RemoveCerts() }()
	o := row.Plan.Options(row.InRealTime(), seed)
	o.Kvctl = cs.kvctl(c)
	o.Progress = func(line string) { cs.ui.Progress("%s", line) }
	r, err := scenario.Record(ctx, localcluster.Piped{Memory: c}, o)
	if err != nil {
		return err
	}
	outcome, err := r.Judge()
	if err == nil {
		cs.ui.PrintJSON(bugs.Finding{Verdict: outcome.Verdict, Checkers: outcome.Checkers})
	}
	return err
}

// bugRow is a row of the table, with the results of its runs.
type bugRow struct {
	Bug      string        `json:"bug"`
	Breaks   string        `json:"breaks"`
	Plan     *bugPlan      `json:"plan"` // null if no plan catches the bug
	CaughtBy []string      `json:"caught_by"`
	As       string        `json:"verdict_asked,omitempty"`
	UnitTest *bugs.Unseen  `json:"unit_test"` // fails with the bug; set if no plan catches it
	Caught   *bool         `json:"caught"`    // null if the row was not run
	Runs     []bugRun      `json:"runs"`
	Alias    string        `json:"alias,omitempty"`
	row      *bugs.Row     // nil if no plan catches the bug
	index    int           // of row in the table
	took     time.Duration // of all runs
}

// bugPlan is the plan of a row, with the length and the rate of its runs in real time.
type bugPlan struct {
	bugs.Plan
	Needs    []string `json:"needs"` // if any of these is missing, the bug is not caught
	LengthMS int64    `json:"length_ms"`
	Rate     float64  `json:"rate_per_s"`
}

// bugRun is the result of one run of a row.
type bugRun struct {
	Seed     int64  `json:"seed"`
	Caught   bool   `json:"caught"`
	Verdict  string `json:"verdict"` // "" if the process ended without a verdict
	Checker  string `json:"checker"` // the checker that caught the bug
	Sentence string `json:"sentence"`
	TookMS   int64  `json:"took_ms"`
}

// rows returns the selected rows. None of them has been run.
func (h bugSelection) rows() (rows []*bugRow) {
	for i := range bugs.Table {
		row := &bugs.Table[i]
		if !h.wants(row.Bug) {
			continue
		}
		pace := row.InRealTime()
		plan := &bugPlan{Plan: row.Plan, Needs: []string{}, LengthMS: pace.Length.Milliseconds(), Rate: pace.Rate}
		plan.Faults = append([]string{}, row.Plan.Faults...) // not nil, so that JSON has an empty list
		for _, need := range row.Must {
			plan.Needs = append(plan.Needs, row.Plan.Tell(need))
		}
		rows = append(rows, &bugRow{Bug: row.Bug, Alias: aliasOf(row.Bug), Breaks: bugs.Breaks(row.Bug), Plan: plan, CaughtBy: row.CaughtBy, As: string(row.As), Runs: []bugRun{}, row: row, index: i})
	}
	for i := range bugs.Missed {
		if m := &bugs.Missed[i]; h.wants(m.Bug) {
			rows = append(rows, &bugRow{Bug: m.Bug, Alias: aliasOf(m.Bug), Breaks: bugs.Breaks(m.Bug), CaughtBy: []string{}, UnitTest: m, Runs: []bugRun{}})
		}
	}
	return rows
}

// showBugs prints the table.
func (cs *Commands) showBugs(rows []*bugRow) error {
	caught, ran := 0, 0
	for _, r := range rows {
		if r.Caught != nil {
			ran++
			if *r.Caught {
				caught++
			}
		}
	}
	table := struct {
		World  string    `json:"world"`
		Ran    int       `json:"ran"`
		Caught int       `json:"caught"`
		Rows   []*bugRow `json:"rows"`
	}{"local", ran, caught, rows}
	return cs.ui.Show(table, func() {
		lines := [][]string{{"BUG", "BREAKS", "PLAN", "NEEDS", "CAUGHT BY", "CAUGHT", "SEED", "TIME", "SENTENCE"}}
		for _, r := range rows {
			lines = append(lines, r.line())
		}
		cs.ui.Table(lines)
		if ran > 0 {
			fmt.Fprintf(cs.ui.Out, "%d of %d caught\n", caught, ran)
		}
	})
}

func (r *bugRow) line() []string {
	name := r.Bug
	if r.Alias != "" {
		name += " (" + r.Alias + ")"
	}
	if r.row == nil {
		return []string{name, r.Breaks, "–", "–", r.UnitTest.Test + " of " + r.UnitTest.Package, "–", "–", "–", "no plan: " + r.UnitTest.Why}
	}
	needs, caught, seed, took, sentence := cmp.Or(strings.Join(r.Plan.Needs, ", "), "–"), "–", "–", "–", ""
	if r.Caught != nil {
		hits := 0
		for _, run := range r.Runs {
			if run.Caught {
				hits++
			}
		}
		last := r.Runs[len(r.Runs)-1]
		seed, took, sentence = strconv.FormatInt(last.Seed, 10), format.Duration(r.took), last.Sentence
		if caught = "no"; *r.Caught {
			caught = "yes"
		}
		if len(r.Runs) > 1 {
			caught += fmt.Sprintf(", %d of %d", hits, len(r.Runs))
		}
	}
	return []string{name, r.Breaks, r.row.Plan.String(), needs, strings.Join(r.CaughtBy, ", "), caught, seed, took, sentence}
}
