package cp

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// recover brings the state up to the entry before the log begins, if necessary from a snapshot.
// Raft then replays the log, and the state machine skips entries that the state includes already.
func (r *Replica) recover() error {
	metas, err := r.snaps.List()
	if err != nil {
		return err
	}
	first, err := r.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := r.log.LastIndex()
	if err != nil {
		return err
	}
	applied := r.machine.state.meta.AppliedIndex
	if err := r.checkBounds(applied, first, last, metas); err != nil {
		return err
	}
	if len(metas) > 0 {
		if err := r.openSnapshot(metas[0], applied < metas[0].Index || first > applied+1); err != nil {
			return err
		}
		if err := r.dropDivergentLog(metas[0]); err != nil {
			return err
		}
	}
	if err := r.readLog(); err != nil {
		return err
	}
	return r.loadCaughtUp()
}

// openSnapshot verifies the newest snapshot, and restores the state from it if needed is true. It
// verifies the snapshot in any case: the log before it was removed, so a replica that cannot send
// it to other members should not lead.
func (r *Replica) openSnapshot(meta *raft.SnapshotMeta, needed bool) error {
	_, source, err := r.snaps.Open(meta.ID)
	if errors.Is(err, engine.ErrCorrupt) {
		return r.corrupt("a snapshot does not read as it was written", err)
	}
	if err != nil {
		return err
	}
	if needed {
		err = r.machine.state.restore(source)
		r.machine.leases.reset(r.machine.state)
	}
	if err := errors.Join(err, source.Close()); err != nil {
		return err
	}
	r.snaps.NoteCompleted(meta.Index)
	r.confs.snapshot(meta)
	return nil
}

// readLog verifies that every entry can be read and that none is missing. This comes before Raft
// reads the log, because Raft ends the process if it cannot read an entry. A leader stores its term
// before any entry of that term, so if the term on disk is below that of the last entry, or of the
// state, a term was lost.
func (r *Replica) readLog() error {
	first, err1 := r.log.FirstIndex()
	last, err2 := r.log.LastIndex()
	term, err3 := raftlog.Term(r.log)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	var entry raft.Log
	for i := max(first, 1); i <= last; i++ {
		if err := r.log.GetLog(i, &entry); err != nil {
			return r.corrupt(fmt.Sprintf("log entry %d of %d to %d cannot be read", i, first, last), err)
		}
		r.confs.stored([]*raft.Log{&entry})
	}
	if reached := max(entry.Term, r.machine.state.meta.AppliedTerm); reached > term {
		return r.corrupt(fmt.Sprintf("the log ends in term %d, and the term on disk is %d", reached, term), nil)
	}
	return nil
}

func (r *Replica) corrupt(msg string, cause error) *store.Error {
	return &store.Error{
		Code: store.Corrupt, Group: r.cfg.Group, Msg: msg, Cause: cause,
		Try: engine.TryAnew,
	}
}

// checkBounds returns an error if the state does not fit the log and the snapshots. The log is
// synced before any of its entries is applied, so the state never ends after the log and its
// snapshots. And entries are removed from the beginning of the log only after a snapshot. If this
// is not so, a file was lost or another kind of log was chosen, and the replica's term and vote are
// missing, too. If it continued, acknowledged writes could be lost.
func (r *Replica) checkBounds(applied, first, last uint64, metas []*raft.SnapshotMeta) error {
	end := last
	if len(metas) > 0 {
		end = max(end, metas[0].Index)
	}
	switch {
	case applied > end:
		return &store.Error{
			Code: store.Corrupt, Group: r.cfg.Group,
			Msg: fmt.Sprintf("the state ends at entry %d, log and snapshots at %d: the Raft log is missing, or is another one", applied, end),
			Try: "start with the same --raft-log as before, or bring this node back empty under a new name",
		}
	case len(metas) == 0 && first > 1:
		return r.corrupt(fmt.Sprintf("the log begins at entry %d and there is no snapshot", first), nil)
	}
	return nil
}

// dropDivergentLog empties the log if its entry at the snapshot's index has another term, or if the
// log ends before the snapshot. This is the result of a crash after a snapshot was installed and
// before the log was emptied. Further entries would be refused, or would follow a
// gap.
func (r *Replica) dropDivergentLog(meta *raft.SnapshotMeta) error {
	first, err1 := r.log.FirstIndex()
	last, err2 := r.log.LastIndex()
	if err := errors.Join(err1, err2); err != nil || last == 0 {
		return err
	}
	if last >= meta.Index {
		var entry raft.Log
		err := r.log.GetLog(meta.Index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) && first > meta.Index || err == nil && entry.Term == meta.Term {
			return nil
		}
		if err != nil {
			return r.corrupt(fmt.Sprintf("log entry %d cannot be read", meta.Index), err)
		}
	}
	return r.log.DeleteRange(first, last)
}
