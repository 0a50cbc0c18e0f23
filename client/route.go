package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/failsafe-go/failsafe-go/bulkhead"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
)

// routing is where the next attempts go.
type routing struct {
	route         []string  // the nodes that may serve the call, in the order in which they are tried
	tried         int       // so many of them were tried
	space         [5]string // for the route, which saves an allocation
	first         string    // the node that serves the call best, as far as is known; or ""
	leaderUnknown bool      // to a node that was asked
	searching     bool      // another call was looking for the leader when the route was made
}

type preferLeaderKey struct{}

// preferLeader returns a context whose reads and watches go to the leader of their group first. On an idle
// group the other replicas learn of a commit only with the next heartbeat.
func preferLeader(ctx context.Context) context.Context {
	return context.WithValue(ctx, preferLeaderKey{}, true)
}

// leaderPreferred reports whether ctx comes from preferLeader.
func leaderPreferred(ctx context.Context) bool { return ctx.Value(preferLeaderKey{}) != nil }

// onlySameNode reports whether the call may only be repeated at the node of the last attempt.
func (k *call) onlySameNode() bool { return k.maybeApplied && k.repeatable == atSameNode }

// othersLeft reports whether the call may go on at a node that was not tried.
func (k *call) othersLeft() bool { return k.tried < len(k.route) && !k.onlySameNode() }

// choose sets the node of the next attempt: the next one of the route whose circuit admits it. If
// there is none, it returns false and what follows instead of the attempt.
func (k *call) choose(ctx context.Context) (next retry, ok bool) {
	if k.leaderUnknown {
		if next, ok := k.seek(ctx); !ok {
			return next, false
		}
	}
	if k.onlySameNode() {
		k.route, k.tried = append(k.route[:0], k.Node), 0
	} else if k.tried == len(k.route) {
		k.plan(ctx)
	}
	if len(k.route) == 0 {
		k.last = &store.Error{Code: store.Unavailable, Msg: "no node is known to hold the group"}
		return retry{}, false
	}
	for k.tried < len(k.route) {
		node := k.route[k.tried]
		k.tried++
		if k.permit, k.places, ok = k.c.router.Admit(node, k.group.Keyspace); ok {
			k.Node = node
			return retry{}, true
		}
		k.c.note(ctx, "circuit open", tracing.Node.String(node))
	}
	return k.afterOpenCircuits(ctx), false
}

// plan makes the route. Once every member was tried, it first fetches the topology again.
func (k *call) plan(ctx context.Context) {
	again := k.tried > 0
	if again {
		// If the only replica of a group refuses a call, the group may have just moved.
		moved := k.Reach == transport.Answered && k.last != nil && k.last.Code == store.Unavailable && len(k.keyspace.Members(k.group.Shard)) == 1
		k.keyspace = k.c.discovery.Renew(ctx, k.keyspace, moved)
	}
	members := k.keyspace.Members(k.group.Shard)
	switch {
	case k.prefersLeader:
		k.first, k.searching = k.c.router.FirstForLeader(k.group, members)
	case k.hosts != nil:
		k.first = k.hosts.Host(k.group)
	}
	k.c.discovery.SurveyIfDue(ctx)
	route, due, skipped := k.c.router.Order(k.space[:0], k.healthMode(), members, k.first)
	if skipped != nil && !again { // a call counts once
		skipped.NoteSkipped()
	}
	k.c.discovery.Probe(ctx, due)
	if k.pick != nil {
		route = k.pick(route)
	}
	k.route, k.tried = route, 0
}

// healthMode returns the mode by which the health of nodes is judged. A node that had no quorum comes
// last for cp calls. A local read needs no quorum, so a node's own client still sends it to that node,
// unless the node has refused such a read, too.
func (k *call) healthMode() store.Mode {
	if k.c.local == nil || !k.servedLocally() {
		return k.keyspace.Mode
	}
	if at := k.c.ownRefusedAt.Load(); at != nil && time.Since(*at) < health.SuspectFor {
		return k.keyspace.Mode
	}
	return store.AP
}

// noteUnavailable records for healthMode that the node of the attempt has answered Unavailable.
func (k *call) noteUnavailable() {
	if k.c.local != nil && k.c.local.Node() == k.Node && k.servedLocally() {
		now := time.Now()
		k.c.ownRefusedAt.Store(&now)
	}
}

// seek reports whether the call may make its next attempt: it knows the leader, or it is its turn to
// look for one. Without turns, all calls would ask all members again and again while there is no
// leader. If it returns false, next says when the call may try again.
func (k *call) seek(ctx context.Context) (next retry, ok bool) {
	k.keyspace = k.c.router.Current(k.keyspace) // the leader may have joined the group since the call began
	node, wait := k.c.router.LeaderCandidate(k.group, k.keyspace.Members(k.group.Shard))
	if wait == 0 {
		if node != "" {
			// A node that was tried before this turn may lead now. A node that was named in this turn does
			// not begin another one: two nodes that name each other would be asked without a pause.
			if k.c.router.Leader(k.group) != node {
				k.route, k.tried = k.route[k.tried:], 0
			}
			k.goTo(node)
		}
		return retry{}, true
	}
	k.c.note(ctx, "wait for a leader to be known", waitOf(wait))
	deadline, limited := ctx.Deadline()
	return retry{again: !limited || wait < time.Until(deadline), delay: wait}, false
}

// redirect makes the named leader the next to be tried. It returns false if the leader was tried
// already: then the node that named it knows no more than this client.
func (k *call) redirect(leader string) bool {
	// The leader may be a new member, which the topology does not list in the group yet.
	if slices.Contains(k.route[:k.tried], leader) || k.c.router.Addr(leader) == "" {
		k.forgetLeader() // another member may know the new one
		return false
	}
	k.c.router.SetLeader(k.group, leader)
	k.goTo(leader)
	return true
}

// goTo makes a node the next to be tried.
func (k *call) goTo(node string) {
	if i := slices.Index(k.route, node); i >= 0 {
		k.route = slices.Delete(k.route, i, i+1)
		if i < k.tried {
			k.tried--
		}
	}
	k.route = slices.Insert(k.route, k.tried, node)
}

func (k *call) forgetLeader() {
	k.first = ""
	if k.c.router.Leader(k.group) == k.Node {
		k.c.router.SetLeader(k.group, "")
	}
}

// enter waits for a place in the bulkhead of the attempt. Without an error the caller must call exit.
func (k *call) enter(ctx context.Context) error {
	if k.places == nil || k.places.TryAcquirePermit() {
		return nil
	}
	limit := k.c.cfg.Resilience.Bulkhead
	switch err := k.places.AcquirePermitWithMaxWait(ctx, max(0, limit.Wait)); {
	case err == nil:
		return nil
	case errors.Is(err, bulkhead.ErrFull):
		return &store.Error{
			Code: store.Overloaded, Node: k.Node, RetryAfter: max(limit.Wait, leastBackoff),
			Msg: fmt.Sprintf("%d calls of the keyspace are in progress at the node, which is this client's limit", limit.Calls),
			Try: "fewer calls at a time, or a higher Resilience.Bulkhead.Calls",
		}
	}
	return store.Expired(ctx, "one of the calls in progress to end")
}

func (k *call) exit() {
	if k.places != nil {
		k.places.ReleasePermit()
	}
}
