package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// outcome is the result of one run of a workload, as tests/workloads writes it.
type outcome struct {
	Workload string
	// MustSucceed is set if the calls must succeed on the subject even if they fail on the release.
	MustSucceed bool
	Streams     []streamOutcome
	// Burst has the calls of an earlier burst. Their latency is not compared.
	Burst []streamOutcome
	// Aborted is the reason why the run has no result, such as a panic.
	Aborted string
}

// streamOutcome sums up calls of one kind, which have the same timeout.
type streamOutcome struct {
	Stream        string
	Calls, Failed int
	// Rejected counts the calls that were rightly rejected, because they exceeded a limit. They have not failed.
	Rejected int
	// Error is the error of the first call that failed.
	Error string
	// Total is the sum of the latencies.
	Timeout, Total, Slowest time.Duration
}

// verdict is the result of comparing two builds on one workload.
type verdict int

const (
	// demanding means that the workload is not harmless on the release, so nothing is promised.
	demanding verdict = iota
	unharmed
	failing
	slower
	// tradedOff means that the workload is slower, and that a tradeoff allows this.
	tradedOff
	verdicts
)

// judgeRuns compares runs of one workload on a release with runs on the subject. If every run on the release is
// harmless, no call may fail on the subject, and the mean latency may be at most a quarter higher. Otherwise only the
// calls of a workload that must succeed are checked.
func judgeRuns(before, after []outcome) verdict {
	switch {
	case !all(before, outcome.obliges):
		return demanding
	case !all(after, outcome.succeeded):
		return failing
	case all(before, outcome.harmless) && isSlower(meanLatency(before...), meanLatency(after...)):
		return slower
	}
	return unharmed
}

// isSlower reports whether after is more than a quarter above before.
func isSlower(before, after time.Duration) bool { return 4*after > 5*before }

// slowdown returns the ratio of the mean latencies of after and before.
func slowdown(before, after []outcome) float64 {
	return float64(meanLatency(after...)) / float64(meanLatency(before...))
}

// Runs of one workload differ in the jitter of the links and in the order of goroutines. A workload that seems harmed
// therefore runs at least minRuns times on both builds, and is slower only if it still is after maxRuns. Some
// workloads have rare slow runs on every build, and maxRuns must be large enough to average those out.
const (
	minRuns = 4
	maxRuns = 100
)

// isFinal reports whether a verdict stands after a number of runs on each build.
func (v verdict) isFinal(runs int) bool {
	switch {
	case v == demanding, v == unharmed && runs == 1:
		return true
	case v == slower:
		return runs >= maxRuns
	}
	return runs >= minRuns
}

func all[T any](list []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(list, func(element T) bool { return !holds(element) })
}

// succeeded reports whether all calls succeeded.
func (o outcome) succeeded() bool {
	return o.Aborted == "" && all(o.allStreams(), func(s streamOutcome) bool { return s.Failed == 0 })
}

// allStreams returns the streams of the burst, and then the measured ones.
func (o outcome) allStreams() []streamOutcome { return slices.Concat(o.Burst, o.Streams) }

// harmless reports whether all measured calls succeeded in under half of their timeouts.
func (o outcome) harmless() bool {
	return o.Aborted == "" && all(o.Streams, func(s streamOutcome) bool { return s.Failed == 0 && 2*s.Slowest < s.Timeout })
}

// obliges reports whether, after this run on a release, all calls must succeed on the subject.
func (o outcome) obliges() bool { return o.MustSucceed || o.harmless() }

// meanLatency returns the mean latency of all calls in the runs.
func meanLatency(runs ...outcome) time.Duration {
	var sum streamOutcome
	for _, run := range runs {
		for _, s := range run.Streams {
			sum.Calls += s.Calls
			sum.Total += s.Total
		}
	}
	return sum.meanLatency()
}

// failure describes the stream with the most failed calls, or why the run was aborted.
func (o outcome) failure() string {
	if o.Aborted != "" {
		return "aborted: " + o.Aborted
	}
	return slices.MaxFunc(o.allStreams(), func(a, b streamOutcome) int { return cmp.Compare(a.Failed, b.Failed) }).String()
}

// mostDelayed describes the stream whose calls have lost the most time, compared with another run.
func (o outcome) mostDelayed(before outcome) string {
	worst := 0
	for i, s := range o.Streams {
		if s.Total-before.Streams[i].Total > o.Streams[worst].Total-before.Streams[worst].Total {
			worst = i
		}
	}
	return o.Streams[worst].String()
}

func (s streamOutcome) meanLatency() time.Duration { return s.Total / time.Duration(max(s.Calls, 1)) }

func (s streamOutcome) String() string {
	text := fmt.Sprintf("%s: mean %v, slowest %v", s.Stream, rounded(s.meanLatency()), rounded(s.Slowest))
	if s.Rejected > 0 {
		text += fmt.Sprintf(", %d calls rejected at a limit", s.Rejected)
	}
	if s.Failed > 0 {
		text += fmt.Sprintf(", %d of %d calls failed: %s", s.Failed, s.Calls, s.Error)
	}
	return text
}

func rounded(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }
