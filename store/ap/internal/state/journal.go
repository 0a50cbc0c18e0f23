package state

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// cutsPerLog is the number of places at which the log can be cut. The log exceeds its limit by at
// most one part between two such places. Each place costs a vector.
const cutsPerLog = 64

// keepPart is the divisor for the part of the log that is kept even if every member holds it. A
// member may lose its last writes in a crash and ask for them again, and a new stream starts
// reading a little earlier than necessary.
const keepPart = 8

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
	dropped  int      // size of the entries before recent that its array may still refer to
	added    int      // number of entries in recent that belong to the current batch
}

// logged is an entry of the log with its siblings row, if it has one. See siblingsRow.
type logged struct {
	position         uint64
	raw, siblingsRow []byte
	links            []engine.Link // to the value in raw that has a row of its own
}

// cut is a place in the log, after the entry at its position.
type cut struct {
	position uint64
	bytes    uint64          // size of all entries up to this place
	vector   *causal.History // the replica's vector at this place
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
		s.batch.SetLinked(numbered(rowLog, l.position), l.raw, l.links)
		if l.siblingsRow != nil {
			s.batch.Set(numbered(rowSiblings, l.position), l.siblingsRow)
		}
	}
	s.space.Appended([]byte{rowLog}, s.batch.Len()-before)
	s.added = 0
	for s.held > recentBytes {
		size := len(s.recent[0].raw) + len(s.recent[0].siblingsRow)
		s.recent, s.held, s.dropped = s.recent[1:], s.held-size, s.dropped+size
	}
	if s.dropped > recentBytes { // views share the array, so its dropped entries cannot be cleared
		s.recent, s.dropped = append([]logged(nil), s.recent...), 0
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

func (s *state) encodeCut(c cut) ([]byte, error) {
	pb := codec.ProtoHistory(c.vector, s.closures)
	pb.Position, pb.Bytes = c.position, c.bytes
	return proto.Marshal(pb)
}

func (s *state) decodeCut(b []byte) (cut, error) {
	var pb logpb.Vector
	if err := proto.Unmarshal(b, &pb); err != nil {
		return cut{}, err
	}
	v, err := codec.HistoryOf(&pb, s.closures)
	return cut{pb.Position, pb.Bytes, v}, err
}

// loadCuts reads where the log begins and where it can be cut.
func (s *state) loadCuts() error {
	row, found, err := s.space.Get([]byte{rowBase})
	if err != nil {
		return err
	}
	if found {
		if s.base, err = s.decodeCut(row); err != nil {
			return codec.Corrupt("where the log begins", err)
		}
	}
	var failed error
	for key, row := range s.rows(rowCut, &failed) {
		c, err := s.decodeCut(row)
		if err != nil {
			return codec.Corrupt(fmt.Sprintf("the place %x of the log", key), err)
		}
		s.cuts = append(s.cuts, c)
	}
	return failed
}

// append adds an entry to the log, with its siblings row if siblingsRow is not nil. The values
// that the links name get rows of their own. The replica's vector must include the entry already.
func (s *state) append(raw, siblingsRow []byte, links []engine.Link) error {
	s.position++
	s.batch.SetValues(raw, links)
	s.bytes += uint64(len(raw) + len(siblingsRow))
	s.recent = append(s.recent, logged{s.position, raw, siblingsRow, links})
	s.held += len(raw) + len(siblingsRow)
	s.added++
	if s.bytes-s.last().bytes < s.cutEvery {
		return nil
	}
	c := cut{s.position, s.bytes, s.vector.Clone()}
	row, err := s.encodeCut(c)
	if err != nil {
		return fmt.Errorf("encode a place of the log: %w", err)
	}
	s.cuts = append(s.cuts, c)
	s.batch.Set(numbered(rowCut, c.position), row)
	return nil
}

// trim cuts the log if this commit has passed a place for a cut, or if there may be new
// acknowledgements.
func (a *Applier) trim(g *group) (bool, error) {
	defer a.log.charge(&a.state.journal)
	keep, limit, cutEvery := a.log.bounds(&a.state.journal, a.cfg.LogBytes, g.idle)
	a.state.cutEvery = cutEvery
	if len(a.state.cuts) == 0 || !g.idle && a.state.last().position+uint64(g.applied) <= a.state.position {
		return false, nil
	}
	peers := a.Tracker.Current().Peers
	return a.state.trim(keep, limit, func(v *causal.History) bool { return a.Tracker.Acks.IncludeAll(peers, v) })
}

// trim cuts off the beginning of the log. It drops entries that every member holds, except for the
// newest keep bytes, and all entries beyond limit bytes. The limit spares the entries of the current
// batch: no stream has read them, so even a peer that keeps up would need a snapshot. held reports
// whether every member holds a vector. trim reports whether it dropped anything.
func (s *state) trim(keep, limit uint64, held func(*causal.History) bool) (bool, error) {
	at := -1 // the last of s.cuts up to which the log goes
	for i, c := range s.cuts {
		over := s.bytes-s.base.bytes > limit
		if at >= 0 {
			over = s.bytes-s.cuts[at].bytes > limit
		}
		unsent := c.position+uint64(s.added) > s.position
		if (!over || unsent) && (s.bytes-c.bytes < keep || !held(c.vector)) {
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
	row, err := s.encodeCut(to)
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
	for _, d := range s.base.vector.Missing(to.vector) {
		first := (s.base.vector.Get(d.Actor)+milestone-1)/milestone*milestone + 1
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

// logMerge appends a merge entry to the log: a snapshot with this vector was merged here.
func (s *state) logMerge(merged *causal.History) error {
	raw, err := proto.Marshal(&logpb.Write{Merged: codec.ProtoHistory(merged, s.closures)})
	if err != nil {
		return fmt.Errorf("encode a merge entry: %w", err)
	}
	return s.append(raw, nil, nil)
}

// milestone stores the log position of one in every milestone writes of an actor. With it, a stream
// starts near the first write that its peer lacks.
func (s *state) milestone(d causal.Dot) {
	if d.N%milestone == 1 {
		s.batch.Set(numbered(rowMilestone, uint64(d.Actor), d.N), binary.BigEndian.AppendUint64(nil, s.position))
	}
}

// Usually a key holds only the write's own value right after the write, or nothing after a delete.
// If other values remain, or if an increment is added to others, the log keeps the siblings in a
// row next to the entry. So a watch can show the key as it was at that position.

// siblingsRow returns that row, or nil if the entry implies the siblings.
func siblingsRow(e *codec.Entry, after []causal.Sibling) []byte {
	alone := len(after) == 1 && after[0].Dot == e.Dot && e.Count == nil || len(after) == 0 && e.Delete
	if alone || causal.Same(after, causal.Apply(nil, e.Write)) {
		return nil
	}
	return codec.AppendSiblings(nil, after)
}
