package link

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Describe describes the effect of the rule, in words that follow the name of its link: "cut",
// "80ms±10ms late" or "loses 5%".
func (r Rule) Describe() string {
	switch r.Action {
	case Hole:
		return "cut"
	case Reset:
		return "reset"
	}
	var effects []string
	if r.Loss > 0 {
		effects = append(effects, fmt.Sprintf("loses %.3g%%", r.Loss*100))
	}
	if r.Duplicate > 0 {
		effects = append(effects, fmt.Sprintf("doubles %.3g%% of packets", r.Duplicate*100))
	}
	if r.Reorder > 0 {
		effects = append(effects, fmt.Sprintf("reorders %.3g%% of packets", r.Reorder*100))
	}
	if r.Bandwidth > 0 {
		effects = append(effects, fmt.Sprintf("takes %d bytes a second", r.Bandwidth))
	}
	if r.Uplink > 0 {
		effects = append(effects, fmt.Sprintf("shares an uplink of %d bytes a second", r.Uplink))
	}
	if r.MTU > 0 {
		effects = append(effects, fmt.Sprintf("stalls on messages above %d bytes", r.MTU))
	}
	if !r.Forgotten.IsZero() {
		effects = append(effects, "silences its earlier connections")
	}
	switch {
	case r.Jitter > 0:
		effects = append(effects, fmt.Sprintf("%v±%v late", rounded(r.Delay), rounded(r.Jitter)))
	case r.Delay > 0 || len(effects) == 0:
		effects = append(effects, fmt.Sprintf("%v late", rounded(r.Delay)))
	}
	return strings.Join(effects, " and ")
}

// rounded drops digits that nobody needs to read.
func rounded(d time.Duration) time.Duration {
	if d < time.Millisecond {
		return d
	}
	return d.Round(100 * time.Microsecond)
}

// maxDescribed is the number of rules that DescribeRules lists.
const maxDescribed = 8

// DescribeRules describes the rules in force in a line, such as "n1 | n2,n3, n2->n3 80ms late". It
// lists the sides if the rules contain a partition of the nodes, and each remaining rule. It returns
// "" if there are no rules.
func DescribeRules(rules []Rule, nodes []string) string {
	var parts []string
	cuts, rest := splitCuts(rules)
	if sides := sidesOf(cuts, nodes); len(sides) > 1 {
		parts = append(parts, strings.ReplaceAll(FormatPartition(sides...), "|", " | "))
	} else {
		rest = rules
	}
	for i, r := range rest {
		if len(parts) == maxDescribed {
			parts = append(parts, fmt.Sprintf("and %d more", len(rest)-i))
			break
		}
		parts = append(parts, r.From+"->"+r.To+" "+r.Describe())
	}
	return strings.Join(parts, ", ")
}

// Sentences describes the rules in plain sentences. A partition takes one, and so does a fault that all links share.
func Sentences(rules []Rule, nodes []string) (sentences []string) {
	cuts, rest := splitCuts(rules)
	if sides := sidesOf(cuts, nodes); len(sides) > 1 {
		sentences = []string{"Network partition: " + strings.NewReplacer(",", ", ", "|", " | ").Replace(FormatPartition(sides...)) + "."}
	} else {
		rest = slices.Clone(rules)
	}
	for len(rest) > 0 {
		sentence, others := describeFirst(rest, len(nodes))
		sentences, rest = append(sentences, sentence), others
	}
	return sentences
}

// describeFirst describes the first rule, together with its opposite direction or with all links if they have
// the same fault. It returns the rules that remain.
func describeFirst(rules []Rule, nodes int) (sentence string, rest []Rule) {
	first := rules[0]
	effect := effectOf(first)
	rest = slices.DeleteFunc(slices.Clone(rules), func(r Rule) bool { return effectOf(r) == effect })
	if len(rules)-len(rest) == nodes*(nodes-1) || first.From == Any && first.To == Any {
		return "Every link " + effect + ".", rest
	}
	back := first
	back.From, back.To = first.To, first.From
	rest = slices.DeleteFunc(rules[1:], func(r Rule) bool { return r == back })
	name := strings.NewReplacer(Any, "any node").Replace
	if len(rest) < len(rules)-1 {
		return fmt.Sprintf("The link between %s and %s %s.", name(first.From), name(first.To), effect), rest
	}
	return fmt.Sprintf("The link from %s to %s %s.", name(first.From), name(first.To), effect), rest
}

// effectOf returns the effect of a rule as the end of a sentence about its link.
func effectOf(r Rule) string {
	r.From, r.To, r.Kind = "", "", 0
	switch {
	case r.Action != Pass:
		return "is " + r.Describe()
	case r == Rule{Delay: r.Delay}:
		return fmt.Sprintf("has a delay of %g ms", float64(r.Delay.Microseconds())/1000)
	case r == Rule{Loss: r.Loss}:
		return fmt.Sprintf("loses %.3g%% of its packets", r.Loss*100)
	}
	return "is slow (" + r.Describe() + ")"
}

// splitCuts separates the rules that drop everything from all others.
func splitCuts(rules []Rule) (cuts, rest []Rule) {
	for _, r := range rules {
		if r.Action == Hole {
			cuts = append(cuts, r)
		} else {
			rest = append(rest, r)
		}
	}
	return cuts, rest
}

// sidesOf returns the sides of the partition that the cuts form, smallest first. It returns one side
// if nothing is cut, and nil if a link between two sides is open in either direction, or a link
// within a side is cut.
func sidesOf(cuts []Rule, nodes []string) [][]string {
	isCut := func(a, b string) bool {
		return slices.ContainsFunc(cuts, func(r Rule) bool { return r.matches(a, b, 0) })
	}
	var sides [][]string
	for _, n := range nodes {
		i := slices.IndexFunc(sides, func(side []string) bool { return !isCut(side[0], n) && !isCut(n, side[0]) })
		if i < 0 {
			sides = append(sides, []string{n})
		} else {
			sides[i] = append(sides[i], n)
		}
	}
	side := make(map[string]int)
	for i := range sides {
		for _, n := range sides[i] {
			side[n] = i
		}
	}
	for _, a := range nodes {
		for _, b := range nodes {
			if a != b && isCut(a, b) != (side[a] != side[b]) {
				return nil
			}
		}
	}
	slices.SortStableFunc(sides, func(a, b []string) int { return cmp.Compare(len(a), len(b)) })
	return sides
}
