package webui

import (
	"cmp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/problem"
)

// This file replaces the internal names in the state of a cluster by words for students.

// maxSentences is the number of faults that describeLinks lists.
const maxSentences = 5

// describeLinks describes the first few faults of the network in one paragraph. from is the node that serves the
// web UI, if any. A node knows the faults that were injected there, but not those of the real network.
func describeLinks(rules []link.Rule, nodes []string, from string) string {
	sentences := link.Sentences(rules, nodes)
	if len(sentences) == 0 && from != "" {
		return "No network faults are injected at " + from + "."
	}
	if len(sentences) > maxSentences {
		sentences = append(sentences[:maxSentences], "More links have faults.")
	}
	return cmp.Or(strings.Join(sentences, " "), "All links are healthy.")
}

// plainReasons returns the reasons why a node is not ready without the IDs of groups, each reason once.
func plainReasons(reasons []problem.Problem) (plain []string) {
	for _, p := range reasons {
		r := problem.Problem{Text: p.Keyspace + p.Text, Try: p.Try}.String()
		if p.Kind == problem.NoLeader {
			r = "no leader is known"
		}
		if !slices.Contains(plain, r) {
			plain = append(plain, r)
		}
	}
	return plain
}
