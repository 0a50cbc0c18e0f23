package webui

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/text/format"
)

// This file replaces the internal names in the state of a cluster by words for students.

// maxSentences is the number of faults that describeLinks lists.
const maxSentences = 5

// describeLinks describes the link rules in plain sentences. It names a partition, and a fault that all links
// share, in one sentence each.
func describeLinks(rules []link.Rule, nodes []string) string {
	if len(rules) == 0 {
		return "All links are healthy."
	}
	var sentences []string
	rest := slices.Clone(rules)
	cuts := slices.DeleteFunc(slices.Clone(rules), func(r link.Rule) bool { return !isCut(r) })
	if sides := link.DescribeRules(cuts, nodes); strings.Contains(sides, " | ") {
		sentences = append(sentences, "Network partition: "+strings.ReplaceAll(sides, ",", ", ")+".")
		rest = slices.DeleteFunc(rest, isCut)
	}
	for len(rest) > 0 {
		if len(sentences) == maxSentences {
			sentences = append(sentences, "More links have faults.")
			break
		}
		var sentence string
		sentence, rest = describeFirst(rest, len(nodes))
		sentences = append(sentences, sentence)
	}
	return strings.Join(sentences, " ")
}

func isCut(r link.Rule) bool { return r.Action == link.Hole }

// describeFirst describes the first rule, together with its opposite direction or with all links if they have
// the same fault. It returns the rules that remain.
func describeFirst(rules []link.Rule, nodes int) (sentence string, rest []link.Rule) {
	first := rules[0]
	effect := effectOf(first)
	rest = slices.DeleteFunc(slices.Clone(rules), func(r link.Rule) bool { return effectOf(r) == effect })
	if len(rules)-len(rest) == nodes*(nodes-1) || first.From == link.Any && first.To == link.Any {
		return "Every link " + effect + ".", rest
	}
	back := first
	back.From, back.To = first.To, first.From
	rest = slices.DeleteFunc(rules[1:], func(r link.Rule) bool { return r == back })
	name := strings.NewReplacer(link.Any, "any node").Replace
	if len(rest) < len(rules)-1 {
		return fmt.Sprintf("The link between %s and %s %s.", name(first.From), name(first.To), effect), rest
	}
	return fmt.Sprintf("The link from %s to %s %s.", name(first.From), name(first.To), effect), rest
}

// effectOf returns the effect of a rule as the end of a sentence about its link.
func effectOf(r link.Rule) string {
	r.From, r.To, r.Kind = "", "", 0
	switch {
	case r.Action != link.Pass:
		return "is " + r.Describe()
	case r == link.Rule{Delay: r.Delay}:
		return fmt.Sprintf("has a delay of %g ms", format.Milliseconds(r.Delay))
	case r == link.Rule{Loss: r.Loss}:
		return fmt.Sprintf("loses %.3g%% of its packets", r.Loss*100)
	}
	return "is slow (" + r.Describe() + ")"
}

var (
	noLeader  = regexp.MustCompile(`^\S+ group \d+/\d+( has no leader|: no leader is known)$`)
	groupName = regexp.MustCompile(` group \d+/\d+`)
)

// plainReasons returns the reasons why a node is not ready without the IDs of groups, each reason once.
func plainReasons(reasons []string) (plain []string) {
	for _, r := range reasons {
		r = groupName.ReplaceAllString(noLeader.ReplaceAllString(r, "it knows no leader"), "")
		if !slices.Contains(plain, r) {
			plain = append(plain, r)
		}
	}
	return plain
}
