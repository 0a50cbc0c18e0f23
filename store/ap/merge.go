package ap

import (
	"errors"
	"fmt"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// installBytes is the size of one batch of an install.
const installBytes = 4 << 20

// merger reads the state of a peer row by row, while this replica continues to serve, and stages
// the rows in which the two states differ. When all rows have arrived, the applier merges them and
// joins the peer's vector with the last batch.
//
// Until end, the applier applies no writes of peers, but it applies those of clients. Rows that
// were compared before such a write need not be compared again. The peer's state can't include the
// write, so the merge keeps it. It also keeps out the siblings that the write has superseded,
// because this replica's vector covers them.
type merger struct {
	a *applier
	peerSummary
	ours   *view // the view when the merge began
	next   func() ([]byte, []byte, bool)
	stop   func()
	failed error // error while reading ours
	key    string
	local  []causal.Sibling
	more   bool // key and local hold the next row of ours

	batch  *engine.Batch // staged rows that are not written yet
	staged int           // number of rows in which the states differ
}

// peerSummary is the part of a peer's state that is not in rows.
type peerSummary struct {
	theirs causal.Vector
	deps   token.Deps   // dependencies of its writes in other groups
	stamp  causal.Stamp // not below the stamp of any of its writes, including those without a row
}

// merge starts a merge. It returns errMerging if another one is in progress.
func (a *applier) merge(of peerSummary) (*merger, error) {
	m := &merger{a: a, peerSummary: of}
	if err := a.run(func() error { return a.beginMerge(m) }); err != nil {
		return nil, err
	}
	m.next, m.stop = iter.Pull2(m.ours.snap.Scan([]byte{rowKey}, []byte{rowKey + 1}, &m.failed))
	return m, m.advance()
}

var (
	errMerging = errors.New("another snapshot is being merged")
	errLeaving = errors.New("the replica takes nothing in any more, for it is about to leave")
)

// beginMerge runs on the applier.
func (a *applier) beginMerge(m *merger) error {
	if a.state.merging {
		return errMerging
	}
	if err := a.state.checkVector(m.theirs); err != nil {
		return err
	}
	ours, _, err := a.views.acquire()
	if err != nil {
		return err
	}
	a.state.merging, m.ours = true, ours
	m.batch = a.space.Batch()
	return nil
}

// end releases the resources of the merger and drops the staged rows. Without a call of install
// before, the state has not changed.
func (m *merger) end() {
	m.stop()
	m.batch.Close()
	m.a.views.release(m.ours)
	_ = m.a.run(func() error { // if the applier has stopped, there is nothing to end
		m.a.state.merging = false
		return m.a.state.unstage()
	})
}

// advance reads the next row of this replica.
func (m *merger) advance() error {
	key, row, ok := m.next()
	if m.more = ok; !ok {
		return m.failed
	}
	siblings, err := decodeSiblings(row)
	m.key, m.local = string(key[1:]), siblings
	return err
}

// row compares the peer's next row. Rows must come in key order.
func (m *merger) row(key string, remote []causal.Sibling) error {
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
func (m *merger) rest() error {
	for m.more {
		if err := m.compare(m.key, m.local, nil); err != nil {
			return err
		}
	}
	return m.failed
}

func (m *merger) compare(key string, local, remote []causal.Sibling) error {
	if err := m.stage(key, local, remote); err != nil {
		return err
	}
	return m.advance()
}

// stage stores the peer's row if the merge would change this replica's row.
func (m *merger) stage(key string, local, remote []causal.Sibling) error {
	if causal.Same(local, causal.Merge(local, m.ours.vector, remote, m.theirs)) {
		return nil
	}
	m.staged++
	if mutant.M16 && m.staged%2 == 0 {
		return nil
	}
	m.batch.Set(append([]byte{rowStaged}, key...), appendSiblings(nil, remote))
	if m.batch.Len() < installBytes {
		return nil
	}
	return m.flush()
}

// flush writes the staged rows. They need no sync, because the install that follows is synced.
func (m *merger) flush() error {
	err := m.batch.Commit(false)
	m.batch = m.a.space.Batch()
	return err
}

// install merges the staged rows after the last row of the peer, and publishes the result.
func (m *merger) install(peer string) error {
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
		case !m.a.tracker.current().isPeer(peer):
			return errStranger
		}
		if err := m.a.state.checkVector(m.theirs); err != nil {
			return err
		}
		if err := m.a.state.install(m.peerSummary, m.a.syncs()); err != nil {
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
func (s *state) install(of peerSummary, sync bool) error {
	pb := protoVector(of.theirs)
	pb.Stamp = uint64(of.stamp)
	pb.Deps = of.deps.Encode()
	note, err := proto.Marshal(pb)
	if err != nil {
		return fmt.Errorf("encode the note of a merge: %w", err)
	}
	s.begin()
	s.batch.Set([]byte{rowInstall}, note)
	var failed error
	for key, row := range s.rows(rowStaged, &failed) {
		if err := s.mergeRow(string(key[1:]), row, of.theirs); err != nil {
			s.drop()
			return err
		}
		if s.batch.Len() < installBytes {
			continue
		}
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

func (s *state) mergeRow(key string, row []byte, theirs causal.Vector) error {
	remote, err := decodeSiblings(row)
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
	s.store(key, local, causal.Merge(local, s.vector, remote, theirs))
	return nil
}

// installed writes the last batch of an install.
func (s *state) installed(of peerSummary, sync bool) error {
	s.batch.Delete([]byte{rowInstall})
	s.batch.DeleteRange([]byte{rowStaged}, []byte{rowStaged + 1})
	s.vector.Join(of.theirs)
	s.removed = s.vector.Clone()
	s.deps = s.deps.Join(of.deps)
	s.clock.Observe(of.stamp)
	s.remote++ // makes the replica announce its new vector to the peers
	if err := s.mark(of.theirs); err != nil {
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
		return corrupt("the note of a merge", err)
	}
	of := peerSummary{stamp: causal.Stamp(pb.Stamp)}
	of.theirs, err = vectorOf(&pb)
	var undecoded error
	of.deps, undecoded = token.DecodeDeps(pb.Deps)
	if err := errors.Join(err, undecoded); err != nil {
		return corrupt("the note of a merge", err)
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
func (m *merger) Had(d causal.Dot) bool { return m.ours.vector.Has(d) }
