package raftgroup

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// Until the cluster version allows markers, each snapshot that a member takes is
// a copy of its whole state. This file has all that is needed only for that.

// cutLegacyLog takes a snapshot if the log has grown by too many bytes, and then removes the entries
// that the snapshot before contained. The log may grow by at least twice the size of the last
// snapshot. So snapshots add at most half to what is written to the disk, and a member that lags can
// receive one before its successor has replaced it.
func (g *Group) cutLegacyLog(ctx context.Context) error {
	metas, err := g.log.snaps.List()
	if err != nil {
		return err
	}
	before := new(raft.SnapshotMeta)
	if len(metas) > 0 {
		before = metas[0]
	}
	err = g.snapshotEvery(ctx, max(g.cfg.Compaction.Bytes, 2*uint64(before.Size)))
	if err != nil || g.log.snaps.Newest() <= before.Index {
		return err
	}
	return g.log.cutHead(before.Index - min(before.Index, TrailingSlack))
}

// captureCopy captures the state for a copy.
func (f *fsm) captureCopy() (raft.FSMSnapshot, error) {
	state, err := f.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	applied, _ := state.Applied()
	return &capture{Snapshot: state, applied: applied, engine: f.engine, down: f.inst.down}, nil
}

// errReplaying is the error for a snapshot during the replay of the log. Raft tries again later.
var errReplaying = errors.New("cp: the log is still being replayed")

// capture is a copy of the state that Raft has yet to persist.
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
