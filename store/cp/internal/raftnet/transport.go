package raftnet

import (
	"context"
	"errors"
	"hash/fnv"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

const (
	// RequestTimeout limits the time for which a request makes no progress.
	RequestTimeout = 2 * time.Second
	// DefaultTimeout is the default of the heartbeat and election timeouts.
	DefaultTimeout = 300 * time.Millisecond
	// BeatsPerTimeout is how many shared heartbeats there are in a heartbeat time-out.
	BeatsPerTimeout = 3
	// Relaxed is the factor by which a member may extend Raft's time-outs while shared heartbeats
	// arrive.
	Relaxed = 100

	maxAppendBytes = 1 << 20 // of the entries in one request, unless it has only one
)

// Config opens the transport of one member of a group.
type Config struct {
	Node    string
	Group   store.GroupID
	Beat    time.Duration // the longest time that the group allows between two shared heartbeats
	Lease   time.Duration // how long a leader stays without responses; optional
	Lineage Lineage
	Member  Member
	Log     Log
	Tap     tap.Port
	Rounds  *groupcommit.Rounds // of the node; optional
	// Progress, if not nil, is noted while slow requests of the group advance.
	Progress *stall.Progress
	// Process answers a request of another member. It returns false if the member is ending.
	Process func(raft.RPC) (raft.RPCResponse, bool)
	// Requests is the channel from which Raft takes what Process has let through.
	Requests <-chan raft.RPC
	// SnapshotLoop, if not nil, is told of a member that has taken count snapshots and no entry.
	SnapshotLoop func(group store.GroupID, member string, count int)
}

// Lineage separates the members of a group that do not share one history. Every connection and
// every shared heartbeat names the lineage of its sender.
type Lineage interface {
	// Own returns the lineage of this member.
	Own() uint64
	// Admits reports whether this member accepts messages from a member of that lineage.
	Admits(other uint64) bool
}

// Member is what a transport needs to know of the Raft that uses it.
type Member interface {
	// Peers returns the names of the group's other members.
	Peers() []string
	// Voters returns the names of the group's voters.
	Voters() []string
	// VoterTerm returns the member's term, or 0 if its answer may not confirm a leader.
	VoterTerm() uint64
	// LeadsIn returns the term in which the member leads, or 0 if it does not lead.
	LeadsIn() (term uint64)
	// Committed returns the leader's commit index, as far as followers may know it.
	Committed() uint64
	// Stale reports whether a request to a peer is no longer needed, because the member does not
	// lead in that term any more or the peer was removed.
	Stale(term uint64, peer string) bool
	// LostMajority reports whether the member leads and must step down, because a majority no longer responds or
	// takes its entries.
	LostMajority() bool
	// Abstains reports whether the member leaves the next election to the others.
	Abstains() bool
	// AwaitsOutcome reports whether the member has known no leader of its current term.
	AwaitsOutcome() bool
	// Campaigns reports whether the member is a candidate at the given term.
	Campaigns(term uint64) bool
	// Heartbeat processes a shared heartbeat. pause is the longest recent pause between two of them.
	// It returns false if the member does not follow that leader in that term.
	Heartbeat(leader string, term uint64, match Position, pause time.Duration) bool
	// Receiving is called while a request of another member is arriving slowly.
	Receiving(from string)
	// CheckTimeouts adjusts Raft's time-outs, so that the member campaigns if its leader has been
	// silent for too long, or its campaign is lost. It returns after which time to call it again.
	CheckTimeouts() time.Duration
}

// Log is what a leader's transport needs to know of its log.
type Log interface {
	// Load returns the first of the entries of an append: as many as have limit bytes, but at least one.
	// Raft may have got them without their data, which Load reads. It returns raft.ErrLogNotFound if
	// one has left the log since.
	Load(entries []*raft.Log, limit uint64) ([]*raft.Log, error)
	// Persisted returns that part of a commit index which is on this member's disk.
	Persisted(commit uint64) uint64
	// Grown returns a channel that is closed when entries are stored, and the index of the newest
	// entry that was stored since the member began. It returns a greater index while no empty append
	// may be held back.
	Grown() (next <-chan struct{}, last uint64)
}

// Transport is how Raft reaches the other members of its group.
//
// Heartbeats are processed in turn with all other messages. Raft's fast path for them would process
// them on the connection's own goroutine, where they race with appends and can make logs diverge
// (hashicorp/raft#695). The read index also needs terms that never decrease.
//
// If a member cannot be reached, an append is repeated here, at least twice a second, and Raft gets
// no error. After each error Raft would wait longer, up to ten seconds, and a member that is back
// would have to wait as long. For snapshots see InstallSnapshot.
type Transport struct {
	*network
	cfg       Config
	mux       *Mux
	loops     snapshotLoops
	catchUps  catchUps
	rivals    rivals
	ballot    ballot
	followers followers          // as this node knows them when it leads
	cancel    context.CancelFunc // ends ctx

	busy atomic.Bool // something was written since busy was last reset
	// Only Mux.watchLeaders accesses these.
	checkAt time.Time // when to call Member.CheckTimeouts again
	usedAt  time.Time // last use of the connections

	mu     sync.Mutex
	closed bool
	conns  map[*trackedConn]struct{}
}

var _ raft.WithPreVote = (*Transport)(nil)

// SetHeartbeatHandler does nothing, so that heartbeats are processed like all other messages.
func (*Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// Consumer returns the channel of requests that Raft has to process.
func (t *Transport) Consumer() <-chan raft.RPC { return t.cfg.Requests }

const (
	firstRetry = 5 * time.Millisecond // a connection that was idle may have been closed
	lastRetry  = 500 * time.Millisecond
)

// IsHeartbeat reports whether an append says nothing about the log.
func IsHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}

// AppendEntries sends args to a follower, and repeats this until it is answered or no longer
// needed. If the answer is known already, it sends nothing.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	f := t.followers.get(string(id))
	if IsHeartbeat(args) {
		return t.heartbeat(f, id, target, args, resp)
	}
	if err := t.load(f, args); err != nil {
		return err
	}
	args.LeaderCommitIndex = t.cfg.Log.Persisted(args.LeaderCommitIndex)
	if sizeOf(args) > bulkAppend { // TCP's first burst may overflow a narrow link, which delays the first report
		defer time.AfterFunc(stall.Slow, t.cfg.Progress.Note).Stop()
	}
	for wait := firstRetry; ; wait = min(2*wait, lastRetry) {
		resets, changed := f.beginAppend(args)
		if changed != nil {
			t.awaitEntries(t.ctx, args.PrevLogEntry, changed)
			*resp = raft.AppendEntriesResponse{Term: args.Term, LastLog: args.PrevLogEntry, Success: true}
			return nil
		}
		err := t.sendAppend(id, target, args, resp)
		t.noteAttempt(string(id), args.Term, err)
		if err == nil && resp.Success {
			t.noteAccepted(f, id, args, resets)
			t.pauseIfSpare(string(id), f, args)
		}
		if err == nil || t.cfg.Member.Stale(args.Term, string(id)) || sleep.For(t.ctx, wait) != nil {
			return err
		}
	}
}

// noteAccepted records that a follower has accepted an append. resets is the result of beginAppend.
func (t *Transport) noteAccepted(f *follower, id raft.ServerID, args *raft.AppendEntriesRequest, resets uint64) {
	t.loops.appended(id)
	t.catchUps.appended(id, args)
	f.acknowledged(args, resets)
	if len(args.Entries) > 0 {
		t.cfg.Progress.Note()
	}
}

// maxIdle is the longest time for which awaitEntries keeps Raft from checking again whether there
// is something to send.
const maxIdle = 10 * time.Second

// awaitEntries returns when the log has entries after last, when changed is closed, when ctx ends,
// or after maxIdle.
func (t *Transport) awaitEntries(ctx context.Context, last uint64, changed <-chan struct{}) {
	over := time.NewTimer(maxIdle)
	defer over.Stop()
	for {
		grown, stored := t.cfg.Log.Grown()
		if stored > last {
			return
		}
		select {
		case <-grown:
		case <-changed:
			return
		case <-over.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// load cuts an append to the follower's batch size, and reads the data of the entries that remain. Raft sends the
// others afterwards.
func (t *Transport) load(f *follower, args *raft.AppendEntriesRequest) (err error) {
	if len(args.Entries) > 0 {
		args.Entries, err = t.cfg.Log.Load(args.Entries, uint64(f.batch.Size(maxAppendBytes)))
	}
	return err
}

// EntryID identifies an entry by its data, because its index is not known when it is proposed.
func EntryID(data []byte) tap.WriteID {
	h := fnv.New64a()
	_, _ = h.Write(data) // never fails
	return tap.WriteID{Number: h.Sum64()}
}

// tappedEntries are the entries of an append. They are nil if nobody observes the replica.
type tappedEntries []tap.WriteID

func (t *Transport) tapped(args *raft.AppendEntriesRequest) (ids tappedEntries) {
	if t.cfg.Tap.Active() {
		for _, e := range args.Entries {
			ids = append(ids, EntryID(e.Data))
		}
	}
	return ids
}

func (ids tappedEntries) contain(id tap.WriteID) bool { return slices.Contains(ids, id) }

// sendAppend makes one attempt to send an append, and reports it and its answer.
func (t *Transport) sendAppend(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	entries := t.tapped(args)
	t.cfg.Tap.SendEntries(string(id), entries)
	err := t.mux.peer(string(target)).sendShared(t, args, resp)
	if errors.Is(err, errNotShared) {
		err = t.sendUnshared(id, target, args, resp)
	} else if broken(err) {
		t.closeIdleTo(target) // they may have died with the shared connection
	}
	if entries != nil && err == nil {
		t.cfg.Tap.ReceiveAck(string(id), entries.contain)
	}
	return err
}

// sendHeartbeat makes one attempt to send one of Raft's own heartbeats.
func (t *Transport) sendHeartbeat(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	message := toAppend(t.cfg.Group, t.cfg.Lineage.Own(), args)
	err := t.mux.exchangeShared(t.ctx, t.mux.peer(string(target)).bypass.open(), message, 0, resp)
	if errors.Is(err, errNotShared) {
		return t.network.AppendEntries(id, target, args, resp)
	}
	return err
}

// sendUnshared sends an append over a connection of the group, and adapts the size of later appends to the time
// that it took to arrive. The follower's disk does not count, because smaller appends would only need more syncs.
func (t *Transport) sendUnshared(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	var transit time.Duration
	progress := func(r report, age time.Duration) bool {
		if r == arriving {
			transit = age
			t.followers.get(string(id)).confirmed(args.Term, time.Now(), false) // heartbeats may be stuck behind it
		}
		t.noteProgress(id, args.Term)
		return !t.cfg.Member.Stale(args.Term, string(id))
	}
	size := sizeOf(args)
	err := t.call(target, request{kind: appendEntries, args: args, resp: resp, size: int64(size), progress: progress})
	if batch := &t.followers.get(string(id)).batch; err == nil {
		batch.Done(size, transit)
	} else if transit > 0 {
		batch.Failed()
	}
	return err
}

// noteProgress records a progress report for an append or a snapshot.
func (t *Transport) noteProgress(id raft.ServerID, term uint64) {
	t.cfg.Progress.Note()
	t.catchUps.advanced(id)
	t.noteAttempt(string(id), term, nil)
}

// receive processes a request of another member. It reports appends, requests for votes, and their answers.
func (t *Transport) receive(rpc raft.RPC) (raft.RPCResponse, bool) {
	if args, ok := rpc.Command.(*raft.RequestPreVoteRequest); ok {
		return t.receivePreVote(rpc, args)
	}
	if t.cfg.Tap.Active() {
		switch args := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			return t.receiveTappedAppend(rpc, args)
		case *raft.RequestVoteRequest:
			return t.receiveTappedVoteRequest(rpc, args)
		}
	}
	return t.cfg.Process(rpc)
}

func (t *Transport) receiveTappedVoteRequest(rpc raft.RPC, args *raft.RequestVoteRequest) (raft.RPCResponse, bool) {
	t.cfg.Tap.ReceiveVoteRequest(string(args.ID), args.Term)
	resp, ok := t.cfg.Process(rpc)
	if answer, _ := resp.Response.(*raft.RequestVoteResponse); answer != nil {
		t.cfg.Tap.SendVote(string(args.ID), args.Term, answer.Granted)
	}
	return resp, ok
}

func (t *Transport) receiveTappedAppend(rpc raft.RPC, args *raft.AppendEntriesRequest) (raft.RPCResponse, bool) {
	leader, entries := string(args.ID), t.tapped(args)
	t.cfg.Tap.ReceiveEntries(leader, entries)
	resp, ok := t.cfg.Process(rpc)
	if answer, _ := resp.Response.(*raft.AppendEntriesResponse); answer != nil && answer.Success {
		t.cfg.Tap.SendAck(leader, entries.contain)
	} else if answer != nil {
		t.cfg.Tap.SendRefusal(leader, entries.contain)
	}
	return resp, ok
}
