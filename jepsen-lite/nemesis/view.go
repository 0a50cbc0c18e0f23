package nemesis

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// view knows the current nodes of a cluster, and asks them about their state. It injects no fault.
type view struct {
	cluster   Cluster
	keyspaces []string // of the run
	nodes     []string // as of the last refresh
}

// refresh reads the list of nodes again, after nodes may have joined or left.
func (v *view) refresh() { v.nodes = v.cluster.Nodes() }

func (v *view) without(side ...string) []string {
	return slices.DeleteFunc(slices.Clone(v.nodes), func(node string) bool { return slices.Contains(side, node) })
}

// replaceDeparted replaces the nodes that have left the cluster by others.
func (v *view) replaceDeparted(nodes []string) []string {
	var here []string
	for _, node := range nodes {
		if slices.Contains(v.nodes, node) {
			here = append(here, node)
		}
	}
	for _, node := range slices.Backward(v.nodes) {
		if len(here) < len(nodes) && !slices.Contains(here, node) {
			here = append(here, node)
		}
	}
	return here
}

// quorums returns two sets of the other nodes. Each is a majority together with node, and they
// overlap as little as possible. What the first set acknowledges together with node, the second can
// only learn from node.
func (v *view) quorums(node string) (first, second []string) {
	return v.quorumsOf(v.without(node))
}

// quorumsOf is quorums for the other nodes in the given order. The first set begins with the first of them.
func (v *view) quorumsOf(others []string) (first, second []string) {
	needed := len(v.nodes) / 2
	return others[:needed], others[len(others)-needed:]
}

// isolateSide returns rules that cut the links between the side and all other nodes.
func (v *view) isolateSide(side []string) []link.Rule {
	others := v.without(side...)
	return slices.Concat(between(side, others), between(others, side))
}

// isolateWith is isolateSide for a node and one of its quorums.
func (v *view) isolateWith(node string, quorum []string) []link.Rule {
	return v.isolateSide(append(slices.Clone(quorum), node))
}

// status returns the status of a node, or nil if it does not answer.
func (v *view) status(ctx context.Context, node string) *kvpb.StatusResponse {
	s, _ := clusterstate.Status(ctx, v.cluster, node, statusTimeout)
	return s
}

// noAnswers returns the effect of stopping nodes, or "" if one of them answers.
func (v *view) noAnswers(ctx context.Context, nodes []string) string {
	for _, node := range nodes {
		if v.status(ctx, node) != nil || ctx.Err() != nil {
			return ""
		}
	}
	return strings.Join(nodes, ", ") + " did not respond"
}

func (v *view) ready(ctx context.Context, node string) error {
	s := v.status(ctx, node)
	switch {
	case s == nil:
		return unhealed("it does not respond")
	case !s.GetReady():
		return unhealed("it is not ready: " + strings.Join(s.GetReasons(), ", "))
	}
	return nil
}

// allReady returns an error that names the nodes that are not ready.
func (v *view) allReady(ctx context.Context, nodes []string) error {
	return forEachNode(nodes, func(node string) error { return v.ready(ctx, node) })
}

func (v *view) faults(ctx context.Context, node string) (*kvpb.FaultsResponse, error) {
	f, err := clusterstate.Faults(ctx, v.cluster, node, statusTimeout)
	if k, ok := v.cluster.(Kernel); ok && err == nil {
		f.Rules, f.Held, err = k.Cuts(node)
	}
	return f, err
}

// linkFaults returns the link rules of each node that answers, and how much traffic they have held
// back so far.
func (v *view) linkFaults(ctx context.Context) map[string]*kvpb.FaultsResponse {
	held := make(map[string]*kvpb.FaultsResponse)
	for _, node := range v.nodes {
		if f, err := v.faults(ctx, node); err == nil {
			held[node] = f
		}
	}
	return held
}

// verifyLinks verifies that no link is cut: no node has a rule and, of every two nodes, one has
// received an answer from the other. An answer needs both directions of the link, so this does not
// depend on the reported rules.
func (v *view) verifyLinks(ctx context.Context) error {
	err := forEachNode(v.nodes, func(node string) error {
		f, err := v.faults(ctx, node)
		if err == nil && len(f.GetRules()) > 0 {
			err = unhealed(fmt.Sprintf("it still has %d link rules", len(f.GetRules())))
		}
		return err
	})
	if err != nil {
		return err
	}
	return clusterstate.TryEach(v.nodes, func(node string) error {
		others := v.nodes[slices.Index(v.nodes, node)+1:]
		return forEachNode(others, func(other string) error { return v.reach(ctx, node, other) })
	})
}

// reach makes node call other over the link between them.
func (v *view) reach(ctx context.Context, node, other string) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	admin, err := v.cluster.Admin(node)
	if err != nil {
		return err
	}
	if _, err := admin.Faults(ctx, &kvpb.FaultsRequest{Reach: other}); err != nil {
		return unhealed("its responses do not reach " + node)
	}
	return nil
}

// ledGroup is a group that has a leader.
type ledGroup struct {
	clusterstate.Group
	keyspace string
}

// groups returns the groups of the keyspaces that have a leader, by group ID.
func (v *view) groups(ctx context.Context) map[string]ledGroup {
	groups := map[string]ledGroup{}
	for _, k := range clusterstate.Ask(ctx, v.cluster, v.nodes, statusTimeout).Keyspaces {
		for _, g := range k.Groups {
			if g.Leader != "" && slices.Contains(v.keyspaces, k.Name) {
				groups[g.ID] = ledGroup{g, k.Name}
			}
		}
	}
	return groups
}

// superseded returns which group has a new leader in place of the given one, or "" if there is
// none.
func (v *view) superseded(ctx context.Context, leader string, before map[string]ledGroup) string {
	for name, now := range v.groups(ctx) {
		if was := before[name]; was.Leader == leader && now.Leader != leader && now.LeaderTerm > was.LeaderTerm {
			return fmt.Sprintf("%s leads %s in %s's place", now.Leader, name, leader)
		}
	}
	return ""
}

// furthestAhead returns the node whose ap replicas have the most writes that another replica lacks, or ""
// if all are equal.
func (v *view) furthestAhead(ctx context.Context) (best string) {
	held := map[string]map[string]uint64{} // writes by group and node
	for _, node := range v.nodes {
		for _, r := range v.status(ctx, node).GetReplicas() {
			if r.GetMode() != "ap" {
				continue
			}
			if held[r.GetGroup()] == nil {
				held[r.GetGroup()] = map[string]uint64{}
			}
			held[r.GetGroup()][node] = r.GetRevision()
		}
	}
	ahead := map[string]uint64{}
	for _, byNode := range held {
		least := slices.Min(slices.Collect(maps.Values(byNode)))
		for node, writes := range byNode {
			ahead[node] += writes - least
		}
	}
	for _, node := range v.nodes {
		if ahead[node] > ahead[best] {
			best = node
		}
	}
	return best
}

// revisions has a revision for each group.
type revisions = map[store.GroupID]uint64

// revisions returns the highest revision of each group that one of the nodes has applied.
func (v *view) revisions(ctx context.Context, nodes []string) revisions {
	applied := revisions{}
	for _, node := range nodes {
		for _, r := range v.status(ctx, node).GetReplicas() {
			if id, err := store.ParseGroupID(r.GetGroup()); err == nil {
				applied[id] = max(applied[id], r.GetRevision())
			}
		}
	}
	return applied
}

// awaitApplied waits until a node has applied every entry that any node had applied at the call.
func (v *view) awaitApplied(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, healLimit)
	defer cancel()
	applied := map[string]uint64{}
	for _, other := range v.nodes {
		for _, r := range v.status(ctx, other).GetReplicas() {
			applied[r.GetGroup()] = max(applied[r.GetGroup()], r.GetApplied())
		}
	}
	behind := func(r *kvpb.ReplicaStatus) bool { return r.GetMode() == "cp" && r.GetApplied() < applied[r.GetGroup()] }
	for {
		if s := v.status(ctx, node); s != nil && !slices.ContainsFunc(s.GetReplicas(), behind) {
			return nil
		}
		if sleep.For(ctx, pollInterval) != nil {
			return unhealed(node + " does not catch up")
		}
	}
}

// votesEverywhere returns an error unless the node is ready, and all nodes are voters of the catalog
// and of the cp groups of the run.
func (v *view) votesEverywhere(ctx context.Context, node string) error {
	for _, r := range v.status(ctx, node).GetReplicas() {
		needed := r.GetKeyspace() == contract.CatalogName || slices.Contains(v.keyspaces, r.GetKeyspace())
		if needed && len(r.GetMembers())-len(r.GetNonVoters()) < len(v.nodes) {
			return unhealed(fmt.Sprintf("group %s has only the members %s", r.GetGroup(), strings.Join(r.GetMembers(), ",")))
		}
	}
	return v.ready(ctx, node)
}

// versions returns the versions that the nodes report.
func (v *view) versions(ctx context.Context) []string {
	seen := map[string]bool{}
	for _, node := range v.nodes {
		if s := v.status(ctx, node); s != nil {
			seen[s.GetVersion()] = true
		}
	}
	return slices.Sorted(maps.Keys(seen))
}
