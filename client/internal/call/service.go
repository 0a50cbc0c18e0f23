package call

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/estimate"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// If several nodes can serve a call, it starts at the one with the best estimate for such calls. Each attempt then
// updates the estimate of its node. See package estimate.
//
// The client inside a node leaves that node's own replica only if it fails, and not for being slow or behind. A caller
// has chosen that node, and asking it takes no round trip. An ap session that moved would also be unavailable there in
// the next partition.

// failureTime is the least that a failed attempt counts as, on top of its own duration.
const failureTime = maxWait

// serviceState is the part of a call in the estimates.
type serviceState struct {
	estimated bool // the call takes part, and service is set
	service   route.Service
	choice    route.Choice
	// nearest is the node at which the call would begin without estimates. It is "" if the session has chosen one.
	nearest string
	// rejections has the first rejection of each node.
	rejections []rejection
}

// rejection records that a node could not serve the session or the bound of a call.
type rejection struct {
	node string
	// counts is set if the rejection becomes a failure of the node when another node serves the call. Until then the
	// session or the bound may be at fault.
	counts bool
}

// hasChoice reports whether several nodes may serve the call equally well. A later page belongs to one node, and a
// call that prefers the leader has a choice only without it. A node may still ask its own replica after the leader.
func (k *Call) hasChoice() bool {
	switch {
	case len(k.route.nodes) < 2, k.Work.resumes, mutant.StayAtLaggingNode:
		return false
	case k.Kind.routing == leaderFirst:
		return k.route.nodes[0] != k.route.first || k.Caller.Local != nil
	}
	return k.Kind.routing == toNearest && (k.Request != nil || k.Name == "watch")
}

// task returns the kind of the call, for the estimates.
func (k *Call) task() route.Task {
	ks := k.Keyspace
	t := route.Task{Mode: ks.Mode, Durability: ks.Durability, Replicas: ks.ReplicaSet(k.Group.Shard), Level: k.Level}
	if k.writeRequest() == nil {
		t.Read = k.Name
		return t
	}
	t.W = cmp.Or(k.W, k.Keyspace.W)
	t.OverPacket, t.Bulk = k.Work.Size > smallValue, k.Work.Class == admission.LargeWrite
	return t
}

// orderByService moves the node that has served such calls best to the front of a new route, unless the route begins
// at the node of the session. Now and then it puts a node to test before that.
func (k *Call) orderByService(need *health.Need) {
	k.choice = route.Choice{}
	k.estimated = k.hasChoice()
	if !k.estimated {
		return
	}
	r := &k.route
	k.service = k.Caller.Router.Service(k.Group, k.task(), k.clock.Now)
	candidates := r.nodes
	k.nearest = r.nodes[0]
	if r.nodes[0] == r.first {
		candidates, k.nearest = r.nodes[:1], ""
	}
	free := route.Freedom{Test: k.attempts == 0 && k.Pick == nil, Return: k.canMove()}
	k.service.Choose(&k.choice, candidates, need, free, k.clock.Now)
	k.Caller.Discovery.Ping(k.choice.Ping...)
	if k.choice.Best != r.nodes[0] {
		r.goTo(k.choice.Best)
	}
	if k.choice.Test != "" {
		r.goTo(k.choice.Test)
	}
}

// renewReports asks ap nodes in the background whether they reach a majority, unless they have just said so.
func (k *Call) renewReports(nodes ...string) {
	if k.Keyspace.Mode == store.AP {
		k.Caller.Discovery.PingExpired(nodes, health.Need{Group: k.Group, Class: health.Majority})
	}
}

// noteServed records an attempt that has succeeded after some time.
func (k *Call) noteServed(took time.Duration) {
	if !k.estimated {
		return
	}
	for _, r := range k.rejections {
		if r.counts && r.node != k.Node {
			k.service.Note(r.node, estimate.Outcome{Took: failureTime}, k.ended)
			k.renewReports(r.node, k.Node)
		}
	}
	took = max(k.serviceTime(took-k.setup), 1) // in virtual time it may be nothing
	k.service.Note(k.Node, estimate.Outcome{Served: true, Took: took}, k.ended)
	if k.Node == k.choice.Test && took <= k.choice.Limit {
		k.service.NoteTestPassed(k.Node)
	}
}

// noteHost tells an ap session which node has served it, if the node of its next call may lack its writes.
func (k *Call) noteHost() {
	switch refusal := k.progress.refusal; {
	case k.Hosts == nil:
	case refusal != nil && refusal.Code == store.SessionUnreachable:
		k.Hosts.Served(k.Group, k.Node, k.Changes())
	case !k.Changes() || !k.estimated:
	case k.Node == k.nearest && k.Node != k.choice.Test:
		k.Hosts.Forget(k.Group)
	default:
		k.Hosts.Wrote(k.Group, k.Node)
	}
}

// host returns the node at which the call of an ap session begins, or "". A call that cannot reach it in time has a
// better chance at the nearest node.
func (k *Call) host() string {
	node := k.Hosts.Host(k.Group, k.Changes() && k.canMove())
	if node != "" && k.Caller.Router.Node(node).RoundTrip() >= k.clock.Left {
		return ""
	}
	return node
}

// serviceTime returns the part of a successful attempt's duration that is comparable with other calls of its task.
func (k *Call) serviceTime(took time.Duration) time.Duration {
	if k.Caller.isLocal(k.Node) {
		return 0
	}
	var proof *store.Proof
	switch answer := k.Response.(type) {
	case *protocol.WriteAnswer:
		if k.Work.Class == admission.LargeWrite { // its wait for other replicas is a transfer too
			return min(took, k.Wait.RoundTrip)
		}
		proof = &answer.Proof
	case *protocol.ReadAnswer:
		proof = &answer.Proof
		if k.Name != "get" || admission.SizeOf(&answer.Page) > admission.Small {
			took = min(took, k.Wait.RoundTrip+proof.Waited) // the rest depends on this client's transfers
		}
	default:
		return took
	}
	switch {
	case proof.Waited == 0:
	case k.Keyspace.Mode == store.CP && k.Level == store.Bounded: // a follower that nobody uses has no recent proof for a test
		took -= min(proof.Waited, k.healthyLag())
	case k.Keyspace.Mode == store.CP:
		took -= min(proof.Waited, commitDelay)
	case proof.WaitedFor == "session": // only a rejection shows that another node had the writes sooner
		took -= proof.Waited
	}
	return took
}

// noteFailed records an attempt that has failed with err after some time.
func (k *Call) noteFailed(err *store.Error, took time.Duration) {
	if !k.estimated {
		return
	}
	took -= k.setup
	switch {
	case err.Reason == storeerr.SlowDisk:
		k.service.NoteStillSlow(k.Node, k.choice.Limit+failureTime, k.ended)
	case refusesLevel(err), k.rejectedQuickly(err):
		k.noteRejected(err)
	case k.blamesNode(err, took):
		lost := k.Changes() && (k.Reach == transport.Unanswered || err.MaybeApplied())
		// A prompt error must exceed the tolerance of any node that serves, which is about twice its time.
		penalty := max(failureTime, 3*k.service.SlowestServed(k.ended))
		k.service.Note(k.Node, estimate.Outcome{Failed: true, Lost: lost, Took: took + penalty}, k.ended)
	}
}

// noteRejected records a rejection, unless the node has rejected the call before. A call that no replica can serve
// asks each of them in every round, and would otherwise outweigh the calls that they do serve.
func (k *Call) noteRejected(err *store.Error) {
	if slices.ContainsFunc(k.rejections, func(r rejection) bool { return r.node == k.Node }) {
		return
	}
	k.rejections = append(k.rejections, rejection{node: k.Node, counts: k.rejectionCounts(err)})
	k.service.Note(k.Node, estimate.Outcome{Served: false}, k.ended)
}

// rejectionCounts reports whether a rejection counts against the node, if another one then serves the call. A write
// that was rejected for its session says nothing about the node's disk.
func (k *Call) rejectionCounts(err *store.Error) bool {
	if k.Caller.isLocal(k.Node) { // it has cost little, unless an ap replica has waited for a proof
		return k.Keyspace.Mode == store.AP && err.Code == store.TooStale
	}
	return !k.Changes()
}

// blamesNode reports whether a failed attempt suggests that another node would serve such calls better. That includes
// an attempt that did not finish although it had some time, unless it needs all replicas. A busy node is not blamed.
func (k *Call) blamesNode(err *store.Error, took time.Duration) bool {
	switch {
	case k.Reach == transport.Unsent, errors.Is(k.Wait.Err, context.Canceled), errors.Is(err, keycopy.Paused):
		return false
	case k.Reach == transport.Unanswered, err.MaybeApplied():
		ownWrite := k.Changes() && k.Caller.isLocal(k.Node)
		return took > k.Wait.RoundTrip+estimate.Slack && cmp.Or(k.W, k.Keyspace.W) != store.WAll && !ownWrite
	}
	return err.Code == store.Unavailable
}

// ShouldLeave is called when the node of a cp watch has reported a lag. It records that, and reports whether another
// member is worth a new stream. That member must have a leader, which a ping shows.
func (c *Caller) ShouldLeave(ctx context.Context, ks *shard.Keyspace, group store.GroupID, node string, lag time.Duration) bool {
	if c.At != "" || mutant.StayAtLaggingNode { // the client of that node chooses
		return false
	}
	now, need := time.Now(), health.Need{Group: group, Class: health.Majority}
	k := Call{Operation: Operation{Name: "watch", Keyspace: c.Router.Current(ks), Group: group}}
	service := c.Router.Service(group, k.task(), now)
	service.Note(node, estimate.Outcome{Served: true, Took: lag}, now)
	others := slices.DeleteFunc(service.Faster(k.members(), lag, &need, now), func(other string) bool { return other == node })
	_, able := c.Discovery.Find(ctx, others, need, len(k.members()), maxWait)
	return able
}
