package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// Snapshot takes a snapshot of the state now. Raft then removes old entries from the log.
func (g *Group) Snapshot(ctx context.Context) error {
	ra, err := g.inst.awaitRaft(ctx)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- ra.Snapshot().Error() }()
	select {
	case err = <-done:
		if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return &store.Error{Code: store.Unavailable, Cause: err}
		}
		return nil
	case <-ctx.Done():
		return contract.Expired(ctx, "the snapshot")
	}
}

// marker is a snapshot of the member's own state that copies nothing. It records that the state is
// on disk up to an entry, so that the log before it is no longer needed.
type marker struct {
	applied uint64
	engine  *engine.Engine
}

// Persist syncs the engine and then writes the marker. From then on Raft replays only later entries,
// so a crash must not bring back an earlier state.
func (m marker) Persist(out raft.SnapshotSink) error {
	if !mutant.CutBeforeDurable {
		if err := m.engine.Sync(); err != nil {
			return errors.Join(err, out.Cancel())
		}
	}
	return out.(*raftlog.Sink).CloseAsMarker(m.applied)
}

// Release does nothing, because a marker holds no view.
func (marker) Release() {}

// replaceCopies replaces the copies of the state by markers, once the state includes all of them.
// Copies come from a leader, from Force and from data directories of cluster version 1. One rename replaces
// each, so after a crash the next call continues.
func (g *Group) replaceCopies() error {
	applied, _ := g.cfg.Machine.Applied()
	if applied < g.log.snaps.Newest() || mutant.InstallLateSnapshot {
		return nil
	}
	copies, err := g.log.snaps.Copies()
	if err != nil {
		return err
	}
	for _, c := range copies {
		if c.Index > applied {
			continue // it has just arrived
		}
		out, err := g.log.snaps.Create(c.Version, c.Index, c.Term, c.Configuration, c.ConfigurationIndex, nil)
		if err != nil {
			return err
		}
		if err := (marker{c.Index, g.cfg.Engine}).Persist(out); err != nil {
			return err
		}
	}
	return nil
}

// snapshotStore is the store of snapshots as Raft sees it.
type snapshotStore struct {
	*raftlog.Snapshots
	log *storage
}

// Open returns the content of a copy. For a marker it returns a stream of the current state, which
// may be later than the marker. Raft sends it with the metadata that Open returns.
func (s snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := s.Snapshots.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if !content.Marker {
		return meta, content, nil
	}
	if err := content.Close(); err != nil {
		return nil, nil, err
	}
	state, err := s.log.machine.Snapshot()
	if err != nil {
		return nil, nil, err
	}
	if index, term := state.Applied(); index > meta.Index {
		conf, known := s.log.confs.at(index)
		if !known {
			state.Release()
			return nil, nil, fmt.Errorf("cp: the members have changed since entry %d", index)
		}
		meta.Index, meta.Term = index, term
		meta.Configuration, meta.ConfigurationIndex = raft.Configuration{Servers: conf.servers}, conf.index
	}
	return meta, &stream{state: state, index: meta.Index, term: meta.Term, inst: s.log.inst}, nil
}

// stream is a snapshot that is read from a view of the state while it is sent.
type stream struct {
	state       Snapshot // nil after Close
	index, term uint64
	inst        *instance
}

var _ raftnet.Stream = (*stream)(nil)

// WriteTo writes the snapshot to out. It gives up when the member ends. If the state cannot be read,
// it ends the member, which could never bring another one up to date.
func (s *stream) WriteTo(out io.Writer) (int64, error) {
	w := &streamWriter{out: out, inst: s.inst}
	err := s.state.Write(w, s.index, s.term)
	switch {
	case errors.Is(err, engine.ErrCorrupt):
		s.inst.fail(s.inst.corrupt("the state does not read as it was written", err))
	case err != nil && w.err == nil:
		s.inst.fail(fmt.Errorf("cp: read the state: %w", err))
	}
	return w.written, err
}

// Read is only required by Raft's interface. The transport calls WriteTo.
func (*stream) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

// Close releases the view. It may be called more than once.
func (s *stream) Close() error {
	if s.state != nil {
		s.state.Release()
		s.state = nil
	}
	return nil
}

// streamWriter counts what it writes and keeps its error. It fails once the member is ending.
type streamWriter struct {
	out     io.Writer
	inst    *instance
	written int64
	err     error
}

func (w *streamWriter) Write(b []byte) (n int, err error) {
	if w.inst.ending() {
		w.err = errStopped
	} else {
		n, w.err = w.out.Write(b)
	}
	w.written += int64(n)
	return n, w.err
}
