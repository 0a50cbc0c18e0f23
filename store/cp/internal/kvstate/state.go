package kvstate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// The state is in the rows of one generation, whose number is in keyGeneration. A snapshot is
// restored into the next generation, which a single write then makes the current one.
const (
	keyGeneration = "g" // → eight bytes
	keyState      = 's' // generation, 's' → logpb.State
	keyRecord     = 'k' // generation, 'k', key → logpb.Record
	keySession    = 'x' // generation, 'x', id → logpb.Session
	keyAnswer     = 'y' // generation, 'y', session's id, number / 16 → logpb.Answers
	keyLease      = 'L' // generation, 'L', id → logpb.Lease
	keyAttached   = 'a' // generation, 'a', lease's id, key → nothing
	keyChange     = 'e' // generation, 'e', revision → logpb.Change
	keyReplaced   = 'r' // generation, 'r', revision, engine.ValueID → size; local to the replica: see values.go
	generations   = 'n' // the first byte of all rows with a generation
)

// spaceState is the kind of the engine.Space that holds the state.
const spaceState = 's'

// formatVersion is the version of state, log entries and snapshots in this release.
const formatVersion = backup.Format

// state is the replicated state. Only the goroutine that applies entries uses it; readers use
// views.
type state struct {
	group    store.GroupID
	space    *engine.Space
	values   *engine.Values
	gen      uint64
	meta     *logpb.State
	sessions map[uint64]*session
	answers  answerCache
	owners   sync.Map // of the sessions, by ID, for readers beside the state machine
	leases   map[uint64]*logpb.Lease
	deps     token.Deps // meta.Deps, decoded
	index    keyIndex
	size     *engine.Tally // of the records
	counts   counts        // views use it, too
	disk     diskCalls
}

// loadState reads the current generation, and deletes the others, which an interrupted restore may
// have left.
func loadState(e *engine.Engine, group store.GroupID) (*state, error) {
	space := e.Space(group, spaceState)
	values, err := space.Values()
	if err != nil {
		return nil, err
	}
	s := &state{group: group, space: space, values: values, counts: counts{storage: e}}
	b, _, err := space.Get([]byte(keyGeneration))
	if err != nil {
		return nil, err
	}
	if len(b) == 8 {
		s.gen = binary.BigEndian.Uint64(b)
	}
	if err := s.load(); err != nil {
		return nil, err
	}
	if s.size, err = space.Tally(s.key(keyRecord, nil), storedLiveBytes); err != nil {
		return nil, err
	}
	sweep := space.Batch()
	sweep.DeleteRange([]byte{generations}, s.prefix(s.gen))
	if s.meta.Restoring == 0 { // otherwise entries of the log are filling the next generation
		sweep.DeleteRange(s.prefix(s.gen+1), []byte{generations + 1})
	}
	return s, sweep.Commit(false)
}

// startAt sets the revision of a state to which nothing was applied. It syncs the state, because the log
// can only be applied from this revision, also by a recovery that does not know it.
func (s *state) startAt(revision uint64) error {
	if s.meta.AppliedIndex > 0 || s.meta.Revision >= revision {
		return nil
	}
	s.meta.Revision, s.meta.History = revision, revision+1
	b := s.space.Batch()
	s.setRow(b, keyState, "", s.meta)
	return b.Commit(true)
}

func (s *state) prefix(gen uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{generations}, gen)
}

func (s *state) key(kind byte, key []byte) []byte {
	return appendKey(make([]byte, 0, 10+len(key)), s.gen, kind, string(key))
}

// numberKey returns the key of a row that has a number instead of a name.
func numberKey(n uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 0, 8), n) }

// setRow stores a message in the current generation.
func (s *state) setRow(b *engine.Batch, kind byte, key string, m proto.Message) {
	e := s.newRowEncoder(b)
	defer e.close()
	b.Set(e.encode(kind, key, m))
}

// rowEncoder encodes rows of one generation for a batch. It must be closed.
type rowEncoder struct {
	batch  *engine.Batch
	gen    uint64
	buffer *[]byte
}

var rowBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (s *state) newRowEncoder(b *engine.Batch) rowEncoder {
	return rowEncoder{b, s.gen, rowBuffers.Get().(*[]byte)}
}

func (e rowEncoder) close() { rowBuffers.Put(e.buffer) }

// encode returns the key and the value of a row, which are valid until the next call.
func (e rowEncoder) encode(kind byte, name string, m proto.Message) (key, row []byte) {
	key = appendKey((*e.buffer)[:0], e.gen, kind, name)
	*e.buffer = logcodec.Append(key, m)
	return key, (*e.buffer)[len(key):]
}

// appendKey appends the key of a row of a generation.
func appendKey(b []byte, gen uint64, kind byte, key string) []byte {
	return append(append(binary.BigEndian.AppendUint64(append(b, generations), gen), kind), key...)
}

// load reads the meta data, the sessions and the leases of the current generation.
func (s *state) load() error {
	view := s.space.View()
	defer view.Close()
	meta, err := (&View{View: view, Generation: s.gen}).Meta()
	if err != nil {
		return err
	}
	s.meta = meta
	s.index.reset()
	if s.meta.Version != formatVersion {
		return fmt.Errorf("cp: the state has format %d, this release knows %d", s.meta.Version, formatVersion)
	}
	if s.deps, err = token.DecodeDeps(s.meta.Deps); err != nil {
		return fmt.Errorf("%w: cp state: %w", engine.ErrCorrupt, err)
	}
	s.checkLeaseClock()
	return errors.Join(s.loadSessions(view), s.loadLeases(view))
}

// advance records which entry the state has reached. All pieces of a restore must be of one term.
// If their leader lost its leadership, it might never continue, and the staged rows would stay
// forever. So the first entry of another term ends the restore, whatever the
// entry contains. Commands that open the current term again do not.
func (s *state) advance(entry raftgroup.Entry) {
	if entry.Term != s.meta.AppliedTerm {
		s.meta.Restoring, s.meta.RestoredPieces = 0, 0
	}
	s.meta.AppliedIndex, s.meta.AppliedTerm = entry.Index, entry.Term
	s.meta.LeaseClockIndex = entry.Index
}

// decodeRecord decodes the record of a key.
func decodeRecord(b []byte) (*logpb.Record, error) {
	rec := new(logpb.Record)
	if err := logcodec.ParseRecord(b, rec); err != nil {
		return nil, corruptRecord(err)
	}
	return rec, nil
}

func corruptRecord(err error) error { return fmt.Errorf("%w: cp record: %w", engine.ErrCorrupt, err) }

// encode marshals a message of this package, which cannot fail.
func encode(m proto.Message) []byte { return logcodec.Append(nil, m) }

// The state records on which entries of other groups the group's writes depend, and every answer
// contains these dependencies. They change only by log entries, so they are the same on all
// replicas, and Raft's snapshots include them. They are empty after a restore, because the saved
// snapshot may be from another cluster with other groups.

// setDeps sets the dependencies of the state's writes to d.
func (s *state) setDeps(d token.Deps) {
	s.deps, s.meta.Deps = d, d.Encode()
}

// joinDeps returns the state's dependencies with those of a command, or the answer to a command
// that must not be applied.
func (t *tx) joinDeps(c *logpb.Command) (token.Deps, *logpb.Answer) {
	d, err := token.DecodeDeps(c.Deps)
	if err != nil {
		t.err = fmt.Errorf("cp: the dependencies of a command: %w", err)
		return t.s.deps, &logpb.Answer{}
	}
	joined := t.s.deps.Join(d.Without(t.s.group))
	// Log entries of cluster versions 1 to 4 lack ManyGroups.
	if err := joined.CheckLimits(c.ManyGroups); err != nil {
		e := store.AsError(err)
		return t.s.deps, &logpb.Answer{Code: string(e.Code), Reason: string(e.Reason), Msg: e.Msg, Revision: t.s.meta.Revision}
	}
	return joined, nil
}

// settle removes dependencies that no reader needs to wait for any more.
func (t *tx) settle(c *logpb.Command) *logpb.Answer {
	d, err := token.DecodeDeps(c.Deps)
	if err != nil {
		t.err = fmt.Errorf("cp: the dependencies that are settled: %w", err)
	}
	t.s.setDeps(t.s.deps.Beyond(d))
	return &logpb.Answer{Revision: t.s.meta.Revision}
}

// decodeRow decodes a row of the named kind into m.
func decodeRow(kind string, row []byte, m proto.Message) error {
	if err := proto.Unmarshal(row, m); err != nil {
		return fmt.Errorf("%w: cp %s: %w", engine.ErrCorrupt, kind, err)
	}
	return nil
}
