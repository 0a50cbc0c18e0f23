package doctor

import (
	"fmt"

	dto "github.com/prometheus/client_model/go"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/observe/window"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/text/format"
)

// toleratedLosses is how many leaders a replica may lose within the window. The failure of one node causes one loss.
const toleratedLosses = 3

// eventCounts are the harmful events at a node within some period.
type eventCounts struct {
	panics, writeStalls   int
	overloaded, aboveRate int // rejected requests
	leaderLosses          int // of one replica
}

// recentEvents returns the events within window.Length.
func (m Metrics) recentEvents() eventCounts {
	const shed = "kv_node_recent_shed"
	aboveRate := m.Where(shed, func(x *dto.Metric) bool { return Label(x, "limit") == "rate" })
	return eventCounts{
		panics: int(m.Sum("kv_node_recent_panics")), writeStalls: int(m.Sum("kv_node_recent_write_stalls")),
		overloaded: int(m.Sum(shed) - aboveRate), aboveRate: int(aboveRate),
		leaderLosses: int(m.Sum("kv_node_recent_leader_losses")),
	}
}

// events adds the findings of the recent events at a node.
func (d *Diagnosis) events(e Examination, node string, m Metrics) {
	c := m.recentEvents()
	lately := fmt.Sprintf("in the last %.0f minutes", window.Length.Minutes())
	say := func(severity, what, try string) {
		d.add(Finding{Severity: severity, Node: node, What: what, remedy: advice.Text(try)})
	}
	if c.panics > 0 {
		say(Fault, fmt.Sprintf("%s failed with a panic in %s %s, which is a bug", format.Count(c.panics, "request"), node, lately),
			e.logOf(node)+": it has the stack")
	}
	if c.overloaded > 0 {
		say(Warning, fmt.Sprintf("%s rejected %s as overloaded %s", node, format.Count(c.overloaded, "request"), lately),
			"fewer requests at a time, or more groups and nodes")
	}
	if c.aboveRate > 0 {
		say(Warning, fmt.Sprintf("%s rejected %s from hosts that sent more than --client-rate allows %s", node, format.Count(c.aboveRate, "request"), lately),
			"fewer requests from one host, or a higher --client-rate")
	}
	if c.writeStalls > 0 {
		say(Warning, fmt.Sprintf("the storage of %s stopped writes %s %s, until it had caught up", node, format.Times(c.writeStalls), lately),
			"a faster disk, or fewer writes")
	}
	if c.leaderLosses > toleratedLosses {
		d.add(Finding{
			Severity: Warning, Node: node, general: ": the leader of a group was lost many times " + lately,
			What:   fmt.Sprintf("%s lost the leader of a group %s %s", node, format.Times(c.leaderLosses), lately),
			needs:  []need{needContact(node, e.nodesWhere(func(clusterstate.Node) bool { return true }), 0)},
			remedy: advice.Text("check the disks, CPUs and links for anything that delays heartbeats"),
		})
	}
}
