package raftnet

import (
	"errors"
	"io"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Stream is the data of a snapshot whose size is not known. Each call of WriteTo writes all of it.
type Stream interface {
	io.ReadCloser
	io.WriterTo
}

// errPostponed is the error for a snapshot that was not sent, because it had to wait.
var errPostponed = errors.New("cp: the snapshot was postponed")

// countingRest is how many times as long as it took to count a stream the transport rests if the
// transfer then fails.
const countingRest = 3

// InstallSnapshot sends a snapshot to a member. An open snapshot keeps space on the disk from being
// freed, so InstallSnapshot closes data before it waits for anything but the transfer. After a failure
// it returns when the member answers again. Raft then opens the newest snapshot.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	rest, err := t.loops.wait(id), errPostponed
	if rest == 0 {
		t.catchUps.begin(id, args)
		var counting time.Duration
		counting, err = t.sendSnapshot(id, target, args, resp, data)
		t.noteAttempt(string(id), args.Term, err)
		t.catchUps.sent(id, err == nil && resp.Success)
		rest = countingRest * counting
	}
	if err != nil {
		release(data)
		t.awaitAnswer(id, target, args, rest)
	}
	return err
}

// sendSnapshot makes one attempt to send a snapshot. The request must name the size, so a Stream is
// counted first, but only once there is a connection. sendSnapshot returns how long that took.
func (t *Transport) sendSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (counting time.Duration, err error) {
	c, err := t.dial(target)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if stream, ok := data.(Stream); ok {
		began := time.Now()
		args.Size, err = stream.WriteTo(io.Discard)
		counting = time.Since(began)
		if err != nil {
			return counting, err
		}
	}
	progress := func(report, time.Duration) bool {
		t.noteProgress(id, args.Term)
		t.followers.get(string(id)).confirmed(args.Term, time.Now(), false) // its Raft takes no heartbeat meanwhile
		return true
	}
	err = t.exchange(c, request{kind: installSnapshot, args: args, resp: resp, snapshot: data, size: args.Size, progress: progress})
	if err == nil && resp.Success {
		t.loops.installed(id)
	}
	return counting, err
}

// release closes the data of a snapshot. Raft closes it once more.
func release(data io.Reader) {
	if c, ok := data.(io.Closer); ok {
		_ = c.Close() // it was only read
	}
}

// awaitAnswer rests, and then sends heartbeats to the receiver of a snapshot until it answers or the
// snapshot is no longer needed.
func (t *Transport) awaitAnswer(id raft.ServerID, target raft.ServerAddress, sent *raft.InstallSnapshotRequest, rest time.Duration) {
	beat := &raft.AppendEntriesRequest{RPCHeader: sent.RPCHeader, Term: sent.Term}
	for wait := firstRetry; sleep.For(t.ctx, max(rest, wait)) == nil; rest, wait = 0, min(2*wait, lastRetry) {
		if t.cfg.Member.Stale(sent.Term, string(id)) || t.sendHeartbeat(id, target, beat, new(raft.AppendEntriesResponse)) == nil {
			return
		}
	}
}

// catchUps records the members that receive a snapshot, or the entries that follow it. If the log
// lost these entries meanwhile, the member would need the next snapshot.
type catchUps struct {
	mu      sync.Mutex
	members map[raft.ServerID]*catchUp
}

type catchUp struct {
	term    uint64    // of the leader
	index   uint64    // the member's last entry, whose term the next append names
	sending bool      // the snapshot is on its way
	heard   time.Time // when the member last took something
}

func (c *catchUps) begin(id raft.ServerID, args *raft.InstallSnapshotRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.members == nil {
		c.members = make(map[raft.ServerID]*catchUp)
	}
	c.members[id] = &catchUp{term: args.Term, index: args.LastLogIndex, sending: true}
}

func (c *catchUps) sent(id raft.ServerID, installed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.members[id]; m != nil && installed {
		m.sending, m.heard = false, time.Now()
	} else {
		delete(c.members, id)
	}
}

// advanced records that a member is still receiving something.
func (c *catchUps) advanced(id raft.ServerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.members[id]; m != nil {
		m.heard = time.Now()
	}
}

// appended records that a member has taken an append. It has caught up if it now has all entries that
// were committed when the append was made.
func (c *catchUps) appended(id raft.ServerID, args *raft.AppendEntriesRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.members[id]; m != nil {
		m.index, m.heard = positionAfter(args).Index, time.Now()
		if m.index >= args.LeaderCommitIndex {
			delete(c.members, id)
		}
	}
}

// installTime is how long a member may take no entry after it was sent a snapshot.
const installTime = 30 * time.Second

// Needed returns the first entry that a member needs to catch up after a snapshot, or the greatest
// index if there is none. It gives up on members that need an entry before floor, and on those that
// have taken nothing for installTime.
func (t *Transport) Needed(floor uint64) uint64 {
	c, needed := &t.catchUps, uint64(math.MaxUint64)
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, m := range c.members {
		if m.index < floor || (!m.sending && time.Since(m.heard) > installTime) || t.cfg.Member.Stale(m.term, string(id)) {
			delete(c.members, id)
		} else {
			needed = min(needed, m.index)
		}
	}
	return needed
}

const (
	// loopLimit is how many snapshots in a row may be installed at a member that takes no log entry
	// after any of them.
	loopLimit = 8
	// From that number on, there is a pause before each further snapshot, twice as long as the one
	// before.
	firstLoopWait = time.Second
	lastLoopWait  = time.Minute
)

// snapshotLoops detects members that are sent one snapshot after the other and take no log entry.
// Either entries are removed from the log faster than a snapshot can be sent, or the member runs a
// release that refuses entries after a snapshot (hashicorp/raft#697). Raft would
// continue at full speed, so such a loop is reported and slowed down.
type snapshotLoops struct {
	group  store.GroupID
	report func(group store.GroupID, member string, count int)

	mu      sync.Mutex
	members map[raft.ServerID]*snapshotRun
}

// snapshotRun describes the snapshots that were sent to a member since it last took a log entry.
type snapshotRun struct {
	count int           // of those that were installed
	last  time.Time     // when the last one was installed
	wait  time.Duration // between that one and the next
}

// runOf returns the run of a member, which it begins if necessary. The caller holds mu.
func (l *snapshotLoops) runOf(id raft.ServerID) *snapshotRun {
	if l.members[id] == nil {
		l.members[id] = new(snapshotRun)
	}
	return l.members[id]
}

func (l *snapshotLoops) installed(id raft.ServerID) {
	l.mu.Lock()
	run := l.runOf(id)
	run.count++
	run.last = time.Now()
	count := run.count
	if count >= loopLimit {
		run.wait = min(max(2*run.wait, firstLoopWait), lastLoopWait)
	}
	l.mu.Unlock()
	if count >= loopLimit && l.report != nil {
		l.report(l.group, string(id), count)
	}
}

// appended records that a member has taken an append, which ends its run.
func (l *snapshotLoops) appended(id raft.ServerID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.members, id)
}

// wait returns the time until a member may be sent the next snapshot.
func (l *snapshotLoops) wait(id raft.ServerID) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	run := l.runOf(id)
	return max(time.Until(run.last.Add(run.wait)), 0)
}
