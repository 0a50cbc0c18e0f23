package call

import (
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/estimate"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// A replica that lacks the writes of a session, or cannot prove a bound, waits for them. That is useless if another
// replica can serve the call now. So the time for which a replica may wait grows from round to round:
//
//	the quick round  as long as a healthy replica may lag; only at promising replicas, and only if there are two
//	the first round  the time of the attempt; for an ap write, minWait
//	later rounds     the time of the attempt; for an ap write, until the deadline
//
// The quick round costs no attempts and no retry budget. It stays rare in an outage, because a replica that mostly
// rejects calls is not promising. If it fails, the first round follows.

// timeToReturn is what an ap write needs to ask all replicas, and then the first one again. The waits of the round take
// up to half of it, and pings of silent replicas half of the rest.
const timeToReturn = 4 * minWait

// quickRound is the state of a call's quick round.
type quickRound uint8

const (
	quickPossible quickRound = iota
	quickRunning             // a replica has rejected a quick attempt
	quickOver
)

// limitWaits puts into the request how long the node of the attempt may wait for the session or the bound.
func (k *Call) limitWaits() {
	if k.Kind == LocalRead { // it waits for nothing
		return
	}
	patience := k.quickPatience()
	k.quick = patience > 0
	switch r := k.Request.(type) {
	case *kvpb.ReadRequest:
		r.SessionWaitNs, r.MaxLagNs = int64(shorter(k.waitAtNode(), patience)), 0
		if k.quick && k.Keyspace.Mode == store.CP {
			r.MaxLagNs = int64(k.healthyLag())
		}
	case *kvpb.WriteRequest:
		wait := k.waitAtNode()
		if k.waitsBriefly() {
			k.briefWait = true
			wait = min(minWait, k.clock.Left/time.Duration(2*len(k.route.nodes)))
		}
		wait = shorter(wait, patience)
		if wait > 0 && k.Node == k.choice.Best {
			// Even the best node applies the writes of its peers no faster than its own. A busy session that left it
			// for that would keep writing elsewhere, and so never return.
			wait = max(wait, min(2*k.choice.Took, k.clock.Left/3))
		}
		r.SessionWaitNs, r.MaxSyncNs = int64(wait), 0
		if k.quick && k.Node == k.choice.Test { // at a slow disk it might time out, and could not be repeated elsewhere
			r.MaxSyncNs = int64(k.choice.Limit)
		}
	}
}

// shorter returns the shorter of two limits, where 0 is none.
func shorter(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// waitsBriefly reports whether the attempt is an ap write in its first round, and has no other limit. The session may
// have used the other side of a partition.
func (k *Call) waitsBriefly() bool {
	if k.Caller.Local != nil && !k.nodeMayStopWaiting() {
		return false
	}
	return k.Kind.repeats == atSameNode && k.SessionWait == 0 && !k.clock.End.IsZero() &&
		k.route.rounds == 1 && len(k.route.nodes) > 1 && k.Caller.Attempts > 1 && k.clock.Left > 2*minWait
}

// nodeMayStopWaiting reports whether the client inside a node may stop waiting at the replica of the attempt. It need
// not leave its own replica, which gets the writes of all others that the node reaches.
func (k *Call) nodeMayStopWaiting() bool {
	return !k.Caller.isLocal(k.Node) && k.route.timeLeft > timeToReturn
}

// canMove reports whether the call may try another node after a quick attempt. A write needs enough time, because a
// late attempt would turn the rejection into an unknown outcome.
func (k *Call) canMove() bool {
	return k.Caller.Attempts > 1 && k.Caller.Retries && !k.Hedge && (!k.Changes() || k.hasTimeToMove())
}

// hasTimeToMove reports whether a write has time for another attempt after a quick one. It has if waitsBriefly shortens
// its waits. Otherwise a node also allows for a second quick attempt, because it must be able to return.
func (k *Call) hasTimeToMove() bool {
	left := k.clock.Left
	if k.Caller.Local != nil {
		return left > timeToReturn || left > minWait+2*k.writePatience()
	}
	return left > 2*minWait || left > minWait+k.writePatience()
}

// writePatience returns the wait of a quick write. The node may have to ask others about the writes in other groups.
func (k *Call) writePatience() time.Duration { return k.twoRoundTrips() + estimate.Slack }

// quickPatience returns how long the attempt may wait for its session if it belongs to the quick round, and otherwise 0.
func (k *Call) quickPatience() time.Duration {
	r := &k.route
	if r.quick == quickOver || !k.mayBeQuick() {
		return 0
	}
	need := k.need()
	next := k.service.Promising(make([]string, 0, 8), r.untried(), &need, k.clock.Now)
	if r.quick != quickRunning && len(next) == 0 {
		return 0
	}
	if k.Keyspace.Mode == store.AP && k.Caller.isLocal(k.Node) { // it leaves only after a long wait: see service.go
		return max(k.clock.Left/3, 1)
	}
	// The call also waits as long as the next replica would take, which at most doubles its time.
	var move time.Duration
	if len(next) > 0 {
		move = k.service.TimeToServe(next[0], k.clock.Now)
	}
	if k.Changes() {
		return max(k.writePatience(), move)
	}
	patience := estimate.Slack
	if k.Keyspace.Mode == store.CP {
		patience = commitDelay
	}
	if k.SessionWait > 0 || k.clock.Left < patience+2*move { // it has time for only one round
		return max(k.clock.Left, 1)
	}
	return patience + move
}

// mayBeQuick reports whether a replica may have to wait for the call, and the call could move to another.
func (k *Call) mayBeQuick() bool {
	if !k.estimated || k.progress.maybeApplied || !k.canMove() {
		return false
	}
	if k.Kind == LeaderRead { // pings show whether other nodes have a leader; in an election none has
		return k.Caller.isLocal(k.Node) && (k.attempts > 1 || k.Caller.Router.Leader(k.Group) != "")
	}
	switch r := k.Request.(type) {
	case *kvpb.ReadRequest:
		return k.Kind.waits == briefly && (len(r.GetToken()) > 0 || k.Level == store.Bounded)
	case *kvpb.WriteRequest: // one with a SessionWait soon asks all replicas anyway
		return k.Node == k.choice.Test || (len(r.GetToken()) > 0 && k.SessionWait == 0)
	}
	return false
}

// twoRoundTrips returns how long a healthy replica may need to ask a member that in turn asks others.
func (k *Call) twoRoundTrips() time.Duration { return 2 * k.Caller.Router.Farthest(k.members()) }

// healthyLag returns how long a healthy cp follower may need to prove that it is current.
func (k *Call) healthyLag() time.Duration { return k.twoRoundTrips() + commitDelay + estimate.Slack }

// rejectedQuickly reports whether the node has rejected a quick attempt instead of waiting.
func (k *Call) rejectedQuickly(err *store.Error) bool {
	switch {
	case !k.quick, k.Reach != transport.Answered:
		return false
	case k.Keyspace.Mode == store.AP: // it reports TooStale only after all its time
		return err.Code == store.SessionUnreachable || err.Reason == storeerr.SlowDisk
	case k.Kind == LeaderRead:
		return err.Code == store.Unavailable && !errors.Is(err, keycopy.Paused)
	}
	return refusesLevel(err)
}

// continueQuickRound is called after a failed exchange. It reports whether the call is in its quick round, and then
// leaves only promising nodes in the route.
func (k *Call) continueQuickRound(err *store.Error) bool {
	r, rejected := &k.route, k.rejectedQuickly(err)
	switch {
	case k.progress.maybeApplied, r.quick == quickPossible && !rejected && refusesLevel(err):
		r.quick = quickOver
	case rejected && k.progress.failsFast(&k.Operation): // it asks each replica once anyway
		r.quick = quickOver
		k.placeLeader()
	case rejected:
		r.quick = quickRunning
		k.progress.received--
		need := k.need()
		r.nodes = k.service.Promising(r.nodes[:r.tried], r.untried(), &need, k.ended)
		k.placeLeader()
	}
	return r.quick == quickRunning
}

// placeLeader makes the leader the next node after a rejection, because other followers may lag too. It does not if
// the leader is much farther away. A node whose own replica lags may have lost its link to the leader, and asks it last.
func (k *Call) placeLeader() {
	router, untried := k.Caller.Router, k.route.untried()
	switch i := slices.Index(untried, router.Leader(k.Group)); {
	case i < 0:
	case k.Caller.isLocal(k.Node):
		leader := untried[i]
		copy(untried[i:], untried[i+1:])
		untried[len(untried)-1] = leader
	case untried[0] != k.choice.Best && router.Farthest(untried[i:i+1]) <= router.Farthest(untried[:1])+estimate.Slack:
		k.route.goTo(untried[i])
	}
}
