package cp

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// logBytes is the default of Compaction.Bytes.
const logBytes = 64 << 20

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
		select {
		case s.exceeded <- struct{}{}:
		default:
		}
	}
}

// capture is called when the state is captured, or replaced by a snapshot.
func (s *logSize) capture() { s.captured.Store(s.applied.Load()) }

// cover is called when a snapshot is complete.
func (s *logSize) cover() { s.covered.Store(s.captured.Load()) }

// limitLog takes a snapshot whenever the log has grown by too many bytes, until ctx ends. Raft then
// removes all entries from the log that the snapshot before contained.
func (r *Replica) limitLog(ctx context.Context, ra *raft.Raft) {
	for ctx.Err() == nil {
		covered, limit, err := r.logLimit()
		if err == nil {
			r.size.limit.Store(limit)
			select {
			case <-r.size.exceeded:
			case <-ctx.Done():
				return
			}
			if r.size.applied.Load()-r.size.covered.Load() <= limit {
				continue // Raft has taken a snapshot meanwhile
			}
			r.setTrailing(ra, min(r.cfg.Compaction.Trailing, ra.LastIndex()-covered+trailingSlack))
			err = r.Snapshot(ctx)
			r.setTrailing(ra, r.cfg.Compaction.Trailing)
		}
		if err != nil && ctx.Err() == nil {
			r.cfg.Events.Logger.Warn("the log cannot be cut yet", "group", r.cfg.Group.String(), "error", err)
			again := time.NewTimer(r.cfg.Compaction.Interval)
			select {
			case <-again.C:
			case <-ctx.Done():
				again.Stop()
			}
		}
	}
}

// logLimit returns the index of the last snapshot, and how many bytes the log may grow after it. That
// is at least twice the size of the snapshot. So snapshots add at most half to what is written to the
// disk, and a member that lags can receive one before its successor has replaced it.
func (r *Replica) logLimit() (covered, limit uint64, err error) {
	limit = r.cfg.Compaction.Bytes
	metas, err := r.snaps.List()
	if err != nil || len(metas) == 0 {
		return 0, limit, err
	}
	return metas[0].Index, max(limit, 2*uint64(metas[0].Size)), nil
}

// setTrailing sets how many entries Raft keeps in the log after a snapshot.
func (r *Replica) setTrailing(ra *raft.Raft, entries uint64) {
	r.ticking.Lock()
	defer r.ticking.Unlock()
	conf := ra.ReloadableConfig()
	conf.TrailingLogs = entries
	if err := ra.ReloadConfig(conf); err != nil {
		r.cfg.Events.Logger.Warn("Raft's configuration cannot be changed", "group", r.cfg.Group.String(), "trailing", entries, "error", err)
	}
}
