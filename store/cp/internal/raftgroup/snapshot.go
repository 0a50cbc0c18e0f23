package raftgroup

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
	"github.com/dialkv/dialkv/store/cp/internal/wake"
)

// Snapshot takes a snapshot of the state now. Raft then removes old entries from the log.
func (g *Group) Snapshot(ctx context.Context) error {
	ra, err := g.inst.awaitRaft(ctx)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- ra.Snapshot().Error() }()
	select {
	case err = <-done:
		if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return &store.Error{Code: store.Unavailable, Cause: err}
		}
		return nil
	case <-ctx.Done():
		return store.Expired(ctx, "the snapshot")
	}
}

// errReplaying is the error for a snapshot during the replay of the log. Raft tries again later.
var errReplaying = errors.New("cp: the log is still being replayed")

// capture is a Snapshot as Raft sees it.
type capture struct {
	Snapshot
	applied uint64 // the last entry that it includes
	engine  *engine.Engine
	down    <-chan struct{} // Persist gives up when it is closed
}

// Persist writes the capture. Before it returns, it syncs the engine, because Raft will then remove
// entries from the log, and a crash must not bring back a state that still needs them.
func (c *capture) Persist(out raft.SnapshotSink) error {
	sink := out.(*raftlog.Sink)
	meta := sink.Meta()
	if c.applied > meta.Index {
		// After a start, Raft replays entries that the state already includes. If a snapshot had an
		// index below its content, a follower would apply entries twice.
		return errors.Join(errReplaying, out.Cancel())
	}
	err := c.Write(&paced{sink: sink, down: c.down, began: time.Now()}, meta.Index, meta.Term)
	if err == nil {
		err = c.engine.Sync()
	}
	if err != nil {
		return errors.Join(err, out.Cancel())
	}
	return out.Close()
}

// A snapshot is written in pieces of pace bytes. Each piece is synced, and then the writer rests
// for restShare times as long as the piece took, but at most mostRest. At full speed a snapshot
// would take the disk and a processor away from concurrent writes, and a single sync at the end
// would delay theirs.
const (
	pace      = 1 << 20
	restShare = 3
	mostRest  = 50 * time.Millisecond
)

// paced writes to a sink at this speed.
type paced struct {
	sink    *raftlog.Sink
	down    <-chan struct{}
	written int
	began   time.Time // when the current piece was begun
}

func (p *paced) Write(b []byte) (int, error) {
	n, err := p.sink.Write(b)
	if p.written += n; err != nil || p.written < pace {
		return n, err
	}
	if err := p.sink.Sync(); err != nil {
		return n, err
	}
	select {
	case <-time.After(min(restShare*time.Since(p.began), mostRest)):
	case <-p.down:
		return n, errStopped
	}
	p.written, p.began = 0, time.Now()
	return n, nil
}

// TrailingSlack is the smallest difference between Compaction.Trailing and Compaction.Threshold. Two
// entries are in flight at a time; the rest is for configuration changes and no-ops.
const TrailingSlack = 16

// logSize counts the bytes of the entries that no snapshot contains yet. Raft counts only entries,
// and one entry can have a megabyte.
type logSize struct {
	applied  atomic.Uint64 // since the replica began, including what was replayed at its start
	captured atomic.Uint64 // applied, when the state was last captured for a snapshot
	covered  atomic.Uint64 // captured, for the last snapshot that was completed
	limit    atomic.Uint64
	exceeded chan struct{} // has an element if the limit was exceeded
}

func (s *logSize) add(logs []*raft.Log) {
	var n uint64
	for _, log := range logs {
		n += uint64(len(log.Data))
	}
	if s.applied.Add(n)-s.covered.Load() > s.limit.Load() {
		wake.Notify(s.exceeded)
	}
}

// capture is called when the state is captured, or replaced by a snapshot.
func (s *logSize) capture() { s.captured.Store(s.applied.Load()) }

// cover is called when a snapshot is complete.
func (s *logSize) cover() { s.covered.Store(s.captured.Load()) }

// limitLog takes a snapshot whenever the log has grown by too many bytes, until ctx ends. Raft then
// removes all entries from the log that the snapshot before contained.
func (g *Group) limitLog(ctx context.Context) {
	ra := g.inst.raft.Load()
	for ctx.Err() == nil {
		covered, limit, err := g.logLimit()
		if err == nil {
			g.fsm.size.limit.Store(limit)
			select {
			case <-g.fsm.size.exceeded:
			case <-ctx.Done():
				return
			}
			if g.fsm.size.applied.Load()-g.fsm.size.covered.Load() <= limit {
				continue // Raft has taken a snapshot meanwhile
			}
			g.timers.setTrailing(ra, min(g.cfg.Compaction.Trailing, ra.LastIndex()-covered+TrailingSlack))
			err = g.Snapshot(ctx)
			g.timers.setTrailing(ra, g.cfg.Compaction.Trailing)
		}
		if err != nil && ctx.Err() == nil {
			g.cfg.Events.Logger.Warn("the log cannot be cut yet", "group", g.cfg.Group.String(), "error", err)
			_ = sleep.For(ctx, g.cfg.Compaction.Interval) // the loop checks ctx
		}
	}
}

// logLimit returns the index of the last snapshot, and how many bytes the log may grow after it. That
// is at least twice the size of the snapshot. So snapshots add at most half to what is written to the
// disk, and a member that lags can receive one before its successor has replaced it.
func (g *Group) logLimit() (covered, limit uint64, err error) {
	limit = g.cfg.Compaction.Bytes
	metas, err := g.log.snaps.List()
	if err != nil || len(metas) == 0 {
		return 0, limit, err
	}
	return metas[0].Index, max(limit, 2*uint64(metas[0].Size)), nil
}
