package doctor

import (
	"fmt"

	"github.com/dialkv/dialkv/internal/advice"
)

// restartLimits are the limits on the node starts that an ap group cannot compact, lowest first.
var restartLimits = []struct {
	metric      string
	warn, limit int
	try         string
}{
	{"kv_node_ap_token_actors", 40, 300, "start a majority of the nodes; stop nodes that keep crashing"},
	{"kv_node_ap_open_actors", 500, 4000, "start or remove the member that is away; stop nodes that keep crashing"},
}

// restarts adds a finding for each ap group of a node that approaches one of the restartLimits.
func (d *Diagnosis) restarts(e Examination, node string, m Metrics) {
	reported := make(map[string]bool)
	for _, l := range restartLimits {
		for _, x := range m[l.metric].GetMetric() {
			group := Label(x, "group")
			if int(value(x)) < l.warn || reported[group] {
				continue
			}
			reported[group] = true
			d.add(Finding{
				Severity: Warning, Node: node, remedy: advice.BringBack(e.silentOf(e.group(group).Members)...).As(l.try),
				What:    fmt.Sprintf("nodes have restarted %.0f times while a member was away; calls may fail after about %d starts", value(x), l.limit),
				general: fmt.Sprintf("nodes have restarted many times while a member was away; calls may fail after about %d starts", l.limit),
			}.about(e.GroupName(Label(x, "keyspace"), group)))
		}
	}
}
