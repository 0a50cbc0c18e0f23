package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/text/format"
)

// Problem is a finding with those that follow from it.
type Problem struct {
	Finding
	Effects []Finding
}

// Problems returns the findings as a person reads them. Findings that differ only in their group are
// merged, and those that a failed node causes are effects of that node's problem. The effects of
// several nodes stand with the last of them.
func (d Diagnosis) Problems() []Problem {
	var problems []Problem
	merged := merge(d.Findings)
	for _, f := range merged {
		if len(f.CausedBy) == 0 {
			problems = append(problems, Problem{Finding: f})
		}
	}
	for _, f := range merged {
		if len(f.CausedBy) == 0 {
			continue
		}
		last := f.CausedBy[len(f.CausedBy)-1]
		if i := slices.IndexFunc(problems, func(p Problem) bool { return p.failure && p.Node == last }); i >= 0 {
			problems[i].Effects = append(problems[i].Effects, f)
		} else {
			problems = append(problems, Problem{Finding: f})
		}
	}
	for _, p := range problems {
		slices.SortStableFunc(p.Effects, func(a, b Finding) int { return slices.Compare(a.CausedBy, b.CausedBy) })
	}
	return problems
}

// merge replaces the findings that say the same of several groups or nodes by one.
func merge(findings []Finding) []Finding {
	type key struct{ general, causes, try string }
	var sets [][]Finding
	index := map[key]int{}
	for _, f := range findings {
		k := key{f.general, strings.Join(f.CausedBy, ","), f.Try}
		if i, known := index[k]; known && f.general != "" {
			sets[i] = append(sets[i], f)
			continue
		}
		index[k], sets = len(sets), append(sets, []Finding{f})
	}
	out := make([]Finding, len(sets))
	for i, set := range sets {
		if out[i] = set[0]; len(set) > 1 {
			out[i].Node, out[i].Keyspace, out[i].Group = "", "", ""
			out[i].What = subjects(set) + ": " + set[0].general
		}
	}
	return out
}

// maxNamed is how many keyspaces or nodes a merged finding names.
const maxNamed = 4

// subjects returns the groups of the findings, or their nodes if they have none.
func subjects(findings []Finding) string {
	var nodes, keyspaces []string
	groups := map[string]bool{}
	for _, f := range findings {
		nodes, keyspaces, groups[f.Group] = append(nodes, f.Node), append(keyspaces, f.Keyspace), true
	}
	if findings[0].Group == "" {
		return format.List(nodes)
	}
	slices.Sort(keyspaces)
	if keyspaces = slices.Compact(keyspaces); len(keyspaces) > maxNamed {
		keyspaces = append(keyspaces[:maxNamed-1], fmt.Sprintf("%d other keyspaces", len(keyspaces)-maxNamed+1))
	}
	return format.Count(len(groups), "group") + " of " + format.List(keyspaces)
}
