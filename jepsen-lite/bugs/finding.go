package bugs

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
)

// Finding is the result of one run of a plan. It is passed between processes as JSON.
type Finding struct {
	Verdict  check.Verdict  `json:"verdict"`
	Checkers []check.Result `json:"checkers"`
}

// Caught returns the result of the first of the row's checkers that catches the bug, or nil.
func (r Row) Caught(f Finding) *check.Result {
	as := cmp.Or(r.As, check.Fail)
	for i, c := range f.Checkers {
		if c.Verdict == as && slices.Contains(r.CaughtBy, c.Name) {
			return &f.Checkers[i]
		}
	}
	return nil
}

// Others describes the results of all checkers that did not pass.
func (f Finding) Others() (sentences []string) {
	for _, c := range f.Checkers {
		if c.Verdict != check.Pass {
			sentences = append(sentences, fmt.Sprintf("%s %s: %s", c.Name, c.Verdict.Label(), c.Sentence))
		}
	}
	return sentences
}

// extraSeeds is the number of additional seeds that a row may use if few are asked for. A plan that
// catches its bug in 19 of 20 runs would otherwise fail about every second run of the whole table.
const extraSeeds = 2

// Gate returns how many of the seeds must catch a row's bug, and how many may be tried. Of twenty
// seeds nineteen must catch it, and of fewer the same share, rounded down, but at least one.
func Gate(seeds int) (want, most int) {
	if want, most = max(1, seeds*19/20), seeds; seeds < 20 {
		most += extraSeeds
	}
	return want, most
}
