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

// Leadership follows progress. A leader stays as long as its entries reach a majority, however slowly, and a
// campaign gets as much time as the hardware needs.

const (
	// maxBackoff limits the extension of a campaign. A campaign needs six syncs in a row, and each may have to wait
	// for a sync of another group.
	maxBackoff = 6 * time.Second
	// abstention is the number of election timeouts for which a stalled leader leaves the election to the others.
	abstention = 16
)

// followerStatus is what a leader knows about the other voters.
type followerStatus struct {
	// responding is true if the voters that respond to heartbeats are a majority with the leader, and dispensable
	// if they are one without it.
	responding, dispensable bool
	// stalled is how long too few of them have taken entries for a commit.
	stalled time.Duration
}

// followers returns the status of the other voters. It is meaningful only while this replica leads.
func (t *timers) followers() (s followerStatus) {
	term, voters := t.LeadsIn(), t.Voters()
	stalls := make([]time.Duration, 0, 8)
	for _, name := range voters {
		if name == t.inst.node {
			stalls = append(stalls, 0)
		} else if t.responds(name, term) {
			stalls = append(stalls, t.net.Stalled(name, term))
		}
	}
	half := len(voters) / 2
	if s.responding, s.dispensable = len(stalls) > half, len(stalls)-1 > half; s.responding {
		slices.Sort(stalls)
		s.stalled = stalls[half]
	}
	return s
}

// responds reports whether a member has responded within the lease and one heartbeat interval.
func (t *timers) responds(member string, term uint64) bool {
	return t.net.Answered(member, term, t.timing.Lease+t.beatEvery())
}

// LostMajority reports whether this replica leads and must step down: either no majority responds, or its entries
// do not get through and the other voters can elect a leader without it. It records the latter for Abstains.
func (t *timers) LostMajority() bool {
	if !t.inst.leads() {
		return false
	}
	s := t.followers()
	yields := s.stalled > 0 && s.dispensable
	if yields {
		t.yieldedAt.Store(new(time.Now()))
		t.mux.stalled.Store(true)
	}
	return yields || !s.responding
}

// Receiving counts the arriving entries of the leader as a heartbeat. On a congested link, the connection of the
// heartbeats may pause for seconds while others advance.
func (t *timers) Receiving(from string) {
	if ra := t.inst.raft.Load(); ra != nil && leaderOf(ra) == from {
		t.beatAt.Store(new(time.Now()))
	}
}

// Abstains reports whether this replica must not campaign yet. After it has voted for another, slow voters may still
// be storing their votes. After it has stepped down because its entries did not get through, it has the longest log
// and would win again.
func (t *timers) Abstains() bool {
	within := func(at *time.Time, d time.Duration) bool { return at != nil && time.Since(*at) < d }
	return within(t.inst.votedAt.Load(), 2*t.slowness()) || within(t.yieldedAt.Load(), abstention*t.timing.Election+2*t.electionTimeout())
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
		return maxBackoff
	}
	return min(t.timing.Election<<failed-t.timing.Election+6*t.slowness(), maxBackoff)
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

// Stalls says how long the work of a member has made no progress: see cp.Stalls.
type Stalls struct {
	Commit    time.Duration
	Followers map[string]time.Duration
	Disk      time.Duration
}

// Stalls returns the member's current stalls. It is cheap and never blocks.
func (g *Group) Stalls() Stalls {
	s, term := Stalls{Disk: g.dog.idle()}, g.timers.LeadsIn()
	if term == 0 {
		return s
	}
	s.Commit, s.Followers = g.timers.followers().stalled, make(map[string]time.Duration)
	for _, name := range g.timers.others() {
		if stalled := g.timers.net.Stalled(name, term); stalled > 0 && g.timers.responds(name, term) {
			s.Followers[name] = stalled
		}
	}
	return s
}

// MaxSilence is how long work may go without Progress before it counts as stalled: two attempts.
const MaxSilence = 2 * raftnet.RequestTimeout

// Progress is noted whenever entries or snapshots of the group are transferred, stored or applied.
func (g *Group) Progress() *stall.Progress { return &g.inst.progress }
