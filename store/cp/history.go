package cp

import (
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// The replicated state has a history of changes for watches, with a row for each revision that has
// changed keys. So every replica can serve a watch, also after it has received a snapshot. When the
// history is too large or too old, the leader cuts its oldest part with a command.
const (
	historyBytes = 64 << 20       // the default of Compaction.History
	historyAge   = 60 * 60 * 1000 // in milliseconds of leader-proposed time
)

// change holds the changes of one revision.
type change struct {
	revision uint64
	*logpb.Change
}

// changeLog is what a view knows of the history.
type changeLog struct {
	history uint64 // the first revision whose change is kept
	total   uint64 // bytes of all changes ever kept
	// changes holds all changes after the revision since, so that watches need not read them from
	// the engine.
	since   uint64
	changes []change
}

// changed adds an event to a revision, which must be the last one or a new one.
func (t *tx) changed(revision uint64, e *logpb.ChangeEvent) {
	if n := len(t.changes); n == 0 || t.changes[n-1].revision != revision {
		t.changes = append(t.changes, change{revision, &logpb.Change{LeaderMs: t.s.meta.LeaderMs}})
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

func (t *tx) commitChanges(b *engine.Batch) {
	before := b.Len()
	for _, c := range t.changes {
		t.s.setRow(b, keyChange, string(numberKey(c.revision)), c.Change)
	}
	t.s.space.Appended(t.s.key(keyChange, nil), b.Len()-before)
	if t.trim > 0 {
		b.DeleteRange(t.s.key(keyChange, nil), t.s.key(keyChange, numberKey(t.trim)))
	}
}

// excess returns the revision below which the history should be cut, or 0. It cuts a quarter at a
// time, so that the next cut is not due at once.
func (v *view) excess(limit uint64) (uint64, error) {
	oldest, ok, err := v.changeFrom(v.history)
	if err != nil || !ok {
		return 0, err
	}
	due := func(c change, most uint64, age int64) bool {
		return v.total-c.Total > most || v.leaderMS-c.LeaderMs > age
	}
	if !due(oldest, limit, historyAge) {
		return 0, nil
	}
	lo, hi := oldest.revision, v.revision+1 // lo must be cut, hi must remain
	for lo+1 < hi {
		mid := lo + (hi-lo)/2
		c, ok, err := v.changeFrom(mid)
		if err != nil {
			return 0, err
		}
		if ok && due(c, limit*3/4, historyAge*3/4) {
			lo = c.revision
		} else {
			hi = mid
		}
	}
	return hi, nil
}

// changeFrom returns the first change at or above a revision.
func (v *view) changeFrom(revision uint64) (c change, ok bool, err error) {
	for c, err := range v.changesFrom(revision) {
		return c, err == nil, err
	}
	return c, false, nil
}
