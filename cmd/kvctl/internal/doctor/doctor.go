// Package doctor examines a cluster and reports what is wrong with it and what to try.
package doctor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Examination is the observed state of a cluster. The caller sets how its nodes run, because that
// decides what a user can try.
type Examination struct {
	clusterstate.State
	Faults  []*kvpb.FaultsResponse // by node; nil if it did not answer
	Metrics []Metrics              // by node; nil if they could not be read
	Links   [][]*kvpb.BrokenLink   // by node; see CheckLinks

	Exits    map[string]string // the errors with which nodes have exited, by name, as far as they are known
	Unprobed []string          // the nodes that answered, but did not probe their links for CheckLinks

	OwnProcesses bool // kvctl started the nodes, and can start them again
	InProcess    bool // the nodes run in this process, and show no metrics
}

// Examine asks the nodes that answered when s was taken for their faults and metrics. Each may
// take limit to answer.
func Examine(ctx context.Context, c clusterstate.Cluster, s clusterstate.State, limit time.Duration) Examination {
	e := Examination{State: s, Faults: make([]*kvpb.FaultsResponse, len(s.Nodes)), Metrics: make([]Metrics, len(s.Nodes))}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	clusterstate.Each(s.Nodes, func(i int, n clusterstate.Node) {
		if n.Status == nil {
			return
		}
		e.Faults[i], _ = clusterstate.Faults(ctx, c, n.ID, limit) // nil if it no longer answers
		if at := n.Status.GetSelf().GetAdmin(); at != "" {
			// The diagnosis names nodes without metrics. A loopback address may lead to another node.
			if m, err := readMetrics(ctx, clusterstate.TLS(c), at); err == nil && m.belongTo(n.ID, n.Status.GetCluster()) {
				e.Metrics[i] = m
			}
		}
	})
	if processes, ok := c.(interface{ ExitError(name string) string }); ok {
		e.Exits = make(map[string]string)
		for _, node := range e.silent() {
			e.Exits[node] = processes.ExitError(node)
		}
	}
	return e
}

// MissesLiveNode reports whether a node is unreachable, although the gossip of another one lists it.
func (e Examination) MissesLiveNode() bool {
	listed := make(map[string]bool)
	for _, n := range e.Nodes {
		for _, m := range n.Status.GetMembers() {
			listed[m.GetName()] = true
		}
	}
	return slices.ContainsFunc(e.Nodes, func(n clusterstate.Node) bool { return n.State == clusterstate.Unreachable && listed[n.ID] })
}

// nodesWhere returns the names of the nodes for which keep returns true.
func (e Examination) nodesWhere(keep func(clusterstate.Node) bool) (names []string) {
	for _, n := range e.Nodes {
		if keep(n) {
			names = append(names, n.ID)
		}
	}
	return names
}

// mayHaveStartedWithin reports whether a node has started within the last d, or does not tell when it started.
func (e Examination) mayHaveStartedWithin(node string, d time.Duration) bool {
	i := slices.IndexFunc(e.Nodes, func(n clusterstate.Node) bool { return n.ID == node })
	return i < 0 || e.Metrics[i][startMetric] == nil || e.Metrics[i].startedWithin(d)
}

// silent returns the nodes that did not answer.
func (e Examination) silent() []string {
	return e.nodesWhere(func(n clusterstate.Node) bool { return n.Status == nil })
}

// silentOf returns those of the named nodes that did not answer.
func (e Examination) silentOf(names []string) []string {
	return slices.DeleteFunc(e.silent(), func(name string) bool { return !slices.Contains(names, name) })
}

// lacksCatalogMajority reports whether the catalog has no leader, and cannot elect one without the silent nodes. It
// counts the voters that n knows.
func (e Examination) lacksCatalogMajority(n clusterstate.Node) bool {
	voters := votersOf(catalogReplica(n))
	silent := len(e.silentOf(voters))
	hasLeader := slices.ContainsFunc(e.Nodes, func(other clusterstate.Node) bool { return catalogReplica(other).GetLeader() != "" })
	return !hasLeader && silent > 0 && len(e.listed(voters))-silent <= len(voters)/2
}

// leaderOf returns a node that says that it leads the group with the ID, or "".
func (e Examination) leaderOf(id string) string {
	if id != contract.CatalogGroup.String() {
		return e.group(id).Leader
	}
	leaders := e.nodesWhere(func(n clusterstate.Node) bool { return catalogReplica(n).GetRole() == "leader" })
	return cmp.Or(leaders...)
}

// catalogReplica returns the status of a node's replica of the catalog, or nil.
func catalogReplica(n clusterstate.Node) *kvpb.ReplicaStatus {
	for _, r := range n.Status.GetReplicas() {
		if r.GetKeyspace() == contract.CatalogName {
			return r
		}
	}
	return nil
}

// listed returns those of the names that are nodes of the cluster.
func (e Examination) listed(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !slices.ContainsFunc(e.Nodes, func(n clusterstate.Node) bool { return n.ID == name })
	})
}

// staying counts the nodes that are not being removed.
func (e Examination) staying() (count int) {
	for _, n := range e.Nodes {
		if n.Removal == "" {
			count++
		}
	}
	return count
}

// failed returns those of the named nodes that did not answer or, if all did, those that do not serve.
func (e Examination) failed(names []string) []string {
	var silent, unready []string
	for _, n := range e.Nodes {
		switch {
		case n.State == "ready" || !slices.Contains(names, n.ID):
		case n.Status == nil:
			silent = append(silent, n.ID)
		default:
			unready = append(unready, n.ID)
		}
	}
	if len(silent) > 0 {
		return silent
	}
	return unready
}

// group returns the group with the ID, or the zero Group.
func (e Examination) group(id string) clusterstate.Group {
	for _, k := range e.Keyspaces {
		for _, g := range k.Groups {
			if g.ID == id {
				return g
			}
		}
	}
	return clusterstate.Group{}
}
