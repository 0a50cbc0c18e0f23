package kvstate

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// If the log has stored a large value in a row of its own, the record and the change link to that row,
// and the state claims it: see engine.Values. The state releases the value when the record is replaced
// and the change has left the history. Until the latter, a row of kind keyReplaced remembers it.
//
// Links and these rows belong to one replica. Snapshots have the rows with their values instead.

// value is the value of a key, with the ID of its row if it has one of its own.
type value struct {
	bytes []byte
	id    engine.ValueID
}

func (v value) linked() bool { return v.id != engine.ValueID{} }

// keyWrite is a command or a step.
type keyWrite interface{ GetValue() []byte }

// sharedValues holds what a transaction does with values that have rows of their own.
type sharedValues struct {
	inLog     map[keyWrite]engine.ValueID // the rows that the log has stored for commands and steps
	inChanges map[uint64][]engine.ValueID // of the large values in the events of each revision
	claimed   []engine.ValueID
	released  []recordMeta
}

// valueOf returns the value that a command or a step puts.
func (s *sharedValues) valueOf(x keyWrite) value {
	v := value{bytes: x.GetValue()}
	if len(v.bytes) >= engine.LargeValue {
		v.id = s.inLog[x]
	}
	return v
}

// addEvent notes the value of the next event of a revision.
func (s *sharedValues) addEvent(revision uint64, v value) {
	if len(v.bytes) < engine.LargeValue {
		return
	}
	if s.inChanges == nil {
		s.inChanges = make(map[uint64][]engine.ValueID)
	}
	s.inChanges[revision] = append(s.inChanges[revision], v.id)
}

// claim notes that a key is set to a command's value.
func (s *sharedValues) claim(v value) {
	if v.linked() {
		s.claimed = append(s.claimed, v.id)
	}
}

// release notes that a record is replaced or deleted.
func (t *tx) release(was recordMeta) {
	if was.linked() {
		t.shared.released = append(t.shared.released, was)
	}
}

// findValues notes which values of an entry's commands the log has stored. It has stored all large ones
// or none. Logs in bbolt, and entries that were stored at cluster version 1, have none.
func (t *tx) findValues(entry raftgroup.Entry, batch *logpb.Batch) error {
	writes := largeWrites(batch)
	if len(writes) == 0 {
		return nil
	}
	t.s.disk.begin()
	stored, err := t.s.values.Has(engine.ValueID{Index: entry.Index})
	t.s.disk.end()
	if err != nil || !stored {
		return err
	}
	if t.shared.inLog == nil {
		t.shared.inLog = make(map[keyWrite]engine.ValueID, len(writes))
	}
	for i, l := range logcodec.BatchValues.Links(entry.Data, entry.Index) {
		// The two lists could differ only if the fields of the entry were in an unusual order.
		if i < len(writes) && bytes.Equal(writes[i].GetValue(), entry.Data[l.At:l.At+l.Size]) {
			t.shared.inLog[writes[i]] = l.Value
		}
	}
	return nil
}

// largeWrites returns the commands and steps that have a large value, in the order of their encoding.
func largeWrites(batch *logpb.Batch) (writes []keyWrite) {
	add := func(x keyWrite) {
		if len(x.GetValue()) >= engine.LargeValue {
			writes = append(writes, x)
		}
	}
	for _, c := range batch.GetCommands() {
		add(c)
		for _, step := range c.Txn.GetThen() {
			add(step)
		}
		for _, step := range c.Txn.GetElse() {
			add(step)
		}
	}
	return writes
}

// setLinked stores a message with links in place of the values that have a row. ids belong to its large
// values, in order; that of a value without a row is zero.
func (e rowEncoder) setLinked(kind byte, name string, m proto.Message, fields engine.Fields, ids ...engine.ValueID) {
	key, row := e.encode(kind, name, m)
	if len(ids) == 0 || len(row) <= engine.LargeValue {
		e.batch.Set(key, row)
		return
	}
	var links []engine.Link
	for i, l := range fields.Links(row, 0) {
		if ids[i] != (engine.ValueID{}) {
			links = append(links, engine.Link{At: l.At, Size: l.Size, Value: ids[i]})
		}
	}
	e.batch.SetLinked(key, row, links)
}

func (t *tx) commitValues(b *engine.Batch) {
	for _, id := range t.shared.claimed {
		t.s.values.Claim(b, id)
	}
	for _, was := range t.shared.released {
		if was.modified < t.s.meta.History {
			t.s.values.Release(b, was.value, was.size)
		} else {
			b.Set(t.s.key(keyReplaced, was.value.Append(numberKey(was.modified))), binary.AppendUvarint(nil, uint64(was.size)))
		}
	}
}

// releaseStep is the number of values after which releaseReplaced commits.
const releaseStep = 4096

// releaseReplaced releases replaced values whose changes have left the history. It returns false if it
// must be called again.
func (s *state) releaseReplaced() (done bool, err error) {
	view := s.space.View()
	defer view.Close()
	b := s.space.Batch()
	defer b.Close()
	lo, hi, n := s.key(keyReplaced, nil), s.key(keyReplaced, numberKey(s.meta.History)), 0
	var failed error
	for key, row := range view.Scan(lo, hi, &failed) {
		n++
		if n > releaseStep {
			hi = bytes.Clone(key)
			break
		}
		id, err := engine.ParseValueID(key[len(hi):])
		if err != nil {
			return false, err
		}
		size, _ := binary.Uvarint(row) // only a hint
		s.values.Release(b, id, int(size))
	}
	if failed != nil || n == 0 {
		return true, failed
	}
	b.DeleteRange(lo, hi)
	return n <= releaseStep, b.Commit(false)
}

// LogCut tells the machine that the entries below an index are applied and have left the log.
func (m *Machine) LogCut(below uint64) {
	m.cut.Store(below)
	wake.Notify(m.sweep)
}

// Tidy lets the engine free space, until ctx ends or the storage fails. It deletes the large values that
// neither the log nor the state needs, and replaces the view of an idle state. It also counts the records if
// their size is unknown. It must run between Start and Close.
func (m *Machine) Tidy(ctx context.Context) error {
	for {
		switch err := m.change(m.tidy); {
		case errors.Is(err, errBroken):
			return nil // the caller of the failed change has its error
		case err != nil:
			return err
		}
		select {
		case <-m.sweep:
		case <-m.Current().Stale():
		case <-ctx.Done():
			return nil
		}
	}
}

// tidy does one step of Tidy. If there is more to do, it fills m.sweep.
func (m *Machine) tidy() error {
	if old := m.Current(); wake.Closed(old.Stale()) {
		v := m.state.view()
		v.Since, v.Recent = old.Since, old.Recent
		m.views.Store(v)
		close(old.Next)
		old.Close()
	}
	m.state.disk.begin() // an entry that is to be applied waits for this step
	defer m.state.disk.end()
	done, err := m.state.releaseReplaced()
	if done && err == nil {
		done, err = m.state.values.Sweep(m.cut.Load())
	}
	if done && err == nil {
		done, err = m.state.size.Count()
	}
	if !done {
		wake.Notify(m.sweep)
	}
	return err
}
