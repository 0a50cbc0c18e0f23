package tutorial

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/jepsen-lite/report"
	"github.com/dialkv/dialkv/store"
)

// labRun runs one experiment and prints its progress on the terminal.
type labRun struct {
	ui          *cli.Console
	world, name string
	journal     string // file for an additional copy, or empty
	report      string // directory, or empty
	page        string // file for the page that replays the run, or empty
	stepping    bool
	verbose     bool
	inside      bool               // show the inside of the replicas after each scene
	legend      string             // of the last table of replicas
	asStory     bool               // the experiment has scenes, and verbose is not set
	lines       *bufio.Scanner     // of standard input
	recording   *lessons.Recording // nil without page
}

func (cs *Commands) labRunCommand(use, short string, stepping bool) *cobra.Command {
	r := &labRun{ui: cs.ui, stepping: stepping}
	cmd := &cobra.Command{
		Use: use + " NAME|FILE", Short: short, Args: cli.RangeArgs(1, 1),
		Long: short + ".\n\n" +
			"The experiment gets a cluster of its own. The hypothesis is checked before and after the method,\n" +
			"and rollbacks always run. The exit status is 0 if every assertion held, and 7 if one did not.",
		Example: fmt.Sprintf("  kvctl lab %s cap\n  kvctl lab %[1]s mine.yaml --world procs --report lab-report", use),
		RunE: func(cmd *cobra.Command, args []string) error {
			if r.world != "demo" && r.world != "procs" {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("world %q is not known", r.world), Try: "--world demo or --world procs"}
			}
			e, _, err := experiment(args[0])
			if err != nil {
				return err
			}
			if r.page != "" && e.Needs == nil {
				return &store.Error{Code: store.Invalid, Op: "lab", Msg: "--page replays a cluster, and this experiment has none", Try: "without --page"}
			}
			printWarnings(cs.ui, e.Warnings)
			r.name, r.lines = args[0], bufio.NewScanner(cs.ui.In)
			r.asStory = !r.verbose && slices.ContainsFunc(e.Method, lessons.BeginsScene)
			return r.run(cmd.Context(), e)
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.world, "world", "demo", "demo (one process, in memory) or procs (real processes, sockets and disks)")
	f.StringVar(&r.journal, "journal", "", "another file for the journal, in the format of the Chaos Toolkit")
	f.StringVar(&r.report, "report", "report", "directory for the report, the history and the journal, if data was read or written; empty: none")
	f.StringVar(&r.page, "page", "", "file for a web page that replays the run, with its questions; it needs no network")
	f.BoolVar(&r.verbose, "verbose", false, "show every step and check of a lesson, not only its story")
	f.BoolVar(&r.inside, "inside", false, "after each scene, show the Raft logs or the version vectors of the key that was used last")
	cli.Complete(cmd, "world", "demo", "procs")
	cmd.ValidArgsFunction = lessonFirst
	return cmd
}

// run executes the experiment, on a new cluster if it needs one, and reports the result.
func (r *labRun) run(ctx context.Context, e *lab.Experiment) error {
	began := time.Now()
	var j *lab.Journal
	play := func(c lab.Cluster) (err error) {
		r.head(e)
		o := lab.Options{Cluster: c, LookupEnv: os.LookupEnv, Watcher: r.watcher(e)}
		if r.inside && c != nil {
			var end func()
			o.Watcher, end = r.withInside(ctx, c, e, o.Watcher)
			defer end()
		}
		if r.page == "" {
			j, err = e.Run(ctx, o)
			return err
		}
		recorded, ok := c.(lessons.Cluster)
		if !ok {
			return &store.Error{Code: store.Unsupported, Op: "lab", Msg: "this cluster cannot be recorded", Try: "--world demo"}
		}
		r.recording, j, err = lessons.Record(ctx, r.name, recorded, e, o)
		return err
	}
	var err error
	if e.Needs == nil {
		err = play(nil)
	} else {
		w := target.Temporary{World: map[string]string{"demo": "local", "procs": "procs"}[r.world], Nodes: e.Needs.Nodes, Memory: e.Needs.Memory()}
		err = w.Run(ctx, r.ui, func(c localcluster.Cluster) error { return play(c) })
	}
	if j == nil {
		return err
	}
	if err != nil { // the cluster did not stop cleanly, but the run has a result
		r.ui.Progress("%s", cli.OneLine(err))
	}
	return r.conclude(j, e, began)
}

// conclude writes the requested files and prints the summary. It returns an error if a file could
// not be written, if the run did not complete, or if an assertion, a rollback or a checker failed.
func (r *labRun) conclude(j *lab.Journal, e *lab.Experiment, began time.Time) error {
	verdict, unwritten := r.writeFiles(j, e, began)
	failure := failureOf(j, verdict)
	switch {
	case r.ui.WantsJSON():
		r.ui.PrintJSON(j)
	case failure != "":
		r.failureSummary(j, failure)
	default:
		r.summary(j)
		r.ending(e)
	}
	switch {
	case unwritten != nil:
		return unwritten
	case j.Status == lab.Interrupted:
		return fmt.Errorf("the run was interrupted; %d of %d rollbacks were done", len(j.Rollbacks)-len(j.NotRolledBack()), len(e.Rollbacks))
	case j.Status == lab.Aborted:
		return fmt.Errorf("the run crashed: %s", j.Crash)
	case failure != "":
		return cli.ErrFailed
	}
	return nil
}

// failureOf returns why a run has failed, or "" if it has succeeded.
func failureOf(j *lab.Journal, verdict check.Verdict) string {
	switch {
	case j.Status == lab.Interrupted || j.Status == lab.Aborted:
		return "it was " + string(j.Status)
	case !j.Held():
		return format.Count(len(j.Unmet()), "step") + " did not go as planned"
	case len(j.NotRolledBack()) > 0:
		return "a rollback did not succeed"
	case verdict == check.Fail:
		return "a checker found a fault, which the report shows"
	}
	return ""
}

// summary prints the result of a successful run.
func (r *labRun) summary(j *lab.Journal) {
	right, asked := 0, 0
	for _, g := range j.Predictions {
		if g.Given != "" {
			asked++
			if g.Right() {
				right++
			}
		}
	}
	if r.asStory {
		if asked > 0 {
			r.say("\nYou answered %d of %s right.", right, format.Count(asked, "question"))
		}
		return
	}
	held := 0
	for _, result := range j.Run {
		if result.Tolerated != nil && *result.Tolerated {
			held++
		}
	}
	line := fmt.Sprintf("%s %s held in %s", r.ui.Mark(true), format.Count(held, "assertion"), format.Duration(time.Duration(j.Duration*float64(time.Second))))
	if s := j.SteadyStates; s.Before != nil && s.After != nil {
		line += "; the hypothesis held before and after"
	}
	if asked > 0 {
		line += fmt.Sprintf("; %d of %d predictions right", right, asked)
	}
	fmt.Fprintln(r.ui.Out, line)
}

func (r *labRun) failureSummary(j *lab.Journal, failure string) {
	r.say("\n%s The run failed: %s.", r.ui.Mark(false), failure)
	for _, u := range j.Unmet() {
		fmt.Fprintf(r.ui.Out, "  did not hold: %s\n", u.Name)
	}
	for _, u := range j.NotRolledBack() {
		fmt.Fprintf(r.ui.Out, "  was not rolled back: %s: %s\n", u.Name, u.Exception)
	}
}

// ending prints the sentence to remember, the sources, and the command for the next lesson.
func (r *labRun) ending(e *lab.Experiment) {
	if e.Remember != "" {
		r.say("")
		r.prose("", "Remember: "+e.Remember)
	}
	for _, s := range e.Sources {
		r.prose("Source: ", s.Title+", "+s.URL)
	}
	command := "run"
	if r.stepping {
		command = "step"
	}
	if next := lab.Next(r.name); next != "" {
		r.say("Next: kvctl lab %s %s", command, next)
	}
}

// writeFiles writes the journal and, if the run read or wrote data, the report. It returns the
// verdict of the checkers.
func (r *labRun) writeFiles(j *lab.Journal, e *lab.Experiment, began time.Time) (verdict check.Verdict, err error) {
	if r.recording != nil {
		if err := r.writePage(); err != nil {
			return "", err
		}
	}
	if r.journal != "" {
		if err := writeJournal(r.journal, j); err != nil {
			return "", err
		}
	}
	h, err := j.History()
	if r.report == "" || errors.Is(err, history.ErrEmpty) {
		return "", nil
	}
	if err != nil { // the history is too long for the checkers; the experiment itself is valid
		r.ui.Progress("no report: %s", cli.OneLine(err))
		return "", nil
	}
	none := 0
	rep := check.Run(h, check.Options{Floor: &none})
	about := report.Run{Title: e.Title, Command: []string{"lab", "run", r.name, "--world", r.world}, Began: began}
	page, err := report.Write(r.report, h, rep, about)
	if err != nil {
		return rep.Verdict, err
	}
	if r.asStory && rep.Verdict != check.Fail {
		// These checkers judge the levels that were asked for. Their pass would seem to contradict a finding.
		r.ui.Progress("\nreport: %s", page)
	} else {
		r.ui.Progress("report: %s (checkers: %s)", page, rep.Verdict.Label())
	}
	return rep.Verdict, writeJournal(filepath.Join(r.report, "journal.json"), j)
}

// writePage writes the page that replays the run.
func (r *labRun) writePage() error {
	page, err := r.recording.Page()
	if err != nil {
		return err
	}
	if err := atomicfile.WriteFile(r.page, page, 0o644); err != nil {
		return &store.Error{Code: store.Invalid, Op: "lab", Msg: "the HTML file cannot be written", Cause: err, Try: "another --page"}
	}
	r.ui.Progress("page: %s", r.page)
	return nil
}

func writeJournal(path string, j *lab.Journal) error {
	b, err := json.MarshalIndent(j, "", "  ")
	if err == nil {
		err = os.WriteFile(path, append(b, '\n'), 0o644)
	}
	if err != nil {
		return &store.Error{Code: store.Invalid, Op: "lab", Msg: "the journal cannot be written", Cause: err}
	}
	return nil
}

func (r *labRun) say(format string, args ...any) {
	if !r.ui.WantsJSON() {
		fmt.Fprintf(r.ui.Out, format+"\n", args...)
	}
}

func (r *labRun) head(e *lab.Experiment) {
	r.prose("", e.Title)
	r.prose("  ", e.Description)
	if e.Reach != "" {
		r.prose("  ", e.Reach)
	}
}

// watcher returns callbacks that print the progress of the run. When stepping, they wait for Enter
// before each scene.
func (r *labRun) watcher(e *lab.Experiment) lab.Watcher {
	w := lab.Watcher{
		Phase: func(name string) {
			if strings.HasPrefix(name, "hypothesis") {
				name += ": " + e.Hypothesis.Title
			}
			r.say("%s", name)
		},
		Say:     func(text string) { r.say(""); r.prose("  ", text) },
		Predict: r.predict,
		Reveal:  r.reveal,
		Done:    r.done,
	}
	if r.asStory {
		w = r.storyWatcher(e)
	}
	if r.stepping {
		scenes := slices.ContainsFunc(e.Method, lessons.BeginsScene)
		w.Before = func(ctx context.Context, s lab.Step) error {
			switch {
			case !lessons.BeginsScene(s) && (scenes || s.Activity == nil):
				return nil // no pause within a scene: its activities may have to run while a message is delayed
			case scenes:
				r.ui.Progress("  next (Enter)") // the activity's name could answer the question before it is asked
			default:
				r.ui.Progress("  next: %s (Enter)", s.Activity.Name)
			}
			_, err := r.line(ctx)
			return err
		}
	}
	return w
}

// line returns the next line of the input, or an error if the input or ctx ends.
func (r *labRun) line(ctx context.Context) (string, error) {
	got := make(chan bool, 1)
	go func() { got <- r.lines.Scan() }()
	select {
	case ok := <-got:
		if !ok {
			return "", errors.New("the input has ended")
		}
		return strings.TrimSpace(r.lines.Text()), nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

func (r *labRun) predict(ctx context.Context, p lab.Prediction) string {
	r.prose("  ? ", p.Ask)
	return r.choose(ctx, "      ", p)
}

// choose prints the choices of a question and, on a terminal, returns the user's choice. It returns an
// empty string if there is no choice.
func (r *labRun) choose(ctx context.Context, indent string, p lab.Prediction) string {
	for i, c := range p.Choices {
		r.prose(fmt.Sprintf("%s%d) ", indent, i+1), c)
	}
	if !cli.IsTerminal(r.ui.In) || r.ui.WantsJSON() {
		return ""
	}
	for range 3 {
		fmt.Fprint(r.ui.Out, indent+"your answer: ")
		text, err := r.line(ctx)
		if err != nil || text == "" {
			return ""
		}
		if i, err := strconv.Atoi(text); err == nil && i >= 1 && i <= len(p.Choices) {
			return p.Choices[i-1]
		}
		if slices.Contains(p.Choices, text) {
			return text
		}
		r.say("%stype a number from 1 to %d, or Enter to skip", indent, len(p.Choices))
	}
	return ""
}

// noAnswer replaces an answer that the run has refuted.
const noAnswer = "The answer is not shown, because this run does not confirm it."

func (r *labRun) reveal(g lab.Guess) {
	if g.Refuted {
		r.prose("    ", noAnswer)
		return
	}
	mark := "→"
	if g.Given != "" {
		mark = r.ui.Mark(g.Right())
		if !g.Right() {
			mark += " it is:"
		}
	}
	r.say("    %s %s", mark, g.Answer)
	if g.Why != "" {
		r.prose("      ", g.Why)
	}
}
