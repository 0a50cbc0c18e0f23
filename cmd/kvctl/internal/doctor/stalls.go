package doctor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// stalls adds the findings of a node's disk, commits and replication that make no progress.
func (d *Diagnosis) stalls(e Examination, n clusterstate.Node) {
	if stalled := diskStall(n); stalled > stuckDisk {
		d.add(Finding{
			Severity: Fault, Node: n.ID, What: fmt.Sprintf("the disk of %s has finished no write for %s", n.ID, format.Duration(stalled)),
			stage: ofHardware, cause: &cause{name: "the disk of " + n.ID, breaks: []part{machineOf(n.ID)}},
			remedy: advice.Text("check the disk and the kernel log of " + n.ID),
		})
	}
	for _, r := range n.Status.GetReplicas() {
		if r.GetStalls() == nil {
			continue
		}
		group := e.GroupName(r.Keyspace, r.Group)
		peers := slices.Sorted(maps.Keys(r.Stalls.PeerNs))
		if commitsNothing(r) {
			what := "the leader " + n.ID + " commits nothing"
			d.add(Finding{
				Severity: Fault, Node: n.ID, What: what + ": no progress for " + format.Duration(time.Duration(r.Stalls.CommitNs)), general: what,
				stage: ofCommits, needs: []need{needMajority(n.ID, votersOf(r))}, remedy: stallAdvice(n.ID, peers...),
				cause: &cause{name: "the stuck commits", breaks: []part{serviceOf(n.ID)}},
			}.about(group))
		}
		for _, peer := range peers {
			if time.Duration(r.Stalls.PeerNs[peer]) > longStalled && !e.separated(n.ID, peer) {
				d.add(replicationFinding(n.ID, peer, r).about(group))
			}
		}
	}
}

// replicationFinding returns the finding of a node's replica whose replication with a peer is stuck.
func replicationFinding(node, peer string, r *kvpb.ReplicaStatus) Finding {
	from, to, caution := node, peer, ""
	if r.Mode == store.AP.String() {
		from, to, caution = peer, node, "; keep the data of "+peer+", which may be the only copy"
	}
	return Finding{
		Severity: Fault, Node: node, general: "replication is stuck between nodes that are connected",
		What: fmt.Sprintf("replication from %s to %s is stuck, although they are connected: no progress for %s",
			from, to, format.Duration(time.Duration(r.Stalls.PeerNs[peer]))),
		stage: ofReplication, needs: []need{needContact(node, []string{peer}, 0)},
		cause:  &cause{name: "the stuck replication", breaks: []part{linkOf(node, peer)}},
		remedy: advice.Format("%v%s", stallAdvice(from, to), caution),
	}
}

// disconnections adds a finding for each peer to which the ap replicas of a node cannot open streams, unless another
// finding names that link.
func (d *Diagnosis) disconnections(e Examination, node string, m Metrics) {
	longest := make(map[string]time.Duration) // by peer
	for _, x := range m["kv_node_ap_disconnected_seconds"].GetMetric() {
		peer := Label(x, "peer")
		longest[peer] = max(longest[peer], seconds(value(x)))
	}
	for _, peer := range slices.Sorted(maps.Keys(longest)) {
		if longest[peer] <= longStalled || e.separated(node, peer) {
			continue
		}
		d.add(Finding{
			Severity: Fault, Node: node,
			What:  fmt.Sprintf("%s has had no replication stream from %s for %s, although gossip lists it", node, peer, format.Duration(longest[peer])),
			stage: ofReplication, needs: []need{needContact(node, []string{peer}, 0).served([]string{peer})},
			cause: &cause{name: "the missing streams", breaks: []part{linkOf(node, peer)}}, remedy: stallAdvice(peer, node),
		})
	}
}

// stallAdvice returns what to check if the writes of a node do not reach some others, and no finding explains it.
func stallAdvice(from string, to ...string) advice.Advice {
	if len(to) == 0 {
		return advice.Text("the cause is not known; check the links, the disk and the log of " + from)
	}
	return advice.Format("the cause is not known; check the link from %s to %s (delay, loss, MTU), then the disk and the log of %[2]s", from, firstNames(to))
}

// diskStall returns how long the disk of a node has finished no pending write.
func diskStall(n clusterstate.Node) (longest time.Duration) {
	for _, r := range n.Status.GetReplicas() {
		longest = max(longest, time.Duration(r.GetStalls().GetDiskNs()))
	}
	return longest
}

func commitsNothing(r *kvpb.ReplicaStatus) bool {
	return time.Duration(r.GetStalls().GetCommitNs()) > longStalled
}

// cannotCommit reports whether a stall explains why a node is not ready.
func cannotCommit(n clusterstate.Node) bool {
	return diskStall(n) > stuckDisk || slices.ContainsFunc(n.Status.GetReplicas(), commitsNothing)
}
