package call

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// unserved reports whether an error says only that a node did not serve the call.
func unserved(e *store.Error) bool {
	return e.Reason == "" && (e.Code == store.Unavailable || e.Code == store.Unknown || e.Code == store.CircuitOpen)
}

// noteReported keeps the reason in a node's response. The first one that leaves the outcome open is kept to the end.
func (k *Call) noteReported(e *store.Error) {
	if k.Reach == transport.Answered && unserved(e) && (k.reported == nil || !k.reported.MaybeApplied()) {
		k.reported = e
	}
}

// diagnose explains a failed call by all its attempts. The last one often says only that some node does not lead, or
// that the time was up, so its message becomes a cause.
func (k *Call) diagnose(err error) error {
	last := store.AsError(err)
	if last == nil || !unserved(last) {
		return err
	}
	e := *last
	e.Msg = k.reason(&e)
	if e.MaybeApplied() { // such a write must not simply be repeated
		e.Try, e.Hint = last.Try, last.Hint
	}
	if e.Msg != last.Msg && last.Cause != nil {
		e.Cause = fmt.Errorf("%s: %w", last.Msg, last.Cause)
	}
	return &e
}

// reason returns the most useful fact that the client knows about a failed call. It may give the error the hint
// for that fact, and the Node that the fact is about.
func (k *Call) reason(last *store.Error) string {
	router, members, leader := k.Caller.Router, k.members(), k.route.namedLeader
	responds := func(node string) bool {
		return k.Caller.isLocal(node) || router.Addr(node) == "" || router.Rank(node) != health.Silent || k.Caller.Discovery.IsTaken(node)
	}
	silent := slices.DeleteFunc(slices.Sorted(slices.Values(members)), responds)
	who, evidence := "the client", format.List(silent)+" do not respond"
	if k.Caller.Local != nil {
		who = k.Caller.Local.Node()
	}
	if len(silent) == 1 {
		evidence = silent[0] + " does not respond"
	}
	needsMajority := k.need().Class&health.Majority != 0 || (k.Name == "watch" && k.Keyspace.Mode == store.CP)
	lacksMajority := needsMajority && 2*len(silent) >= len(members) && len(members) > 1
	switch r := k.reported; {
	case len(members) == 0:
	case r == nil && !responds(leader) && !k.Caller.OwnDial: // the address may be wrong for this client
		last.Node = leader
		hint.NodeUnreachable.On(last)
		return "the leader " + leader + " cannot be reached at " + router.Addr(leader)
	case r == nil && len(silent) == len(members) && len(members) > 1:
		last.Try = "kvctl cluster status, then start the nodes or repair the network"
		return who + " cannot reach any replica (" + evidence + ")"
	case lacksMajority && k.Caller.Local == nil: // a client is no replica, so it has no side
		k.withMajorityHint(last)
		return fmt.Sprintf("%s, and the call needs %d of the %d replicas", evidence, len(members)/2+1, len(members))
	case lacksMajority:
		k.withMajorityHint(last)
		return who + " cannot reach a majority (" + evidence + ")"
	case r != nil && r.MaybeApplied() == last.MaybeApplied():
		last.Try, last.Hint = r.Try, r.Hint
		return r.Why()
	case !responds(leader):
		return who + " cannot reach the leader " + leader
	case k.Reach == transport.Unanswered && (k.Wait.Err != nil || k.Name == "watch"):
		return k.Node + " did not respond in time"
	}
	return last.Msg
}

// withMajorityHint gives e the hint for a call without a majority, and returns e.
func (op *Operation) withMajorityHint(e *store.Error) *store.Error {
	switch {
	case op.Caller.Local == nil: // it has tried all nodes
		e.Try = "again when kvctl cluster status shows a majority of the nodes"
		return e
	case op.Level != store.LevelDefault && op.Keyspace.Mode == store.AP:
		return hint.NoReadQuorum.On(e)
	case op.Level != store.LevelDefault:
		return hint.NoLeaderQuorum.On(e)
	}
	return hint.NoLeaderReached.On(e)
}
