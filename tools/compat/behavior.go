package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
)

// oldestWithWorkloads is the oldest release with which the workloads compile.
var oldestWithWorkloads = releases[5]

// behaviorFlags are the flags of the command behavior.
type behaviorFlags struct {
	first, count uint64
	against      []release
	// subject is empty for the checkout.
	subject release
	verbose bool
}

func parseBehaviorFlags(args []string) (behaviorFlags, error) {
	var f behaviorFlags
	supported := releases[slices.Index(releases, oldestWithWorkloads):]
	set := flag.NewFlagSet("compat behavior", flag.ContinueOnError)
	set.Uint64Var(&f.first, "first", 1, "the `seed` of the first workload; from 1000001 on, the workloads have bursts of many clients")
	set.Uint64Var(&f.count, "count", 100, "the `number` of workloads")
	set.BoolVar(&f.verbose, "v", false, "print the results of every workload")
	set.Func("against", "the `releases` to compare with, separated by commas (default: all since "+oldestWithWorkloads.String()+")", func(names string) error {
		for name := range strings.SplitSeq(names, ",") {
			r, err := findRelease(supported, name)
			if err != nil {
				return err
			}
			f.against = append(f.against, r)
		}
		return nil
	})
	set.Func("subject", "check this `release` instead of the checkout", func(name string) (err error) {
		f.subject, err = findRelease(supported, name)
		return err
	})
	if err := set.Parse(args); err != nil {
		return f, err
	}
	if set.NArg() > 0 {
		return f, fmt.Errorf("behavior takes only flags, not %q", set.Args())
	}
	if f.against == nil {
		f.against = slices.DeleteFunc(slices.Clone(supported), func(r release) bool { return r == f.subject })
	}
	return f, nil
}

// compareBehavior runs workloads on releases and on the subject, and returns an error if the subject harms any.
func compareBehavior(ctx context.Context, root string, args []string) error {
	f, err := parseBehaviorFlags(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "compat-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	subject, err := newWorkloadRunner(ctx, root, scratch, f.subject)
	if err != nil {
		return err
	}
	var comparisons []*comparison
	for _, r := range f.against {
		baseline, err := newWorkloadRunner(ctx, root, scratch, r)
		if err != nil {
			return err
		}
		comparisons = append(comparisons, &comparison{baseline: baseline, subject: subject, tradeoffs: tradeoffs, verbose: f.verbose})
	}
	for n := range f.count {
		for _, c := range comparisons {
			if err := c.check(ctx, f.first+n); err != nil {
				return err
			}
			if done := n + 1; done%50 == 0 || done == f.count {
				fmt.Println(c.summary())
			}
		}
	}
	if slices.ContainsFunc(comparisons, (*comparison).foundHarm) {
		return fmt.Errorf("%s harms workloads that a release serves", subject)
	}
	return nil
}

// comparison compares the subject with one release, and counts the verdicts.
type comparison struct {
	baseline, subject *workloadRunner
	tradeoffs         []tradeoff
	verbose           bool
	counts            [verdicts]int
}

// check compares the builds on one workload, and prints any harm.
func (c *comparison) check(ctx context.Context, seed uint64) error {
	var before, after []outcome
	for n := 0; ; n++ {
		run, err := c.baseline.run(ctx, seed, n)
		if err != nil {
			return err
		}
		before = append(before, run)
		if run.obliges() {
			run, err = c.subject.run(ctx, seed, n)
			if err != nil {
				return err
			}
			after = append(after, run)
		}
		if found := c.judge(seed, before, after); found.isFinal(len(before)) {
			c.counts[found]++
			c.report(seed, found, before, after)
			return nil
		}
	}
}

// judge is judgeRuns, but allows a workload to be as slow as its tradeoff says.
func (c *comparison) judge(seed uint64, before, after []outcome) verdict {
	found := judgeRuns(before, after)
	if found == slower {
		if _, ok := findTradeoff(c.tradeoffs, seed, c.baseline.release, slowdown(before, after)); ok {
			return tradedOff
		}
	}
	return found
}

// report prints a line about a harmed workload, and with verbose the results of any workload.
func (c *comparison) report(seed uint64, found verdict, before, after []outcome) {
	last := before[len(before)-1]
	switch {
	case found == failing:
		c.reportFailure(seed, before, after)
	case found == slower:
		fmt.Printf("SLOWER seed %d against %s, mean latency %v instead of %v in %d runs: %s: %s\n", seed, c.baseline,
			rounded(meanLatency(after...)), rounded(meanLatency(before...)), len(after), last.Workload, after[0].mostDelayed(last))
	case found == tradedOff:
		factor := slowdown(before, after)
		t, _ := findTradeoff(c.tradeoffs, seed, c.baseline.release, factor)
		fmt.Printf("accepted seed %d against %s, which takes %.2f times as long: %s\n", seed, c.baseline, factor, t.reason)
	case last.Aborted != "":
		fmt.Printf("skipped seed %d, because it aborts on %s: %s\n", seed, c.baseline, last.Aborted)
	case c.verbose && found == demanding:
		fmt.Printf("skipped seed %d, because it is not harmless on %s: %s\n", seed, c.baseline, last.Workload)
	case c.verbose && found == unharmed:
		fmt.Printf("ok seed %d against %s: %s\n", seed, c.baseline, last.Workload)
	}
	if c.verbose {
		printStreams(c.baseline, before)
		printStreams(c.subject, after)
	}
	if found == failing || found == slower {
		fmt.Printf("\t%s\n", c.rerunCommand(seed))
	}
}

// reportFailure prints the worst stream of a failing workload. It also says whether the release has failed calls too,
// and whether the subject is also slower.
func (c *comparison) reportFailure(seed uint64, before, after []outcome) {
	last := before[len(before)-1]
	failed := slices.DeleteFunc(slices.Clone(after), outcome.succeeded)
	fmt.Printf("FAILING seed %d against %s, in %d of %d runs: %s: %s\n", seed, c.baseline, len(failed), len(after), last.Workload, failed[0].failure())
	if !all(before, outcome.succeeded) {
		fmt.Printf("\tcalls also fail on %s, but the node's limits require them to succeed\n", c.baseline)
	}
	if all(before, outcome.harmless) && isSlower(meanLatency(before...), meanLatency(after...)) {
		fmt.Printf("\talso slower, mean latency %v instead of %v: %s\n",
			rounded(meanLatency(after...)), rounded(meanLatency(before...)), after[0].mostDelayed(last))
	}
}

func printStreams(build *workloadRunner, runs []outcome) {
	for _, run := range runs {
		for _, s := range run.allStreams() {
			fmt.Printf("\t%-12s %s\n", build, s)
		}
	}
}

func (c *comparison) rerunCommand(seed uint64) string {
	command := fmt.Sprintf("go -C tools run ./compat behavior -v -first %d -count 1 -against %s", seed, c.baseline)
	if c.subject.release != (release{}) {
		command += " -subject " + c.subject.String()
	}
	return command
}

func (c *comparison) foundHarm() bool { return c.counts[failing]+c.counts[slower] > 0 }

func (c *comparison) summary() string {
	checked := c.counts[unharmed] + c.counts[failing] + c.counts[slower] + c.counts[tradedOff]
	return fmt.Sprintf("%s against %s: %d drawn, %d checked, %d failing, %d slower, %d accepted",
		c.subject, c.baseline, checked+c.counts[demanding], checked, c.counts[failing], c.counts[slower], c.counts[tradedOff])
}
