package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// group adds the findings of one group.
func (d *Diagnosis) group(e Examination, k clusterstate.Keyspace, g clusterstate.Group) {
	add := func(f Finding) {
		f.Keyspace, f.Group, f.general = k.Name, g.ID, f.What
		f.What = fmt.Sprintf("%s group %s: %s", k.Name, g.ID, f.What)
		d.add(f)
	}
	for _, r := range g.Replicas {
		if f, ok := replicaFinding(r); ok {
			add(f)
		}
	}
	if f, ok := availabilityFinding(k, g, e.silentOf(g.Members), e.opening(g)); ok {
		f.CausedBy = e.failed(g.Members)
		add(f)
	} else if f, ok := redundancyFinding(k, g, e.staying()); ok {
		add(f)
	}
}

func replicaFinding(r clusterstate.Replica) (f Finding, ok bool) {
	f = Finding{Severity: Warning, Node: r.Node}
	switch {
	case r.Lost > 0:
		f.What = fmt.Sprintf("%s that %s held in memory were lost in a restart", format.Count(int(r.Lost), "write"), r.Node)
		f.Try = "durability fsync or os, for data that must survive a restart"
	case r.Role != clusterstate.Unreachable && r.Behind > FarBehind:
		f.What = fmt.Sprintf("%s responds but lacks %s", r.Node, format.Count(int(r.Behind), "write"))
		f.Try = "wait; if the number does not fall, check its links and its disk"
	}
	return f, f.What != ""
}

// opening returns a member of the group that is starting and has not opened its replica yet, or "".
func (e Examination) opening(g clusterstate.Group) string {
	for _, n := range e.Nodes {
		open := func(r clusterstate.Replica) bool { return r.Node == n.ID && r.Role != clusterstate.Unreachable }
		starting := n.State == clusterstate.Starting && len(n.Status.GetFailures()) == 0
		if starting && slices.Contains(slices.Concat(g.Placed, g.Members), n.ID) && !slices.ContainsFunc(g.Replicas, open) {
			return n.ID
		}
	}
	return ""
}

// availabilityFinding returns the finding of a group that does not serve, or would not after one more failure.
// silent lists the members that do not respond. opening names a member that is still starting, or is "".
func availabilityFinding(k clusterstate.Keyspace, g clusterstate.Group, silent []string, opening string) (f Finding, ok bool) {
	voters, answer := len(g.Members)-len(g.NonVoters), 0
	for _, r := range g.Replicas {
		if r.Role != clusterstate.Unreachable && slices.Contains(g.Members, r.Node) && !slices.Contains(g.NonVoters, r.Node) {
			answer++
		}
	}
	recovery, bringBack := advice.RecoverGroups(k.Name), advice.BringBack(silent...)
	f.Severity = Fault
	switch majority := voters/2 + 1; {
	case g.Recovering:
		f.What, f.Kind, f.Shard = "lost, and the recovery is not finished; no reads, no writes", UnfinishedRecovery, &g.Shard
		f = f.with(advice.Format("if it was interrupted: %v", recovery))
	case g.Lost:
		f.What, f.Kind, f.Shard = "lost: no reachable node has the data; no reads, no writes", LostGroup, &g.Shard
		f = f.with(advice.Format("%v; if all are permanently lost, keep their directories, and %v", bringBack.As("bring back a member"), recovery))
	case k.Mode != store.CP.String():
	case g.Leader == "" && opening != "" && (voters == 0 || voters-len(silent) >= majority):
		f.What = fmt.Sprintf("no leader: %s has not opened its replica yet; no writes, no strong reads", opening)
		f.Try = "wait, because a node opens its groups one after the other"
	case g.Leader == "" && answer < majority:
		f.What = fmt.Sprintf("no leader: %d of %d members respond and a majority is %d; no writes, no strong reads", answer, voters, majority)
		f = f.with(advice.Format("%v; %v; with one node left, kvctl node recover does the same", bringBack.As("restart the others"), recoverAdvice))
	case g.Leader == "":
		f.What = fmt.Sprintf("no leader, though %d of %d members respond; no writes, no strong reads", answer, voters)
		f.Try = "wait a moment, because an election may be in progress; then check with kvctl net show whether they can reach each other"
	case answer == majority && answer < voters:
		f = Finding{Severity: Warning}.with(bringBack.As("restart the others"))
		f.What = fmt.Sprintf("%d of %d members respond; one more failure loses the majority", answer, voters)
	}
	return f, f.What != ""
}

// redundancyFinding returns the finding of a group that has too few members. nodes counts those that stay.
func redundancyFinding(k clusterstate.Keyspace, g clusterstate.Group, nodes int) (f Finding, ok bool) {
	alter := func(replicas int) advice.Step {
		return advice.Kvctl("keyspace", "alter", k.Name, "--replicas", strconv.Itoa(replicas))
	}
	f.Severity = Warning
	switch {
	case len(g.Placed) < k.Replicas && nodes < k.Replicas && nodes > 0:
		f.What = fmt.Sprintf("it should have %d replicas, and the cluster has %s", k.Replicas, format.Count(nodes, "node"))
		f = f.with(advice.Format("%v, or %v", advice.AddNode(), alter(nodes)))
	case len(g.Members) == 2 && cmp.Or(k.Replicas, 2) == 2 && nodes > 2 && k.Mode == store.CP.String():
		f.What = "it has 2 members and needs both"
		f = f.with(alter(3).Advice())
	}
	return f, f.What != ""
}
