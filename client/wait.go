package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// A call is the transport.Policy of its attempts: it decides how long the client waits for a response. The node's
// deadline is one round trip before the end of that wait, so that a rejection arrives in time from any distance.

// errSilent ends the first attempt of a read at a node that answers nobody any more.
var errSilent = &store.Error{Code: store.Unavailable, Msg: "this node has stopped responding"}

// servedLocally reports whether the call is one that a node answers without asking others.
func (k *call) servedLocally() bool { return k.op == "get" && !k.prefersLeader }

// awaitsQuorum reports whether the attempt lasts as long as its node responds to pings. It waits for a majority of a
// cp group, which another node would not reach sooner.
func (k *call) awaitsQuorum() bool {
	return k.needsLeader && !k.bindsToNode() || k.prefersLeader && ledBest(k.level, k.keyspace.Mode) && !k.noMajority
}

// Begin limits how long the attempt waits for its answer.
func (k *call) Begin(ctx context.Context) {
	remote := k.Conn != nil
	if remote {
		k.tapped.Send()
		k.allowForRoundTrip()
		k.setBriefWait(ctx)
	}
	k.Wait.NodeIgnoresUntil = k.awaitsQuorum()
	if k.bindsToNode() || k.progress.received+1 == k.c.cfg.Attempts {
		k.Wait.Until = time.Time{} // no other attempt could use the time
	} else if k.awaitsQuorum() {
		k.schedulePing()
	}
	if !remote || !k.servedLocally() || k.hedge || k.progress.received > 0 || k.c.cfg.Attempts == 1 {
		return
	}
	limit, now := k.permit.Node.ReadLimit(), time.Now()
	if deadline, ok := ctx.Deadline(); limit > 0 && limit < health.MaxWait && (!ok || deadline.Sub(now) >= limit+health.MinWait) {
		k.Wait.LateAt = now.Add(limit)
	}
}

// allowForRoundTrip tells the transport the round trip to the node, and lengthens an attempt that is too short for it.
func (k *call) allowForRoundTrip() {
	w := &k.Wait
	if w.RoundTrip = k.permit.Node.RoundTrip(); w.RoundTrip == 0 {
		k.c.discovery.Ping(k.Node) // measures it for later attempts
	}
	if least := k.began.Add(health.ShortestAttempt(w.RoundTrip)); w.Until.Before(least) {
		w.Until = least
	}
}

// setBriefWait makes an ap write from outside the cluster wait only briefly for its session, in its first round of
// the replicas. The session may have used the other side of a partition.
func (k *call) setBriefWait(ctx context.Context) {
	r, isWrite := k.Request.(*kvpb.WriteRequest)
	deadline, ok := ctx.Deadline()
	if !isWrite || !ok || k.repeatable != atSameNode || k.sessionWait > 0 || k.c.local != nil {
		return
	}
	left, replicas := time.Until(deadline), len(k.route.nodes)
	k.briefWait = k.route.rounds == 1 && replicas > 1 && k.c.cfg.Attempts > 1 && left > 2*health.MinWait
	if r.SessionWaitNs = 0; k.briefWait {
		r.SessionWaitNs = int64(min(health.MinWait, left/time.Duration(2*replicas)))
	}
}

// schedulePing makes Late run early enough for a ping to return before the wait ends.
func (k *call) schedulePing() {
	k.Wait.LateAt = k.since.Add((k.Wait.Until.Sub(k.since) - k.Wait.RoundTrip) / 2)
}

// Late is called when the answer is late. A local read leaves a node that answers nobody. Other calls make sure
// that the node is there: if it is, another attempt would only add to its work.
func (k *call) Late(context.Context) error {
	switch {
	case k.repeatable == inGroup:
		if !k.permit.Node.AnsweredSince(k.since) {
			k.c.discovery.Ping(k.Node)
		}
	case k.awaitsQuorum():
		return k.checkStrongRead()
	case k.isSilent():
		return errSilent
	}
	return nil
}

// reportedError ends an attempt because of a topology response. It counts as the node's response to the attempt.
type reportedError struct{ error }

// strongReadCheck is the time between two checks of a late strong read.
const strongReadCheck = 250 * time.Millisecond

// checkStrongRead returns a reportedError if pings show that the read should move to another node. Otherwise it
// sends the pings for the next check.
func (k *call) checkStrongRead() error {
	router, need, now := k.c.router, k.need(), time.Now()
	if leader := router.Leader(k.group); slices.Contains(k.route.nodes[k.route.tried:], leader) && !k.Wait.InTransit() {
		if router.Standing(leader, need).Able() {
			return reportedError{&store.Error{Code: store.NotLeader, Node: k.Node, Leader: leader}}
		}
		k.c.discovery.PingExpired([]string{leader}, need)
	}
	if k.permit.Node.Standing(need, now).Rank == health.Unable {
		return reportedError{&store.Error{Code: store.Unavailable, Node: k.Node, Msg: "this node cannot reach a majority", Try: k.majorityHint()}}
	}
	if !k.permit.Node.PresentSince(now.Add(-strongReadCheck / 2)) {
		k.c.discovery.Ping(k.Node)
	}
	k.Wait.LateAt = now.Add(strongReadCheck)
	return nil
}

// Extend gives the attempt more time if its data is in transit or its node is only busy.
func (k *call) Extend(now time.Time) bool {
	if !k.Wait.InTransit() && !k.waitsForBusyNode() {
		return false
	}
	k.since, k.Wait.Until = now, now.Add(max(health.MaxWait, health.ShortestAttempt(k.Wait.RoundTrip)))
	if k.awaitsQuorum() && k.Wait.LateAt.IsZero() {
		k.schedulePing()
	}
	return true
}

// isSilent reports whether the attempt ends early, because the node has answered nobody since it
// began. If the budget has no retry left, the call waits on.
func (k *call) isSilent() bool {
	arriving := k.Conn.Transfers.Idle(k.began) < stall.Slow
	return !k.permit.Node.AnsweredSince(k.began) && !arriving && k.c.budget.TakeRetry(false)
}

// advanced reports whether an attempt that has returned err was slow, but has completed a step of the call. A long
// transfer that was redirected or interrupted counts too, as often as Config.Attempts allows.
func (k *call) advanced(err error) bool {
	if at := k.c.reroutedAt.Load(); at != nil && k.retryUntil.Before(at.Add(k.c.cfg.Timeout)) {
		return true // finding another way to the nodes is such a step
	}
	took := time.Since(k.began)
	if err == nil {
		return (k.Request != nil || k.Wait.InTransit()) && took >= health.MinWait
	}
	return took > 2*k.c.cfg.Timeout && k.attempts < k.c.cfg.Attempts && k.Wait.InTransit() &&
		(k.Reach != transport.Answered || errors.Is(err, store.NotLeader))
}

// waitsForBusyNode reports whether the attempt waits on for a node that answers others, and so has
// too much to do. Another attempt would add to its load. A read that may wait until the node has
// what its session has seen is better sent to another node.
func (k *call) waitsForBusyNode() bool {
	n, since := k.permit.Node, k.since
	switch {
	case k.awaitsQuorum():
		return n.AnsweredSince(since) || n.PresentSince(since)
	case k.Conn == nil: // no network delays the node in this process, so its disk may hang
		return false
	}
	return k.repeatable == anywhere && (k.hosts == nil || k.prefersLeader) && n.AnsweredSince(since)
}
