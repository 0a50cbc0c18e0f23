package report

import (
	"cmp"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// maxReigns is the maximum number of leaders in an overview.
const maxReigns = 300

// reign is the time in which the responses of a node show that it acted as the leader of a term: from the first of
// these responses to the last of their requests. It may have led for longer.
type reign struct {
	span
	Node string
	Term uint64
}

// addLeaders adds the leaders of the group whose leaders responded most often.
func (o *overview) addLeaders(calls []*history.Op) {
	byGroup := map[string][]*history.Op{}
	busiest := ""
	for _, op := range calls {
		if op.Role != "leader" || op.Term == 0 || op.ServedBy == "" {
			continue
		}
		group := op.Keyspace + ", group " + op.Group
		byGroup[group] = append(byGroup[group], op)
		if len(byGroup[group]) > len(byGroup[busiest]) {
			busiest = group
		}
	}
	if len(byGroup) > 1 {
		o.Group = shorten(busiest, 100)
	}
	times := map[reign]span{}
	for _, op := range byGroup[busiest] {
		id := reign{Node: op.ServedBy, Term: op.Term}
		known, ok := times[id]
		if !ok {
			known.From = op.Stop
		}
		times[id] = span{From: min(known.From, op.Stop), To: max(known.To, op.Start)}
	}
	reigns := slices.SortedFunc(maps.Keys(times), func(a, b reign) int {
		return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Node, b.Node))
	})
	reigns = reigns[:min(len(reigns), maxReigns)]
	for i, r := range reigns {
		t := times[r]
		reigns[i].span, reigns[i].Node = o.span(t.From, max(t.From, t.To)), shorten(r.Node, 40)
	}
	o.Leaders = stack(reigns)
}
