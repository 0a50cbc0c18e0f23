package kvstate

import (
	"encoding/binary"
	"errors"
	"io"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// A saved snapshot is restored through the log, in pieces. Each replica stages the pieces beside
// its current state. The last piece makes the staged state the current one, at the same log entry
// on all replicas. So a restore is replicated, survives crashes, and becomes visible as a whole or
// not at all. Raft's own Restore is not used, because it lets a leader run ahead of its followers.
// A restore begins a new epoch, because the sessions, watches and tokens of the old one refer to
// data that is gone.

// pieceBytes is the approximate size of a piece.
const pieceBytes = 512 << 10

// kept reports whether a saved snapshot has the rows of a kind. All other kinds begin empty in the
// new epoch.
func kept(kind byte) bool { return kind == keyRecord || kind == keyLease || kind == keyAttached }

// errRestoring is the error for Raft if it requests a snapshot during a restore. Raft tries again
// later. So no snapshot comes between the pieces of a restore, and none contains staged rows.
var errRestoring = errors.New("cp: the state is being restored")

// Save writes the keys and leases of a view as a saved snapshot of the named cluster and keyspace.
func (m *Machine) Save(out io.Writer, v *View, cluster, keyspace string) error {
	meta, err := v.Meta()
	if err != nil {
		return err
	}
	c := &capture{v, meta, m.cfg.Group}
	header := c.header()
	header.Cluster, header.Name, header.Node, header.SavedMs = cluster, keyspace, m.cfg.Node, time.Now().UnixMilli()
	return c.write(out, header, kept)
}

// Split reads a saved snapshot, passes its header to check and its pieces to propose, and returns
// the number of keys. The last piece has a State, and is passed only after the checksum at the end of
// the snapshot was verified. Split returns Corrupt for a damaged snapshot, and the first error of
// check or propose.
func Split(saved io.Reader, check func(*logpb.SnapshotHeader) error, propose func(*logpb.Restore) error) (keys uint64, err error) {
	in := backup.NewReader(saved)
	header, err := readHeader(in)
	if err != nil {
		return 0, unreadable(err)
	}
	if err := check(header); err != nil {
		return 0, err
	}
	for piece, size := new(logpb.Restore), 0; ; {
		key, value, err := readPair(in)
		switch {
		case err == io.EOF:
			if err := propose(piece); err != nil {
				return 0, err
			}
			return keys, propose(&logpb.Restore{State: header.State})
		case err != nil:
			return 0, unreadable(err)
		case !kept(key[0]):
			continue
		case key[0] == keyRecord:
			keys++
		}
		piece.Pairs = append(piece.Pairs, &logpb.Pair{Key: key, Value: value})
		if size += len(key) + len(value); size >= pieceBytes {
			if err := propose(piece); err != nil {
				return 0, err
			}
			piece, size = new(logpb.Restore), 0
		}
	}
}

func unreadable(err error) error {
	return &store.Error{Code: store.Corrupt, Msg: "the snapshot cannot be read", Try: "kvctl snapshot verify FILE, or another snapshot", Cause: err}
}

// stage applies a piece: it writes the rows into the next generation. With the last piece that
// generation becomes the current one.
func (s *state) stage(piece *logpb.Restore) (*logpb.Answer, error) {
	next := &state{group: s.group, space: s.space, gen: s.gen + 1}
	b := s.space.Batch()
	answer := &logpb.Answer{Epoch: s.meta.Epoch, Revision: s.meta.Revision}
	switch {
	case piece.Abort:
		s.meta.Restoring, s.meta.RestoredPieces = 0, 0
	case piece.Piece == 0:
		s.meta.Restoring, s.meta.RestoredPieces = piece.Id, 0
		b.DeleteRange(next.prefix(next.gen), next.prefix(next.gen+1))
	}
	if !piece.Abort {
		switch {
		case s.meta.Restoring == 0:
			answer.Code, answer.Msg = string(store.Unavailable), "a term ended, or a restore, since this one began"
		case piece.Id != s.meta.Restoring || piece.Piece != s.meta.RestoredPieces:
			answer.Code, answer.Msg = string(store.Conflict), "another restore came in between"
		default:
			s.meta.RestoredPieces++
			for _, p := range piece.Pairs {
				b.Set(append(next.prefix(next.gen), p.Key...), p.Value)
			}
			if piece.State != nil {
				return s.flip(next, piece.State, b)
			}
		}
	}
	b.Set(s.key(keyState, nil), encode(s.meta))
	return answer, b.Commit(false)
}

// flip makes the next generation the current one. The new revision is above those of the old state
// and of the snapshot, so none is used twice. The history of changes begins anew, and the old
// sessions of clients are gone.
func (s *state) flip(next *state, saved *logpb.State, b *engine.Batch) (*logpb.Answer, error) {
	revision := max(s.meta.Revision, saved.Revision) + 1
	meta := &logpb.State{
		Version: formatVersion, AppliedIndex: s.meta.AppliedIndex, AppliedTerm: s.meta.AppliedTerm,
		LeaderMs: s.meta.LeaderMs, Revision: revision, Epoch: s.meta.Epoch + 1, History: revision + 1,
		Total: s.meta.Total, Leases: saved.Leases, Lineage: s.meta.Lineage,
		FormerLineages: s.meta.FormerLineages, FormerMembers: s.meta.FormerMembers,
		// The renewals of the saved leases are by the clock of the snapshot. Their TTLs begin again.
		LeaseClockMs: max(s.meta.LeaseClockMs, saved.LeaseClockMs),
	}
	b.Set(next.key(keyState, nil), encode(meta))
	b.Set([]byte(keyGeneration), binary.BigEndian.AppendUint64(nil, next.gen))
	b.DeleteRange(s.prefix(s.gen), s.prefix(s.gen+1))
	if err := b.Commit(false); err != nil {
		return nil, err
	}
	s.gen = next.gen
	return &logpb.Answer{Revision: revision, Epoch: meta.Epoch}, s.load()
}
