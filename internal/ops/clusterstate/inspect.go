package clusterstate

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Inspect asks nodes at once for their replicas of the group of a key, and returns them by node. Each node may
// take limit to answer. Nodes that say that they have no replica are left out. actors learns the actors of
// the others.
func Inspect(ctx context.Context, c Cluster, nodes []string, limit time.Duration, request *kvpb.InspectRequest, actors *inside.Actors) []inside.Replica {
	nodes = slices.Sorted(slices.Values(nodes))
	responses, errs := make([]*kvpb.InspectResponse, len(nodes)), make([]error, len(nodes))
	Each(nodes, func(i int, node string) {
		responses[i], errs[i] = Call(ctx, c, node, limit, kvpb.AdminClient.Inspect, request)
		actors.Learn(node, responses[i].GetGroup(), responses[i].GetActor())
	})
	replicas := []inside.Replica{}
	for i, node := range nodes {
		if errs[i] != nil {
			replicas = append(replicas, inside.Replica{Node: node, Problem: problemOf(errs[i])})
		} else if responses[i].GetMode() != "" {
			replicas = append(replicas, Inspected(node, responses[i], actors))
		}
	}
	return replicas
}

// problemOf returns the words that follow the name of a node that was not inspected.
func problemOf(err error) string {
	switch e := store.AsError(err); e.Code {
	case store.Unavailable, store.Unknown:
		return "does not respond"
	default:
		return "rejects the request: " + cmp.Or(e.Msg, string(e.Code))
	}
}

// Inspected converts the response of a node. actors learns the node's actor, and names all actors.
func Inspected(node string, r *kvpb.InspectResponse, actors *inside.Actors) inside.Replica {
	out := inside.Replica{
		Node: node, Mode: r.GetMode(), Role: r.GetRole(), PreVote: r.GetPreVote(),
		Term: r.GetTerm(), VotedFor: r.GetVotedFor(), Commit: r.GetCommit(), MoreSiblings: int(r.GetMoreSiblings()),
	}
	for _, e := range r.GetLog() {
		out.Log = append(out.Log, inside.Entry{
			Index: e.GetIndex(), Term: e.GetTerm(), Committed: e.GetIndex() <= out.Commit,
			Op: e.GetOp(), Key: e.GetKey(), Value: e.GetValue(), More: int(e.GetMore()),
		})
	}
	if r.GetActor() == "" {
		return out
	}
	actors.Learn(node, r.GetGroup(), r.GetActor())
	out.Actor = actors.Name(r.GetActor())
	out.Vector, out.Closed = actors.Vector(r.GetVector())
	for _, s := range r.GetSiblings() {
		actor, number, _ := strings.Cut(s.GetDot(), ":")
		out.Siblings = append(out.Siblings, inside.Sibling{Dot: actors.Name(actor) + ":" + number, Value: s.GetValue()})
	}
	// The node has sorted them by actors, which are random, and then by number.
	slices.SortStableFunc(out.Siblings, func(a, b inside.Sibling) int { return cmp.Compare(actorOf(a), actorOf(b)) })
	return out
}

func actorOf(s inside.Sibling) string {
	actor, _, _ := strings.Cut(s.Dot, ":")
	return actor
}

// LearnActors passes the actors of the nodes that have answered to actors.
func (s State) LearnActors(actors *inside.Actors) {
	for _, n := range s.Nodes {
		for _, r := range n.Status.GetReplicas() {
			for _, earlier := range r.GetEarlierActors() {
				actors.Learn(n.ID, r.GetGroup(), earlier)
			}
			actors.Learn(n.ID, r.GetGroup(), r.GetActor())
			actors.LearnClosure(r.GetGroup(), r.GetClosure(), r.GetClosureVector())
		}
	}
}
