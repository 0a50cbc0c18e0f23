package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// The row types of the space. Numbers in keys are big-endian, so that they sort.
const (
	rowSiblings  = 'a' // position → Siblings of the key after that write, if the entry does not imply them
	rowBase      = 'b' // → Vector: where the log begins
	rowCut       = 'c' // position → Vector: where the log can be cut
	rowDeadline  = 'd' // time, actor, number → key of a value with a TTL
	rowClosure   = 'e' // number → Closure
	rowActors    = 'f' // → Hello with only the last actors of this replica, oldest first; always on disk
	rowHeld      = 'h' // → Held: on disk, for a replica in memory
	rowGone      = 'g' // key → nothing: the key keeps remains of a delete
	rowInstall   = 'i' // → Vector of a snapshot whose staged rows are being merged
	rowKey       = 'k' // key → Siblings; no row for a key without any
	rowLog       = 'l' // position → Write
	rowSelf      = 'm' // → Vector of the replica
	rowLife      = 'o' // actor → nothing: an earlier actor of this replica that is not closed
	rowMilestone = 'p' // actor, number → position of that write in the log
	rowPlacement = 'n' // → Placement
	rowRequest   = 'r' // session, number → Executed
	rowStaged    = 's' // key → Siblings of a snapshot
	rowUnused    = 'u' // → Hello with only the unused actors; always on disk
)

func numbered(row byte, numbers ...uint64) []byte {
	key := append(make([]byte, 0, 1+8*len(numbers)), row)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

func keyRow(key string) []byte { return append(append(make([]byte, 0, 64), rowKey), key...) }

func goneRow(key string) []byte { return append([]byte{rowGone}, key...) }

// setSynced writes one row in a batch of its own, and waits for the disk.
func setSynced(space *engine.Space, key, row []byte) error {
	b := space.Batch()
	b.Set(key, row)
	return b.Commit(true)
}

// formatVersion is the version of the row format. A replica with another version does not open.
const formatVersion = 1

// milestone is the distance between two writes of an actor whose log positions are stored. A peer
// that returns is served from the last milestone before the first missing write. So the source
// skips at most this many writes of each actor, at the cost of one row per milestone.
const milestone = 64

// state is everything that a replica has applied. Between commits, it is ahead of the engine by the
// current batch, whose keys are in pending. Only one goroutine uses it.
type state struct {
	space  *engine.Space
	values *engine.Values
	size   *engine.Tally // of the keys
	vector *causal.History
	// removed covers every write that has left no sibling of its own, such as a delete. If removedShared
	// is set, a view refers to it, and it must be copied before a change.
	removed       *causal.History
	removedShared bool
	journal
	deadlines
	cutEvery uint64 // bytes of log between the places where it can be cut
	remote   uint64 // number of entries applied from peers in this life
	clock    causal.Clock
	requests *requests
	policy   store.Policy     // only planted bugs use it
	merging  bool             // a snapshot is being merged, and no other writes of peers are applied
	deps     token.Deps       // dependencies of the writes in other groups
	lives    []causal.Actor   // earlier actors of this replica that are not closed
	closures *causal.Closures // learned so far
	foldable *causal.Closures // increments fold the sums of closed actors while this equals closures
	remains  bool             // a counter may keep remains of a delete
	closed   bool             // no writes of peers are applied: the replica is about to leave, or has left

	batch    *engine.Batch
	pending  map[string]cached  // keys that the batch has read or changed
	cache    recent.Map[cached] // of committed keys
	wasEmpty bool               // no key had siblings when the replica was opened
	touched  int                // bytes of the rows of keys that the batch has looked up
	began    uint64             // journal.bytes before the batch
}

// load reads the state as of the last commit, and completes a merge that a crash interrupted.
func load(space *engine.Space, cutEvery, grace uint64) (*state, error) {
	s := &state{
		space: space, vector: causal.NewHistory(nil, nil), cutEvery: cutEvery, requests: newRequests(),
		pending: map[string]cached{}, deadlines: deadlines{grace: grace},
	}
	self, found, err := space.Get([]byte{rowSelf})
	if err != nil {
		return nil, err
	}
	if s.size, err = space.Tally([]byte{rowKey}, storedLiveBytes); err != nil {
		return nil, err
	}
	if s.values, err = space.Values(); err != nil {
		return nil, err
	}
	if err := s.loadClosures(); err != nil {
		return nil, err
	}
	if found {
		err = s.loadSelf(self)
	}
	if err != nil {
		return nil, err
	}
	s.removed = s.vector.Clone()
	s.next = 1 // unknown until the rows are read
	view := space.View()
	defer view.Close()
	last, _, _, err := view.Last([]byte{rowKey + 1})
	s.wasEmpty = err == nil && !bytes.HasPrefix(last, []byte{rowKey})
	s.remains = !s.wasEmpty
	return s, errors.Join(err, s.resume(), s.checkClosed(), s.sweepValues())
}

func (s *state) loadSelf(self []byte) (err error) {
	var pb logpb.Vector
	if err := proto.Unmarshal(self, &pb); err != nil {
		return codec.Corrupt("the replica's own row", err)
	}
	if pb.Version != formatVersion {
		return codec.Corrupt("the replica's own row", fmt.Errorf("it has format %d, this program knows %d", pb.Version, formatVersion))
	}
	if s.vector, err = codec.HistoryOf(&pb, s.closures); err != nil {
		return codec.Corrupt("the replica's own row", err)
	}
	if s.deps, err = token.DecodeDeps(pb.Deps); err != nil {
		return codec.Corrupt("the replica's own row", err)
	}
	s.position, s.bytes = pb.Position, pb.Bytes
	if !mutant.M15 {
		s.clock.Observe(causal.Stamp(pb.Stamp))
	}
	return errors.Join(s.loadCuts(), s.loadRequests())
}

// begin starts a batch. It ends with commit or drop.
func (s *state) begin() { s.batch, s.touched, s.began = s.space.Batch(), 0, s.bytes }

const (
	// batchWork is the work at which a batch is closed. It limits the memory of a commit, and the time that a write waits
	// for others.
	batchWork = 4 << 20
	// turnBytes is the size of the rows that a batch may look up without a turn of the engine. Turns limit the memory of
	// all groups together.
	turnBytes = 256 << 10
)

// work returns the bytes that the batch has looked up, written and logged. The size of the writes says little about
// them: a small write rewrites all siblings of its key, and even a refused one reads them.
func (s *state) work() int { return s.touched + s.batch.Len() + int(s.bytes-s.began) }

// touch counts n bytes of a key's row that the batch is about to use. It may wait for a turn.
func (s *state) touch(n int) {
	s.touched += n
	if s.touched > turnBytes {
		s.batch.AwaitTurn()
	}
}

func (s *state) drop() {
	s.batch.Close()
	clear(s.pending)
}

// apply adds a write to the batch: the key's new siblings, and an entry in the log.
// The write must be the next one of its actor, and its causes must have been applied.
func (s *state) apply(e *codec.Entry) error {
	before, err := s.siblingsBefore(e)
	if err != nil {
		return err
	}
	after := causal.Apply(before, e.Write)
	if mutant.Enabled {
		after = s.applyWithBugs(before, &e.Write)
	}
	s.vector.Set(e.Dot)
	s.clock.Observe(e.Stamp)
	s.deps = s.deps.Join(e.Deps) // the causes that are in other groups
	return s.storeWrite(e, before, after)
}

// siblingsBefore returns the siblings of a write's key. It may leave out a value that the write supersedes.
func (s *state) siblingsBefore(e *codec.Entry) ([]causal.Sibling, error) {
	before, partial, err := s.names(e.Key)
	if err == nil && partial && !slices.Contains(e.Supersedes, before[0].Dot) {
		return s.read(e.Key) // the value stays, so it must be complete
	}
	return before, err
}

// storeWrite adds the key's row and the log entry of a write to the batch. They share a large value.
func (s *state) storeWrite(e *codec.Entry, before, after []causal.Sibling) error {
	var links []engine.Link
	var value engine.ValueID
	if len(e.Value) >= engine.LargeValue && isSole(after) && after[0].Dot == e.Dot {
		// A peer's entry may repeat a field, and then the last one counts.
		if links = entryValues.Links(e.Raw, s.position+1); len(links) == 1 && links[0].Size == len(e.Value) {
			value = links[0].Value
		}
	}
	s.store(e.Key, before, after, value)
	if !causal.Holds(after, e.Dot) {
		if s.removedShared {
			s.removed, s.removedShared = s.removed.Clone(), false
		}
		s.removed.Set(e.Dot)
	}
	if err := s.append(e.Raw, siblingsRow(e, after), links); err != nil {
		return err
	}
	s.milestone(e.Dot)
	return nil
}

// commit writes the batch to the engine. If it returns an error, the engine has failed.
func (s *state) commit(sync bool) error {
	if err := s.seal(); err != nil {
		return err
	}
	if err := s.batch.Commit(sync); err != nil {
		return err
	}
	s.remember()
	return nil
}

// seal completes the batch with the log entries and the replica's own row.
func (s *state) seal() error {
	self := codec.ProtoHistory(s.vector, s.closures)
	self.Version, self.Position, self.Bytes, self.Stamp = formatVersion, s.position, s.bytes, uint64(s.clock.Last())
	self.Deps = s.deps.Encode()
	row, err := proto.Marshal(self)
	if err != nil {
		return fmt.Errorf("encode the replica's own row: %w", err)
	}
	s.batch.Set([]byte{rowSelf}, row)
	s.writeLog()
	s.size.Save(s.batch)
	return nil
}

// rows yields the committed rows of one type, as they are when the loop begins. An error ends the sequence
// and is stored in *failed.
func (s *state) rows(row byte, failed *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		view := s.space.View()
		defer view.Close()
		view.Scan([]byte{row}, []byte{row + 1}, failed)(yield)
	}
}
