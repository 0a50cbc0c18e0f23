package storetest

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// progressInterval is how long a watch waits for a change before it returns a notice of progress.
const progressInterval = time.Second

// Watch returns the changes of the group. The model keeps all of them.
func (m *model) Watch(ctx context.Context, q store.WatchQuery) (contract.Changes, error) {
	if err := contract.CheckWatch(q); err != nil {
		return nil, err
	}
	if m.mode == store.AP {
		return m.watchAP(ctx, q)
	}
	if q.Since != nil {
		return nil, refusal(store.Invalid, "a watch of a cp keyspace goes on behind a revision", "from a revision")
	}
	if err := m.lockAfter(ctx, q.After); err != nil {
		return nil, err
	}
	defer m.mu.Unlock()
	present := m.state.number
	if q.From > present+1 {
		return nil, refusal(store.Invalid, "the group has not reached the revision", "")
	}
	if q.From == 0 {
		q.From = present + 1
	}
	return &changes{m: m, q: q, next: q.From}, nil
}

// watchAP starts at the present, at the first write, or after an entry.
func (m *model) watchAP(ctx context.Context, q store.WatchQuery) (contract.Changes, error) {
	if q.From > 1 {
		return nil, refusal(store.Invalid, "an ap keyspace has no revisions", "the entry of a change")
	}
	for _, e := range []store.Entry{q.After, q.Since} {
		if err := m.lockAfter(ctx, e); err != nil {
			return nil, err
		}
		m.mu.Unlock()
	}
	m.lock()
	defer m.mu.Unlock()
	c := &changes{m: m, q: q, next: m.state.number + 1}
	switch {
	case q.Since != nil:
		n, _ := binary.Uvarint(q.Since) // lockAfter has checked it
		c.next = n + 1
	case q.From == 1:
		c.next = 1
	}
	return c, nil
}

// changes is a position in the history of the group.
type changes struct {
	m    *model
	q    store.WatchQuery
	next uint64 // the next revision to check
}

func (c *changes) Close() {}

func (c *changes) Next(ctx context.Context) (contract.Change, error) {
	quiet := time.NewTimer(progressInterval)
	defer quiet.Stop()
	for {
		change, more := c.nextMatching()
		if change.Events != nil {
			return change, nil
		}
		select {
		case <-more:
		case <-quiet.C:
			return change, nil
		case <-ctx.Done():
			return contract.Change{}, contract.Expired(ctx, "a change")
		}
	}
}

// nextMatching returns the next change that the watch asks for. If there is none, it returns a
// notice of progress, and a channel that is closed after the next write.
func (c *changes) nextMatching() (contract.Change, <-chan struct{}) {
	c.m.lock()
	defer c.m.mu.Unlock()
	for ; c.next <= c.m.state.number; c.next++ {
		change := c.m.history[c.next-1]
		change.Events = slices.DeleteFunc(slices.Clone(change.Events), func(e store.Event) bool { return !c.q.Matches(e.Key) })
		if len(change.Events) > 0 {
			c.next++
			return change, nil
		}
	}
	return contract.Change{Revision: c.next - 1, Entry: entry(c.next - 1)}, c.m.changed.Next()
}

// eventsAP returns the event of one write, or none if the write changed nothing.
func (m *model) eventsAP(before, after *state, expired bool) []store.Event {
	for _, key := range keysOfBoth(before, after) {
		if slices.Equal(dots(before.keys[key]), dots(after.keys[key])) {
			continue
		}
		e := store.Event{Key: key, Dot: dotName(after.number), Expired: expired, Deleted: len(after.keys[key]) == 0}
		if !e.Deleted {
			item := m.item(after, key, store.Query{})
			e.Values, e.Fields = item.Values, item.Fields
		}
		if len(e.Values) == 1 {
			e.Value = e.Values[0]
		}
		return []store.Event{e}
	}
	return nil
}

// events returns the difference between two states, sorted by key.
func events(before, after *state, expired bool) []store.Event {
	var events []store.Event
	for _, key := range keysOfBoth(before, after) {
		was, _ := before.at(key)
		is, there := after.at(key)
		switch {
		case !there:
			events = append(events, store.Event{Key: key, Deleted: true, Expired: expired, Replaced: was.number})
		case is.number != was.number:
			events = append(events, store.Event{Key: key, Value: is.value, Replaced: was.number, Version: is.version, Lease: is.lease})
		}
	}
	return events
}

// keysOfBoth returns the keys that either state has, sorted.
func keysOfBoth(a, b *state) []string {
	both := maps.Clone(a.keys)
	maps.Copy(both, b.keys)
	return slices.Sorted(maps.Keys(both))
}
