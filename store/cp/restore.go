package cp

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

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

// kept contains the kinds of rows that a saved snapshot has. All other kinds begin empty in the new
// epoch.
var kept = map[byte]bool{keyRecord: true, keyLease: true, keyAttached: true}

// errRestoring is the error for Raft if it requests a snapshot during a restore. Raft tries again
// later. So no snapshot comes between the pieces of a restore, and none contains staged rows.
var errRestoring = errors.New("cp: the state is being restored")

// Origin names the cluster and the keyspace of a saved snapshot.
type Origin struct{ Cluster, Keyspace string }

// Save writes the group's data at one revision, which includes every write acknowledged before the
// call. Any replica can do this.
func (r *Replica) Save(ctx context.Context, from Origin, out io.Writer) error {
	if _, err := r.awaitRaft(ctx); err != nil {
		return r.opError(err, "snapshot")
	}
	if !r.readers.enter() {
		return r.opError(r.stopping(), "snapshot")
	}
	v, err := r.acquireView(ctx, store.Query{Level: store.Strong}, time.Now())
	if err != nil {
		r.readers.leave()
		return r.opError(err, "snapshot")
	}
	// The receiver may be slow, and must not delay the end of the replica. So the view is held by
	// the goroutine that writes to the pipe, which can be stopped.
	pipe, in := io.Pipe()
	go func() {
		defer r.readers.leave()
		defer v.Close()
		in.CloseWithError(r.save(v.view, from, in))
	}()
	written := make(chan struct{})
	defer close(written)
	go func() {
		select {
		case <-r.down:
			pipe.CloseWithError(r.stopping())
		case <-written:
		}
	}()
	_, err = io.Copy(out, pipe)
	pipe.CloseWithError(err)
	if err != nil {
		return r.opError(&store.Error{Code: store.Unavailable, Msg: "the snapshot cannot be written", Cause: err}, "snapshot")
	}
	return nil
}

func (r *Replica) save(v *view, from Origin, out io.Writer) error {
	meta, err := v.state()
	if err != nil {
		return err
	}
	c := &capture{view: v, meta: meta, group: r.cfg.Group}
	header := c.header()
	header.Cluster, header.Name, header.Node, header.SavedMs = from.Cluster, from.Keyspace, r.cfg.Node, time.Now().UnixMilli()
	return c.write(out, header, func(kind byte) bool { return kept[kind] })
}

// Restore replaces the group's data by a snapshot that Save wrote. This replica must be the leader.
// check gets the snapshot's header first, and may refuse it. A damaged, incomplete or refused
// snapshot changes nothing. Unknown means that the last piece was proposed and its outcome is
// unknown. After any other error nothing was changed.
func (r *Replica) Restore(ctx context.Context, check func(*logpb.SnapshotHeader) error, in io.Reader) (Restored, error) {
	ra, err := r.awaitRaft(ctx)
	if err == nil && ra.State() != raft.Leader {
		err = &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	}
	var out Restored
	if err == nil {
		out, err = r.stage(ctx, check, backup.NewReader(in))
	}
	if err != nil {
		return Restored{}, r.opError(err, "restore")
	}
	return out, nil
}

// Restored describes the group after a restore.
type Restored struct{ Epoch, Revision, Keys uint64 }

// stage proposes a snapshot's rows in pieces. It proposes the last piece only after it has verified
// the checksum at the end of the snapshot.
func (r *Replica) stage(ctx context.Context, check func(*logpb.SnapshotHeader) error, in *backup.Reader) (Restored, error) {
	header, err := readHeader(in)
	if err != nil {
		return Restored{}, unreadable(err)
	}
	if err := check(header); err != nil {
		return Restored{}, err
	}
	s := &staging{r: r, id: randomID()}
	err = s.pieces(ctx, in)
	var answer *logpb.Answer
	if err == nil {
		answer, err = s.propose(ctx, &logpb.Restore{State: header.State})
	}
	if err != nil && s.sent > 0 {
		r.abandoned.Store(s.id)
		r.growth.wake()
	}
	return Restored{answer.GetEpoch(), answer.GetRevision(), s.keys}, err
}

// abortRestore ends a restore that was given up. Until then Raft takes no snapshots, and the log
// grows. If the restore was completed after all, this changes nothing. abortRestore returns true if
// there is no such restore any more.
func (r *Replica) abortRestore(ctx context.Context) bool {
	id := r.abandoned.Load()
	if id == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
	defer cancel()
	return succeeds(ctx, r.enqueue(&logpb.Command{Op: logpb.Command_OP_RESTORE, Restore: &logpb.Restore{Id: id, Abort: true}})) &&
		r.abandoned.CompareAndSwap(id, 0)
}

func unreadable(err error) error {
	return &store.Error{Code: store.Corrupt, Msg: "the snapshot cannot be read", Try: "kvctl snapshot verify FILE, or another snapshot", Cause: err}
}

// staging is a restore whose pieces are being proposed.
type staging struct {
	r    *Replica
	id   uint64
	sent uint32
	keys uint64
}

func (s *staging) pieces(ctx context.Context, in *backup.Reader) error {
	piece := new(logpb.Restore)
	size := 0
	for {
		key, value, err := readPair(in)
		if err == io.EOF {
			_, err := s.propose(ctx, piece)
			return err
		}
		if err != nil {
			return unreadable(err)
		}
		if !kept[key[0]] {
			continue
		}
		if key[0] == keyRecord {
			s.keys++
		}
		piece.Pairs = append(piece.Pairs, &logpb.Pair{Key: key, Value: value})
		if size += len(key) + len(value); size >= pieceBytes {
			if _, err := s.propose(ctx, piece); err != nil {
				return err
			}
			piece, size = new(logpb.Restore), 0
		}
	}
}

// propose proposes a piece and waits for the answer. Only the last piece can end with Unknown: the
// others do not change the group's data, so after an error nothing was changed.
func (s *staging) propose(ctx context.Context, piece *logpb.Restore) (*logpb.Answer, error) {
	piece.Id, piece.Piece = s.id, s.sent
	s.sent++
	answer, err := s.r.submit(ctx, &logpb.Command{Op: logpb.Command_OP_RESTORE, Restore: piece})
	if err == nil && answer.Code != "" {
		err = &store.Error{Code: store.Code(answer.Code), Msg: answer.Msg, Try: "the restore once more, when no other is under way"}
	}
	if e := store.AsError(err); e != nil && e.MaybeApplied() && piece.State == nil {
		return nil, &store.Error{Code: store.Unavailable, Msg: "the restore came to a halt", Cause: err}
	}
	return answer, err
}

func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}

// applyPiece stages a piece, in a batch of its own.
func (m *machine) applyPiece(log *raft.Log, piece *logpb.Restore) any {
	s := m.state
	s.advance(log)
	answer, err := s.stage(piece)
	if err != nil {
		m.fail(err)
		return nil
	}
	if answer.Code == "" && piece.State != nil {
		m.leases.reset(s)
	}
	return []*logpb.Answer{answer}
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

// state returns the metadata of the view's generation.
func (v *view) state() (*logpb.State, error) {
	b, ok, err := v.Get(v.key(keyState, ""))
	if err != nil {
		return nil, err
	}
	meta := &logpb.State{Version: formatVersion}
	if ok {
		if err := proto.Unmarshal(b, meta); err != nil {
			return nil, fmt.Errorf("%w: cp state: %w", engine.ErrCorrupt, err)
		}
	}
	return meta, nil
}
