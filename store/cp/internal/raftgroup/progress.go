package raftgroup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// maxExtension limits the extension of a campaign. A campaign needs six syncs in a row, and each may have to wait
// for a sync of another group.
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

// Backoff returns by how much a campaign is extended: by the time that recent requests suggest for six syncs, and by
// doubling the timeout for each term without a leader. A partition begins no terms, so it causes no backoff.
// The successor of a transfer has only one campaign, and no rival, so it gets the longest.
func (t *timers) Backoff() time.Duration {
	ra := t.inst.raft.Load()
	if ra == nil {
		return 0
	}
	led := t.ledTerm.Load()
	failed := min(ra.CurrentTerm()-led, 8)
	if failed <= 1 && t.inst.transferIn.Load() == led && ra.State() == raft.Candidate {
		return maxExtension
	}
	return min(t.timing.Election<<failed-t.timing.Election+6*t.slowness(), maxExtension)
}

// Campaigns implements raftnet.Member.
func (t *timers) Campaigns(term uint64) bool {
	ra := t.inst.raft.Load()
	return ra != nil && ra.State() == raft.Candidate && ra.CurrentTerm() == term
}

// ShortenCampaign implements raftnet.Member. CheckTimeouts restores the backoff before the next campaign.
func (t *timers) ShortenCampaign() {
	if short := t.timing.Election + 4*t.roundTrip(); t.Backoff() > short { // otherwise a new timer gains nothing
		t.restartTimer(t.inst.raft.Load(), short)
	}
}

// campaignEarly lets the first member of a group campaign soon after its start, even if the configured timeout is
// long. That timeout protects a slow leader, whose followers reject the pre-vote anyway.
func (g *Group) campaignEarly(ctx context.Context) {
	first := slices.Index(slices.Concat(g.cfg.Bootstrap, g.timers.Voters()), g.cfg.Node) == 0
	if first && g.cfg.Timing.Heartbeat > raftnet.DefaultTimeout && sleep.For(ctx, raftnet.DefaultTimeout) == nil {
		if ra := g.inst.raft.Load(); ra.LastContact().IsZero() {
			g.timers.restartTimer(ra, 0)
		}
	}
}

// restartTimer makes a follower check for a silent leader at once, and a candidate wait for the given election
// timeout, unless that is 0. Raft does both only when its heartbeat timeout decreases.
func (t *timers) restartTimer(ra *raft.Raft, election time.Duration) {
	t.reloading.Lock()
	defer t.reloading.Unlock()
	conf := ra.ReloadableConfig()
	conf.ElectionTimeout = max(cmp.Or(election, conf.ElectionTimeout), conf.HeartbeatTimeout+1)
	for _, step := range []time.Duration{1, -1} {
		conf.HeartbeatTimeout += step
		_ = t.reload(ra, conf) // after an error the old timer still expires
	}
}

// MaxSilence is how long work may go without Progress before it counts as stalled: two attempts.
const MaxSilence = 2 * raftnet.RequestTimeout

// Progress is noted whenever entries or snapshots of the group are transferred, stored or applied.
func (g *Group) Progress() *stall.Progress { return &g.inst.progress }
