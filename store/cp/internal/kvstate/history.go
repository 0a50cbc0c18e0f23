package kvstate

import (
	"encoding/binary"
	"iter"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
)

// The replicated state has a history of changes for watches, with a row for each revision that has
// changed keys. So every replica can serve a watch, also after it has received a snapshot. When the
// history is too large or too old, the leader cuts its oldest part with a command.
const historyAge = 60 * 60 * 1000 // in milliseconds of leader-proposed time

// Change holds the changes of one revision.
type Change struct {
	Revision uint64
	*logpb.Change
}

// changed adds an event to a revision, which must be the last one or a new one.
func (t *tx) changed(revision uint64, e *logpb.ChangeEvent) {
	if n := len(t.changes); n == 0 || t.changes[n-1].Revision != revision {
		first := new(struct { // allocated together, because most changes have one event
			change logpb.Change
			events [1]*logpb.ChangeEvent
		})
		first.change.LeaderMs, first.change.Events = t.s.meta.LeaderMs, first.events[:0]
		t.changes = append(t.changes, Change{revision, &first.change})
	}
	c := t.changes[len(t.changes)-1]
	c.Events = append(c.Events, e)
	t.s.meta.Total += uint64(len(e.Key) + len(e.Value) + eventOverhead)
	c.Total = t.s.meta.Total
}

// eventOverhead is about how many bytes a row has beside its key and value.
const eventOverhead = 32

// trimHistory deletes the changes below a revision.
func (t *tx) trimHistory(below uint64) *logpb.Answer {
	below = min(below, t.s.meta.Revision+1)
	if below > t.s.meta.History {
		t.s.meta.History, t.trim = below, below
	}
	return &logpb.Answer{Revision: t.s.meta.Revision}
}

func (t *tx) commitChanges(rows rowEncoder) {
	b := rows.batch
	before := b.Len()
	for _, c := range t.changes {
		rows.setLinked(keyChange, string(numberKey(c.Revision)), c.Change, logcodec.ChangeValues, t.shared.inChanges[c.Revision]...)
	}
	t.s.space.Appended(t.s.key(keyChange, nil), b.Len()-before)
	if t.trim > 0 {
		b.DeleteRange(t.s.key(keyChange, nil), t.s.key(keyChange, numberKey(t.trim)))
	}
}

// Excess returns the revision below which the history should be cut, or 0. It cuts a quarter at a
// time, so that the next cut is not due at once.
func (v *View) Excess(limit uint64) (uint64, error) {
	oldest, ok, err := v.changeFrom(v.History)
	if err != nil || !ok {
		return 0, err
	}
	due := func(c Change, most uint64, age int64) bool {
		return v.total-c.Total > most || v.LeaderMS-c.LeaderMs > age
	}
	if !due(oldest, limit, historyAge) {
		return 0, nil
	}
	lo, hi := oldest.Revision, v.Revision+1 // lo must be cut, hi must remain
	for lo+1 < hi {
		mid := lo + (hi-lo)/2
		c, ok, err := v.changeFrom(mid)
		if err != nil {
			return 0, err
		}
		if ok && due(c, limit*3/4, historyAge*3/4) {
			lo = c.Revision
		} else {
			hi = mid
		}
	}
	return hi, nil
}

// changeFrom returns the first change at or above a revision.
func (v *View) changeFrom(revision uint64) (c Change, ok bool, err error) {
	for c, err := range v.ChangesFrom(revision) {
		return c, err == nil, err
	}
	return c, false, nil
}

// ChangesFrom yields the changes at and above a revision, in order. An error is the last element.
func (v *View) ChangesFrom(revision uint64) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		var failed error
		lo, hi := v.changeBounds(revision)
		yieldChanges(v.Scan(lo, hi, &failed), &failed, v.Expand, yield)
	}
}

// ChangesOf is ChangesFrom for the request of a client that wants only some keys. It does not read large values for a change
// that has none of them, and yields that change without events.
func (v *View) ChangesOf(r *engine.Reader, wanted func(key string) bool, revision uint64) iter.Seq2[Change, error] {
	expand := func(row []byte) ([]byte, error) {
		skip := false
		err := engine.Peek(row, func(hollow []byte, links []engine.Link) error {
			skip = len(links) > 0 && !logcodec.MayChange(hollow, wanted)
			return nil
		})
		if err != nil || skip {
			return nil, err
		}
		return r.Expand(row)
	}
	return func(yield func(Change, error) bool) {
		var failed error
		lo, hi := v.changeBounds(revision)
		yieldChanges(r.Scan(lo, hi, false, &failed), &failed, expand, yield)
	}
}

// changeBounds returns the range of the rows of the changes at and above a revision.
func (v *View) changeBounds(revision uint64) (lo, hi []byte) {
	return v.key(keyChange, string(numberKey(revision))), v.key(keyChange+1, "")
}

// newChange returns an empty change for the key of its row.
func newChange(key []byte) Change {
	return Change{binary.BigEndian.Uint64(key[len(key)-8:]), new(logpb.Change)}
}

// yieldChanges decodes the rows of a scan, whose error is in *failed.
func yieldChanges(rows iter.Seq2[[]byte, []byte], failed *error, expand func([]byte) ([]byte, error), yield func(Change, error) bool) {
	for key, stored := range rows {
		c := newChange(key)
		row, err := expand(stored)
		if err == nil {
			err = decodeRow("change", row, c.Change)
		}
		if err != nil {
			yield(Change{}, err)
			return
		}
		if !yield(c, nil) {
			return
		}
	}
	if *failed != nil {
		yield(Change{}, *failed)
	}
}
