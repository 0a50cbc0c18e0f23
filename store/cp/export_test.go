package cp

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// AnyTrailing lets a configuration keep fewer entries behind a snapshot than is sound.
func AnyTrailing(cfg *Config) { cfg.anyTrailing = true }

// Tail appends n entries to the leader's log at once, without waiting for any.
func (r *Replica) Tail(n int) {
	entry := &logpb.Batch{Version: backup.Format, Commands: []*logpb.Command{{Op: logpb.Command_OP_OPEN_TERM}}}
	for range n {
		r.group.Internals().Raft.ApplyLog(raft.Log{Data: logcodec.Append(nil, entry)}, time.Second)
	}
}

// LastLog is the index of the last entry in the log, committed or not.
func (r *Replica) LastLog() uint64 { return r.group.Internals().Raft.LastIndex() }

// FirstLog is the index of the first entry in the log.
func (r *Replica) FirstLog() uint64 {
	first, err := r.group.Internals().Log.FirstIndex()
	if err != nil {
		panic(err)
	}
	return first
}

// WriteCopy stores a snapshot with the whole state. The replica notices it when it is next opened.
func (r *Replica) WriteCopy() error {
	state, err := r.machine.Snapshot()
	if err != nil {
		return err
	}
	defer state.Release()
	snaps, err := raftlog.OpenSnapshots(r.cfg.Engine, r.cfg.Group, func(*raft.SnapshotMeta) {}, nil)
	if err != nil {
		return err
	}
	index, term := state.Applied()
	members := r.group.Internals().Raft.GetConfiguration().Configuration()
	out, err := snaps.Create(raft.SnapshotVersionMax, index, term, members, r.ConfigurationIndex(), nil)
	if err != nil {
		return err
	}
	return errors.Join(state.Write(out, index, term), r.cfg.Engine.Sync(), out.Close())
}

// TransferBlindly lets Raft hand leadership over without a look at the target.
func (r *Replica) TransferBlindly(to string) error {
	return r.group.Internals().Raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to)).Error()
}

// ConfigurationIndex is the entry of the latest configuration that the log has shown.
func (r *Replica) ConfigurationIndex() uint64 { return r.group.Internals().ConfigurationIndex }

// Rounds is how many read-index rounds this replica has led.
func (r *Replica) Rounds() uint64 { return r.group.Internals().TermQuestions }

// Pins is how many views are kept for scans.
func (r *Replica) Pins() int { return r.scans.pins.Len() }

// WatchView returns a function that reports whether anything still holds the view that is current now.
func (r *Replica) WatchView() (held func() bool) {
	v := r.machine.Current()
	return func() bool {
		if !v.Retain() {
			return false
		}
		v.Close()
		return true
	}
}

// Generation is that of the state that reads see.
func (r *Replica) Generation() uint64 { return r.machine.Current().Generation }

// AddNonvoter makes node a member without a vote, and leaves it one.
func (r *Replica) AddNonvoter(ctx context.Context, node string) error {
	if err := r.group.AwaitStart(ctx); err != nil {
		return err
	}
	return r.group.Internals().Raft.AddNonvoter(raft.ServerID(node), raft.ServerAddress(node), 0, raftgroup.EnqueueTimeout).Error()
}

// RaftVerifiesLeader is what Raft itself says of its leadership.
func (r *Replica) RaftVerifiesLeader() error { return r.group.Internals().Raft.VerifyLeader().Error() }

// Sleep makes the last proof of freshness what it is after the machine was suspended for d.
func (r *Replica) Sleep(d time.Duration) {
	at := linktest.Suspended(*r.fresh.proof(), d)
	r.fresh.asked.Store(&at)
}
