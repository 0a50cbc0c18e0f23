package doctor

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/text/format"
)

// A disk is slow if a sync takes longer than slowSync, or longer than half of that if other nodes are far faster.
const slowSync = 50 * time.Millisecond

// diskSpeed adds a finding if the latest syncs of a node were slow. m may be nil.
func (d *Diagnosis) diskSpeed(n clusterstate.Node, m Metrics) {
	const metric = "kv_node_recent_fsync_seconds"
	took := seconds(m.Sum(metric))
	if m[metric] == nil { // a single sync can decide the figure in the status
		took = time.Duration(n.Status.GetSyncNs())
	}
	limit, consequence := slowSync, "every write waits for one"
	if n.Status.GetSlowDisk() {
		limit, consequence = slowSync/2, "it avoids leading, because other nodes are far faster"
	}
	if took <= limit {
		return
	}
	f := Finding{
		Severity: Warning, Node: n.ID, What: fmt.Sprintf("the disk of %s takes %s for a sync; %s", n.ID, format.Duration(took), consequence),
		stage: ofHardware, remedy: advice.Text("a faster disk, or one that nothing else writes to"),
	}
	if took >= harmfulRoundTrip {
		f.cause = &cause{name: "the disk of " + n.ID, breaks: []part{machineOf(n.ID)}}
	}
	d.add(f)
}

// corruption adds a finding if a scrub has found unreadable rows since the node started. Time does not repair them.
func (d *Diagnosis) corruption(n clusterstate.Node, m Metrics) {
	rows := int(m.Sum("kv_node_scrub_unreadable_rows_total"))
	if rows == 0 {
		return
	}
	d.add(Finding{
		Severity: Fault, Node: n.ID,
		What:   fmt.Sprintf("the disk of %s has lost data that was written: a scrub found %s", n.ID, format.Count(rows, "unreadable row")),
		remedy: n.Redundancy.Advice(n.ID, advice.Format("replace the node: %v", advice.Remove(n.ID).Before(advice.AddNode()))),
	})
}
