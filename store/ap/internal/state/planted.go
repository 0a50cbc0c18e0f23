package state

import (
	"slices"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// applyWithBugs is causal.Apply with the planted bugs that change its result.
func (s *state) applyWithBugs(before []causal.Sibling, w *causal.Write) []causal.Sibling {
	foldAtOnce(before, w)
	removeByName(before, w)
	return s.keepLastArrival(s.keepOnlyWinner(causal.Apply(before, *w)), w.Dot)
}

// keepOnlyWinner has two planted bugs, which drop all siblings but the newest.
func (s *state) keepOnlyWinner(siblings []causal.Sibling) []causal.Sibling {
	planted := (mutant.KeepNewestSibling && s.policy == store.Siblings) ||
		(mutant.DropLosingValues && s.policy == store.LWW)
	if winner, ok := causal.Winner(siblings); ok && planted {
		return []causal.Sibling{winner}
	}
	return siblings
}

// keepLastArrival is the planted bug M14: of values with stamps in one millisecond, it keeps the one that arrived last.
func (s *state) keepLastArrival(siblings []causal.Sibling, wrote causal.Dot) []causal.Sibling {
	if !mutant.M14 || s.policy != store.LWW {
		return siblings
	}
	came := slices.IndexFunc(siblings, func(is causal.Sibling) bool { return is.Dot == wrote })
	return slices.DeleteFunc(slices.Clone(siblings), func(is causal.Sibling) bool {
		return came >= 0 && is.Stamp.Time().Equal(siblings[came].Stamp.Time()) && is.Dot != wrote
	})
}

// foldAtOnce is the planted bug M36: it treats an actor's sum as one value. A delete removes it
// only at replicas that hold exactly that value.
func foldAtOnce(siblings []causal.Sibling, w *causal.Write) {
	if !mutant.M36 || w.Count == nil || !w.Delete {
		return
	}
	var left causal.Write
	left.Count = &causal.Count{}
	for i, d := range w.Supersedes {
		if slices.ContainsFunc(siblings, func(s causal.Sibling) bool { return s.Dot == d }) {
			left.Supersedes, left.Count.Totals = append(left.Supersedes, d), append(left.Count.Totals, w.Count.Totals[i])
		}
	}
	w.Supersedes, w.Count = left.Supersedes, left.Count
}

// removeByName is the planted bug M43: a remove deletes the current value of its member or field at
// each replica, and not the value that its coordinator had.
func removeByName(siblings []causal.Sibling, w *causal.Write) {
	if !mutant.M43 || !w.Delete || w.Field == "" {
		return
	}
	w.Supersedes = dotsOf(slices.DeleteFunc(slices.Clone(siblings), func(s causal.Sibling) bool { return s.Field != w.Field }))
}
