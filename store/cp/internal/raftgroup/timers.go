package raftgroup

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// Raft's time-outs are long while shared heartbeats arrive: leaders and followers then know of
// each other from the connection between their nodes. When a follower's leader falls silent,
// its time-outs become short, and Raft starts an election at once. A replica that receives no
// shared heartbeats always has short ones.

// stuckAfter is the number of heartbeat time-outs after which a follower that still processes
// the same message no longer counts as following.
const stuckAfter = 4

// timers decides whether a leader and its followers still reach each other, and sets Raft's time-outs
// accordingly. It is the member as the transport sees it.
type timers struct {
	timing Timing
	inst   *instance
	log    *storage
	mux    *Mux
	logger hclog.Logger
	// These are set before inst.raft, and are used only once that is set.
	net   *raftnet.Transport
	inbox *inbox

	beatAt     atomic.Pointer[time.Time] // when the last shared heartbeat came from this replica's leader
	beatPause  atomic.Int64              // the longest recent pause before one of them, in nanoseconds
	fastTimers atomic.Int32              // callers that need short time-outs now
	verifying  atomic.Bool               // Raft is being asked whether it still leads
	// ledTerm is the last term whose leader this replica has known, or its term at the start.
	ledTerm atomic.Uint64
	// contested is noted while a leader is known, and when a term begins.
	contested stall.Progress
	// seenTerm is the term at the last check of the time-outs.
	seenTerm atomic.Uint64
	// resigned is nil if this replica has never stepped down.
	resigned atomic.Pointer[resignation]

	reloading sync.Mutex    // held while Raft's configuration is changed
	current   time.Duration // Raft's heartbeat time-out; 0 until it was changed
}

var _ raftnet.Member = (*timers)(nil)

// beatEvery is the time between two shared heartbeats.
func (t *timers) beatEvery() time.Duration { return t.timing.Heartbeat / raftnet.BeatsPerTimeout }

// roundTrip is the longest typical round trip to another member, as far as any is known.
func (t *timers) roundTrip() time.Duration {
	if t.timing.Fixed {
		return 0
	}
	var longest time.Duration
	for _, name := range t.others() {
		longest = max(longest, t.mux.net.RoundTrip(name))
	}
	return longest
}

// heartbeatTimeout is how long a member waits for the response of another one.
func (t *timers) heartbeatTimeout() time.Duration {
	return t.timing.Heartbeat + 2*t.roundTrip() + t.slowness()
}

// electionTimeout is how long a member waits for the outcome of an election that has begun.
func (t *timers) electionTimeout() time.Duration {
	return t.retryTimeout() + min(6*t.slowness(), maxExtension)
}

// retryTimeout is the least time between a lost campaign and the next one.
func (t *timers) retryTimeout() time.Duration { return t.timing.Election + 4*t.roundTrip() }

// CheckTimeouts adjusts Raft's time-outs and returns after which time to call it again.
func (t *timers) CheckTimeouts() time.Duration {
	ra := t.inst.raft.Load()
	if ra == nil || t.inst.ending() {
		return t.beatEvery()
	}
	return t.adjustTimeouts(ra)
}

func (t *timers) adjustTimeouts(ra *raft.Raft) time.Duration {
	term, led := ra.CurrentTerm(), leaderOf(ra) != ""
	if led {
		t.ledTerm.Store(term)
	}
	before := t.seenTerm.Swap(term)
	if led || term != before {
		t.contested.Note()
	}
	switch state := ra.State(); {
	case t.fastTimers.Load() > 0:
	case state == raft.Leader:
		if t.sharesWithAll() {
			t.setTimeouts(ra, raftnet.Relaxed)
		} else {
			t.setTimeouts(ra, 1) // some follower may need Raft's own heartbeats
		}
		if t.LostMajority() {
			t.stepDown(ra)
			return t.beatEvery()
		}
		return t.mux.net.UntilBeat()
	case state == raft.Follower:
		if left := t.maxSilence(ra) - t.leaderSilence(); left > 0 {
			t.setTimeouts(ra, raftnet.Relaxed)
			return left
		}
	}
	t.setTimeouts(ra, 1)
	return t.beatEvery()
}

// leaderSilence returns the time since the last shared heartbeat of this replica's leader.
func (t *timers) leaderSilence() time.Duration {
	at := t.beatAt.Load()
	if at == nil {
		return time.Hour
	}
	return t.mux.net.Silence(leaderOf(t.inst.raft.Load()), *at)
}

// maxSilence returns how long a follower waits for the next shared heartbeat. A heartbeat may be
// late because a packet was lost or a machine is busy. Each follower waits for a different time, so
// that they do not campaign against each other.
func (t *timers) maxSilence(ra *raft.Raft) time.Duration {
	trip := t.roundTrip()
	leader := leaderOf(ra)
	var rank, voters int
	for _, name := range t.log.confs.latest().voters() {
		if name == leader {
			continue
		}
		voters++
		if name < t.inst.node {
			rank++
		}
	}
	rank = (rank + int(t.inst.group.Shard)) % max(voters, 1)
	beat := t.beatEvery()
	pause := min(max(time.Duration(t.beatPause.Load()), beat), beat+t.timing.Heartbeat)
	return t.timing.Heartbeat + pause + 2*trip + time.Duration(rank)*(beat/2+trip)
}

// holdPreVotes returns a function that passes requests to process. It delays a request for a pre-vote while this
// follower is about to give up its silent leader. Raft would refuse it, and the candidate would ask again only
// after an election time-out, even if no other member can win.
func (t *timers) holdPreVotes(ctx context.Context, process processFunc) processFunc {
	return func(rpc raft.RPC) (raft.RPCResponse, bool) {
		_, isPreVote := rpc.Command.(*raft.RequestPreVoteRequest)
		if ra := t.inst.raft.Load(); isPreVote && ra != nil && t.leaderSilence() > t.timing.Heartbeat {
			left := t.maxSilence(ra) - t.leaderSilence() + t.beatEvery()
			t.inst.awaitChange(ctx, min(left, raftnet.RequestTimeout/2), func() bool { return leaderOf(ra) == "" })
		}
		return process(rpc)
	}
}

// setTimeouts sets Raft's time-outs to factor times the configured ones.
func (t *timers) setTimeouts(ra *raft.Raft, factor time.Duration) {
	t.reloading.Lock()
	defer t.reloading.Unlock()
	heartbeat := factor * t.timing.Heartbeat
	if t.current == heartbeat && factor > 1 {
		return // the election time-out matters only during a campaign
	}
	conf, election := ra.ReloadableConfig(), max(t.raftElectionTimeout(ra), heartbeat)
	if t.current == heartbeat && (election-conf.ElectionTimeout).Abs() <= conf.ElectionTimeout/5 {
		return
	}
	conf.HeartbeatTimeout, conf.ElectionTimeout = heartbeat, election
	reload := t.reload
	if ra.State() == raft.Candidate {
		reload = t.restartTimer
	}
	if err := reload(ra, conf); err != nil {
		t.logger.Warn("Raft's time-outs cannot be changed", "group", t.inst.group.String(), "heartbeat", heartbeat, "election", election, "error", err)
		return
	}
	t.current = heartbeat
}

// reload changes Raft's configuration, and leaves its lease long. LostMajority decides when a leader steps down; Raft
// could apply a short lease to the rare heartbeats from before the change. The caller holds reloading.
func (t *timers) reload(ra *raft.Raft, conf raft.ReloadableConfig) error {
	long := raftnet.Relaxed * t.timing.Lease
	setLease(ra, min(long, conf.HeartbeatTimeout)) // Raft rejects a longer one
	defer setLease(ra, long)
	return ra.ReloadConfig(conf)
}

// useFastTimers keeps Raft's time-outs short until end is called.
func (t *timers) useFastTimers(ra *raft.Raft) (end func()) {
	t.fastTimers.Add(1)
	t.adjustTimeouts(ra)
	return func() { t.fastTimers.Add(-1) }
}

// sharesWithAll reports whether all followers answer shared heartbeats.
func (t *timers) sharesWithAll() bool {
	return !slices.ContainsFunc(t.others(), func(name string) bool { return !t.net.Shares(name) })
}

// stepDown makes a leader without a majority step down at once, and not only when Raft's own lease
// ends. It lets Raft ask the followers whether this replica still leads, and the transport
// answers that it does not.
func (t *timers) stepDown(ra *raft.Raft) {
	if t.verifying.CompareAndSwap(false, true) {
		go func() {
			defer t.verifying.Store(false)
			_ = t.inst.futures.await(ra.VerifyLeader)
		}()
	}
}

// others returns the names of the other members.
func (t *timers) others() []string {
	return slices.DeleteFunc(t.log.confs.latest().names(), func(name string) bool { return name == t.inst.node })
}

// sampledPeers is how many members of a large group a follower measures, besides its leader.
const sampledPeers = 8

// Peers returns the members to which this node sends shared heartbeats. A follower does so only to measure
// round trips. All nodes are members of the catalog's group, so it takes a sample; otherwise each node would
// keep a connection to every other. On slow links it measures all, because as a new leader it could not keep
// its majority without knowing their round trips.
func (t *timers) Peers() []string {
	others, ra := t.others(), t.inst.raft.Load()
	if len(others) <= sampledPeers || ra != nil && ra.State() == raft.Leader || t.roundTrip() > t.beatEvery() {
		return others
	}
	// Each node has another sample, which changes little when members come and go.
	rank := func(name string) uint64 { return xxhash.Sum64String(t.inst.node + "/" + name) }
	slices.SortFunc(others, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	sample := others[:sampledPeers]
	if ra == nil {
		return sample
	}
	if i := slices.Index(others, leaderOf(ra)); i >= sampledPeers {
		sample = append(sample, others[i])
	}
	return sample
}

// Voters returns the names of the voters.
func (t *timers) Voters() []string { return t.log.confs.latest().voters() }

// VoterTerm returns the term of this replica, or 0 if it is not a running voter.
func (t *timers) VoterTerm() uint64 {
	ra := t.inst.raft.Load()
	if ra == nil {
		return 0
	}
	return voterTerm(ra, t.inst.node)
}

// LeadsIn returns the term in which this replica leads, or 0 if it does not lead.
func (t *timers) LeadsIn() uint64 {
	if !t.inst.leads() {
		return 0
	}
	return t.inst.raft.Load().CurrentTerm()
}

// Committed returns the commit index, as far as followers may know it.
func (t *timers) Committed() uint64 { return t.log.Persisted(t.inst.raft.Load().CommitIndex()) }

// Heartbeat processes a leader's heartbeat that reached this node together with those of other
// groups. It returns false if this replica does not follow that leader in that term, or is stuck:
// the leader then sends Raft's own heartbeats. Raft gets the heartbeat only if the commit index has
// grown, and often enough that it does not campaign. It processes the heartbeat in turn with all
// other messages, so a replica that waits for its disk does not seem to follow.
func (t *timers) Heartbeat(leader string, term uint64, match raftnet.Position, pause time.Duration) bool {
	ra := t.inst.raft.Load()
	if ra == nil || t.inst.ending() || ra.State() != raft.Follower || ra.CurrentTerm() != term || leaderOf(ra) != leader {
		return false
	}
	now := time.Now()
	t.beatAt.Store(&now)
	t.beatPause.Store(int64(pause))
	if now.Sub(ra.LastContact()) >= raftnet.Relaxed*t.timing.Heartbeat/5 || match.Commit > ra.CommitIndex() {
		// This is an append without entries, as Raft sends it to a follower that has the whole log. The
		// commit index is in the part that both logs have in common. If Raft is busy, the next
		// heartbeat comes soon.
		t.inbox.offer(&raft.AppendEntriesRequest{
			RPCHeader:    raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(leader)},
			Term:         term,
			PrevLogEntry: match.Index, PrevLogTerm: match.Term, LeaderCommitIndex: match.Commit,
		})
	}
	return !t.inbox.stuck(ra, now, stuckAfter*t.timing.Heartbeat)
}

// Stale reports whether an append to a member is no longer needed, because this replica does not
// lead in that term any more or the member was removed.
func (t *timers) Stale(term uint64, member string) bool {
	ra := t.inst.raft.Load()
	if ra == nil {
		return false
	}
	members := configuration{servers: ra.GetConfiguration().Configuration().Servers}
	_, known := members.member(raft.ServerID(member))
	return !known || ra.State() != raft.Leader || ra.CurrentTerm() != term
}
