package state

import (
	"errors"
	"fmt"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// installBytes is the size of one batch of an install.
const installBytes = 4 << 20

// Merger reads the state of a peer row by row, while this replica continues to serve, and stages
// the rows in which the two states differ. When all rows have arrived, the applier merges them and
// joins the peer's vector with the last batch.
//
// Until Close, the applier applies no writes of peers, but it applies those of clients. Rows that
// were compared before such a write need not be compared again. The peer's state can't include the
// write, so the merge keeps it. It also keeps out the siblings that the write has superseded,
// because this replica's vector covers them.
type Merger struct {
	a *Applier
	Summary
	ours   *View // the view when the merge began
	next   func() ([]byte, []byte, bool)
	stop   func()
	failed error // error while reading ours
	key    string
	local  []causal.Sibling
	more   bool // key and local hold the next row of ours

	batch  *engine.Batch // staged rows that are not written yet
	Staged int           // number of rows in which the states differ
}

// Summary is the part of a peer's state that is not in rows.
type Summary struct {
	Vector *causal.History
	Deps   token.Deps   // dependencies of its writes in other groups
	Stamp  causal.Stamp // not below the stamp of any of its writes, including those without a row
}

// Merge starts a merge. It returns an error if another one is in progress.
func (a *Applier) Merge(of Summary) (*Merger, error) {
	m := &Merger{a: a, Summary: of}
	if err := a.run(func() error { return a.beginMerge(m) }); err != nil {
		return nil, err
	}
	m.next, m.stop = iter.Pull2(m.ours.Rows(scan.Range{})(&m.failed))
	if err := m.advance(); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

var (
	errMerging = errors.New("another snapshot is being merged")
	errLeaving = errors.New("the replica takes nothing in any more, for it is about to leave")
)

// beginMerge runs on the applier.
func (a *Applier) beginMerge(m *Merger) error {
	if a.state.merging {
		return errMerging
	}
	if err := a.state.checkVector(m.Vector); err != nil {
		return err
	}
	ours, _, err := a.Views.Acquire()
	if err != nil {
		return err
	}
	a.state.merging, m.ours = true, ours
	a.Tracker.Lag.SetMerging(true)
	m.batch = a.space.Batch()
	return nil
}

// Close releases the resources of the merger and drops the staged rows. Without a call of Install
// before, the state has not changed.
func (m *Merger) Close() {
	m.stop()
	m.batch.Close()
	m.a.Views.Release(m.ours)
	_ = m.a.run(func() error { // if the applier has stopped, there is nothing to end
		m.a.state.merging = false
		m.a.Tracker.Lag.SetMerging(false)
		return m.a.state.unstage()
	})
}

// advance reads the next row of this replica.
func (m *Merger) advance() error {
	key, row, ok := m.next()
	if m.more = ok; !ok {
		return m.failed
	}
	siblings, err := codec.DecodeSiblings(row)
	m.key, m.local = string(key), siblings
	return err
}

// Add compares the peer's next row. Rows must come in key order.
func (m *Merger) Add(key string, remote []causal.Sibling) error {
	for m.more && m.key < key {
		if err := m.compare(m.key, m.local, nil); err != nil {
			return err
		}
	}
	if m.more && m.key == key {
		return m.compare(key, m.local, remote)
	}
	return m.stage(key, nil, remote)
}

// rest compares the remaining rows of this replica after the peer's last row.
func (m *Merger) rest() error {
	for m.more {
		if err := m.compare(m.key, m.local, nil); err != nil {
			return err
		}
	}
	return m.failed
}

func (m *Merger) compare(key string, local, remote []causal.Sibling) error {
	if err := m.stage(key, local, remote); err != nil {
		return err
	}
	return m.advance()
}

// stage stores the peer's row if the merge would change this replica's row.
func (m *Merger) stage(key string, local, remote []causal.Sibling) error {
	if causal.Same(local, causal.Merge(local, m.ours.Vector, remote, m.Vector)) {
		return nil
	}
	m.Staged++
	if mutant.M16 && m.Staged%2 == 0 {
		return nil
	}
	m.batch.Set(append([]byte{rowStaged}, key...), codec.AppendSiblings(nil, remote))
	if m.batch.Len() < installBytes {
		return nil
	}
	return m.flush()
}

// flush writes the staged rows. They need no sync, because the install that follows is synced.
func (m *Merger) flush() error {
	err := m.batch.Commit(false)
	m.batch = m.a.space.Batch()
	return err
}

// Install merges the staged rows after the last row of the peer, and publishes the result.
func (m *Merger) Install(peer string) error {
	if err := m.rest(); err != nil {
		return err
	}
	if err := m.flush(); err != nil {
		return err
	}
	return m.a.run(func() error {
		switch {
		case m.a.state.closed:
			return errLeaving
		case !m.a.Tracker.Current().IsPeer(peer):
			return tracker.ErrStranger
		}
		if err := m.a.state.checkVector(m.Vector); err != nil {
			return err
		}
		if err := m.a.state.install(m.Summary, m.a.syncs()); err != nil {
			return storageError{err}
		}
		m.a.publish()
		return nil
	})
}

// install merges the staged rows into the state, in several batches if they are large. The first
// batch also stores a note, with which resume completes the merge after a crash. The last batch
// stores the vector. Between them the rows do not form a consistent state, and no view of them may
// be published.
func (s *state) install(of Summary, sync bool) error {
	pb := codec.ProtoHistory(of.Vector, s.closures)
	pb.Stamp = uint64(of.Stamp)
	pb.Deps = of.Deps.Encode()
	note, err := proto.Marshal(pb)
	if err != nil {
		return fmt.Errorf("encode the note of a merge: %w", err)
	}
	s.begin()
	s.batch.Set([]byte{rowInstall}, note)
	var failed error
	for key, row := range s.rows(rowStaged, &failed) {
		if err := s.mergeRow(string(key[1:]), row, of.Vector); err != nil {
			s.drop()
			return err
		}
		if s.work() < installBytes {
			continue
		}
		s.size.Save(s.batch)
		if err := s.batch.Commit(false); err != nil {
			return err
		}
		s.remember()
		s.begin()
	}
	if failed != nil {
		s.drop()
		return failed
	}
	return s.installed(of, sync)
}

func (s *state) mergeRow(key string, row []byte, theirs *causal.History) error {
	remote, err := codec.DecodeSiblings(row)
	if err != nil {
		return err
	}
	local, err := s.siblings(key)
	if err != nil {
		return err
	}
	if mutant.M11 {
		theirs = nil
	}
	s.store(key, local, causal.Merge(local, s.vector, remote, theirs), engine.ValueID{})
	return nil
}

// installed writes the last batch of an install.
func (s *state) installed(of Summary, sync bool) error {
	s.batch.Delete([]byte{rowInstall})
	s.batch.DeleteRange([]byte{rowStaged}, []byte{rowStaged + 1})
	s.vector.Join(of.Vector)
	s.removed = s.vector.Clone()
	s.deps = s.deps.Join(of.Deps)
	s.clock.Observe(of.Stamp)
	s.remote++ // makes the replica announce its new vector to the peers
	if err := s.logMerge(of.Vector); err != nil {
		s.drop()
		return err
	}
	return s.commit(sync)
}

// resume completes an install that a crash interrupted. If none had begun, it drops the staged
// rows.
func (s *state) resume() error {
	note, found, err := s.space.Get([]byte{rowInstall})
	if err != nil {
		return err
	}
	if !found {
		return s.unstage()
	}
	var pb logpb.Vector
	if err := proto.Unmarshal(note, &pb); err != nil {
		return codec.Corrupt("the note of a merge", err)
	}
	of := Summary{Stamp: causal.Stamp(pb.Stamp)}
	of.Vector, err = codec.HistoryOf(&pb, s.closures)
	var undecoded error
	of.Deps, undecoded = token.DecodeDeps(pb.Deps)
	if err := errors.Join(err, undecoded); err != nil {
		return codec.Corrupt("the note of a merge", err)
	}
	return s.install(of, true)
}

// unstage drops all staged rows.
func (s *state) unstage() (failed error) {
	for range s.rows(rowStaged, &failed) { // if there is any
		b := s.space.Batch()
		b.DeleteRange([]byte{rowStaged}, []byte{rowStaged + 1})
		return b.Commit(false)
	}
	return failed
}

// Had reports whether this replica had applied the write when the merge began.
func (m *Merger) Had(d causal.Dot) bool { return m.ours.Vector.Has(d) }
