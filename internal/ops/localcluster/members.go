package localcluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// nextName returns nN, where N is one more than the highest number that was ever used.
func nextName(used []string) string {
	last := 0
	for _, name := range used {
		var n int
		if _, err := fmt.Sscanf(name, "n%d", &n); err == nil {
			last = max(last, n)
		}
	}
	return fmt.Sprintf("n%d", last+1)
}

// checkNew returns an error if a new node cannot have this name, or if the cluster has MaxNodes
// nodes.
func checkNew(name string, nodes, removed []string) error {
	if err := contract.CheckName("node", name); err != nil {
		return err
	}
	switch {
	case slices.Contains(nodes, name):
		return advice.Format("another name, or %v", advice.Restart(name)).On(&store.Error{Code: store.AlreadyExists, Node: name, Msg: "there is a node " + name})
	case slices.Contains(removed, name):
		return &store.Error{
			Code: store.AlreadyExists, Node: name, Msg: "the name " + name + " belonged to a removed node and cannot be used again",
			Try: nextName(append(slices.Clone(nodes), removed...)),
		}
	case len(nodes) >= MaxNodes:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the cluster has %d nodes, and the limit on one machine is %d", len(nodes), MaxNodes), Try: "kvctl cluster remove NODE"}
	}
	return nil
}

// Retire asks the other nodes to remove a node from the cluster. Unless dead is set, the node first
// transfers its leaderships and replicas. Retire returns the groups that other nodes took over. The cluster
// may have a node that c does not list. The error is Unknown if the removal may have begun.
func Retire(ctx context.Context, c Cluster, name string, dead bool, progress func(string)) ([]string, error) {
	if !slices.Contains(c.Nodes(), name) && !isRecorded(ctx, c, name) {
		_, err := c.Admin(name)
		return nil, err
	}
	stop := report(ctx, c, name, progress)
	defer stop()
	last := &store.Error{Code: store.Unavailable, Op: "remove", Node: name, Msg: "no other node responds; nothing was changed", Try: "kvctl cluster status"}
	nodes := slices.DeleteFunc(c.Nodes(), func(n string) bool { return n == name })
	for _, at := range append(nodes, name) { // if only the node itself answers, it says why it cannot be removed
		if _, err := clusterstate.Status(ctx, c, at, askWait); err != nil {
			continue
		}
		admin, err := c.Admin(at)
		if err != nil {
			continue
		}
		resp, err := admin.RemoveNode(ctx, &kvpb.RemoveNodeRequest{Node: name, Dead: dead})
		if err == nil {
			return resp.GetMoved(), nil
		}
		// The call may be repeated, so the next node is asked if this one has failed, or was removed itself.
		e := store.AsError(protocol.FromStatus(err))
		last = removalError(name, last, e)
		if ctx.Err() != nil || e.Code != store.Unavailable && (e.Code != store.Unknown || e.Reason == store.RemovalUnfinished) {
			break
		}
	}
	return nil, last
}

// removalError returns the error of a removal over all its attempts, given that of the earlier attempts and
// that of the latest one.
func removalError(name string, earlier, latest *store.Error) *store.Error {
	switch {
	case latest.MaybeApplied():
		e := latest.WithCall("remove", "", store.GroupID{}, "")
		if e.Try == "" {
			return advice.Remove(name).As("the same again, which waits for the removal of " + name + " if it has begun").On(e)
		}
		return e
	case latest.Code == store.NotFound, latest.Code == store.Conflict, latest.Code == store.Invalid:
		return latest // the catalog's majority has shown that no such removal is in progress
	case earlier.MaybeApplied():
		return earlier // other errors say nothing about earlier attempts
	}
	return latest
}

// isRecorded reports whether the catalog has the node.
func isRecorded(ctx context.Context, c Cluster, name string) bool {
	return slices.ContainsFunc(c.Nodes(), func(at string) bool {
		placed, _ := clusterstate.Call(ctx, c, at, askWait, kvpb.AdminClient.Placement, &kvpb.PlacementRequest{}) // nil without an answer
		return slices.ContainsFunc(placed.GetNodes(), func(n *kvpb.PlacedNode) bool { return n.GetName() == name })
	})
}

// report calls progress every second with the number of replicas that a node still has, until stop
// is called.
func report(ctx context.Context, c Cluster, name string, progress func(string)) (stop func()) {
	if progress == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for sleep.For(ctx, time.Second) == nil {
			s, _ := clusterstate.Status(ctx, c, name, askWait) // nil if the node does not answer
			if n := len(s.GetReplicas()) - 1; n > 0 {          // one is of the catalog, which goes last
				progress(fmt.Sprintf("%s still has %s to give away", name, format.Count(n, "replica")))
			}
		}
	}()
	return func() { cancel(); <-done }
}

// awaitVote waits until a new node reports that it is a voter of the catalog's group.
func awaitVote(ctx context.Context, c Cluster, name string) error {
	for range sleep.Ticks(ctx, askPause) {
		if votes(ctx, c, name) {
			return nil
		}
	}
	err := contract.Expired(ctx, "the vote of "+name+" in the catalog")
	err.Node, err.Try = name, "kvctl cluster status"
	return err
}

// votes reports whether a node says that it is a voter of the catalog's group.
func votes(ctx context.Context, c Cluster, name string) bool {
	s, _ := clusterstate.Status(ctx, c, name, askWait) // nil, without replicas, if the node does not answer
	for _, r := range s.GetReplicas() {
		if r.GetKeyspace() == contract.CatalogName {
			return slices.Contains(r.GetMembers(), name) && !slices.Contains(r.GetNonVoters(), name)
		}
	}
	return false
}
