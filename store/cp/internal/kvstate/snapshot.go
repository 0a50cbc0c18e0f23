package kvstate

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// A snapshot is a stream of package backup: a SnapshotHeader, then the key and the value of every
// row in the generation. The keys lack the prefix of the generation. If a restore is in progress, its
// staged rows follow.

// stagedRow precedes the key of a staged row in a snapshot. It is no kind of row.
const stagedRow = '+'

// batchBytes is about how much of a snapshot is written to the engine at a time.
const batchBytes = 1 << 20

// capture is the state at one moment. It can be written while further entries are applied.
type capture struct {
	view  *View
	meta  *logpb.State
	group store.GroupID
}

// Snapshot captures the latest view. Any goroutine may call it.
func (m *Machine) Snapshot() (raftgroup.Snapshot, error) {
	v, err := m.Latest()
	if err != nil {
		return nil, err
	}
	meta, err := v.Meta()
	if err != nil {
		v.Close()
		return nil, err
	}
	return &capture{v, meta, m.cfg.Group}, nil
}

// Applied returns the last entry that the capture includes.
func (c *capture) Applied() (index, term uint64) { return c.view.Index, c.view.Term }

// Write writes all rows as the state after the given entry.
func (c *capture) Write(out io.Writer, index, term uint64) error {
	s := state{meta: c.meta}
	s.checkLeaseClock()
	s.advance(raftgroup.Entry{Index: index, Term: term})
	return c.write(out, c.header(), func(kind byte) bool { return !mutant.M7 || kind != keySession && kind != keyAnswer })
}

func (c *capture) header() *logpb.SnapshotHeader {
	return &logpb.SnapshotHeader{Version: formatVersion, Keyspace: c.group.Keyspace, Shard: c.group.Shard, State: c.meta}
}

// write writes the rows of the wanted kinds. If a row cannot be read, the stream gets no checksum.
func (c *capture) write(out io.Writer, header *logpb.SnapshotHeader, wanted func(kind byte) bool) error {
	w := backup.NewWriter(out)
	w.Part(encode(header))
	err := c.emitRows(rowWriter(w), c.view.Generation, nil, wanted)
	if err == nil && c.meta.Restoring != 0 && wanted(stagedRow) {
		err = c.emitRows(rowWriter(w), c.view.Generation+1, []byte{stagedRow}, kept)
	}
	if err != nil {
		return err
	}
	return w.Close()
}

// emitRow receives a row.
type emitRow func(key, value []byte) error

// rowWriter returns a function that writes rows to w.
func rowWriter(w *backup.Writer) emitRow {
	return func(key, value []byte) error {
		w.Part(key)
		w.Part(value)
		return w.Err()
	}
}

// emitRows passes the rows of a generation to emit, with tag in front of each key. emit must not keep the slices.
func (c *capture) emitRows(emit emitRow, gen uint64, tag []byte, wanted func(kind byte) bool) error {
	prefix := binary.BigEndian.AppendUint64([]byte{generations}, gen)
	name := slices.Clone(tag)
	var failed error
	for key, value := range c.view.Scan(prefix, binary.BigEndian.AppendUint64([]byte{generations}, gen+1), &failed) {
		if kind := key[len(prefix)]; kind == keyState || kind == keyReplaced || !wanted(kind) {
			continue // the header has the state
		}
		value, err := c.view.Expand(value)
		if err != nil {
			return err
		}
		name = append(name[:len(tag)], key[len(prefix):]...)
		if err := emit(name, value); err != nil {
			return err
		}
	}
	return failed
}

// Release closes the view.
func (c *capture) Release() { c.view.Close() }

// Forced describes the state with which a forced group continues.
type Forced struct {
	Index, Term              uint64 // of its last log entry
	Revision, Epoch, Lineage uint64
	Members                  []string // before the forcing
}

// WriteForced writes a snapshot that begins a new epoch and lineage. It has
// the keys and leases of the state except for waiters (see waiterFilter), and records the members that are left behind.
func (m *Machine) WriteForced(out io.Writer, f Forced) error {
	was := m.state.meta
	meta := &logpb.State{
		Version: formatVersion, AppliedIndex: f.Index, AppliedTerm: f.Term, LeaderMs: was.LeaderMs,
		Revision: f.Revision, Epoch: f.Epoch, Lineage: f.Lineage, History: f.Revision + 1,
		ForcedFrom: was.Revision, ForcedTo: f.Revision, Gate: was.Gate, GateRevision: was.GateRevision,
		Total: was.Total, Leases: was.Leases, Deps: was.Deps, LeaseClockMs: was.LeaseClockMs,
		FormerLineages: append(FormerLineages(was), was.Lineage), FormerMembers: slices.Clone(was.FormerMembers),
	}
	for _, member := range f.Members {
		if !slices.Contains(meta.FormerMembers, member) {
			meta.FormerMembers = append(meta.FormerMembers, member)
		}
	}
	c := &capture{m.state.view(), meta, m.cfg.Group}
	defer c.Release()
	w := backup.NewWriter(out)
	w.Part(encode(c.header()))
	rows := newWaiterFilter(rowWriter(w))
	if err := c.emitRows(rows.add, c.view.Generation, nil, kept); err != nil {
		return err
	}
	if err := rows.flush(); err != nil {
		return err
	}
	return w.Close()
}

// FormerLineages returns a copy of the lineages that the state has superseded. A forcing by an earlier
// release has left no list.
func FormerLineages(m *logpb.State) []uint64 {
	if m.Lineage != 0 && len(m.FormerLineages) == 0 {
		return []uint64{0}
	}
	return slices.Clone(m.FormerLineages)
}

// Restore replaces the state by a snapshot, atomically. After an error the state in memory may not
// match the rows.
func (m *Machine) Restore(source io.Reader) error {
	return m.change(func() error {
		if err := m.state.restore(source); err != nil {
			return err
		}
		m.expiry.reset(m.state)
		wake.Notify(m.sweep)
		if m.Current() != nil {
			m.publish(m.state.view())
		}
		return nil
	})
}

// restore writes a snapshot into the next generation, and then makes that generation the current
// one with a single synced write. Until then, readers see no change.
func (s *state) restore(source io.Reader) error {
	r := backup.NewReader(source)
	header, err := readHeader(r)
	if err != nil {
		return err
	}
	if from := (store.GroupID{Keyspace: header.Keyspace, Shard: header.Shard}); from != s.group {
		return fmt.Errorf("cp: the snapshot is of group %v, not %v", from, s.group)
	}
	next := &state{group: s.group, space: s.space, gen: s.gen + 1}
	if err := next.fill(r); err != nil {
		return fmt.Errorf("cp: restore: %w", err)
	}
	return s.switchTo(next, header.State, s.space.Batch(), true)
}

// switchTo commits b together with the writes that make next the current generation, and loads it.
func (s *state) switchTo(next *state, meta *logpb.State, b *engine.Batch, sync bool) error {
	b.Set(next.key(keyState, nil), encode(meta))
	b.Set([]byte(keyGeneration), binary.BigEndian.AppendUint64(nil, next.gen))
	b.DeleteRange(s.prefix(s.gen), s.prefix(s.gen+1))
	s.size.Reset(b, next.key(keyRecord, nil))
	s.values.ReleaseAll(b) // the rows of the next generation have no links
	if err := b.Commit(sync); err != nil {
		return err
	}
	s.gen = next.gen
	return s.load()
}

// fill replaces the rows of this generation by those of a snapshot, and the rows of the next one by
// its staged rows. It writes about a megabyte at a time.
func (s *state) fill(r *backup.Reader) error {
	clear := s.space.Batch()
	clear.DeleteRange(s.prefix(s.gen), s.prefix(s.gen+2))
	if err := clear.Commit(false); err != nil {
		return err
	}
	b := s.space.Batch()
	defer func() { b.Close() }()
	for {
		key, value, err := readPair(r)
		if err == io.EOF {
			return b.Commit(false)
		}
		if err != nil {
			return err
		}
		gen := s.gen
		if key[0] == stagedRow {
			gen, key = gen+1, key[1:]
		}
		b.Set(append(s.prefix(gen), key...), value)
		if b.Len() > batchBytes {
			if err := b.Commit(false); err != nil {
				return err
			}
			b = s.space.Batch()
		}
	}
}

// readHeader reads the header. It returns an error if this release does not know the snapshot's
// format.
func readHeader(r *backup.Reader) (*logpb.SnapshotHeader, error) {
	b, err := r.Part()
	if err != nil {
		return nil, fmt.Errorf("cp: snapshot header: %w", err)
	}
	header := new(logpb.SnapshotHeader)
	if err := proto.Unmarshal(b, header); err != nil {
		return nil, fmt.Errorf("%w: cp snapshot header: %w", engine.ErrCorrupt, err)
	}
	if header.Version != formatVersion || header.State == nil {
		return nil, fmt.Errorf("cp: the snapshot has format %d, this release knows %d", header.Version, formatVersion)
	}
	return header, nil
}

// readPair reads the key and value of a row. It returns io.EOF at the end of an intact snapshot.
func readPair(in *backup.Reader) (key, value []byte, err error) {
	if key, err = in.Part(); err != nil {
		return nil, nil, err
	}
	if len(key) == 0 {
		return nil, nil, fmt.Errorf("%w: a row without a key", backup.ErrDamaged)
	}
	if value, err = in.Part(); err == io.EOF {
		err = fmt.Errorf("%w: a key without a value", backup.ErrDamaged)
	}
	return key, value, err
}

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

// Save writes the keys and leases of a view as a saved snapshot of the named cluster and keyspace.
func (m *Machine) Save(out io.Writer, v *View, cluster, keyspace string, now time.Time) error {
	meta, err := v.Meta()
	if err != nil {
		return err
	}
	c := &capture{v, meta, m.cfg.Group}
	header := c.header()
	header.Cluster, header.Name, header.Node, header.SavedMs = cluster, keyspace, m.cfg.Node, now.UnixMilli()
	return c.write(out, header, kept)
}

// Split reads a saved snapshot, passes its header to check and its pieces to propose, and returns
// the number of keys. The last piece has a State, and is passed only after the checksum at the end of
// the snapshot was verified. Split returns Corrupt for a damaged snapshot, and the first error of
// check or propose. It leaves out waiters: see waiterFilter.
func Split(saved io.Reader, check func(*logpb.SnapshotHeader) error, propose func(*logpb.Restore) error) (keys uint64, err error) {
	in := backup.NewReader(saved)
	header, err := readHeader(in)
	if err != nil {
		return 0, unreadable(err)
	}
	if err := check(header); err != nil {
		return 0, err
	}
	piece, size := new(logpb.Restore), 0
	rows := newWaiterFilter(func(key, value []byte) error {
		if key[0] == keyRecord {
			keys++
		}
		piece.Pairs = append(piece.Pairs, &logpb.Pair{Key: key, Value: value})
		if size += len(key) + len(value); size < pieceBytes {
			return nil
		}
		full := piece
		piece, size = new(logpb.Restore), 0
		return propose(full)
	})
	if err := filterSaved(in, rows); err != nil {
		return 0, err
	}
	if err := propose(piece); err != nil {
		return 0, err
	}
	return keys, propose(&logpb.Restore{State: header.State})
}

// filterSaved passes all rows that a restore keeps through a filter.
func filterSaved(in *backup.Reader, rows *waiterFilter) error {
	for {
		key, value, err := readPair(in)
		switch {
		case err == io.EOF:
			return rows.flush()
		case err != nil:
			return unreadable(err)
		case !kept(key[0]):
			continue
		}
		if err := rows.add(key, value); err != nil {
			return err
		}
	}
}

func unreadable(err error) error {
	return hint.VerifySnapshot.On(&store.Error{Code: store.Corrupt, Msg: "the snapshot cannot be read", Cause: err})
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
		case s.meta.Gate != logpb.Gate_GATE_OPEN:
			e := keycopy.Rejection(s.meta.Gate)
			answer.Code, answer.Reason, answer.Msg = string(e.Code), string(e.Reason), e.Msg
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
// and of the last piece. The history of changes begins anew, and the old sessions of clients are gone.
func (s *state) flip(next *state, saved *logpb.State, b *engine.Batch) (*logpb.Answer, error) {
	revision := max(s.meta.Revision, saved.Revision) + 1
	meta := &logpb.State{
		Version: formatVersion, AppliedIndex: s.meta.AppliedIndex, AppliedTerm: s.meta.AppliedTerm,
		LeaderMs: s.meta.LeaderMs, Revision: revision, Epoch: s.meta.Epoch + 1, History: revision + 1,
		Total: s.meta.Total, Leases: saved.Leases, Lineage: s.meta.Lineage, GateRevision: s.meta.GateRevision,
		FormerLineages: s.meta.FormerLineages, FormerMembers: s.meta.FormerMembers,
		// The renewals of the saved leases are by the clock of the snapshot. Their TTLs begin again.
		LeaseClockMs: max(s.meta.LeaseClockMs, saved.LeaseClockMs),
	}
	return &logpb.Answer{Revision: revision, Epoch: meta.Epoch}, s.switchTo(next, meta, b, false)
}
