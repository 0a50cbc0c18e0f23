package link

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// Pair is one direction between two nodes.
type Pair struct{ From, To string }

// ParsePartition parses the sides of a partition, such as "n1,n2|n3,n4,n5", and returns rules that
// cut both directions between the sides. Every node must be named exactly once.
func ParsePartition(spec string, nodes []string) ([]Rule, error) {
	try := examplePartition(nodes)
	parts := strings.Split(spec, "|")
	if len(parts) < 2 {
		return nil, badSpec("partition", spec, "it has one side", try)
	}
	side := map[string]int{}
	for i, part := range parts {
		for _, name := range splitNames(part) {
			_, twice := side[name]
			switch {
			case name == "":
				return nil, badSpec("partition", spec, "a name is empty", try)
			case !slices.Contains(nodes, name):
				return nil, badSpec("partition", spec, unknownNode(name, nodes), try)
			case twice:
				return nil, badSpec("partition", spec, name+" is named twice", try)
			}
			side[name] = i
		}
	}
	for _, name := range nodes {
		if _, named := side[name]; !named {
			return nil, badSpec("partition", spec, name+" is on no side", try)
		}
	}
	return holes(nodes, func(a, b string) bool { return side[a] != side[b] }), nil
}

// FormatPartition returns the sides of a partition in the notation of ParsePartition.
func FormatPartition(sides ...[]string) string {
	parts := make([]string, len(sides))
	for i, side := range sides {
		parts[i] = strings.Join(side, ",")
	}
	return strings.Join(parts, "|")
}

// Isolate returns rules that cut one node off from all others, in both directions.
func Isolate(node string, nodes []string) []Rule {
	return holes(nodes, func(a, b string) bool { return (a == node) != (b == node) })
}

func holes(nodes []string, cut func(a, b string) bool) []Rule {
	var rules []Rule
	for _, a := range nodes {
		for _, b := range nodes {
			if cut(a, b) {
				rules = append(rules, Rule{From: a, To: b, Action: Hole})
			}
		}
	}
	return rules
}

// ParseLinks parses a set of links: "n1->n2" is one direction, "n1<->n2" or "n1|n2" both, and "n1,n2,n3" all
// among them. Either side may be a list or "*". It returns each pair once, in the order of the
// nodes, and none from a node to itself.
func ParseLinks(spec string, nodes []string) ([]Pair, error) {
	left, right, both := cutArrow(strings.Replace(spec, "|", "<->", 1))
	from, err := linkEnd(spec, left, nodes)
	if err != nil {
		return nil, err
	}
	to, err := linkEnd(spec, right, nodes)
	if err != nil {
		return nil, err
	}
	var pairs []Pair
	for _, a := range nodes {
		for _, b := range nodes {
			there := from[a] && to[b]
			back := both && from[b] && to[a]
			if a != b && (there || back) {
				pairs = append(pairs, Pair{a, b})
			}
		}
	}
	if len(pairs) == 0 {
		return nil, badSpec("links", spec, "it names no link between two nodes", tryLinks)
	}
	return pairs, nil
}

const tryLinks = `the links in quotes: "n1->n2" (one direction), "n1<->n2,n3" (both), "n1,n2,n3" (all among them) or "*" (all)`

func cutArrow(spec string) (left, right string, both bool) {
	if left, right, ok := strings.Cut(spec, "<->"); ok {
		return left, right, true
	}
	if left, right, ok := strings.Cut(spec, "->"); ok {
		return left, right, false
	}
	return spec, spec, true
}

// linkEnd parses one side of an arrow.
func linkEnd(spec, list string, nodes []string) (map[string]bool, error) {
	set := map[string]bool{}
	for _, name := range splitNames(list) {
		switch {
		case name == Any:
			for _, node := range nodes {
				set[node] = true
			}
		case name == "":
			return nil, badSpec("links", spec, "a name is empty", tryLinks)
		case !slices.Contains(nodes, name):
			return nil, badSpec("links", spec, unknownNode(name, nodes), tryLinks)
		default:
			set[name] = true
		}
	}
	return set, nil
}

func splitNames(list string) []string {
	names := strings.Split(list, ",")
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
	}
	return names
}

func badSpec(what, spec, why, try string) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%s %q: %s", what, spec, why), Try: try}
}

func unknownNode(name string, nodes []string) string {
	return fmt.Sprintf("there is no node %q, only %s", name, strings.Join(nodes, ", "))
}

// examplePartition returns the hint for an invalid partition. It has quotes, because a shell takes | for a pipe.
func examplePartition(nodes []string) string {
	if len(nodes) < 2 {
		return "a partition needs two nodes"
	}
	half := len(nodes) / 2
	return fmt.Sprintf("all sides in one pair of quotes: %q", FormatPartition(nodes[:half], nodes[half:]))
}

// With returns the current rules with others added. A new rule replaces one with the same kind of
// effect on the same link.
func With(now []Rule, more ...Rule) []Rule {
	out := slices.Clone(now)
	for _, rule := range more {
		if i := slices.IndexFunc(out, rule.repeats); i >= 0 {
			out[i] = rule
		} else {
			out = append(out, rule)
		}
	}
	return out
}

// WithPartition replaces all cuts by those of the partition. Other rules stay.
func WithPartition(now []Rule, spec string, nodes []string) ([]Rule, error) {
	cuts, err := ParsePartition(spec, nodes)
	if err != nil {
		return nil, err
	}
	_, rest := splitCuts(now)
	return append(rest, cuts...), nil
}

// WithLinks adds the effects of a rule on every link of the spec, as With does.
func WithLinks(now []Rule, spec string, nodes []string, what Rule) ([]Rule, error) {
	pairs, err := ParseLinks(spec, nodes)
	if err != nil {
		return nil, err
	}
	more := make([]Rule, len(pairs))
	for i, p := range pairs {
		more[i] = what
		more[i].From, more[i].To = p.From, p.To
	}
	return With(now, more...), nil
}

// WithoutLinks removes the rules of the links of the spec. Rules for all nodes stay, because they
// apply to other links, too.
func WithoutLinks(now []Rule, spec string, nodes []string) ([]Rule, error) {
	pairs, err := ParseLinks(spec, nodes)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(now), func(r Rule) bool {
		return slices.Contains(pairs, Pair{r.From, r.To})
	}), nil
}

// repeats reports whether another rule has the same kind of effect on the same link.
func (r Rule) repeats(other Rule) bool { return r.effect() == other.effect() }

// effect returns the rule with all amounts set to the same value.
func (r Rule) effect() Rule {
	e := Rule{From: r.From, To: r.To, Kind: r.Kind, Action: r.Action}
	if r.Delay > 0 || r.Jitter > 0 {
		e.Delay = 1
	}
	if r.Loss > 0 {
		e.Loss = 1
	}
	if r.Duplicate > 0 {
		e.Duplicate = 1
	}
	if r.Reorder > 0 {
		e.Reorder = 1
	}
	e.Bandwidth, e.Uplink, e.MTU = min(r.Bandwidth, 1), min(r.Uplink, 1), min(r.MTU, 1)
	if !r.Forgotten.IsZero() {
		e.Forgotten = longAgo
	}
	return e
}
