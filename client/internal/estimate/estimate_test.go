package estimate

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// rested returns a candidate that was last tried long ago.
func rested(took, roundTrip time.Duration) Candidate {
	return Candidate{Took: took, RoundTrip: roundTrip, Idle: time.Hour, NodeIdle: time.Hour}
}

func with(c Candidate, change func(*Candidate)) Candidate {
	change(&c)
	return c
}

func TestChoose(t *testing.T) {
	slow, fast, far, unknown := rested(400*ms, 0), rested(ms, 0), rested(81*ms, 80*ms), rested(0, 80*ms)
	tested := func(tests int, idle time.Duration) Candidate {
		return with(slow, func(c *Candidate) { c.Tests, c.Idle = tests, idle })
	}
	lost := func(losses int, idle time.Duration) Candidate {
		return with(slow, func(c *Candidate) { c.Losses, c.Idle = losses, idle })
	}
	passed := func(calls uint64) Candidate { return with(slow, func(c *Candidate) { c.Passed = calls }) }
	for _, c := range []struct {
		name       string
		candidates []Candidate
		best, test int
	}{
		{"nothing is known", []Candidate{rested(0, 0), unknown}, 0, -1},
		{"the nearest is fast", []Candidate{fast, far}, 0, -1},
		{"just within the tolerance", []Candidate{rested(132*ms, 0), far}, 0, -1},
		{"just beyond it", []Candidate{rested(133*ms, 0), far}, 1, 0},
		{"the nearest of the fast ones", []Candidate{tested(0, 0), far, fast}, 2, 1},
		{"equally fast ones keep their order", []Candidate{tested(0, 0), fast, fast}, 1, -1},
		{"a slow node may take twice as long as another slow one", []Candidate{rested(850*ms, 0), slow}, 0, -1},

		{"an unknown node gets one call, and not all", []Candidate{slow, unknown}, 0, 1},
		{"unless it is too far to be faster", []Candidate{rested(130*ms, 0), unknown}, 0, -1},
		{"or may be, because it has not been measured", []Candidate{rested(350*ms, 0), rested(0, 0)}, 0, -1},
		{"a very slow node need not wait for that", []Candidate{rested(351*ms, 0), rested(0, 0)}, 0, 1},
		{"its test is in progress", []Candidate{slow, with(unknown, func(c *Candidate) { c.Tests = 1 })}, 0, -1},
		{"an equally slow node is rarely tested", []Candidate{slow, passed(99)}, 0, -1},
		{"after a hundred calls it is", []Candidate{slow, passed(100)}, 0, 1},
		{"and then more rarely", []Candidate{slow, with(passed(399), func(c *Candidate) { c.Tests = 3 })}, 0, -1},
		{"but still", []Candidate{slow, with(passed(400), func(c *Candidate) { c.Tests = 1000 })}, 0, 1},
		{"unless it has lost a write", []Candidate{slow, with(passed(100), func(c *Candidate) { c.Losses = 1 })}, 0, -1},
		{"it is tested sooner if the best one fails", []Candidate{with(slow, func(c *Candidate) { c.Failing = true }), passed(0)}, 0, 1},

		{"before the first pause is over", []Candidate{tested(0, 499*ms), fast}, 1, -1},
		{"after it", []Candidate{tested(0, 500*ms), fast}, 1, 0},
		{"the pause doubles", []Candidate{tested(2, 1999*ms), fast}, 1, -1},
		{"up to five seconds", []Candidate{tested(1000, 5000*ms), fast}, 1, 0},
		{"a passed test is soon repeated", []Candidate{with(tested(9, 500*ms), func(c *Candidate) { c.Improved = true }), fast}, 1, 0},
		{"another kind of call has just tested it", []Candidate{with(tested(9, time.Hour), func(c *Candidate) { c.NodeIdle = 2499 * ms }), fast}, 1, -1},
		{"a lost write is not risked again soon", []Candidate{lost(1, 4999*ms), fast}, 1, -1},
		{"each further one doubles the pause", []Candidate{lost(3, 19*time.Second), fast}, 1, -1},
		{"but the test precedes the expiry", []Candidate{lost(1000, lifetime-time.Second), fast}, 1, 0},
	} {
		if best, test := Choose(c.candidates); best != c.best || test != c.test {
			t.Errorf("%s: got %d and the test %d, want %d and %d", c.name, best, test, c.best, c.test)
		}
	}
}

// All combinations of three nodes are tried. No node that is known may beat the choice, and no nearer one is passed
// over without a node that beats it.
func TestChoiceIsTheNearestNodeThatNoOtherBeats(t *testing.T) {
	var all []Candidate
	for _, roundTrip := range []time.Duration{0, 30 * ms, 150 * ms} {
		all = append(all, rested(0, roundTrip))
		for _, work := range []time.Duration{1, 40 * ms, 100 * ms, 300 * ms, 700 * ms} {
			all = append(all, rested(roundTrip+work, roundTrip))
		}
	}
	for n := range len(all) * len(all) * len(all) {
		three := []Candidate{all[n%len(all)], all[n/len(all)%len(all)], all[n/len(all)/len(all)]}
		best, _ := Choose(three)
		for i, c := range three[:best+1] {
			beaten := false
			for _, other := range three {
				beaten = beaten || (other.Took > 0 && c.Took > other.Tolerance())
			}
			if unknown := c.Took == 0 && i > 0; beaten != (i < best) && !unknown {
				t.Fatalf("node %d is chosen of %+v; node %d is beaten: %v", best, three, i, beaten)
			}
		}
	}
}

func TestEstimateAveragesAStreamAndIsReplacedAfterAPause(t *testing.T) {
	now := time.Now()
	table := NewTable(now)
	for _, step := range []struct{ after, took, want time.Duration }{
		{0, 8 * ms, 8 * ms},
		{499 * ms, 88 * ms, 18 * ms},
		{500 * ms, 400 * ms, 400 * ms},
		{lifetime - 1, 0, 400 * ms},
		{1, 0, 0},
	} {
		now = now.Add(step.after)
		table.Note("n1", Outcome{Served: true, Took: step.took}, now)
		if got := table.Candidate("n1", now).Took; got != step.want {
			t.Fatalf("after %+v the estimate is %v", step, got)
		}
	}
	if table.Expired(now.Add(lifetime-1)) || !table.Expired(now.Add(lifetime)) {
		t.Error("the table does not expire after its lifetime")
	}
}

func TestNodeIsPromisingWhileItServesAFifthOfTheCalls(t *testing.T) {
	for history, want := range map[string]bool{
		"": true, "-": false, "-+": true, "+---": true, "+----": false,
		"++++++++---------------": true, "++++++++----------------": false,
	} {
		now := time.Now()
		table := NewTable(now)
		for _, call := range history {
			table.Note("n1", Outcome{Served: call == '+'}, now)
		}
		if got := table.Promising("n1", now); got != want {
			t.Errorf("after %q the node is promising: %v", history, got)
		}
		if !table.Promising("n1", now.Add(lifetime)) {
			t.Errorf("the failures of %q do not expire", history)
		}
	}
}

func TestPauseStartsAnewOnlyAfterTheNodeHasStayedTheBest(t *testing.T) {
	for after, want := range map[time.Duration]int{longestPause - 1: 1, longestPause: 0} {
		now := time.Now()
		table := NewTable(now)
		table.NoteTest("n1", now)
		table.NoteChosen("n1", now.Add(after))
		if got := table.Candidate("n1", now.Add(after)).Tests; got != want {
			t.Errorf("%v after its test, the node has %d tests", after, got)
		}
	}
}

func TestNodeThatHasFailedATestMustPassTwo(t *testing.T) {
	const slow, fast = 400 * ms, ms
	for _, c := range []struct {
		tests []time.Duration
		want  time.Duration
	}{
		{[]time.Duration{fast}, fast},
		{[]time.Duration{slow, fast}, slow},
		{[]time.Duration{slow, fast, fast}, fast},
		{[]time.Duration{slow, fast, slow, fast}, slow},
	} {
		now := time.Now()
		table := NewTable(now)
		table.Note("n1", Outcome{Served: true, Took: slow}, now)
		for _, took := range c.tests {
			now = now.Add(time.Second)
			table.NoteTest("n1", now)
			table.Note("n1", Outcome{Served: true, Took: took}, now)
		}
		if got := table.Candidate("n1", now).Took; got != c.want {
			t.Errorf("after the tests %v the estimate is %v, want %v", c.tests, got, c.want)
		}
	}
}

func TestDeclinedTestNeverImprovesAnEstimate(t *testing.T) {
	for least, want := range map[time.Duration]time.Duration{time.Second: 2 * time.Second, 3 * time.Second: 3 * time.Second} {
		now := time.Now()
		table := NewTable(now)
		table.Note("n1", Outcome{Failed: true, Took: 2 * time.Second}, now)
		table.NoteStillSlow("n1", least, now.Add(lifetime-1))
		if c := table.Candidate("n1", now.Add(lifetime)); c.Took != want || !c.Failing {
			t.Errorf("after a test that needs %v, the node is %+v", least, c)
		}
	}
}
