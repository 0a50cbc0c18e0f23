package client

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/store"
)

// signal wakes all who wait for it. The zero value has no waiters. Its owner must guard it.
type signal chan struct{}

func (s *signal) next() <-chan struct{} {
	if *s == nil {
		*s = make(signal)
	}
	return *s
}

func (s *signal) fire() {
	if *s != nil {
		close(*s)
		*s = nil
	}
}

// Done returns a channel that is closed when the mirror has ended. Err then says why.
func (m *Mirror) Done() <-chan struct{} { return m.life.Done() }

// Changed returns a channel that is closed when the items may next have changed. Call it before reading
// the items, so that no change is missed, and wait for Done too:
//
//	for {
//		changed := m.Changed()
//		reload(m.Items())
//		select {
//		case <-changed:
//		case <-m.Done():
//			return m.Err()
//		}
//	}
func (m *Mirror) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed.next()
}

// Await returns when the copy includes the write that has returned r, or a later state of its key. It waits as
// long as ctx allows, or for the timeout of a call if ctx has no deadline. It returns Err if the mirror ends before.
//
// A write outside the prefix may take a second. So may one of a client with Config.At on ap.
func (m *Mirror) Await(ctx context.Context, r Result) error {
	group := r.Proof.Group
	if group.Keyspace != m.ks.ID {
		return asCall(invalid("the result is not of a write to the mirror's keyspace", "the Result of Put, Delete or Update"), "mirror")
	}
	if m.groups[group.Shard] == nil {
		return nil
	}
	written := &Session{}
	if err := written.read(m.k.c.router.Topology(), answer{group: group, entry: r.entry}); err != nil {
		return err
	}
	want := mark{time: time.Now(), revision: r.Revision, token: written.Token()}
	ctx, cancel := m.k.c.bounded(ctx, 0)
	defer cancel()
	for {
		moved := m.awaitMark(group.Shard, want, m.ks.Mode == store.CP || r.entry != nil)
		if moved == nil {
			return nil
		}
		select {
		case <-moved:
		case <-m.Done():
			return m.Err()
		case <-ctx.Done():
			return asCall(m.k.explain(expired(ctx, "the write to reach the mirror")), "mirror")
		}
	}
}

// awaitMark returns nil if a group includes the mark, and otherwise a channel that is closed when the group has
// moved on. If the mark is not exact, only its time counts.
func (m *Mirror) awaitMark(n uint32, want mark, exact bool) <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	// The time also covers an ap write whose actor was closed since, and has no component of its own.
	if at := m.groups[n].at; at.time.After(want.time) || exact && m.includes(n, at, want) {
		return nil
	}
	return m.moved.next()
}
