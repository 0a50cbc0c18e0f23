package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// recover brings the state up to the entry before the log begins, if necessary from a snapshot.
// Raft then replays the log, and the state machine skips entries that the state includes already.
func (s *storage) recover() error {
	metas, err := s.snaps.List()
	if err != nil {
		return err
	}
	first, last, err := s.bounds()
	if err != nil {
		return err
	}
	applied, _ := s.machine.Applied()
	if err := s.checkBounds(applied, first, last, metas); err != nil {
		return err
	}
	if len(metas) > 0 {
		if err := s.openSnapshot(metas[0], applied); err != nil {
			return err
		}
		if err := s.dropDivergentLog(metas[0]); err != nil {
			return err
		}
	}
	return s.readLog()
}

// logName names the log in errors: by its path, if it has a file of its own.
func (s *storage) logName() string {
	if file, ok := s.Log.(interface{ Path() string }); ok {
		return file.Path()
	}
	return "the log"
}

// bounds returns the first and the last index of the log, which are 0 if it is empty.
func (s *storage) bounds() (first, last uint64, err error) {
	first, err1 := s.FirstIndex()
	last, err2 := s.LastIndex()
	return first, last, errors.Join(err1, err2)
}

// openSnapshot verifies the newest snapshot. If the state, which ends at the entry applied, is behind
// a copy, it restores the copy. If it is behind a marker, it returns Corrupt. It verifies the snapshot
// in any case: the log before it was removed, so a replica that cannot send it to other members should
// not lead.
func (s *storage) openSnapshot(meta *raft.SnapshotMeta, applied uint64) error {
	_, source, err := s.snaps.Open(meta.ID)
	if errors.Is(err, engine.ErrCorrupt) {
		return s.inst.corrupt("a snapshot does not read as it was written", err)
	}
	if err != nil {
		return err
	}
	switch {
	case !source.Marker && applied < meta.Index:
		err = s.machine.Restore(source)
	case source.Marker && applied < source.Applied && !mutant.CutBeforeDurable:
		err = s.inst.corrupt(fmt.Sprintf("the state ends at entry %d, and was on disk up to entry %d", applied, source.Applied), nil)
	}
	if err := cmp.Or(err, source.Close()); err != nil {
		return err
	}
	s.snaps.NoteCompleted(meta.Index)
	s.confs.snapshot(meta)
	return nil
}

// readLog verifies that every entry can be read and that none is missing. This comes before Raft
// reads the log, because Raft ends the process if it cannot read an entry. A leader stores its term
// before any entry of that term, so if the term on disk is below that of the last entry, or of the
// state, a term was lost.
func (s *storage) readLog() error {
	first, last, err1 := s.bounds()
	term, err2 := raftlog.Term(s.Log)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	var entry raft.Log
	for i := max(first, 1); i <= last; i++ {
		if err := s.GetLog(i, &entry); err != nil {
			return s.inst.corrupt(fmt.Sprintf("entry %d of %d to %d in %s cannot be read", i, first, last, s.logName()), err)
		}
		s.noteStored([]*raft.Log{&entry})
	}
	_, appliedTerm := s.machine.Applied()
	if reached := max(entry.Term, appliedTerm); reached > term {
		return s.inst.corrupt(fmt.Sprintf("the replica has reached term %d, and %s has term %d", reached, s.logName(), term), nil)
	}
	return nil
}

// checkBounds returns an error if the state does not fit the log and the snapshots. The log is
// synced before any of its entries is applied, so the state never ends after the log and its
// snapshots. And entries are removed from the beginning of the log only after a snapshot. If this
// is not so, a file was lost, and the replica's term and vote may be missing, too. If it
// continued, acknowledged writes could be lost.
func (s *storage) checkBounds(applied, first, last uint64, metas []*raft.SnapshotMeta) error {
	end, folder := last, s.snaps.Path("")
	if len(metas) > 0 {
		end = max(end, metas[0].Index)
	}
	switch {
	case applied > end:
		return s.inst.corrupt(fmt.Sprintf("the state ends at entry %d, but %s and the snapshots in %s end at %d", applied, s.logName(), folder, end), nil)
	case len(metas) == 0 && first > 1:
		return s.inst.corrupt(fmt.Sprintf("the log begins at entry %d and there is no snapshot in %s", first, folder), nil)
	case len(metas) > 0 && first > metas[0].Index+1:
		return s.inst.corrupt(fmt.Sprintf("the log begins at entry %d and the newest snapshot in %s ends at %d", first, folder, metas[0].Index), nil)
	}
	return nil
}

// dropDivergentLog empties the log if its entry at the snapshot's index has another term, or if the
// log ends before the snapshot. This is the result of a crash after a snapshot was installed and
// before the log was emptied. Further entries would be refused, or would follow a
// gap.
func (s *storage) dropDivergentLog(meta *raft.SnapshotMeta) error {
	first, last, err := s.bounds()
	if err != nil || last == 0 {
		return err
	}
	if last >= meta.Index {
		var entry raft.Log
		err := s.GetLog(meta.Index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) && first > meta.Index || err == nil && entry.Term == meta.Term {
			return nil
		}
		if err != nil {
			return s.inst.corrupt(fmt.Sprintf("log entry %d cannot be read", meta.Index), err)
		}
	}
	return s.DeleteRange(first, last)
}

// bootstrap writes the first configuration of a new group as the first entry of its log. Every
// member writes the same entry. If a crash interrupts it, the next start completes it.
// raft.BootstrapCluster does not: once it has written anything, it refuses to begin again.
// bootstrap calls written if it has written the entry.
func (s *storage) bootstrap(members []string, written func() error) error {
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	metas, err := s.snaps.List()
	if err != nil || last > 0 || len(metas) > 0 || len(members) == 0 {
		return err
	}
	// The first leader has term 2, so this entry, of term 1, does not count as the beginning of a
	// leader's term.
	if term, err := raftlog.Term(s.Log); err != nil {
		return err
	} else if term == 0 {
		if err := s.SetUint64(raftlog.TermKey, 1); err != nil {
			return fmt.Errorf("cp: bootstrap %v: %w", s.inst.group, err)
		}
	}
	var first raft.Configuration
	for _, name := range members {
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(name)})
	}
	entry := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(first), AppendedAt: time.Now()}
	if err := s.StoreLog(entry); err != nil {
		return fmt.Errorf("cp: bootstrap %v: %w", s.inst.group, err)
	}
	return written()
}

// BootstrapAlone makes a member that is not run the only voter of a new group, unless it has a log.
func (g *Group) BootstrapAlone() error {
	return g.log.bootstrap([]string{g.cfg.Node}, func() error { return nil })
}

// Last returns the index and the term of the last entry that a member which is not run has in its
// log or its state, committed or not.
func (g *Group) Last() (index, term uint64, err error) {
	index, term = g.cfg.Machine.Applied()
	last, err := g.log.LastIndex()
	if err != nil || last <= index {
		return index, term, err
	}
	var entry raft.Log
	err = g.log.GetLog(last, &entry)
	return last, entry.Term, err
}

// Force makes a member that is not run the only voter of its group. It applies every entry of the
// log, committed or not. Then it calls write for the content of a snapshot whose index is behind the
// end of the log. Once that is on disk the group is forced: recovery restores the snapshot and drops
// the log with the old configurations.
func (g *Group) Force(write func(out io.Writer, index, term uint64) error) error {
	last, term, err := g.Last()
	if err != nil {
		return err
	}
	for applied, _ := g.cfg.Machine.Applied(); applied < last; applied++ {
		entry := new(raft.Log)
		if err := g.log.GetLog(applied+1, entry); err != nil {
			return g.inst.corrupt(fmt.Sprintf("log entry %d cannot be read", applied+1), err)
		}
		if g.fsm.Apply(entry); g.fsm.broken != nil {
			return g.fsm.broken
		}
	}
	conf := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(g.cfg.Node), Address: raft.ServerAddress(g.cfg.Node)}}}
	out, err := g.log.snaps.Create(raft.SnapshotVersionMax, last+1, term, conf, last+1, nil)
	if err != nil {
		return err
	}
	if err := write(out, last+1, term); err != nil {
		return errors.Join(err, out.Cancel())
	}
	if err := out.Close(); err != nil {
		return err
	}
	return g.log.recover()
}
