package cp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
)

// The state is in the rows of one generation, whose number is in keyGeneration. A snapshot is
// restored into the next generation, which a single write then makes the current one.
const (
	keyGeneration = "g" // → eight bytes
	keyCaughtUp   = "r" // → present once the replica may serve
	keyForcing    = "f" // → present while a forced recovery is not complete
	keySuperseded = "u" // → present once the group was forced to go on without this replica
	keyState      = 's' // generation, 's' → logpb.State
	keyRecord     = 'k' // generation, 'k', key → logpb.Record
	keySession    = 'x' // generation, 'x', id → logpb.Session
	keyAnswer     = 'y' // generation, 'y', session's id, number / 16 → logpb.Answers
	keyLease      = 'L' // generation, 'L', id → logpb.Lease
	keyAttached   = 'a' // generation, 'a', lease's id, key → nothing
	keyChange     = 'e' // generation, 'e', revision → logpb.Change
	generations   = 'n' // the first byte of all rows with a generation
)

// spaceState is the kind of the engine.Space that holds the state.
const spaceState = 's'

// formatVersion is the version of state, log entries and snapshots in this release.
const formatVersion = backup.Format

// state is the replicated state. Only the goroutine of Raft's state machine uses it; readers use
// views.
type state struct {
	group    store.GroupID
	space    *engine.Space
	gen      uint64
	meta     *logpb.State
	sessions map[uint64]*session
	owners   sessionOwners
	leases   map[uint64]*logpb.Lease
	deps     token.Deps             // meta.Deps, decoded
	recent   recent.Map[recordMeta] // cache: to read it from the engine costs more than to write a value
}

// loadState reads the current generation, and deletes the others, which an interrupted restore may
// have left.
func loadState(e *engine.Engine, group store.GroupID) (*state, error) {
	space := e.Space(group, spaceState)
	s := &state{group: group, space: space}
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
	sweep := space.Batch()
	sweep.DeleteRange([]byte{generations}, s.prefix(s.gen))
	if s.meta.Restoring == 0 { // otherwise entries of the log are filling the next generation
		sweep.DeleteRange(s.prefix(s.gen+1), []byte{generations + 1})
	}
	return s, sweep.Commit(false)
}

func (s *state) prefix(gen uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{generations}, gen)
}

func (s *state) key(kind byte, key []byte) []byte {
	return appendKey(make([]byte, 0, 10+len(key)), s.gen, kind, string(key))
}

// numberKey returns the key of a row that has a number instead of a name.
func numberKey(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// setRow stores a message in the current generation.
func (s *state) setRow(b *engine.Batch, kind byte, key string, m proto.Message) {
	buffer := rowBuffers.Get().(*[]byte)
	defer rowBuffers.Put(buffer)
	row := appendKey((*buffer)[:0], s.gen, kind, key)
	*buffer = logcodec.Append(row, m)
	b.Set(row, (*buffer)[len(row):])
}

var rowBuffers = sync.Pool{New: func() any { return new([]byte) }}

// appendKey appends the key of a row of a generation.
func appendKey(b []byte, gen uint64, kind byte, key string) []byte {
	return append(append(binary.BigEndian.AppendUint64(append(b, generations), gen), kind), key...)
}

// load reads the meta data, the sessions and the leases of the current generation.
func (s *state) load() error {
	view := s.space.View()
	defer view.Close()
	s.meta, s.recent = &logpb.State{Version: formatVersion}, recent.Map[recordMeta]{}
	b, ok, err := view.Get(s.key(keyState, nil))
	if err != nil {
		return err
	}
	if ok {
		if err := proto.Unmarshal(b, s.meta); err != nil {
			return fmt.Errorf("%w: cp state: %w", engine.ErrCorrupt, err)
		}
	}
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
// If their leader lost its leadership, it might never continue, and Raft could take no snapshots
// because of the staged rows. So the first entry of another term ends the restore, whatever the
// entry contains. Commands that open the current term again do not.
func (s *state) advance(log *raft.Log) {
	if log.Term != s.meta.AppliedTerm {
		s.meta.Restoring, s.meta.RestoredPieces = 0, 0
	}
	s.meta.AppliedIndex, s.meta.AppliedTerm = log.Index, log.Term
	s.meta.LeaseClockIndex = log.Index
}

// decodeRecord decodes the record of a key.
func decodeRecord(b []byte) (*logpb.Record, error) {
	rec := new(logpb.Record)
	if err := logcodec.ParseRecord(b, rec); err != nil {
		return nil, fmt.Errorf("%w: cp record: %w", engine.ErrCorrupt, err)
	}
	return rec, nil
}

// encode marshals a message of this package, which cannot fail.
func encode(m proto.Message) []byte { return logcodec.Append(nil, m) }

// view is an immutable snapshot of the state after a log entry. next is closed when there is a
// newer one.
type view struct {
	*engine.View
	gen                   uint64
	index, term, revision uint64
	epoch, lineage        uint64
	leaderMS              int64
	sessions, leases      uint64 // how many there are
	deps                  token.Deps
	encoded               store.Deps  // deps, encoded
	entry                 store.Entry // of a session that has read the view
	changeLog
	next chan struct{}
}

func (s *state) view() *view {
	return &view{
		View: s.space.View(), gen: s.gen,
		index: s.meta.AppliedIndex, term: s.meta.AppliedTerm, revision: s.meta.Revision,
		epoch: s.meta.Epoch, lineage: s.meta.Lineage, leaderMS: s.meta.LeaderMs,
		sessions: s.meta.Sessions, leases: s.meta.Leases,
		deps: s.deps, encoded: s.meta.Deps, entry: entryOf(s.meta.Epoch, s.meta.Revision),
		changeLog: changeLog{history: s.meta.History, total: s.meta.Total, since: s.meta.Revision},
		next:      make(chan struct{}),
	}
}

func (v *view) key(kind byte, key string) []byte { return appendKey(nil, v.gen, kind, key) }

// changesFrom yields the changes at and above a revision, in order. An error is the last element.
func (v *view) changesFrom(revision uint64) iter.Seq2[change, error] {
	return func(yield func(change, error) bool) {
		var failed error
		prefix := len(v.key(keyChange, ""))
		for key, b := range v.Scan(v.key(keyChange, string(numberKey(revision))), v.key(keyChange+1, ""), &failed) {
			c := change{binary.BigEndian.Uint64(key[prefix:]), new(logpb.Change)}
			if err := proto.Unmarshal(b, c.Change); err != nil {
				yield(change{}, fmt.Errorf("%w: cp change: %w", engine.ErrCorrupt, err))
				return
			}
			if !yield(c, nil) {
				return
			}
		}
		if failed != nil {
			yield(change{}, failed)
		}
	}
}
