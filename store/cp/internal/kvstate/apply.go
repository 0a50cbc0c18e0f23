package kvstate

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/decimal"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
)

// maxLeaderMS is the greatest proposed time that is accepted.
const maxLeaderMS = int64(1)<<62 - 1

// tx applies the commands of several log entries and collects their changes, which are written in
// one batch. Each command sees the changes of those before it.
type tx struct {
	s        *state
	records  map[string]*written
	shared   sharedValues
	sessions map[uint64]bool    // that have changed; one that state.sessions lacks was deleted
	answers  map[answerRow]bool // rows that have changed
	leases   map[uint64]bool    // that have changed; one that state.leases lacks was deleted
	attached map[attachment]bool
	empty    []uint64  // TTL leases that lost a key; dropped if empty
	changes  []Change  // in the order of their revisions
	earlier  deletions // of earlier batches, as far as comparisons have needed them
	trim     uint64    // the history below this revision is deleted
	single   bool      // there is only one command
	cleared  *rowRange // the records that it has deleted together, or nil
	err      error     // the commands cannot be applied
}

// written is what a transaction has written to a key. One allocation holds the record and the event.
type written struct {
	record logpb.Record // empty if the key was deleted
	event  logpb.ChangeEvent
	value  engine.ValueID // the row of the value, if it has one of its own
	freed  int            // the size of the row, if the key was deleted
}

func (s *state) begin() *tx {
	return &tx{
		s: s, records: make(map[string]*written),
		sessions: make(map[uint64]bool), answers: make(map[answerRow]bool),
		leases: make(map[uint64]bool), attached: make(map[attachment]bool),
	}
}

// commit writes the changes. It does not sync, because the log is on disk. The rows are in the
// order of their keys, which the engine inserts fastest.
func (t *tx) commit() error {
	b := t.s.space.Batch()
	writes := slices.AppendSeq(make([]*written, 0, len(t.records)), maps.Values(t.records))
	slices.SortFunc(writes, func(a, b *written) int { return strings.Compare(a.event.Key, b.event.Key) })
	rows := t.s.newRowEncoder(b)
	defer rows.close()
	for _, w := range writes {
		if w.event.Deleted {
			b.DeleteSized(t.s.key(keyRecord, []byte(w.event.Key)), w.freed)
		} else {
			rows.setLinked(keyRecord, w.event.Key, &w.record, logcodec.RecordValues, w.value)
		}
	}
	if t.cleared != nil {
		b.DeleteRange(t.cleared.lo, t.cleared.hi)
	}
	t.commitValues(b)
	t.commitSessions(b)
	t.commitLeases(b)
	t.commitChanges(rows)
	t.s.setRow(b, keyState, "", t.s.meta)
	t.s.size.Save(b)
	if err := b.Commit(false); err != nil {
		return err
	}
	for _, w := range writes {
		if !mutant.KeepStaleIndex || w.record.Version <= 1 {
			t.s.index.set(w.event.Key, w.meta())
		}
	}
	return t.s.loadIndex()
}

// apply applies the commands of an entry and returns their answers.
func (t *tx) apply(batch *logpb.Batch) []*logpb.Answer {
	if ms := batch.GetLeaderMs(); ms > t.s.meta.LeaderMs && ms < maxLeaderMS {
		t.s.meta.LeaderMs = ms
	}
	n := len(batch.GetCommands())
	if len(t.records) == 0 {
		keys := n
		for _, c := range batch.GetCommands() {
			keys += len(c.Txn.GetThen())
		}
		t.records, t.changes = make(map[string]*written, keys), slices.Grow(t.changes, n)
	}
	answers := make([]*logpb.Answer, n)
	for i, c := range batch.GetCommands() {
		a := t.command(c)
		if a.Epoch != t.s.meta.Epoch { // a kept answer has the epoch, and must not be written while others read it
			a.Epoch = t.s.meta.Epoch
		}
		answers[i] = a
	}
	return answers
}

// effects holds the functions for the commands of clients.
var effects = map[logpb.Command_Op]func(*tx, *logpb.Command) *logpb.Answer{
	logpb.Command_OP_PUT:           (*tx).put,
	logpb.Command_OP_DELETE:        (*tx).delete,
	logpb.Command_OP_INCREMENT:     (*tx).increment,
	logpb.Command_OP_TRANSACT:      (*tx).transact,
	logpb.Command_OP_GRANT:         (*tx).grant,
	logpb.Command_OP_KEEP_ALIVE:    (*tx).keepAlive,
	logpb.Command_OP_REVOKE:        (*tx).revoke,
	logpb.Command_OP_DELETE_PREFIX: (*tx).deletePrefix,
	logpb.Command_OP_SET_TTL:       (*tx).changeTTL,
	logpb.Command_OP_REMOVE_TTL:    (*tx).changeTTL,
}

// command applies a command, unless it is refused, and returns its answer. A numbered command is
// applied at most once: a repeated one gets the answer that its session has kept.
func (t *tx) command(c *logpb.Command) *logpb.Answer {
	effect := effects[c.Op]
	if effect == nil {
		return t.maintain(c)
	}
	session, kept := t.sessionOf(c)
	if kept != nil {
		return kept
	}
	if rejected := t.s.checkGate(c); rejected != nil {
		return rejected
	}
	answer := t.checkCondition(c)
	var deps token.Deps // of the state, once the command is applied
	if answer == nil && len(c.Deps) > 0 {
		deps, answer = t.joinDeps(c)
	}
	if answer == nil {
		answer = effect(t, c)
		t.dropEmpty()
		if len(c.Deps) > 0 && answer.Code == "" {
			t.s.setDeps(deps)
		}
	}
	if session != nil {
		t.keepAnswer(session, c.Number, answer)
	}
	return answer
}

// maintain applies a command that has no number in a client's session.
func (t *tx) maintain(c *logpb.Command) *logpb.Answer {
	switch c.Op {
	case logpb.Command_OP_OPEN_TERM:
		return &logpb.Answer{}
	case logpb.Command_OP_OPEN_SESSION:
		return t.openSession(c.Owner)
	case logpb.Command_OP_CLOSE_SESSION:
		return t.closeSession(c.Session)
	case logpb.Command_OP_EXPIRE:
		return t.expire(c)
	case logpb.Command_OP_TRIM:
		return t.trimHistory(c.ExpectRevision)
	case logpb.Command_OP_SETTLE:
		return t.settle(c)
	case logpb.Command_OP_SET_GATE:
		return t.setGate(c)
	case logpb.Command_OP_IMPORT:
		return t.importKeys(c)
	}
	t.err = fmt.Errorf("cp: the log holds operation %v, which this release does not know", c.Op)
	return &logpb.Answer{}
}

// checkCondition returns nil if the condition of a command holds, and otherwise the answer, which
// has the current value.
func (t *tx) checkCondition(c *logpb.Command) *logpb.Answer {
	if c.Condition == logpb.Command_CONDITION_ALWAYS {
		return nil
	}
	rec := t.record(c.Key)
	if mutant.M8 {
		rec = t.committed(c.Key)
	}
	if conditionHolds(c, rec) {
		return nil
	}
	return conflictAnswer(c, rec, t.s.meta.Revision)
}

// nextRevision returns the revision for a command that will be applied.
func (t *tx) nextRevision() uint64 {
	t.s.meta.Revision++
	return t.s.meta.Revision
}

func (t *tx) put(c *logpb.Command) *logpb.Answer {
	switch {
	case c.Lease != 0 && t.s.leases[c.Lease] == nil:
		return noLease(c.Lease)
	case c.Lease != 0 && t.full(c.Lease, c.Key):
		return fullLease(c.Lease)
	}
	return t.writeKey(c, t.shared.valueOf(c))
}

func (t *tx) changeTTL(c *logpb.Command) *logpb.Answer { return t.writeKey(c, value{}) }

func (t *tx) delete(c *logpb.Command) *logpb.Answer {
	revision := t.nextRevision()
	return t.remove(c.Key, revision, false).answer(revision)
}

func (t *tx) increment(c *logpb.Command) *logpb.Answer {
	total, refused := sum(t.record(c.Key), c.Delta)
	if refused != nil {
		return refused
	}
	answer := t.writeKey(c, value{bytes: total})
	if answer.Code == "" {
		answer.Value = total
	}
	return answer
}

// replacement describes the record that a write has replaced or deleted. It is zero if there was none.
type replacement struct {
	found    bool
	revision uint64 // 0 if the record was left as it is
}

// answer returns the answer to a command that consists of the write.
func (r replacement) answer(revision uint64) *logpb.Answer {
	return &logpb.Answer{Revision: revision, Replaced: r.revision, Found: r.found}
}

// remove deletes a key at a revision. If the key does not exist, it changes nothing.
func (t *tx) remove(key string, revision uint64, expired bool) replacement {
	was := t.recordMeta(key)
	if !was.exists() {
		return replacement{}
	}
	t.detach(was.lease, key)
	t.release(was)
	w := &written{event: logpb.ChangeEvent{Key: key, Deleted: true, Expired: expired, Replaced: was.modified}, freed: recordOverhead}
	if !was.linked() {
		w.freed += was.size
	}
	t.records[key] = w
	t.s.size.Add(key, -was.liveBytes(len(key)))
	t.changed(revision, &w.event)
	return replacement{true, was.modified}
}

// sum adds delta to the decimal integer of a record, which may be nil. If that fails, it returns the answer.
func sum(rec *logpb.Record, delta int64) ([]byte, *logpb.Answer) {
	total, err := decimal.Sum(rec.GetValue(), rec != nil, delta)
	if e := store.AsError(err); e != nil {
		return nil, &logpb.Answer{
			Code: string(e.Code), Reason: string(e.Reason), Revision: rec.GetModifyRevision(), Msg: e.Msg,
		}
	}
	return total, nil
}

func conditionHolds(c *logpb.Command, rec *logpb.Record) bool {
	switch c.Condition {
	case logpb.Command_CONDITION_VALUE:
		return rec != nil && bytes.Equal(rec.Value, c.ExpectValue)
	case logpb.Command_CONDITION_REVISION:
		return rec != nil && rec.ModifyRevision == c.ExpectRevision
	case logpb.Command_CONDITION_ABSENT:
		return rec == nil
	}
	return true
}

func conflictAnswer(c *logpb.Command, rec *logpb.Record, revision uint64) *logpb.Answer {
	answer := &logpb.Answer{Code: string(store.Conflict), Revision: revision}
	if rec == nil {
		answer.Msg = "the key is not there"
		return answer
	}
	answer.Found, answer.Value, answer.Revision = true, bytes.Clone(rec.Value), rec.ModifyRevision
	answer.Msg = fmt.Sprintf("the key is at revision %d", rec.ModifyRevision)
	if c.Condition == logpb.Command_CONDITION_VALUE {
		answer.Msg = fmt.Sprintf("the key holds another value, at revision %d", rec.ModifyRevision)
	}
	return answer
}

// record returns the record of the key with the changes of earlier commands, or nil.
func (t *tx) record(key string) *logpb.Record {
	if w, ok := t.records[key]; ok {
		if w.event.Deleted {
			return nil
		}
		return &w.record
	}
	// The engine reads all older versions of a deleted key, of which a lock has many.
	m, known, err := t.s.indexedMeta(key)
	if err != nil {
		t.err = err
	}
	if known && !m.exists() {
		return nil
	}
	return t.committed(key)
}

// recordMeta returns the metadata of the record that the method record would return.
func (t *tx) recordMeta(key string) recordMeta {
	if w, ok := t.records[key]; ok {
		return w.meta()
	}
	m, err := t.s.committedMeta(key)
	if err != nil {
		t.err = err
	}
	return m
}

// committed returns the record of the key before this transaction, or nil.
func (t *tx) committed(key string) (rec *logpb.Record) {
	b, ok, err := t.s.space.Get(t.s.key(keyRecord, []byte(key)))
	if err == nil && ok {
		b, err = t.s.space.Expand(b)
	}
	if err == nil && ok {
		rec, err = decodeRecord(b)
	}
	if err != nil {
		t.err = err
	}
	return rec
}

// recordMeta describes the value that a write to a key replaces. The zero value means that the key
// does not exist.
type recordMeta struct {
	created, modified, version, lease uint64

	size  int            // of the value
	value engine.ValueID // the row of the value, if it has one of its own
}

// recordOverhead is about how many bytes the row of a record has beside its value.
const recordOverhead = 16

func (w *written) meta() recordMeta { return metaOf(&w.record, w.value) }

func metaOf(rec *logpb.Record, value engine.ValueID) recordMeta {
	return recordMeta{rec.CreateRevision, rec.ModifyRevision, rec.Version, rec.Lease, len(rec.Value), value}
}

// decodeMeta describes the record in a row. It does not read a linked value.
func decodeMeta(row []byte) (recordMeta, error) {
	row, links, err := engine.Hollow(row)
	if err != nil {
		return recordMeta{}, err
	}
	var rec logpb.Record
	if err := logcodec.PeekRecord(row, &rec); err != nil {
		return recordMeta{}, corruptRecord(err)
	}
	var value engine.ValueID
	if len(links) > 0 {
		value = links[0].Value
	}
	return metaOf(&rec, value), nil
}

func (m recordMeta) linked() bool { return m.value != engine.ValueID{} }

func (m recordMeta) exists() bool { return m.version > 0 }
