package replicas

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/observe/telemetry"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
	"github.com/dialkv/dialkv/store/cp"
)

// Replica is a replica of either kind: a [CP] or an [AP].
type Replica interface {
	rpc.Replica
	rpc.PeerReplica
	keycopy.Replica
	Peek(key string) ([]store.Item, error)
	Size() uint64
	Progress() *stall.Progress
	inspect(id store.GroupID, key string) (*kvpb.InspectResponse, error)
	// The rest is for dependencies between groups: see package sessions.
	Deps() token.Deps
	Replace(ctx context.Context, old, mark token.Deps) error
	Settle(ctx context.Context, settled token.Deps) error
}

// CP adapts cp.Replica to Replica. Streams are unsupported.
type CP struct{ *cp.Replica }

// ReachesMajority reports whether the replica knows a leader. A leader without a majority steps down.
func (c CP) ReachesMajority() bool { return c.Status().Leader != "" }

// CheckDisk returns nil, because only the leader can serve a cp write.
func (CP) CheckDisk(time.Duration) error { return nil }

var _ rpc.Prompt = CP{}

// ServeStream returns Unsupported.
func (CP) ServeStream(context.Context, string, rpc.Stream) error {
	return &store.Error{Code: store.Unsupported, Op: "peer", Msg: "replicas of a cp group open no streams"}
}

// AwaitRemaining is Await, which does not wait for the writes that a restore has undone.
func (c CP) AwaitRemaining(ctx context.Context, e store.Entry) error { return c.Await(ctx, e) }

// AP adapts ap.Replica to Replica.
type AP struct{ *ap.Replica }

// ServeStream serves a stream that a peer has opened.
func (c AP) ServeStream(ctx context.Context, from string, s rpc.Stream) error {
	return c.Replica.ServeStream(ctx, from, s)
}

// Lag returns 0, because an ap replica follows no leader.
func (AP) Lag() time.Duration { return 0 }

// CheckLag returns nil, because an ap replica follows no leader.
func (AP) CheckLag(store.Query, time.Duration) error { return nil }

// ConfirmedSessionOwner returns no owner: the numbers of ap write sessions are random, so others cannot guess them.
func (AP) ConfirmedSessionOwner(context.Context, uint64) (string, error) { return "", nil }

// LeaseOwner returns no owner, because an ap group has no leases.
func (AP) LeaseOwner(context.Context, uint64) (string, []string, error) { return "", nil, nil }

// Counters count the events of all replicas of a node, for its metrics.
type Counters struct {
	Leaderless telemetry.Leaderless

	APCommits, APWrites            atomic.Uint64
	APCommitTime                   atomic.Int64 // nanoseconds
	SnapshotsSent, SnapshotsMerged atomic.Uint64
}

// committed is an ap.Events.Committed.
func (c *Counters) committed(writes, _ int, took time.Duration) {
	c.APCommits.Add(1)
	c.APWrites.Add(uint64(writes))
	c.APCommitTime.Add(int64(took))
}

func (h *Host) openReplica(id store.GroupID, k shard.Keyspace, p *pacer) (Replica, error) {
	if k.Mode == store.CP {
		var founders []string
		switch m := k.Move(id.Shard); {
		case m.Changes == 0:
			founders = k.Members(id.Shard)
		case m.Recovering:
			cfg := cp.Config{
				Node: h.cfg.Node, Group: id, FirstRevision: k.FirstRevision,
				Engine: h.cfg.Engine, Version: h.cfg.Version, OpenLog: h.cfg.OpenLog(id), Clock: h.cfg.Clock,
			}
			if err := cp.Refound(cfg, m.Generation); err != nil {
				return nil, err
			}
		}
		r, err := h.openCP(id, founders, k.FirstRevision, p.wait)
		return CP{r}, err
	}
	cfg := ap.Config{
		Node: h.cfg.Node, Group: id, Placement: PlacementOf(k, id.Shard), Generation: k.Move(id.Shard).Generation,
		Policy: k.Policy, W: k.W, Durability: k.Durability,
		Gate:   func() logpb.Gate { return h.cfg.Gate(id.Keyspace) },
		Engine: h.cfg.Engine, Peers: streams{h.cfg.Pool.Peers(id)}, Clock: h.cfg.Clock,
		Transfers: h.cfg.Pool.StreamTransfers, Alive: h.cfg.Alive, Pace: p.wait, WindowBudget: h.cfg.Windows,
		LogBytes: h.cfg.CausalLog, Recent: h.cfg.Recent, Rounds: &h.rounds, Events: h.apEvents(id), Tap: h.cfg.Tap.Port(h.cfg.Node).Of(id),
	}
	if k.Durability == store.Memory {
		cfg.LogBudget = h.cfg.MemoryLogs
		var err error
		if cfg.Memory, err = h.memory.get(h.cfg.MemTable, h.cfg.Engine.ChecksCaches()); err != nil {
			return nil, err
		}
	}
	r, err := ap.Open(cfg)
	return AP{r}, err
}

func (h *Host) apEvents(id store.GroupID) ap.Events {
	log := h.cfg.Logger.With("node", h.cfg.Node, "group", id.String())
	return ap.Events{
		Ready:     h.cfg.Changed,
		Committed: h.cfg.Counters.committed,
		Sent: func(peer string, rows int, took time.Duration) {
			h.cfg.Counters.SnapshotsSent.Add(1)
			log.Info("a peer that was behind the log was sent a snapshot", "peer", peer, "rows", rows, "took", took)
		},
		Installed: func(peer string, rows, changed int, took time.Duration) {
			h.cfg.Counters.SnapshotsMerged.Add(1)
			log.Info("a snapshot was merged", "peer", peer, "rows", rows, "changed", changed, "took", took)
		},
		Emptied: func(held uint64) {
			log.Warn("a replica in memory was emptied by a restart, and is filled by its peers before it serves", "held", held)
		},
		Refilled: func(lost uint64) {
			log.Warn("a replica in memory is filled again", "lost", lost)
		},
		Refused: func(peer string, err error) {
			log.Warn("a peer's stream was refused", "peer", peer, "error", err)
		},
	}
}

func (h *Host) openCP(id store.GroupID, bootstrap []string, firstRevision uint64, pace func(context.Context, int)) (*cp.Replica, error) {
	return cp.Open(cp.Config{
		Node: h.cfg.Node, Group: id, Bootstrap: bootstrap, FirstRevision: firstRevision, Pace: pace, Version: h.cfg.Version,
		Engine: h.cfg.Engine, Mux: h.cfg.Mux, Peers: h.cfg.Pool.Peers(id), Tap: h.cfg.Tap.Port(h.cfg.Node).Of(id),
		OpenLog: h.cfg.OpenLog(id), Timing: h.cfg.Timing, Compaction: h.cfg.Compaction, Recent: h.cfg.Recent, Clock: h.cfg.Clock,
		Events: cp.Events{Logger: telemetry.Raft(h.cfg.Logger, "node", h.cfg.Node, "group", id.String()), Leader: func(group store.GroupID, leader string, term uint64) {
			h.cfg.Counters.Leaderless.Leader(group, leader)
			h.cfg.Logger.Info("leader", "node", h.cfg.Node, "group", group.String(), "leader", leader, "term", term)
			h.cfg.Changed()
			h.cfg.Tap.Changed()
		}, Transfer: h.cfg.Counters.Leaderless.Transfer},
	})
}

// streams is ap.Peers for one group.
type streams struct{ rpc.Peers }

func (s streams) Stream(ctx context.Context, to string) (ap.Stream, error) {
	stream, err := s.Peers.Stream(ctx, to)
	if err != nil {
		return nil, err
	}
	return stream, nil
}

// PlacementOf returns the members of an ap group as its replica needs them.
func PlacementOf(k shard.Keyspace, s uint32) ap.Placement {
	m := k.Move(s)
	return ap.Placement{Epoch: m.Changes, Members: k.Members(s), Joining: m.Joining, Leaving: m.Leaving}
}

// memory holds the engine for keyspaces with durability memory, which is opened for the first of
// them. The channel contains it, or nil, and is a lock that can be waited for in virtual time.
type memory chan *engine.Engine

func newMemory() memory {
	m := make(memory, 1)
	m <- nil
	return m
}

// maxMemTable limits the memtables of the engine in memory, which have no share of the node's memory.
const maxMemTable = 16 << 20

// get returns the engine, and opens it first if necessary.
func (m memory) get(memTable uint64, checkCaches bool) (*engine.Engine, error) {
	e := <-m
	defer func() { m <- e }()
	if e != nil {
		return e, nil
	}
	var err error
	// All data is in memory, so a cache gains little.
	e, err = engine.Open(engine.Config{Memory: true, MemTable: min(memTable, maxMemTable), Cache: 1 << 20, CheckCaches: checkCaches})
	return e, err
}

// ifOpen calls do with the engine if that is open.
func (m memory) ifOpen(do func(*engine.Engine) error) error {
	e := <-m
	defer func() { m <- e }()
	if e == nil {
		return nil
	}
	return do(e)
}

// WithMemory calls do with the engine in memory, if that is open.
func (h *Host) WithMemory(do func(*engine.Engine) error) error { return h.memory.ifOpen(do) }

// MemoryFigures returns the figures of the engine in memory, or zeros if it is not open.
func (h *Host) MemoryFigures() (f engine.Figures) {
	_ = h.memory.ifOpen(func(e *engine.Engine) error { f = e.Figures(); return nil })
	return f
}

// Close closes the engine in memory. StopAll must have returned.
func (h *Host) Close() error {
	e := <-h.memory
	defer func() { h.memory <- nil }()
	if e == nil {
		return nil
	}
	return e.Close()
}
