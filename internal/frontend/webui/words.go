package webui

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/text/format"
)

// This file replaces the internal names in the state of a cluster by words for students.

// maxSentences is the number of faults that describeLinks lists.
const maxSentences = 5

// describeLinks describes the link rules in plain sentences. It names a partition, and a fault that all links
// share, in one sentence each.
func describeLinks(rules []link.Rule, nodes []string) string {
	if len(rules) == 0 {
		return "All links work."
	}
	var sentences []string
	rest := slices.Clone(rules)
	cuts := slices.DeleteFunc(slices.Clone(rules), func(r link.Rule) bool { return !isCut(r) })
	if sides := link.DescribeRules(cuts, nodes); strings.Contains(sides, " | ") {
		sentences = append(sentences, "The network is cut: "+strings.ReplaceAll(sides, ",", ", ")+".")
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

// maxActors is the number of actors that a page remembers.
const maxActors = 1024

// actorNames gives the actors of ap replicas the names of their nodes. An actor is the random name of a
// replica in vectors and dots. A replica gets a new one at each start, and the second one of n1 is "n1 (2)".
type actorNames struct {
	names  map[string]string // by actor
	starts map[[2]string]int // by node and group
}

func newActorNames() actorNames {
	return actorNames{names: make(map[string]string), starts: make(map[[2]string]int)}
}

// learn adds the actors that the nodes report.
func (a actorNames) learn(nodes []clusterstate.Node) {
	for _, n := range nodes {
		for _, r := range n.Status.GetReplicas() {
			actor, replica := r.GetActor(), [2]string{n.ID, r.GetGroup()}
			if actor == "" || a.names[actor] != "" || len(a.names) == maxActors {
				continue
			}
			a.names[actor] = n.ID
			if a.starts[replica]++; a.starts[replica] > 1 {
				a.names[actor] = fmt.Sprintf("%s (%d)", n.ID, a.starts[replica])
			}
		}
	}
}
