// Package estimate chooses among the nodes that respond, by how well each has served a kind of call.
//
// A [Table] has one estimate for each node: the average time of its recent calls. The pure function [Choose] picks the
// nearest node unless another one is much faster, and says when a single call should test a node that is passed over.
package estimate

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// Slack is the difference in time that is never a reason to leave a nearer node.
	Slack = 50 * time.Millisecond

	// The pause between two tests of a node doubles from firstPause to longestPause. So calls return quickly after a
	// brief stall, and a lasting fault slows one call in five seconds.
	firstPause   = 500 * time.Millisecond
	longestPause = 5 * time.Second

	// A test of a node that leaves writes unfinished may fail its call, so the pause then doubles further. It stays
	// below the lifetime of the estimate.
	longestCostlyPause = lifetime - longestPause

	// callsPerTest limits the tests of a farther node, which are wasted if all nodes are equally slow. It doubles twice.
	callsPerTest = 100

	// unmeasured stands for the round trip to a farther node until the client has measured it. If that counted as zero,
	// a new client would test every remote node for calls that only wait for their majority.
	unmeasured = 300 * time.Millisecond
)

// Candidate is what Choose knows about a node.
type Candidate struct {
	Took      time.Duration // the estimate; zero if there is none
	RoundTrip time.Duration // from the client; zero if it has not been measured
	Failing   bool          // it has failed such a call, and has served none since
	// Improved is set if it has passed one test after failing others. That may be chance, so a second test decides.
	Improved bool

	Tests  int           // how often it was tested since it was last the best for a while
	Losses int           // how often it has left writes unfinished since it last served one
	Idle   time.Duration // the time since its last test or measurement
	Passed uint64        // the number of calls since then
	// NodeIdle is the time since a call of any kind has tested the node without success.
	NodeIdle time.Duration
}

// Tolerance returns the longest time for which a nearer node is still preferred to this one. The time that the node
// needs beyond its round trip counts twice, because it varies, and grows with the load that would move there.
func (c Candidate) Tolerance() time.Duration {
	return c.RoundTrip + 2*max(c.Took-c.RoundTrip, 0) + Slack
}

// Choose returns the index of the best candidate, and that of a candidate which the call should try first, or -1. The
// candidates are ordered by distance. The best is the nearest one whose estimate is within the tolerance of the others.
func Choose(candidates []Candidate) (best, test int) {
	tolerance := time.Duration(math.MaxInt64)
	for _, c := range candidates {
		if c.Took > 0 {
			tolerance = min(tolerance, c.Tolerance())
		}
	}
	if candidates[0].Took > tolerance {
		best = slices.IndexFunc(candidates, func(c Candidate) bool { return c.Took > 0 && c.Took <= tolerance })
	}
	for i, c := range candidates {
		worthTesting := i < best || (i > best && c.mayBeat(candidates[best]))
		if worthTesting && c.rested() {
			return best, i
		}
	}
	return best, -1
}

// mayBeat reports whether a test could show that the farther candidate c is better than best, and is worth its cost.
func (c Candidate) mayBeat(best Candidate) bool {
	untried := c.Took == 0 && c.Tests == 0
	due := c.Passed >= callsPerTest<<min(max(c.Tests-1, 0), 2) && c.Losses == 0
	return best.Took > cmp.Or(c.RoundTrip, unmeasured)+Slack && (untried || due || c.Improved || best.Failing)
}

// rested reports whether the pause before the next test is over. After a test that the node has not passed, other kinds of
// calls also wait half of their pause. Otherwise the number of slow calls would grow with the number of kinds.
func (c Candidate) rested() bool {
	pause := min(firstPause<<min(c.Tests, 4), longestPause)
	if c.Improved {
		pause = firstPause
	}
	if c.Losses > 0 && c.Idle < min(longestPause<<min(c.Losses-1, 4), longestCostlyPause) {
		return false
	}
	return c.Idle >= pause && c.NodeIdle >= pause/2
}
