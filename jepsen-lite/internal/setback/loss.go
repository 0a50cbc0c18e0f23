package setback

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// NoteDead is called before cluster remove --dead. The ap writes that no other node holds may be lost.
func (r *Recorder) NoteDead(ctx context.Context, nodes ...string) {
	loss := history.Loss{Nodes: nodes}
	for _, n := range r.survey(ctx) {
		node := n.status.GetNode()
		if slices.Contains(nodes, node) {
			continue
		}
		closed := r.closedActors(ctx, node)
		for _, rep := range n.status.GetReplicas() {
			id, err := store.ParseGroupID(rep.GetGroup())
			ours := err == nil && rep.GetMode() == store.AP.String() && slices.Contains(r.keyspaces, rep.GetKeyspace())
			if ours && rep.GetReady() {
				loss.Remaining = append(loss.Remaining, history.RemainingReplica{
					Node: node, Keyspace: rep.GetKeyspace(), Shard: id.Shard, Vector: expand(rep.GetVector(), closed[id]), Members: len(rep.GetMembers()),
				})
			}
		}
	}
	r.rec.Loss(loss)
}

// closedActor is an actor, the number of its last write, and the number of the closure that has ended it.
type closedActor struct{ id, end, closure uint64 }

// closedActors returns the closed actors of each group in a node's copy of the catalog. After an error it returns
// those that it has read, and the checkers then require fewer writes.
func (r *Recorder) closedActors(ctx context.Context, node string) map[store.GroupID][]closedActor {
	actors, numbers := map[store.GroupID][]closedActor{}, map[store.GroupID][]uint64{}
	for request := (&kvpb.DumpRequest{KeyspaceId: contract.CatalogKeyspace}); ; {
		page, _ := clusterstate.Call(ctx, r.cluster, node, answerLimit, kvpb.AdminClient.Dump, request)
		for _, item := range page.GetItems() {
			var group store.GroupID
			var number uint64
			var closure logpb.Closure
			_, err := fmt.Sscanf(item.GetKey(), "closed/%d/%d/%x", &group.Keyspace, &group.Shard, &number)
			if err != nil || proto.Unmarshal(slices.Concat(item.GetValues()...), &closure) != nil {
				continue
			}
			kept := len(numbers[group]) - int(closure.Dropped)
			dropped := numbers[group][max(kept, 0):]
			actors[group] = slices.DeleteFunc(actors[group], func(a closedActor) bool { return slices.Contains(dropped, a.closure) })
			numbers[group] = append(numbers[group], number)
			for i := range min(len(closure.Actors), len(closure.Ends)) {
				actors[group] = append(actors[group], closedActor{closure.Actors[i], closure.Ends[i], number})
			}
		}
		if request.From = page.GetNext(); request.From == "" {
			return actors
		}
	}
}

// expand adds to a vector the actors for which its entry closed:N stands.
func expand(vector string, closed []closedActor) string {
	var upTo uint64
	_, _ = fmt.Sscanf(vector, "closed:%d", &upTo) // without that entry it covers no closure
	for _, a := range closed {
		if a.closure <= upTo && a.end > 0 {
			vector += fmt.Sprintf(",%016x:%d", a.id, a.end)
		}
	}
	return vector
}
