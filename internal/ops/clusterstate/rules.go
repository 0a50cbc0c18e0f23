package clusterstate

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/linkrules"
	"github.com/dialkv/dialkv/internal/text/format"
)

// Rules returns the link rules that a node has in force. A rule with an action that this
// release does not know is left out, and the error names it.
func Rules(f *kvpb.FaultsResponse) (rules []link.Rule, unknown error) {
	return linkrules.Decode(f.GetRules())
}

// Injected are the network faults and clock skews that are in force in a cluster.
type Injected struct {
	Rules  []link.Rule
	Skewed []string // the nodes whose clocks are set wrong
	// Sentences describe each fault once. There are none if nothing is injected.
	Sentences []string
}

// Injected combines the faults that the nodes report. faults are in the order of s.Nodes, and may be nil.
func (s State) Injected(faults []*kvpb.FaultsResponse) (in Injected) {
	var names, newer, skews []string
	for i, n := range s.Nodes {
		names = append(names, n.ID)
		rules, unknown := Rules(faults[i])
		in.Rules = link.With(in.Rules, rules...)
		if unknown != nil {
			newer = append(newer, n.ID)
		}
		if skew := time.Duration(faults[i].GetSkewNs()); skew != 0 {
			in.Skewed = append(in.Skewed, n.ID)
			skews = append(skews, fmt.Sprintf("The clock of %s is off by %v.", n.ID, skew))
		}
	}
	in.Sentences = append(link.Sentences(in.Rules, names), skews...)
	if len(newer) > 0 {
		in.Sentences = append(in.Sentences, "The links of "+format.List(newer)+" have rules of a later release.")
	}
	return in
}

// LinkRule is a link rule as kvctl prints it with -o json.
type LinkRule struct {
	From     string  `json:"from"`
	To       string  `json:"to"`
	Action   string  `json:"action"`
	DelayMS  float64 `json:"delay_ms,omitempty"`
	JitterMS float64 `json:"jitter_ms,omitempty"`
	Loss     float64 `json:"loss,omitempty"`

	Duplicate float64 `json:"duplicate,omitempty"`
	Reorder   float64 `json:"reorder,omitempty"`
	Bandwidth int64   `json:"bandwidth,omitempty"`
}

// LinkRules converts rules for JSON. It returns an empty list rather than nil.
func LinkRules(rules []link.Rule) []LinkRule {
	out := []LinkRule{}
	for _, r := range rules {
		out = append(out, LinkRule{r.From, r.To, r.Action.String(), format.Milliseconds(r.Delay), format.Milliseconds(r.Jitter), r.Loss, r.Duplicate, r.Reorder, r.Bandwidth})
	}
	return out
}
