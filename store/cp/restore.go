package cp

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/revision"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// Origin names the cluster and the keyspace of a saved snapshot.
type Origin struct{ Cluster, Keyspace string }

// Save writes the group's data at one revision, which includes every write acknowledged before the
// call. Any replica can do this.
func (r *Replica) Save(ctx context.Context, from Origin, out io.Writer) error {
	if err := r.enter(ctx); err != nil {
		return r.opError(err, "snapshot")
	}
	v, err := r.acquireView(ctx, &store.Query{Level: store.Strong}, time.Now())
	if err != nil {
		r.machine.Leave()
		return r.opError(err, "snapshot")
	}
	// The receiver may be slow, and must not delay the end of the replica. So the view is held by
	// the goroutine that writes to the pipe, which can be stopped.
	pipe, in := io.Pipe()
	go func() {
		defer r.machine.Leave()
		defer v.Close()
		in.CloseWithError(r.machine.Save(in, v.View, from.Cluster, from.Keyspace, r.cfg.Clock()))
	}()
	written := make(chan struct{})
	defer close(written)
	go func() {
		select {
		case <-r.group.Done():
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

// Restore replaces the group's data by a snapshot that Save wrote. This replica must be the leader.
// check gets the snapshot's header first, and may refuse it. A damaged, incomplete or refused
// snapshot changes nothing. Unknown means that the last piece was proposed and its outcome is
// unknown. After any other error nothing was changed.
func (r *Replica) Restore(ctx context.Context, check func(*logpb.SnapshotHeader) error, in io.Reader) (Restored, error) {
	if err := r.group.CheckLeader(ctx); err != nil {
		return Restored{}, r.opError(err, "restore")
	}
	s := &staging{proposer: r.proposer, clock: r.cfg.Clock, id: randomID()}
	keys, err := kvstate.Split(in, check, func(piece *logpb.Restore) error { return s.propose(ctx, piece) })
	if err != nil {
		if s.sent > 0 {
			r.janitor.abandon(s.id)
		}
		return Restored{}, r.opError(err, "restore")
	}
	return Restored{s.answer.Epoch, s.answer.Revision, keys}, nil
}

// Restored describes the group after a restore.
type Restored struct{ Epoch, Revision, Keys uint64 }

// staging is a restore whose pieces are being proposed.
type staging struct {
	proposer *proposer
	clock    func() time.Time
	id       uint64
	sent     uint32
	answer   *logpb.Answer // to the last piece
}

// propose proposes a piece and waits for the answer. Only the last piece can end with Unknown: the
// others do not change the group's data, so after an error nothing was changed.
func (s *staging) propose(ctx context.Context, piece *logpb.Restore) error {
	piece.Id, piece.Piece = s.id, s.sent
	s.sent++
	if piece.State != nil && !mutant.RestoreLowersFences {
		// The group that was saved may have gone on, in a keyspace or a cluster that no longer exists.
		piece.State.Revision = revision.After(piece.State.Revision, s.clock())
	}
	answer, err := s.proposer.submit(ctx, &logpb.Command{Op: logpb.Command_OP_RESTORE, Restore: piece})
	if err == nil && answer.Code != "" {
		err = &store.Error{
			Code: store.Code(answer.Code), Reason: store.Reason(answer.Reason), Msg: answer.Msg,
			Try: "the restore again, when the keyspace accepts writes and no other restore is running",
		}
	}
	if e := store.AsError(err); e != nil && e.MaybeApplied() && piece.State == nil {
		return &store.Error{Code: store.Unavailable, Msg: "the restore stalled", Cause: err}
	}
	s.answer = answer
	return err
}

func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}
