package spacetime

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// maxInsides limits the recorded states of replicas. Beyond it the oldest is dropped that is no longer current.
const maxInsides = 1000

// Inside is the state of a node's replica of a key, from T until the next Inside of that node and key.
type Inside struct {
	T   float64 `json:"t"`
	Key string  `json:"key"` // KEYSPACE/KEY
	inside.Replica
}

func (a Inside) sameReplica(b Inside) bool { return a.Key == b.Key && a.Node == b.Node }

// Watch records the replicas of a key from now on, as if an operation had used it. name is KEYSPACE/KEY.
func (r *Recorder) Watch(ctx context.Context, name string) {
	keyspace, rest, _ := strings.Cut(name, "/")
	if r.use(key{keyspace, rest}) {
		r.Sync(ctx)
	}
}

// seenBy returns Op.Seen. A writer does not see the writes that its replica has from other nodes.
func (r *Recorder) seenBy(op *operation) map[string]uint64 {
	if len(op.vectors) == 0 {
		return nil
	}
	seen, _ := r.actors.Vector(op.vectors[0])
	if op.Do != string(history.Get) {
		maps.DeleteFunc(seen, func(actor string, _ uint64) bool { return !strings.HasPrefix(actor+" ", op.servedBy+" ") })
	}
	return seen
}

// inspectLocal records the replicas of a node in this process, and reports whether one has changed. The caller
// holds r.mu.
func (r *Recorder) inspectLocal(node string) (changed bool) {
	for _, k := range r.keys {
		if response, err := r.local.Inspect(node, k.keyspace, k.name); err == nil && response.GetMode() != "" {
			changed = r.addInside(k, clusterstate.Inspected(node, response, &r.actors)) || changed
		}
	}
	return changed
}

// inspectRemote asks the nodes that have answered for their replicas of the keys, and records them.
func (r *Recorder) inspectRemote(ctx context.Context, status clusterstate.State, keys []key) {
	var nodes []string
	for _, n := range status.Nodes {
		if n.Status != nil {
			nodes = append(nodes, n.ID)
		}
	}
	status.LearnActors(&r.actors)
	for _, k := range keys {
		keyspace, known := status.Keyspace(k.keyspace)
		if !known {
			continue
		}
		for _, replica := range clusterstate.Inspect(ctx, r.cluster, nodes, answerLimit, &kvpb.InspectRequest{KeyspaceId: keyspace.ID, Key: k.name}, &r.actors) {
			r.update(func() bool { return replica.Problem == "" && r.addInside(k, replica) })
		}
	}
}

// addInside appends the state of a replica if it differs from the latest, and reports whether it does. The
// caller holds r.mu.
func (r *Recorder) addInside(k key, replica inside.Replica) bool {
	next := Inside{T: r.now(), Key: k.String(), Replica: replica}
	for _, earlier := range slices.Backward(r.insides) {
		if earlier.sameReplica(next) {
			if reflect.DeepEqual(earlier.Replica, replica) {
				return false
			}
			break
		}
	}
	if r.insides = append(r.insides, next); len(r.insides) > maxInsides {
		r.dropInside()
	}
	return true
}

// dropInside drops the oldest state that a later one has replaced, or the oldest if all are current.
func (r *Recorder) dropInside() {
	drop := 0
	for i, old := range r.insides {
		if slices.ContainsFunc(r.insides[i+1:], old.sameReplica) {
			drop = i
			break
		}
	}
	r.insides = slices.Delete(r.insides, drop, drop+1)
}
