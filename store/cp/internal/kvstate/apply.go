package kvstate

import (
	"bytes"
	"cmp"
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
	deleted  deletions // of the history, as far as comparisons have needed them
	trim     uint64    // the history below this revision is deleted
	single   bool      // there is only one command
	cleared  *rowRange // the records that it has deleted together, or nil
	err      error     // the commands cannot be applied

	// work sums up the work of all entries of the transaction: see work.go.
	work  uint64
	entry entryState
	// omitted is the bytes of the values that the answer to the current command lacks: see returns.
	omitted int
}

// entryState describes the log entry that is being applied.
type entryState struct {
	budget, work uint64
	unawaited    bool // see raftgroup.Entry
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
	t.commitAnswers(b)
	t.commitLeases(b)
	t.commitChanges(rows)
	t.s.setRow(b, keyState, "", t.s.meta)
	t.s.size.Save(b)
	if t.err != nil {
		b.Close()
		return t.err
	}
	t.s.disk.begin()
	err := b.Commit(false)
	t.s.disk.end()
	if err != nil {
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
func (t *tx) apply(batch *logpb.Batch, unawaited bool) []*logpb.Answer {
	t.entry = entryState{budget: batch.GetBudget(), unawaited: unawaited}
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

// command applies a command, unless it is refused or postponed, and returns its answer. A numbered command is
// applied at most once: a repeated one gets the answer that its session has kept.
func (t *tx) command(c *logpb.Command) *logpb.Answer {
	if postponed := t.postpone(c); postponed != nil {
		return postponed
	}
	effect := effects[c.Op]
	if effect == nil {
		return t.maintain(c)
	}
	t.omitted = 0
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
	if t.omitted > store.MaxTxnRead {
		return withoutResults(c, answer, t.omitted)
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

// nextRevision returns the revision for a command that will be applied.
func (t *tx) nextRevision() uint64 {
	t.s.meta.Revision++
	return t.s.meta.Revision
}

func (t *tx) put(c *logpb.Command) *logpb.Answer {
	if c.Lease != 0 && (t.s.leases[c.Lease] == nil || c.Lease != t.recordMeta(c.Key).lease) {
		if refused := t.checkRoom(c.Lease, c.Key, 0); refused != nil {
			return refused
		}
	}
	return t.writeKey(c, t.shared.valueOf(c))
}

func (t *tx) changeTTL(c *logpb.Command) *logpb.Answer { return t.writeKey(c, value{}) }

func (t *tx) delete(c *logpb.Command) *logpb.Answer {
	revision := t.nextRevision()
	return t.remove(c.Key, revision, false).answer(revision)
}

func (t *tx) increment(c *logpb.Command) *logpb.Answer {
	total, refused := t.sum(c.Key, c.Delta)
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

// sum adds delta to the decimal integer of a key. If that fails, it returns the answer.
func (t *tx) sum(key string, delta int64) ([]byte, *logpb.Answer) {
	m := t.recordMeta(key)
	if m.size > decimal.MaxLength {
		return nil, sumRefusal(decimal.NotInteger(m.size), m.modified)
	}
	total, err := decimal.Sum(t.value(key), m.exists(), delta)
	return total, sumRefusal(err, m.modified)
}

// sumRefusal returns the answer for an error of package decimal, or nil. revision is that of the value.
func sumRefusal(err error, revision uint64) *logpb.Answer {
	e := store.AsError(err)
	if e == nil {
		return nil
	}
	return &logpb.Answer{Code: string(e.Code), Reason: string(e.Reason), Revision: revision, Msg: e.Msg}
}

// recordMeta returns the metadata of a key's record, with the changes of earlier commands.
func (t *tx) recordMeta(key string) recordMeta {
	if w, ok := t.records[key]; ok {
		return w.meta()
	}
	return t.committedMeta(key)
}

// committedMeta returns the metadata of a key's record before this transaction.
func (t *tx) committedMeta(key string) recordMeta {
	m, err := t.s.committedMeta(key)
	t.err = cmp.Or(t.err, err)
	return m
}

// value returns the value of a key, with the changes of earlier commands. It is nil if the key does not exist, and may
// refer to a log entry.
func (t *tx) value(key string) []byte {
	if w, ok := t.records[key]; ok {
		return w.record.Value
	}
	return t.committedValue(key)
}

// ownValue is value for an answer, which needs bytes of its own.
func (t *tx) ownValue(key string) []byte {
	if w, ok := t.records[key]; ok {
		return bytes.Clone(w.record.Value)
	}
	return t.committedValue(key)
}

// committedValue is ownValue for the state before this transaction.
func (t *tx) committedValue(key string) []byte {
	if t.committedMeta(key).size == 0 {
		return nil // the engine would read all older versions of a deleted key, of which a lock has many
	}
	row, _, err := t.s.row(keyRecord, []byte(key))
	if err == nil {
		row, err = t.s.expand(row)
	}
	if err != nil {
		t.err = err
		return nil
	}
	var rec logpb.Record
	if err := logcodec.PeekRecord(row, &rec); err != nil {
		t.err = corruptRecord(err)
	}
	return rec.Value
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
	row, links, err := engine.Split(row)
	if err != nil {
		return recordMeta{}, err
	}
	if len(links) > 0 {
		row = row[links[0].At:] // the value is the first field
	}
	var rec logpb.Record
	if err := logcodec.PeekRecord(row, &rec); err != nil {
		return recordMeta{}, corruptRecord(err)
	}
	m := metaOf(&rec, engine.ValueID{})
	if len(links) > 0 {
		m.size, m.value = links[0].Size, links[0].Value
	}
	return m, nil
}

func (m recordMeta) linked() bool { return m.value != engine.ValueID{} }

func (m recordMeta) exists() bool { return m.version > 0 }
