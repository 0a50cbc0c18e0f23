package cp

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/store"
)

// transport is how Raft reaches the other members of its group.
//
// Heartbeats are processed in turn with all other messages. Raft's fast path for them would process
// them on the connection's own goroutine, where they race with appends and can make logs diverge
// (hashicorp/raft#695). The read index also needs terms that never decrease.
//
// If a member cannot be reached, an append is repeated here, at least twice a second, and Raft gets
// no error. After each error Raft would wait longer, up to ten seconds, and a member that is back
// would have to wait as long. A snapshot is repeated in the same way as long as no part of it was
// sent.
//
// Members that are sent useless snapshots are detected, and their snapshots slowed down: see
// snapshotLoops.
type transport struct {
	*network
	r     *Replica
	layer *layer
	loops *snapshotLoops

	changing chan struct{} // held while a request that may change the log is processed; a mutex would block virtual time
}

var _ raft.WithPreVote = transport{}

// SetHeartbeatHandler does nothing, so that heartbeats are processed like all other messages.
func (transport) SetHeartbeatHandler(func(raft.RPC)) {}

const (
	firstRetry = 5 * time.Millisecond // a connection that was idle may have been closed
	lastRetry  = 500 * time.Millisecond
)

func (r *Replica) newTransport(layer *layer) transport {
	t := transport{
		r: r, layer: layer, network: &network{node: r.cfg.Node, connect: layer.dial},
		changing: make(chan struct{}, 1),
		loops:    &snapshotLoops{group: r.cfg.Group, report: r.cfg.Events.SnapshotLoop, members: make(map[raft.ServerID]*snapshotRun)},
	}
	go t.listen()
	return t
}

// listen serves incoming connections until the layer is closed.
func (t transport) listen() {
	for {
		conn, err := t.layer.accept()
		if err != nil {
			return
		}
		go serve(conn, t.receive)
	}
}

// Consumer returns the channel of requests that Raft has to process: those of the network, and shared
// heartbeats.
func (t transport) Consumer() <-chan raft.RPC { return t.r.rpcs }

// process answers a request of another member. It returns false if the replica ends.
func (t transport) process(rpc raft.RPC) (raft.RPCResponse, bool) {
	if err := t.awaitDisk(rpc); err != nil {
		return raft.RPCResponse{Error: err}, true
	}
	return t.dispatch(rpc)
}

// deliver passes a request to Raft and returns the response. It returns false if the replica ends.
func (t transport) deliver(rpc raft.RPC) (raft.RPCResponse, bool) {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses
	t.r.noteMessage(rpc)
	select {
	case t.r.rpcs <- rpc:
	case <-t.layer.ctx.Done():
		return raft.RPCResponse{}, false
	}
	select {
	case resp := <-responses:
		return resp, true
	case <-t.layer.ctx.Done():
		return raft.RPCResponse{}, false
	}
}

// noteMessage records when Raft received a message of its leader, unless an earlier one is still
// being processed.
func (r *Replica) noteMessage(rpc raft.RPC) {
	switch rpc.Command.(type) {
	case *raft.AppendEntriesRequest, *raft.InstallSnapshotRequest:
	default:
		return
	}
	ra := r.raft.Load()
	if at := r.busySince.Load(); ra != nil && (at == nil || !ra.LastContact().Before(*at)) {
		now := time.Now()
		r.busySince.Store(&now)
	}
}

// errBehind is the answer to an append that was held back for too long. The leader then sends it
// again.
var errBehind = errors.New("cp: the disk is behind")

// maxHoldBack is how long an append may wait while the engine accepts no writes. It is below
// transportTimeout, for which the leader waits, so the leader has only one such append in flight.
const maxHoldBack = transportTimeout / 2

// awaitDisk holds an append with entries back while the disk cannot keep up. It would block Raft's main
// goroutine and with it the heartbeats behind the append, and a leader whose followers have slow disks
// would lose its leadership. A disk that does not answer at all still blocks them.
func (t transport) awaitDisk(rpc raft.RPC) error {
	args, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || len(args.Entries) == 0 {
		return nil
	}
	room := t.r.cfg.Engine.Stopped()
	if room == nil {
		return nil
	}
	limit := time.NewTimer(maxHoldBack)
	defer limit.Stop()
	select {
	case <-room:
		return nil
	case <-limit.C:
		return errBehind
	case <-t.layer.ctx.Done():
		return raft.ErrTransportShutdown
	}
}

// AppendEntries sends args to a follower, and repeats this until it is answered or no longer
// needed. If the answer is known already, it sends nothing.
func (t transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	f := t.layer.followers.get(string(id))
	if isHeartbeat(args) {
		return t.heartbeat(f, id, target, args, resp)
	}
	args.Entries = limitBytes(args.Entries)
	args.LeaderCommitIndex = t.r.log.persisted(args.LeaderCommitIndex)
	for wait := firstRetry; ; wait = min(2*wait, lastRetry) {
		process, changed := f.beginAppend(args)
		if changed != nil {
			t.awaitEntries(args.PrevLogEntry, changed)
			*resp = raft.AppendEntriesResponse{Term: args.Term, LastLog: args.PrevLogEntry, Success: true}
			return nil
		}
		err := t.sendAppend(id, target, args, resp)
		if err == nil && resp.Success {
			t.loops.appended(id)
			f.acknowledged(args, process)
		}
		if err == nil || t.r.stale(args.Term, id) || !t.pause(wait) {
			return err
		}
	}
}

// maxIdle is the longest time for which awaitEntries keeps Raft from checking again whether there
// is something to send.
const maxIdle = 10 * time.Second

// awaitEntries returns when the log has entries after last, when changed is closed, or after
// maxIdle.
func (t transport) awaitEntries(last uint64, changed <-chan struct{}) {
	over := time.NewTimer(maxIdle)
	defer over.Stop()
	for {
		grown := t.r.growth.next()
		if t.r.growth.last.Load() > last {
			return
		}
		select {
		case <-grown:
		case <-changed:
			return
		case <-over.C:
			return
		case <-t.layer.ctx.Done():
			return
		}
	}
}

// InstallSnapshot sends a snapshot to a member as soon as the member can be reached. If the
// transfer is interrupted, Raft repeats it after a pause of at most ten seconds.
func (t transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if wait := t.loops.wait(id); wait > 0 && !t.pause(wait) {
		return raft.ErrTransportShutdown
	}
	content := &readTracker{Reader: data}
	for wait := firstRetry; ; wait = min(2*wait, lastRetry) {
		err := t.network.InstallSnapshot(id, target, args, resp, content)
		if err == nil && resp.Success {
			t.loops.installed(id)
		}
		if err == nil || content.started || t.r.stale(args.Term, id) || !t.pause(wait) {
			return err
		}
	}
}

// pause waits for d. It returns false if the transport ends meanwhile.
func (t transport) pause(d time.Duration) bool {
	over := time.NewTimer(d)
	defer over.Stop()
	select {
	case <-over.C:
		return true
	case <-t.layer.ctx.Done():
		return false
	}
}

// readTracker records whether anything was read.
type readTracker struct {
	io.Reader
	started bool
}

func (b *readTracker) Read(p []byte) (int, error) {
	b.started = true
	return b.Reader.Read(p)
}

// limitBytes returns the first of the entries, as many as fit into a request of limited size, but
// at least one. Raft limits the number of entries and not their size. It sends the others
// afterwards.
func limitBytes(entries []*raft.Log) []*raft.Log {
	size := 0
	for i, e := range entries {
		if size += len(e.Data); size > batchBytes && i > 0 {
			return entries[:i]
		}
	}
	return entries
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
// release that refuses entries after a snapshot (hashicorp/raft#697, see dropTail). Raft would
// continue at full speed, so such a loop is reported and slowed down.
type snapshotLoops struct {
	group  store.GroupID
	report func(group store.GroupID, member string, count int)

	mu      sync.Mutex
	members map[raft.ServerID]*snapshotRun
}

// snapshotRun describes the snapshots that were installed at a member since it last took a log
// entry.
type snapshotRun struct {
	count int
	wait  time.Duration // before the next snapshot
}

func (l *snapshotLoops) installed(id raft.ServerID) {
	l.mu.Lock()
	run := l.members[id]
	if run == nil {
		run = new(snapshotRun)
		l.members[id] = run
	}
	run.count++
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

func (l *snapshotLoops) wait(id raft.ServerID) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if run := l.members[id]; run != nil {
		return run.wait
	}
	return 0
}
