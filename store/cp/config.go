package cp

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// Config opens a replica of one cp group.
type Config struct {
	Node  string        // this node's name, its id in Raft
	Group store.GroupID // which group
	// Bootstrap lists the group's first members. All of them must open the group with the same
	// list. It is ignored once the replica has a log. It is empty on a node that joins the group
	// later, which learns the members from the leader.
	Bootstrap []string
	// FirstRevision is the revision of the empty group. All members must have the same. It is ignored once
	// the replica has a state.
	FirstRevision uint64

	Engine     *engine.Engine // state, snapshots and, unless OpenLog says otherwise, the log
	Mux        *Mux           // Raft's connections
	Peers      Peers          // calls to the group's other replicas
	OpenLog    LogFactory     // opens Raft's log; nil is EngineLog
	Timing     Timing
	Compaction Compaction
	Recent     *recent.Budget // limits the index of keys; optional
	Events     Events
	Clock      func() time.Time // the wall clock, to which revisions skip; nil is time.Now
	Tap        tap.Port         // takes reports about messages and values; optional
	// Version limits the log entries that the replica proposes. nil is the newest.
	Version *clusterversion.Local
	// DiskLatency measures the disk at start. If it is nil, the replica writes a few small files to
	// do so, or measures nothing if the engine's file system is not the real one.
	DiskLatency func() time.Duration
	// Pace, if not nil, is called with the size of the entries and of the parts of snapshots that the replica
	// receives. It may wait for a fraction of a second, to limit their rate.
	Pace func(ctx context.Context, bytes int)

	anyTrailing bool // for tests of the failure that validate prevents
}

// Mux provides the connections of every group of a node, over the node's one link.Endpoint, and sends
// and receives the heartbeats that these groups share. They can communicate only while its method
//
//	Run(ctx context.Context) error
//
// runs, which returns when ctx ends.
type Mux = raftgroup.Mux

// NewMux returns the mux of a node.
func NewMux(ep *link.Endpoint) *Mux { return raftgroup.NewMux(ep) }

// Peers carries a call to another replica of the same group. It returns an error
// unless the very node that was asked answered, as a member of the same cluster.
type Peers interface {
	Call(ctx context.Context, to string, payload []byte) ([]byte, error)
}

// Compaction configures how much of the log, of the history and of the write sessions is kept.
type Compaction struct {
	// Threshold is the number of new log entries after which Raft takes a snapshot. Default 8192.
	Threshold uint64
	// Trailing is the number of entries that Raft keeps in the log after a snapshot, for followers
	// that lag. It must exceed Threshold by the number of entries that can be in flight, and some
	// slack. Otherwise a follower with a divergent tail is sent snapshots forever
	// (hashicorp/raft#697). Default Threshold + 2048.
	Trailing uint64
	// Bytes is how much the log keeps, unless that is more than Trailing entries. It is at least an
	// eighth of the group's size on disk. The log is cut whenever it has grown by a quarter of this.
	// Default 64 MiB.
	Bytes uint64
	// Interval is how often Raft compares the log with Threshold. The actual time is random,
	// between Interval and twice as long. Default 2 min.
	Interval time.Duration
	// History is the size in bytes that the history of changes, which serves watches, may reach.
	// Then the leader deletes the oldest quarter. Nodes may have different values. Default 64 MiB.
	History uint64
	// Sessions is the number of write sessions at which the leader closes the longest idle ones to make room.
	// Nodes may have different values. The default and the maximum is 65,536.
	Sessions uint64
}

// Timing configures Raft's time-outs, for nodes that are close to each other. The defaults of
// Election, Lease and Commit depend on Heartbeat. If the nodes measure long round trips, Heartbeat,
// Election and Lease are extended, unless Fixed is set.
type Timing struct {
	// Heartbeat is how long a follower waits for a message of its leader before it campaigns.
	// Default 300 ms. Election is how long a campaign lasts. Default: as Heartbeat.
	Heartbeat, Election time.Duration
	// Lease is how long a leader remains leader without answers from a majority. It must be below
	// Heartbeat. It is not a read lease: no read relies on it. Default: two thirds of Heartbeat.
	Lease time.Duration
	// Commit is how often an idle leader sends its commit index to the followers. Default: a sixth
	// of Heartbeat.
	Commit time.Duration
	// Proof is how often a replica proves that its state is fresh if no strong read does so. An
	// eventual read can then report how old its data may be. Default 1 s.
	Proof time.Duration
	// Fixed keeps Heartbeat, Election and Lease at their configured values, even if round trips are
	// long. Slow requests and failed campaigns still extend them.
	Fixed bool
}

// Check returns an error if Heartbeat is outside the range in which a group works. 0 stands for the
// default.
func (t Timing) Check() error {
	const least, most = 50 * time.Millisecond, time.Minute
	if t.Heartbeat != 0 && (t.Heartbeat < least || t.Heartbeat > most) {
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("an election time-out of %v, it must be between %v and %v", t.Heartbeat, least, most),
			Try: "300ms, or none, which adapts to the links",
		}
	}
	return nil
}

// Classroom is the timing for nodes that share a process and have no disk to wait for. They elect a
// leader within a quarter of a second.
var Classroom = Timing{
	Heartbeat: 150 * time.Millisecond,
	Election:  150 * time.Millisecond,
	Lease:     75 * time.Millisecond,
	Commit:    15 * time.Millisecond,
}

// Events are functions that a replica calls when something has happened. Each may be nil. They must
// not block.
type Events struct {
	Leader   func(group store.GroupID, leader string, term uint64)
	Snapshot func(group store.GroupID, index uint64)
	// Transfer is called when the replica takes part in a planned transfer of leadership: as the leader, the successor
	// or a voter. Leader may then report for a moment that there is no leader.
	Transfer func(group store.GroupID)
	// Committed is called when the leader has applied an entry that it has proposed, before any caller is answered.
	Committed func(group store.GroupID)
	// SlowDisk is called at start if the slowest of a few small synced writes took at least a tenth
	// of the heartbeat time-out. Followers answer heartbeats between their writes, so if such a
	// disk becomes a little busier, it causes elections although nothing has failed.
	SlowDisk func(group store.GroupID, measured, heartbeat time.Duration)
	// SnapshotLoop is called when count snapshots in a row were installed at a member that took no
	// log entry after any of them.
	SnapshotLoop func(group store.GroupID, member string, count int)
	Logger       hclog.Logger // Raft's own log; nil drops it
}

func (c Config) withDefaults() Config {
	c.Bootstrap = slices.Clone(c.Bootstrap) // the replica reads it after Open has returned
	t, k := &c.Timing, &c.Compaction
	t.Heartbeat = cmp.Or(t.Heartbeat, 300*time.Millisecond)
	t.Election = cmp.Or(t.Election, t.Heartbeat)
	t.Lease = cmp.Or(t.Lease, t.Heartbeat*2/3)
	t.Commit = cmp.Or(t.Commit, t.Heartbeat/6)
	t.Proof = cmp.Or(t.Proof, time.Second)
	k.Threshold = cmp.Or(k.Threshold, 8192)
	k.Bytes = cmp.Or(k.Bytes, 64<<20)
	k.History = cmp.Or(k.History, 64<<20)
	k.Sessions = min(cmp.Or(k.Sessions, kvstate.MaxSessions), kvstate.MaxSessions)
	k.Trailing = cmp.Or(k.Trailing, k.Threshold+2048)
	k.Interval = cmp.Or(k.Interval, 2*time.Minute)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.OpenLog == nil {
		c.OpenLog = EngineLog
	}
	if c.Events.Committed == nil {
		c.Events.Committed = func(store.GroupID) {}
	}
	if c.Events.Logger == nil {
		c.Events.Logger = hclog.NewNullLogger()
	}
	return c
}

func (c Config) validate() error {
	switch {
	case c.Node == "" || c.Engine == nil:
		return &store.Error{Code: store.Invalid, Msg: "cp needs a node name and an engine"}
	case c.Compaction.Trailing < c.Compaction.Threshold+raftgroup.TrailingSlack && !c.anyTrailing:
		return &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("%d log entries behind a snapshot every %d are too few", c.Compaction.Trailing, c.Compaction.Threshold),
			Try:  fmt.Sprintf("at least %d", c.Compaction.Threshold+raftgroup.TrailingSlack),
		}
	case c.Timing.Lease >= c.Timing.Heartbeat:
		return &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("the leader lease %v is not below the heartbeat timeout %v", c.Timing.Lease, c.Timing.Heartbeat),
			Try:  "a lease of two thirds of the heartbeat timeout",
		}
	}
	return nil
}

// Log is where Raft keeps its entries, its term and its vote: a LogStore and StableStore of
// hashicorp/raft. Everything in it is on disk before a call returns.
type Log = raftlog.Log

// LogFactory opens the log of one group; the closer is called after Raft stopped.
type LogFactory func(e *engine.Engine, group store.GroupID) (Log, io.Closer, error)

// EngineLog opens the Raft log of a group in the node's engine, where all groups share fsyncs.
func EngineLog(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	return raftlog.OpenShared(e, group, logcodec.BatchValues)
}

// BoltLog opens the Raft log of a group in a bbolt file of its own. The file is always on the real
// disk, even if the engine uses another file system. In a browser BoltLog returns Unsupported.
func BoltLog(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	return raftlog.OpenBolt(e, group)
}

// SyncFirst is EngineLog, but a leader sends entries only when they are on its own disk, as with a
// bolt log.
func SyncFirst(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	log, closer, err := EngineLog(e, group)
	return struct{ Log }{log}, closer, err
}

// Holds reports whether a node keeps, or has kept, a member of the cp group.
func Holds(e *engine.Engine, group store.GroupID) (bool, error) {
	open, err := raftlog.Existing(e, group)
	return open != nil, err
}

// HasFiles reports whether a member of any group has left files in a data directory, beside the engine's database.
func HasFiles(disk vfs.FS, dir string) bool { return raftlog.HasFiles(disk, dir) }

// Remove durably deletes the snapshots and the bbolt log of a group whose replica has stopped. It does not
// delete the replica's rows in the engine: see engine.Engine.Drop.
func Remove(e *engine.Engine, group store.GroupID) error { return raftlog.Remove(e, group) }
