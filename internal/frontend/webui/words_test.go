package webui

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/problem"
)

func TestLinksAreDescribedInSentences(t *testing.T) {
	nodes := []string{"n1", "n2", "n3"}
	on := func(links string, r link.Rule) []link.Rule {
		rules, err := link.WithLinks(nil, links, nodes, r)
		if err != nil {
			t.Fatal(err)
		}
		return rules
	}
	cut, slow := link.Rule{Action: link.Hole}, link.Rule{Delay: 80 * time.Millisecond}
	for want, rules := range map[string][]link.Rule{
		"All links are healthy.":                                                         nil,
		"The link between n1 and n2 is cut.":                                             on("n1<->n2", cut),
		"Network partition: n1 | n2, n3. Every link has a delay of 80 ms.":               append(on("*", slow), link.Isolate("n1", nodes)...),
		"The link from n1 to n2 is cut. The link from n2 to n1 loses 5% of its packets.": append(on("n1->n2", cut), on("n2->n1", link.Rule{Loss: 0.05})...),
		"The link from n1 to any node is slow (takes 9 bytes a second).":                 {{From: "n1", To: link.Any, Bandwidth: 9}},
	} {
		if got := describeLinks(rules, nodes, ""); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestReasonsNameNoGroups(t *testing.T) {
	got := plainReasons([]problem.Problem{
		{Kind: problem.NoLeader, Keyspace: "catalog", Group: "1/0", Text: " has no leader"},
		{Kind: problem.NoLeader, Keyspace: "orders", Group: "2/0", Text: ": no leader is known"},
		{Keyspace: "carts", Group: "3/1", Text: ": it has not started"},
	})
	if want := []string{"no leader is known", "carts: it has not started"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
