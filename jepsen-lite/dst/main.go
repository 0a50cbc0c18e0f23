// Command dst is deterministic simulation testing: it runs kvctl check run so that the same seed gives the same run.
// docs/testing.md explains it.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/check"
)

const command = "go run ./jepsen-lite/dst"

const usage = `Runs a cluster as WebAssembly in virtual time, so that the same seed gives the same run. It needs Node.js.

Examples:
  ` + command + ` -w bank --nemesis partition,kill --rate 50 --seed 7
  ` + command + ` --swarm --rate 100 --seeds 20
  ` + command + ` --operator --event remove-all --bug RemoveLastCopy --seeds 100

Flags, besides those of kvctl check run --world local:
`

// options are the flags of the command.
type options struct {
	program
	seed, seeds     int64
	logs, keepGoing bool
	report          string
	timeout         time.Duration
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil && !errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "dst:", err)
		os.Exit(1)
	}
}

// run runs the seeds that args select. It returns an error if one fails or none passes.
func run(ctx context.Context, args []string, out io.Writer) (err error) {
	o, err := parse(args, out)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "dialkv-dst-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	fmt.Fprintln(out, "compiling; the first time takes some minutes")
	sim, err := compile(ctx, o.program, dir)
	if err != nil {
		return err
	}
	sim.timeout = o.timeout
	if o.logs {
		sim.echo = out
	}
	return o.search(ctx, sim, out)
}

// search runs one seed after the other. Of several seeds, each has a report of its own, which stays only if the
// seed has failed or was not checked.
func (o options) search(ctx context.Context, sim *simulator, out io.Writer) error {
	commit, count := describeCommit(ctx), map[check.Verdict]int{}
	for seed := o.seed; seed-o.seed < o.seeds && (o.keepGoing || count[check.Fail] == 0); seed++ {
		dir, began := o.report, time.Now()
		if o.seeds > 1 {
			dir = filepath.Join(dir, fmt.Sprint("seed-", seed))
		}
		r, err := sim.run(ctx, seed, dir)
		if err != nil {
			return fmt.Errorf("seed %d: %w", seed, err)
		}
		count[r.verdict]++
		fmt.Fprintf(out, "seed %d: %s in %.1f s: %s\n", seed, r.verdict.Label(), time.Since(began).Seconds(), r.title)
		for _, reason := range r.reasons {
			fmt.Fprintf(out, "  %s\n", reason)
		}
		if r.hash != "" {
			fmt.Fprintf(out, "  SHA-256 of %s: %s\n", filepath.Join(dir, historyFile), r.hash)
		}
		if r.verdict != check.Pass && r.verdict != skipped {
			fmt.Fprintf(out, "  to repeat it at %s with %s:\n    %s\n", commit, runtime.Version(), o.commandLine(seed))
		} else if o.seeds > 1 {
			if err := clearReport(dir); err != nil {
				return err
			}
			_ = os.Remove(dir) // it stays if it has other files
		}
	}
	summary := fmt.Sprintf("%d passed, %d failed, %d not checked, %d skipped",
		count[check.Pass], count[check.Fail], count[check.Invalid]+count[check.Unknown], count[skipped])
	if count[check.Fail] > 0 || count[check.Pass] == 0 {
		return errors.New(summary)
	}
	fmt.Fprintln(out, summary)
	return nil
}

func parse(args []string, help io.Writer) (options, error) {
	var o options
	f := pflag.NewFlagSet("dst", pflag.ContinueOnError)
	f.BoolVar(&o.operator, "operator", false, "as --swarm, and every seed has an operator; the default rate is 50")
	f.StringVar(&o.event, "event", "", "with --operator, draw only this command or accident, such as migrate")
	f.StringVar(&o.bug, "bug", "", "switch on this planted bug of kvctl check bugs --list")
	f.Int64Var(&o.seed, "seed", 1, "the first seed")
	f.Int64Var(&o.seeds, "seeds", 1, "the number of seeds; stops at the first failure")
	f.BoolVar(&o.keepGoing, "keep-going", false, "continue after a seed fails")
	f.BoolVar(&o.logs, "logs", false, "show the logs of the nodes, which are also in "+logFile+" of the report")
	f.StringVar(&o.report, "report", "report", "directory for the report")
	f.DurationVar(&o.timeout, "timeout", time.Hour, "real time after which a run fails")
	f.BoolP("help", "h", false, "show this help")
	var own []string
	own, o.flags = splitFlags(f, args)
	if err := f.Parse(own); err != nil {
		return o, err
	}
	_, knownBug := mutant.Find(o.bug)
	switch {
	case f.Changed("help"):
		fmt.Fprint(help, usage, f.FlagUsages())
		return o, pflag.ErrHelp
	case o.seed < 1 || o.seeds < 1 || o.timeout <= 0:
		return o, errors.New("--seed, --seeds and --timeout must be above 0")
	case o.event != "" && !o.operator:
		return o, errors.New("--event needs --operator")
	case o.bug != "" && !knownBug:
		return o, fmt.Errorf("%q is not a planted bug; kvctl check bugs --list has their names", o.bug)
	}
	return o, nil
}

// splitFlags separates the flags of f, with their values, from the other arguments.
func splitFlags(f *pflag.FlagSet, args []string) (own, others []string) {
	for len(args) > 0 {
		name, _, hasValue := strings.Cut(args[0], "=")
		flag, words := f.Lookup(strings.TrimPrefix(name, "--")), 1
		switch {
		case name == "-h":
			own = append(own, name)
		case flag == nil || !strings.HasPrefix(name, "--"):
			others = append(others, args[0])
		default:
			if !hasValue && flag.NoOptDefVal == "" {
				words = min(2, len(args))
			}
			own = append(own, args[:words]...)
		}
		args = args[words:]
	}
	return own, others
}

var plainWord = regexp.MustCompile(`^[\w.,=/-]+$`)

// commandLine returns the shell command that runs one seed of the program.
func (p program) commandLine(seed int64) string {
	var words []string
	if p.operator {
		words = append(words, "--operator")
	}
	if p.event != "" {
		words = append(words, "--event", p.event)
	}
	if p.bug != "" {
		words = append(words, "--bug", p.bug)
	}
	words = append(words, p.flags...)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(slices.Concat([]string{command}, words, []string{"--seed", fmt.Sprint(seed)}), " ")
}

// describeCommit names the commit of the working tree, and says whether the tree differs from it.
func describeCommit(ctx context.Context) string {
	commit, err := exec.CommandContext(ctx, "git", "rev-parse", "--short", "HEAD").Output()
	if err != nil {
		return "this source"
	}
	description := "commit " + strings.TrimSpace(string(commit))
	if changes, _ := exec.CommandContext(ctx, "git", "status", "--porcelain").Output(); len(changes) > 0 {
		description += " and its uncommitted changes"
	}
	return description
}
