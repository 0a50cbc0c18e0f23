package history

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"sort"
	"time"

	"github.com/dialkv/dialkv/store"
)

// History is a whole record, with its events in order of seq and the lines of each operation
// joined.
type History struct {
	Events   []Event // empty after Load; see Position
	Ops      []Op    // by Begin
	Faults   []Window
	Restores []Restore
	Losses   []Loss
	Replicas []Replica
	Torn     bool // the last line was incomplete and is not in Events
	Order    Order

	Networks  []Network // of the liveness phase
	Sightings []Sighting

	Skipped   []Skipped  // lines that are not part of any operation, fault or replica
	Judgement *Judgement // how the history was judged, if the file says so

	entries  []entry  // one for each event, in the same order
	text     *spool   // the lines, if Events is empty
	defaults Defaults // with which the history was read
	lastSeq  int64    // the largest seq in the file, or noSeq
}

// Position locates an event in time and in its file.
type Position struct {
	Seq  int64
	T    time.Duration
	Line int // from 1; 0 if the history was not read from a file
}

// NumEvents returns the number of events, also if Events is empty after Load.
func (h *History) NumEvents() int {
	if h.text != nil {
		return len(h.entries)
	}
	return len(h.Events)
}

// Position returns the position of the event with index i, in the order of seq.
func (h *History) Position(i int) Position {
	if len(h.entries) != h.NumEvents() {
		return Position{Seq: h.Events[i].Seq, T: h.Events[i].T}
	}
	e := h.entries[i]
	return Position{Seq: e.seq, T: e.t, Line: int(e.line)}
}

// PositionOf returns the position of the first event at or after seq, or the zero Position if there is
// none.
func (h *History) PositionOf(seq int64) Position {
	i := sort.Search(h.NumEvents(), func(i int) bool { return h.Position(i).Seq >= seq })
	if i == h.NumEvents() {
		return Position{}
	}
	return h.Position(i)
}

// Length returns the time of the last event.
func (h *History) Length() time.Duration {
	var last time.Duration
	for i := range h.NumEvents() {
		last = max(last, h.Position(i).T)
	}
	return last
}

// InFault reports whether seq is in the Window of a fault, so that the fault may have had an effect.
func (h *History) InFault(seq int64) bool {
	return slices.ContainsFunc(h.Faults, func(w Window) bool { return w.Begin < seq && seq < w.End })
}

// WriteTo writes the original lines, including unknown fields, and then the Judgement, if there is one.
func (h *History) WriteTo(w io.Writer) (int64, error) {
	buf := bufio.NewWriter(w)
	var n int64
	write := func(line []byte) error {
		k, _ := buf.Write(line)
		n += int64(k) + 1
		return buf.WriteByte('\n') // also returns the error of Write
	}
	err := h.eachLine(write)
	if last := h.judgementLine(); err == nil && last != nil {
		err = write(last)
	}
	if err = cmp.Or(err, buf.Flush()); err != nil {
		return n, fmt.Errorf("history: write: %w", err)
	}
	return n, nil
}

// eachLine calls f with the line of each event, until f returns an error.
func (h *History) eachLine(f func(line []byte) error) error {
	if h.text != nil {
		return h.text.each(func(_ int, line []byte) error { return f(line) })
	}
	for i := range h.Events {
		if err := f(h.Events[i].Line); err != nil {
			return err
		}
	}
	return nil
}

// AddInit adds a write of the value to each key, before all other operations. It adds none if the
// value is empty.
func (h *History) AddInit(value string) {
	if value != "" {
		h.Ops = append(initialWrites(value, h.firstOfKeys()), h.Ops...)
	}
}

// firstOfKeys returns the first operation on each key.
func (h *History) firstOfKeys() (first []*Op) {
	type name struct{ keyspace, key string }
	keys := map[name]bool{}
	for i := range h.Ops {
		o := &h.Ops[i]
		if n := (name{o.Keyspace, o.Key}); o.Key != "" && !keys[n] {
			keys[n], first = true, append(first, o)
		}
	}
	return first
}

// initialWrites returns a write of the value to the key of each operation, sorted by Begin.
func initialWrites(value string, ops []*Op) []Op {
	writes := make([]Op, len(ops))
	for i, o := range ops {
		at := -2 * int64(i+1)
		writes[len(ops)-1-i] = Op{
			ID: at, Call: Call{Process: -1, Kind: Put, Keyspace: o.Keyspace, Mode: o.Mode, Conflict: o.Conflict, Key: o.Key, Value: value},
			Answer: Answer{Outcome: store.OK}, Begin: at - 1, End: at,
		}
	}
	return writes
}
