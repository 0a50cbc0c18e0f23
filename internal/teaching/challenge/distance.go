package challenge

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/membership"
)

// A challenge may put its nodes far apart, and its goal may count the round trips of operations. The count
// depends only on the operation and its node, because such a challenge has no cuts and keeps its leader.

const (
	// maxDelay keeps every operation well within attemptLimit.
	maxDelay = 100 * time.Millisecond
	// delaysPerOperation is the number of delays for which an operation may wait: two round trips of its own, and
	// one of an earlier message.
	delaysPerOperation = 6
	// attemptLimit is the time after which a node may repeat a request, which adds round trips.
	attemptLimit = 700 * time.Millisecond
)

func (v *validator) distances(c *Challenge) {
	if c.Delay < 0 || c.Delay > maxDelay {
		v.report(invalid("delay is %v; it must be from 0ms to %v", c.Delay, maxDelay), "delay")
	}
	switch {
	case c.Leader == "":
	case !c.cp():
		v.report(invalid("only a cp keyspace has a leader"), "leader")
	case c.hasCuts():
		v.report(invalid("a challenge with cuts cannot name its leader, because a cut may replace it"), "leader")
	default:
		v.report(oneOf("leader", c.Leader, nodes), "leader")
	}
}

// checkRoundTrips returns Invalid if a pattern counts round trips that the actions do not determine.
func (c *Challenge) checkRoundTrips(p *Pattern) error {
	switch {
	case p.RoundTrips == nil:
		return nil
	case *p.RoundTrips < 0:
		return invalid("round_trips is %d; it must be 0 or more", *p.RoundTrips)
	case c.hasCuts():
		return invalid("round_trips needs a challenge without cuts, because nodes choose other routes for a while after one")
	case c.cp() && c.Leader == "":
		return invalid("round_trips on cp needs the field leader, such as leader: n1")
	}
	return nil
}

// clusterConfig returns the configuration of the challenge's cluster.
func (c *Challenge) clusterConfig() localcluster.MemoryConfig {
	cfg := localcluster.MemoryConfig{Nodes: len(nodes), Seed: 1, Latency: latency}
	if c.Delay > 0 || c.Leader != "" {
		// Raft then has the timing of production. The default of a cluster in memory would replace a distant leader.
		cfg.Timing.Membership = membership.Classroom
	}
	return cfg
}

func (c *Challenge) countsRoundTrips() bool {
	counts := func(p *Pattern) bool { return p != nil && p.RoundTrips != nil }
	return slices.ContainsFunc(c.Goal, func(cond Condition) bool { return counts(cond.Put) || counts(cond.Get) })
}

// lastRoundTrips returns a sentence with the round trips of the student's last operation, after a space. It returns ""
// if there is no such operation, or if the goal does not count round trips.
func (c *Challenge) lastRoundTrips(ops []history.Op, roundTrips map[int64]int) string {
	if len(ops) == 0 || !c.countsRoundTrips() {
		return ""
	}
	last := ops[len(ops)-1]
	return fmt.Sprintf(" %s's last %s took %s.", last.Session, last.Kind, format.Count(roundTrips[last.ID], "round trip"))
}

// performCounting is like perform, and records the round trips of the operation if the goal counts them. It returns
// an error if the machine was so slow that the count may include a repeated request.
func (w *world) performCounting(ctx context.Context, id int64, op operation) (history.Answer, error) {
	if !w.challenge.countsRoundTrips() {
		return w.perform(ctx, op)
	}
	ctx, messages, stop := w.cluster.Tap().Follow(ctx)
	defer stop()
	began := time.Now()
	answer, err := w.perform(ctx, op)
	w.roundTrips[id] = messages.RoundTrips(op.call.Node)
	if took := time.Since(began); err == nil && took >= attemptLimit {
		err = fmt.Errorf("%s at %s took %v, so it may have been repeated", op.call.Kind, op.call.Node, took)
	}
	return answer, err
}

// placeLeader makes the node that the challenge names the leader, if it names one.
func (w *world) placeLeader(ctx context.Context) error {
	want := w.challenge.Leader
	if want == "" {
		return nil
	}
	pause := &kvpb.PauseBalancingRequest{Paused: true} // or the cluster would undo the transfer after some minutes
	if _, err := clusterstate.Call(ctx, w.cluster, want, stepTimeout, kvpb.AdminClient.PauseBalancing, pause); err != nil {
		return err
	}
	request := &kvpb.TransferLeaderRequest{Keyspace: w.challenge.Keyspace.Name, To: want}
	for leader := w.leader(ctx); leader != want; leader = w.leader(ctx) {
		if leader != "" {
			// A leader refuses while the other node is behind, so the loop tries again.
			_, _ = clusterstate.Call(ctx, w.cluster, leader, stepTimeout, kvpb.AdminClient.TransferLeader, request)
		}
		if sleep.For(ctx, pollInterval) != nil {
			return contract.Expired(ctx, want+" to become the leader")
		}
	}
	return w.settle(ctx)
}

// checkLeader returns an error if the node that the challenge names has lost its leadership. Only a busy machine
// causes that.
func (w *world) checkLeader(ctx context.Context) error {
	if want := w.challenge.Leader; want != "" && w.leader(ctx) != want {
		return fmt.Errorf("%s is no longer the leader", want)
	}
	return nil
}

// leader returns the leader of the keyspace, or "" if it has none.
func (w *world) leader(ctx context.Context) string {
	k, _ := clusterstate.Ask(ctx, w.cluster, nodes, stepTimeout).Keyspace(w.challenge.Keyspace.Name)
	return k.Group(0).Leader
}
