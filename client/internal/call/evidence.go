package call

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// An attempt goes to the first node of its route that has recently shown that it can serve the call. Pings supply
// the evidence that is missing. Only a call that can be repeated at another node may act on a guess, which saves a
// round trip while nothing is wrong.

// need returns what the call needs of a node.
func (k *Call) need() health.Need {
	need := health.Need{Group: k.Group, Since: k.route.failedAt}
	if k.Kind.needs == aMajority && (!mutant.StayAtIsolatedNode || !k.Kind.needsAcks()) {
		need.Class |= health.Majority
	}
	if k.Kind.bindsToNode() {
		need.Class |= health.Binds
		if len(k.writeRequest().GetValue()) > smallValue {
			need.Class |= health.Large
		}
	}
	return need
}

// trustingNeed is need, with all that the call may assume without evidence.
func (k *Call) trustingNeed() health.Need {
	need := k.need()
	need.MayGuess = k.attempts == 0
	if k.Kind.prefersLeader() {
		need.Leader = k.Caller.Router.Leader(k.Group)
	}
	if k.Caller.Local != nil {
		need.Own = k.Caller.Local.Node()
	}
	return need
}

// skipsEvidence reports whether the call follows its route without pings.
func (k *Call) skipsEvidence() bool {
	return k.Hedge || k.progress.onlySameNode(&k.Operation) ||
		(mutant.RetryAcrossPartition && k.Kind == LocalWrite)
}

// steer makes the first untried node that is ready, or that a ping shows to be able, the next of the route. It returns
// false if none of them is reachable, and the call should rather return to a node that is.
func (k *Call) steer(ctx context.Context) bool {
	r, router := &k.route, k.Caller.Router
	if k.skipsEvidence() || len(r.nodes) == 1 {
		return true
	}
	need := k.trustingNeed()
	if router.Node(r.nodes[r.tried]).Ready(&need, k.clock.Now) {
		return true
	}
	if k.attempts > 0 {
		k.Caller.Discovery.PingExpired(r.nodes, k.need())
	}
	node, _ := k.find(ctx, r.nodes[r.tried:], k.need())
	if node == "" {
		if k.Kind.prefersLeader() {
			return true
		}
		_, reachable := k.find(ctx, r.nodes[:r.tried], health.Need{}) // its ping may still be in progress
		return !reachable
	}
	// The pings may have revealed the leader.
	if leader := router.Leader(k.Group); k.Kind.prefersLeader() && slices.Contains(r.nodes[r.tried:], leader) && router.Rank(leader) != health.Silent {
		node = leader
	}
	r.goTo(node)
	return true
}

// HalfOfTimeLeft returns half of the time until the deadline of ctx, but at most limit.
func HalfOfTimeLeft(ctx context.Context, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline)/2)
	}
	return limit
}

// find is Discovery.Find within the time of the call.
func (k *Call) find(ctx context.Context, nodes []string, need health.Need) (node string, able bool) {
	defer k.readClock(ctx)
	return k.Caller.Discovery.Find(ctx, nodes, need, len(k.members()), HalfOfTimeLeft(ctx, maxWait))
}

// askWithEvidence is ask, with a precaution if the node has not responded recently. A call that binds to the node
// is sent only after the node has answered a ping, unless the node is ready. Any other is sent at once, and
// pings the members if it is late, so that its next attempt knows where to go.
func (k *Call) askWithEvidence(ctx context.Context, need *health.Need) error {
	if k.skipsEvidence() || k.Caller.isLocal(k.Node) {
		return k.ask(ctx)
	}
	n, discovery := k.permit.Node, k.Caller.Discovery
	if k.needsLargePing(need) {
		if err := k.awaitLargePing(ctx); err != nil {
			return err
		}
	}
	if n.Responsive(need.Since, k.began) {
		if k.Kind.needsAcks() && !n.Standing(need, k.began.Add(minWait)).Current {
			discovery.Ping(k.Node) // so that steady writes never wait for one
		}
		return k.ask(ctx)
	}
	if !k.Kind.bindsToNode() {
		nodes, later := slices.Clone(k.route.untried()), *need
		defer time.AfterFunc(minWait, func() { discovery.PingExpired(nodes, later) }).Stop()
		return k.ask(ctx)
	}
	if n.Ready(&health.Need{Class: need.Class, Since: need.Since, MayGuess: k.attempts == 1}, k.began) {
		discovery.Ping(k.Node) // for the next writes
		return k.ask(ctx)
	}
	// No better node is known, so this ping also waits for a slow one.
	limit, cancel := deadline.WithSoft(ctx, max(minWait, HalfOfTimeLeft(ctx, protocol.KeepaliveTimeout)))
	defer cancel()
	if v, err := discovery.Ask(limit, transport.Endpoint{Node: k.Node}, ""); v != health.Answered {
		k.Wait.Err = limit.Err()
		return err
	}
	k.readClock(ctx)
	k.startWait()
	return k.ask(ctx)
}

// needsLargePing reports whether an ap write must wait until a large ping has passed, because a link with a wrong MTU
// would leave its outcome unknown. An application's client checks that only after a failure. A node checks it for all
// writes that it routes, because a small one can be stuck behind the large message of any other caller. It renews
// that proof in the background, and a write goes without one if it has no time for the ping.
func (k *Call) needsLargePing(need *health.Need) bool {
	if k.Kind.repeats != atSameNode {
		return false
	}
	evidence := k.permit.Node.LargeEvidence()
	if evidence.Doubted {
		return need.Class&health.Large != 0
	}
	if k.Caller.Local == nil || !evidence.PingDue {
		return false
	}
	k.Caller.Discovery.PingLarge(k.Node)
	return !evidence.Proven && k.clock.Left > 2*health.ShortestAttempt(k.permit.Node.RoundTrip())
}

// awaitLargePing waits for a large ping of the attempt's node, and gives the attempt its time again.
func (k *Call) awaitLargePing(ctx context.Context) error {
	most := maxWait
	if k.route.tried == len(k.route.nodes) { // no other node is left
		most = protocol.KeepaliveTimeout
	}
	limit, cancel := deadline.WithSoft(ctx, max(minWait, HalfOfTimeLeft(ctx, most)))
	defer cancel()
	if err := k.Caller.Discovery.ProveLarge(limit, k.Node); err != nil {
		k.Wait.Err = limit.Err()
		return err
	}
	k.readClock(ctx)
	k.startWait()
	return nil
}

// guessedWrong reports whether an untried node leads or has shown in a ping that it can serve the call, and the node of
// the last attempt cannot. Like a redirect, the next attempt then adds no load to a node that serves.
func (k *Call) guessedWrong(ctx context.Context) bool {
	untried := k.route.untried()
	if k.skipsEvidence() || len(untried) == 0 {
		return false
	}
	need := k.need()
	need.Reported = true // the node may have responded with an error
	if leader := k.Caller.Router.Leader(k.Group); k.Kind.prefersLeader() && leader != k.Node {
		need.Leader = leader // its last report may be from the election, when it had no majority yet
	}
	node, able := k.find(ctx, slices.Concat([]string{k.Node}, untried), need)
	return able && node != k.Node
}
