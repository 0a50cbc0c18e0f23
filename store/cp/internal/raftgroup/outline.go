package raftgroup

import (
	"github.com/hashicorp/raft"
)

// outlinedLog is the log that Raft is given. For a command that the state has applied, it returns an
// outline: the index, the term and the type, which are in memory, and no data.
//
// Raft reads 64 entries for every append, whatever their size, and the one before them for its term. It
// needs the data of an applied command for nothing but that append: the state machine skips the entry if
// Raft replays it. So the transport reads the data, and only of the entries that it sends: see Load.
type outlinedLog struct{ *storage }

// GetLog returns the outline of an applied command, and any other entry whole.
func (l outlinedLog) GetLog(index uint64, log *raft.Log) error {
	if applied, _ := l.machine.Applied(); index <= applied {
		if term, ok := l.retention.sizes.commandTerm(index); ok {
			*log = raft.Log{Index: index, Term: term, Type: raft.LogCommand}
			return nil
		}
	}
	return l.storage.GetLog(index, log)
}

// Load implements raftnet.Log.
func (s *storage) Load(entries []*raft.Log, limit uint64) ([]*raft.Log, error) {
	for i, entry := range entries {
		if i > 0 && s.retention.sizes.between(entries[0].Index-1, entry.Index) > limit {
			return entries[:i], nil
		}
		if entry.Type != raft.LogCommand || entry.Data != nil {
			continue
		}
		term := entry.Term
		if err := s.GetLog(entry.Index, entry); err != nil {
			return nil, err
		}
		if entry.Term != term { // the log has been emptied and written again since
			return nil, raft.ErrLogNotFound
		}
	}
	return entries, nil
}
