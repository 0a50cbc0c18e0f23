package kvstate

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// A deleted key leaves no record, so a comparison of TARGET_DELETED searches the history of changes. The group
// applies nothing else during a search of the state machine. So the leader first searches its latest view, and
// proposes comparisons that begin after that view. The replicas then search only the entries that were in flight.

// absences has, for each key, the revision from which it must not have been deleted.
type absences map[string]uint64

// absencesOf returns the comparisons of TARGET_DELETED in the list, or nil if it has none.
func absencesOf(list []*logpb.Compare) (a absences) {
	for _, x := range list {
		if x.Target != logpb.Compare_TARGET_DELETED {
			continue
		}
		if a == nil {
			a = make(absences)
		}
		if from, ok := a[x.Key]; !ok || x.Number < from {
			a[x.Key] = x.Number
		}
	}
	return a
}

// start returns the first revision that must be searched, and whether a history that begins at oldest has it.
func (a absences) start(oldest uint64) (from uint64, kept bool) {
	from = slices.Min(slices.Collect(maps.Values(a)))
	return from, from >= max(oldest, 1)
}

// brokenBy reports whether a change may have deleted one of the keys. The event of a large DeletePrefix does
// not tell which keys existed, so it counts for all keys with the prefix.
func (a absences) brokenBy(c Change) bool {
	for _, e := range c.Events {
		switch {
		case e.Prefix:
			for key, from := range a {
				if c.Revision >= from && strings.HasPrefix(key, e.Key) {
					return true
				}
			}
		case e.Deleted:
			if from, ok := a[e.Key]; ok && c.Revision >= from {
				return true
			}
		}
	}
	return false
}

// SearchDeletions changes the comparisons of TARGET_DELETED in the list to ones with the same result that need
// only the history after the latest view. It returns an error if ctx ends or the history cannot be read.
func (m *Machine) SearchDeletions(ctx context.Context, list []*logpb.Compare) error {
	for range 2 { // the second search covers what was applied during a long first one
		a := absencesOf(list)
		if a == nil {
			return nil
		}
		next, err := m.searchLatest(ctx, a)
		if err != nil {
			return err
		}
		for _, x := range list {
			switch {
			case x.Target != logpb.Compare_TARGET_DELETED:
			case next == 0:
				x.Number = 0 // no revision is less
			default:
				x.Number = max(x.Number, next)
			}
		}
	}
	return nil
}

// searchLatest returns the revision after the latest view, or 0 if one of the keys may have been deleted.
func (m *Machine) searchLatest(ctx context.Context, a absences) (next uint64, err error) {
	if err := m.Enter(); err != nil {
		return 0, err
	}
	defer m.Leave()
	v, err := m.Latest()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	from, kept := a.start(v.History)
	if !kept {
		return 0, nil
	}
	for c, err := range v.deletionsFrom(from) {
		if err != nil || a.brokenBy(c) {
			return 0, err
		}
		if ctx.Err() != nil {
			return 0, contract.Expired(ctx, "the search of the history")
		}
	}
	return v.Revision + 1, nil
}

// deletionsFrom is ChangesFrom with only the events that delete. It reads no linked value.
func (v *View) deletionsFrom(revision uint64) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		var failed error
		lo, hi := v.changeBounds(revision)
		for key, row := range v.Scan(lo, hi, &failed) {
			c := newChange(key)
			err := engine.Peek(row, func(hollow []byte, _ []engine.Link) error { return decodeRow("change", hollow, c.Change) })
			c.Events = slices.DeleteFunc(c.Events, func(e *logpb.ChangeEvent) bool { return !e.Deleted })
			if !yield(c, err) || err != nil {
				return
			}
		}
		if failed != nil {
			yield(Change{}, failed)
		}
	}
}

// deletions indexes the end of the history, so that the commands of a batch do not each read it.
type deletions struct {
	from    uint64 // the first stored revision that was added; 0 if none was
	pending int    // how many changes of the transaction were added

	keys     map[string]uint64 // the last revision that has deleted each
	prefixes []Change          // that have an event for a prefix
}

// noneDeleted reports whether the history shows that none of the keys was deleted since its revision.
func (t *tx) noneDeleted(a absences) bool {
	if a == nil {
		return true
	}
	from, kept := a.start(t.s.meta.History)
	if !kept {
		return false
	}
	d := &t.deleted
	if d.from == 0 || from < d.from {
		t.err = cmp.Or(t.err, d.addStored(t.s, from))
	}
	for _, c := range t.changes[d.pending:] {
		d.add(c)
	}
	d.pending = len(t.changes)
	for key, from := range a {
		if d.keys[key] >= from {
			return false
		}
	}
	return !slices.ContainsFunc(d.prefixes, a.brokenBy)
}

// addStored adds the stored changes from a revision on, unless they were added before.
func (d *deletions) addStored(s *state, from uint64) error {
	v := s.view()
	defer v.Close()
	for c, err := range onDisk(&s.disk, v.deletionsFrom(from)) {
		if err != nil {
			return err
		}
		if d.from != 0 && c.Revision >= d.from {
			break
		}
		d.add(c)
	}
	d.from = from
	return nil
}

func (d *deletions) add(c Change) {
	if d.keys == nil {
		d.keys = make(map[string]uint64)
	}
	for _, e := range c.Events {
		switch {
		case e.Prefix:
			d.prefixes = append(d.prefixes, c)
		case e.Deleted:
			d.keys[e.Key] = max(d.keys[e.Key], c.Revision)
		}
	}
}
