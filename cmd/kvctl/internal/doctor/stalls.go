package doctor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// stalls adds the findings of a node's disk, commits and replication that make no progress. It returns the groups
// whose replication is stuck. m may be nil.
func (d *Diagnosis) stalls(e Examination, n clusterstate.Node, m Metrics) (groups []string) {
	if stalled := diskStall(n); stalled > stuckDisk {
		d.add(Finding{
			Severity: Fault, Node: n.ID, What: fmt.Sprintf("the disk of %s has finished no write for %s", n.ID, format.Duration(stalled)),
			Try: "check the disk and the kernel log of " + n.ID,
		})
	}
	for _, r := range stalledReplicas(n, m) {
		add := func(what string, stalledNs int64, try string) {
			d.add(Finding{
				Severity: Fault, Node: n.ID, Keyspace: r.Keyspace, Group: r.Group, general: what, Try: try,
				What: fmt.Sprintf("%s group %s: %s: no progress for %s", r.Keyspace, r.Group, what, format.Duration(time.Duration(stalledNs))),
			})
		}
		peers := slices.Sorted(maps.Keys(r.Stalls.PeerNs))
		if commitsNothing(r) {
			add("the leader "+n.ID+" commits nothing", r.Stalls.CommitNs, e.stallAdvice(n.ID, peers...))
		}
		for _, peer := range peers {
			if time.Duration(r.Stalls.PeerNs[peer]) <= longStalled {
				continue
			}
			from, to, caution := n.ID, peer, ""
			if r.Mode == store.AP.String() {
				from, to, caution = peer, n.ID, "; keep the data of "+peer+", which may be the only copy"
			}
			what := fmt.Sprintf("replication from %s to %s is stuck, although they are connected", from, to)
			add(what, r.Stalls.PeerNs[peer], e.stallAdvice(from, to)+caution)
			groups = append(groups, r.Group)
		}
	}
	return groups
}

// stalledReplicas returns the replicas of a node that report stalls. Release c7b9f921 has them only in its metrics,
// and only for ap.
func stalledReplicas(n clusterstate.Node, m Metrics) []*kvpb.ReplicaStatus {
	replicas := slices.DeleteFunc(slices.Clone(n.Status.GetReplicas()), func(r *kvpb.ReplicaStatus) bool { return r.GetStalls() == nil })
	if len(replicas) > 0 {
		return replicas
	}
	for _, x := range m["kv_node_ap_stalled_seconds"].GetMetric() {
		replicas = append(replicas, &kvpb.ReplicaStatus{
			Keyspace: Label(x, "keyspace"), Group: Label(x, "group"), Mode: store.AP.String(),
			Stalls: &kvpb.Stalls{PeerNs: map[string]int64{Label(x, "peer"): int64(value(x) * float64(time.Second))}},
		})
	}
	return replicas
}

// stallAdvice returns what to check if the writes of a node do not reach some others. It names a stuck disk if one of
// these nodes has one, and otherwise the link.
func (e Examination) stallAdvice(from string, to ...string) string {
	for _, n := range e.Nodes {
		if (n.ID == from || slices.Contains(to, n.ID)) && diskStall(n) > stuckDisk {
			return "check the disk of " + n.ID + ", which is stuck"
		}
	}
	if len(to) == 0 {
		return "check the links, the disk and the log of " + from
	}
	return fmt.Sprintf("check that large packets pass from %s to %s (MTU), then the disk and the log of %[2]s", from, firstNames(to))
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
