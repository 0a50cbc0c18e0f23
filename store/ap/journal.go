package ap

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// journal describes the log of a replica: its length, where it begins, and where it can be cut. A
// peer that has applied everything up to the beginning of the log can be served from the log. Any
// other peer is sent a snapshot.
type journal struct {
	position uint64   // of the last entry
	bytes    uint64   // size of all entries ever written, up to that position
	base     cut      // where the log begins
	cuts     []cut    // places where it can be cut, in order
	recent   []logged // the end of the log, including the entries of the current batch
	held     int      // size of recent in bytes
	added    int      // number of entries in recent that belong to the current batch
}

// logged is an entry of the log with its siblings row, if it has one. See siblingsRow.
type logged struct {
	position         uint64
	raw, siblingsRow []byte
}

// cut is a place in the log, after the entry at its position.
type cut struct {
	position uint64
	bytes    uint64        // size of all entries up to this place
	vector   causal.Vector // the replica's vector at this place
}

// recentBytes limits the end of the log that is kept in memory, for peers and watches that keep up.
// Views share it, and a scan may hold its view for minutes.
const recentBytes = 256 << 10

// writeLog adds the new entries to the batch in one sequence, because the engine inserts a key
// faster right after the previous one.
func (s *state) writeLog() {
	before := s.batch.Len()
	for _, l := range s.recent[len(s.recent)-s.added:] {
		if l.position <= s.base.position {
			continue // cut off by the same batch
		}
		s.batch.Set(numbered(rowLog, l.position), l.raw)
		if l.siblingsRow != nil {
			s.batch.Set(numbered(rowSiblings, l.position), l.siblingsRow)
		}
	}
	s.space.Appended([]byte{rowLog}, s.batch.Len()-before)
	s.added = 0
	for s.held > recentBytes {
		s.held -= len(s.recent[0].raw) + len(s.recent[0].siblingsRow)
		s.recent = s.recent[1:]
	}
}

// forget drops the end of the log from memory. An idle group keeps none.
func (j *journal) forget() { j.recent, j.held = nil, 0 }

// last returns the newest place where the log can be cut, or its beginning if there is none.
func (j *journal) last() cut {
	if n := len(j.cuts); n > 0 {
		return j.cuts[n-1]
	}
	return j.base
}

func (c cut) encode() ([]byte, error) {
	pb := protoVector(c.vector)
	pb.Position, pb.Bytes = c.position, c.bytes
	return proto.Marshal(pb)
}

func decodeCut(b []byte) (cut, error) {
	var pb logpb.Vector
	if err := proto.Unmarshal(b, &pb); err != nil {
		return cut{}, err
	}
	v, err := vectorOf(&pb)
	return cut{pb.Position, pb.Bytes, v}, err
}

// loadCuts reads where the log begins and where it can be cut.
func (s *state) loadCuts() error {
	row, found, err := s.space.Get([]byte{rowBase})
	if err != nil {
		return err
	}
	s.base = cut{vector: causal.Vector{}}
	if found {
		if s.base, err = decodeCut(row); err != nil {
			return corrupt("where the log begins", err)
		}
	}
	var failed error
	for key, row := range s.rows(rowCut, &failed) {
		c, err := decodeCut(row)
		if err != nil {
			return corrupt(fmt.Sprintf("the place %x of the log", key), err)
		}
		s.cuts = append(s.cuts, c)
	}
	return failed
}

// append adds an entry to the log, with its siblings row if siblingsRow is not nil. The replica's
// vector must include the entry already.
func (s *state) append(raw, siblingsRow []byte) error {
	s.position++
	s.bytes += uint64(len(raw) + len(siblingsRow))
	s.recent = append(s.recent, logged{s.position, raw, siblingsRow})
	s.held += len(raw) + len(siblingsRow)
	s.added++
	if s.bytes-s.last().bytes < s.cutEvery {
		return nil
	}
	c := cut{s.position, s.bytes, s.vector.Clone()}
	row, err := c.encode()
	if err != nil {
		return fmt.Errorf("encode a place of the log: %w", err)
	}
	s.cuts = append(s.cuts, c)
	s.batch.Set(numbered(rowCut, c.position), row)
	return nil
}

// trim cuts off the beginning of the log. It drops entries that every member holds, except for the
// newest keep bytes, and all entries beyond limit bytes. held reports whether every member holds a
// vector. trim reports whether it dropped anything.
func (s *state) trim(keep, limit uint64, held func(causal.Vector) bool) (bool, error) {
	at := -1 // the last of s.cuts up to which the log goes
	for i, c := range s.cuts {
		over := s.bytes-s.base.bytes > limit
		if at >= 0 {
			over = s.bytes-s.cuts[at].bytes > limit
		}
		if !over && (s.bytes-c.bytes < keep || !held(c.vector)) {
			break
		}
		at = i
	}
	if at < 0 {
		return false, nil
	}
	return true, s.cutOff(at)
}

// cutOff drops the log up to the cut with the given index.
func (s *state) cutOff(at int) error {
	to := s.cuts[at]
	row, err := to.encode()
	if err != nil {
		return fmt.Errorf("encode where the log begins: %w", err)
	}
	s.batch.Set([]byte{rowBase}, row)
	if to.bytes-s.base.bytes < fewBytes {
		s.clear(s.base.position+1, to.position, 1, rowLog)
	} else { // from the first key on: see engine.Space.Appended
		s.batch.DeleteRange([]byte{rowLog}, numbered(rowLog, to.position+1))
	}
	s.clear(s.base.position+1, to.position, 1, rowSiblings)
	for _, c := range s.cuts[:at+1] {
		s.batch.Delete(numbered(rowCut, c.position))
	}
	for _, d := range to.vector.Dots() {
		first := (s.base.vector[d.Actor]+milestone-1)/milestone*milestone + 1
		s.clear(first, d.N, milestone, rowMilestone, uint64(d.Actor))
	}
	s.base, s.cuts = to, append([]cut(nil), s.cuts[at+1:]...)
	return nil
}

// fewRows is the number of rows up to which clear deletes them one by one. For every new iterator,
// the engine makes a list of all ranges that were deleted since it last wrote a table.
const fewRows = 256

// fewBytes is the size below which a part of the log is deleted by clear, for the same reason.
const fewBytes = 256 << 10

// clear deletes the rows with the numbers first, first+every, and so on up to last.
func (s *state) clear(first, last, every uint64, row byte, under ...uint64) {
	at := func(n uint64) []byte { return numbered(row, append(slices.Clone(under), n)...) }
	if first > last {
		return
	}
	if (last-first)/every >= fewRows {
		s.batch.DeleteRange(at(first), at(last+1))
		return
	}
	for n := first; n <= last; n += every {
		s.batch.Delete(at(n))
	}
}

// mark appends a mark to the log: a snapshot with this vector was merged here.
func (s *state) mark(merged causal.Vector) error {
	raw, err := proto.Marshal(&logpb.Write{Merged: protoVector(merged)})
	if err != nil {
		return fmt.Errorf("encode a mark: %w", err)
	}
	return s.append(raw, nil)
}

// milestone stores the log position of one in every milestone writes of an actor. With it, a stream
// starts near the first write that its peer lacks.
func (s *state) milestone(d causal.Dot) {
	if d.N%milestone == 1 {
		s.batch.Set(numbered(rowMilestone, uint64(d.Actor), d.N), binary.BigEndian.AppendUint64(nil, s.position))
	}
}

// cursorOf returns a log position after which all writes lie that have lacks. It looks up the last
// milestone before the first missing write of each actor, and returns the earliest of these
// positions. If a milestone is missing, that write came with a snapshot, and cursorOf returns the
// beginning of the log. It returns 0 if have lacks writes that were cut off.
func (v *view) cursorOf(have causal.Vector) (uint64, error) {
	if !v.reaches(have) {
		return 0, nil
	}
	cursor := v.position
	for _, last := range have.Missing(v.vector) {
		n := have[last.Actor]/milestone*milestone + 1
		row, found, err := v.snap.Get(numbered(rowMilestone, uint64(last.Actor), n))
		switch {
		case err != nil:
			return 0, err
		case !found:
			return v.base.position, nil
		case len(row) != 8:
			return 0, corrupt(fmt.Sprintf("the position of %s", causal.Dot{Actor: last.Actor, N: n}), nil)
		}
		cursor = min(cursor, binary.BigEndian.Uint64(row)-1)
	}
	return max(cursor, v.base.position), nil
}

// Usually a key holds only the write's own value right after the write, or nothing after a delete.
// If other values remain, or if an increment is added to others, the log keeps the siblings in a
// row next to the entry. So a watch can show the key as it was at that position.

// siblingsRow returns that row, or nil if the entry implies the siblings.
func siblingsRow(e *entry, after []causal.Sibling) []byte {
	alone := len(after) == 1 && after[0].Dot == e.Dot && e.Count == nil || len(after) == 0 && e.Delete
	if alone || causal.Same(after, causal.Apply(nil, e.Write)) {
		return nil
	}
	return appendSiblings(nil, after)
}

// siblingsAfter returns the siblings of the entry's key right after the entry at this position.
func (v *view) siblingsAfter(position uint64, e *entry) ([]causal.Sibling, error) {
	row, err := v.siblingsRow(position)
	switch {
	case err != nil:
		return nil, err
	case row != nil:
		return decodeSiblings(row)
	}
	return causal.Apply(nil, e.Write), nil
}

// recently returns the log from a position on. It returns false if that part is not in memory.
func (v *view) recently(position uint64) ([]logged, bool) {
	if len(v.recent) == 0 || position < v.recent[0].position {
		return nil, false
	}
	return v.recent[min(position-v.recent[0].position, uint64(len(v.recent))):], true
}

// entries yields the log from a position on. The caller must not change the bytes. An error ends
// the sequence and is stored in *failed.
func (v *view) entries(from uint64, failed *error) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		if recent, all := v.recently(from); all {
			for _, l := range recent {
				if !yield(l.position, l.raw) {
					return
				}
			}
			return
		}
		for key, raw := range v.snap.Scan(numbered(rowLog, from), []byte{rowLog + 1}, failed) {
			if !yield(binary.BigEndian.Uint64(key[1:]), slices.Clone(raw)) {
				return
			}
		}
	}
}

// siblingsRow returns the siblings row of the entry at a position, or nil if there is none.
func (v *view) siblingsRow(position uint64) ([]byte, error) {
	if recent, all := v.recently(position); all && len(recent) > 0 {
		return recent[0].siblingsRow, nil
	}
	row, _, err := v.snap.Get(numbered(rowSiblings, position))
	return row, err
}
