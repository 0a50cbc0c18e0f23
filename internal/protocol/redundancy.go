package protocol

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Redundancy says whether the nodes that answer have the data of another node. All advice to remove or replace
// a node that has failed comes from it. The zero value means that nothing was checked.
type Redundancy struct {
	checked bool
	ap      bool     // the node is a member of an ap group
	atRisk  []string // groups of which it may have the last copy of acknowledged writes
}

// RedundancyOf checks each group of a node, including that of the catalog. t is the catalog, and statuses are those
// of the nodes that answer. A cp group can do without the node if it has another leader, or a majority without the
// node, because each of these has all acknowledged writes. An ap group needs another replica that is ready.
func RedundancyOf(node string, t shard.Topology, statuses map[string]*kvpb.StatusResponse) Redundancy {
	r := Redundancy{checked: true}
	check := func(name string, id store.GroupID, mode store.Mode, members []string) {
		if !slices.Contains(members, node) {
			return
		}
		others := make(map[string]*kvpb.ReplicaStatus)
		for _, member := range members {
			replicas := statuses[member].GetReplicas()
			i := slices.IndexFunc(replicas, func(r *kvpb.ReplicaStatus) bool { return r.GetGroup() == id.String() })
			if member != node && i >= 0 {
				others[member] = replicas[i]
			}
		}
		r.ap = r.ap || mode == store.AP
		if !holdAll(mode, others) {
			r.atRisk = append(r.atRisk, name)
		}
	}
	var nodes []string
	for _, n := range t.Nodes {
		nodes = append(nodes, n.Name)
	}
	check("the catalog", contract.CatalogGroup, store.CP, nodes)
	for _, k := range t.Keyspaces {
		for s := range uint32(len(k.Placement)) {
			id, name := store.GroupID{Keyspace: k.ID, Shard: s}, k.Name
			if len(k.Placement) > 1 {
				name = fmt.Sprintf("%s group %v", k.Name, id)
			}
			check(name, id, k.Mode, k.Members(s))
		}
	}
	return r
}

// holdAll reports whether these replicas of a group, by node, can do without the other ones.
func holdAll(mode store.Mode, replicas map[string]*kvpb.ReplicaStatus) bool {
	majority := len(replicas) > 0
	for _, r := range replicas {
		if mode == store.AP && r.GetReady() || mode == store.CP && r.GetRole() == "leader" {
			return true
		}
		// The replicas may disagree about the voters, so each one's list needs its majority.
		voters, present := 0, 0
		for _, member := range r.GetMembers() {
			if !slices.Contains(r.GetNonVoters(), member) {
				if voters++; replicas[member] != nil {
					present++
				}
			}
		}
		majority = majority && present > voters/2
	}
	return mode == store.CP && majority
}

// Safe reports whether the other nodes have the data of the node, except for ap writes that only it has
// acknowledged.
func (r Redundancy) Safe() bool { return r.checked && len(r.atRisk) == 0 }

// maxAtRisk is how many groups an advice names.
const maxAtRisk = 5

// Advice returns the steps that remove the node, with what they cost, if that is safe. Otherwise it returns what
// may be lost, and what to do instead.
func (r Redundancy) Advice(node string, remove advice.Advice) advice.Advice {
	switch {
	case !r.checked:
		return advice.Format("keep the directory of %s: no reachable node can tell whether others have its data", node)
	case r.Safe() && r.ap:
		return advice.Format("%v (the others have its data, but ap writes that only %s has acknowledged may be lost)", remove, node)
	case r.Safe():
		return advice.Format("%v (the others have its data)", remove)
	}
	groups := r.atRisk
	if len(groups) > maxAtRisk {
		groups = append(slices.Clone(groups[:maxAtRisk-1]), fmt.Sprintf("%d more groups", len(groups)-maxAtRisk+1))
	}
	return advice.Format("keep the directory of %s: it may have the last copy of acknowledged writes of %s", node, format.List(groups))
}

// AdviceIfGone is the Advice for a node that does not answer, and may come back.
func (r Redundancy) AdviceIfGone(node string) advice.Advice {
	return r.Advice(node, advice.Format("if it is permanently lost, %v", advice.RemoveDead(node).IfGone(node)))
}
