package raftgroup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// maxExtension limits how much longer a campaign waits for slow responses. A campaign needs six syncs in a row, and each
// may have to wait for a sync of another group.
const maxExtension = 6 * time.Second

// Receiving counts the arriving entries of the leader as a heartbeat. On a congested link, the connection of the
// heartbeats may pause for seconds while others advance.
func (t *timers) Receiving(from string) {
	if ra := t.inst.raft.Load(); ra != nil && leaderOf(ra) == from {
		t.beatAt.Store(new(time.Now()))
	}
}

// slowness returns the greatest raftnet.Mux.Slowness of the members.
func (t *timers) slowness() (longest time.Duration) {
	for _, member := range t.log.confs.latest().servers {
		longest = max(longest, t.mux.net.Slowness(string(member.ID)))
	}
	return longest
}

// raftElectionTimeout returns the election timeout that Raft needs now. A leader uses it as the limit of a transfer.
// A candidate begins its next campaign when it expires, so it is long until the current one is lost.
func (t *timers) raftElectionTimeout(ra *raft.Raft) time.Duration {
	switch state := ra.State(); {
	case state == raft.Leader:
		return t.electionTimeout()
	case state == raft.Candidate && (leaderOf(ra) != "" || t.net.VotesCounted(ra.CurrentTerm())):
		return t.retryTimeout()
	}
	return t.retryTimeout() + maxExtension
}

// Campaigns implements raftnet.Member.
func (t *timers) Campaigns(term uint64) bool {
	ra := t.inst.raft.Load()
	return ra == nil || (ra.State() == raft.Candidate && ra.CurrentTerm() == term)
}

// AwaitsOutcome implements raftnet.Member.
func (t *timers) AwaitsOutcome() bool {
	ra := t.inst.raft.Load()
	return ra != nil && ra.CurrentTerm() != t.ledTerm.Load()
}

// campaignEarly lets the first member of a group campaign soon after its start, even if the configured timeout is
// long. That timeout protects a slow leader, whose followers reject the pre-vote anyway.
func (g *Group) campaignEarly(ctx context.Context) {
	first := slices.Index(slices.Concat(g.cfg.Bootstrap, g.timers.Voters()), g.cfg.Node) == 0
	if first && g.cfg.Timing.Heartbeat > raftnet.DefaultTimeout && sleep.For(ctx, raftnet.DefaultTimeout) == nil {
		if ra := g.inst.raft.Load(); ra.LastContact().IsZero() {
			g.timers.reloading.Lock()
			defer g.timers.reloading.Unlock()
			_ = g.timers.restartTimer(ra, ra.ReloadableConfig()) // after an error the old timer still expires
		}
	}
}

// restartTimer is like reload, but also makes a follower check for a silent leader at once, and a candidate apply a
// new election timeout. Raft does both only when its heartbeat timeout decreases. The caller holds reloading.
func (t *timers) restartTimer(ra *raft.Raft, conf raft.ReloadableConfig) error {
	conf.ElectionTimeout = max(conf.ElectionTimeout, conf.HeartbeatTimeout+1)
	longer := conf
	longer.HeartbeatTimeout++
	return errors.Join(t.reload(ra, longer), t.reload(ra, conf))
}

// MaxSilence is how long work may go without Progress before it counts as stalled: two attempts.
const MaxSilence = 2 * raftnet.RequestTimeout

// Progress is noted whenever entries or snapshots of the group are transferred, stored or applied.
func (g *Group) Progress() *stall.Progress { return &g.inst.progress }
