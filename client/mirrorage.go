package client

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/store"
)

const (
	markInterval = time.Second            // between the reads that prove the age
	markBound    = 500 * time.Millisecond // of these reads
	markShared   = 250 * time.Millisecond // for how long other mirrors of the client use such a read
)

// mark is a state of a group that includes all writes acknowledged before a time.
type mark struct {
	time     time.Time
	revision uint64 // cp
	token    string // ap
	epoch    uint64 // cp: of a mark that was read
}

// marks has the latest read of each group, so that the load of a node does not grow with the number of mirrors.
type marks struct {
	mu    sync.Mutex
	reads map[markKey]*markRead
}

// markKey identifies the mirrors that share a read.
type markKey struct {
	group store.GroupID
	user  string // for whom the client of a node asks
}

// markRead is a read of a mark. Its result is set when done is closed.
type markRead struct {
	done chan struct{}
	mark mark
	err  error
}

// get returns the result of a read that is in progress or has just ended, or else calls read.
func (ms *marks) get(key markKey, read func() (mark, error)) *markRead {
	ms.mu.Lock()
	r, shared := ms.reads[key]
	if !shared {
		if ms.reads == nil {
			ms.reads = make(map[markKey]*markRead)
		}
		r = &markRead{done: make(chan struct{})}
		ms.reads[key] = r
	}
	ms.mu.Unlock()
	if shared {
		return r
	}
	r.mark, r.err = read()
	close(r.done)
	time.AfterFunc(markShared, func() {
		ms.mu.Lock()
		defer ms.mu.Unlock()
		delete(ms.reads, key)
	})
	return r
}

// Age returns how old the copy may be: later reads of the mirror show every write that was
// acknowledged more than Age ago. It returns the largest Duration if there is no such proof.
//
// The proof is a bounded read of each group every second, which the mirrors of a client share. So Age is up to three
// seconds in a healthy cluster, although changes arrive at once. It grows while a cp group has no leader, while any
// replica of an ap group is unreachable, and after the mirror has stopped.
func (m *Mirror) Age() time.Duration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	oldest, now := time.Duration(0), time.Now()
	for _, g := range m.groups {
		age, known := realtime.Age(g.at.time, now)
		if !known || g.at.time.IsZero() {
			return math.MaxInt64
		}
		oldest = max(oldest, age)
	}
	return oldest
}

// proveAge marks the state of each group in turn. A progress notice is no proof, because it does not
// tell how old its replica is, or how long it was on its way.
func (m *Mirror) proveAge(ctx context.Context, list []uint32) error {
	for {
		for _, n := range list {
			if err := m.mark(ctx, n); isOldGroup(err) {
				return err // the watch may be at a replica that has missed the switch
			} else if err != nil {
				break // Age is that of the oldest group, so reading the others would not help
			}
		}
		if err := m.k.c.pause(ctx, markInterval); err != nil {
			return err
		}
	}
}

// mark reads the present state of a group, unless its watch still has to reach a recent one.
func (m *Mirror) mark(ctx context.Context, n uint32) error {
	m.mu.RLock()
	g := *m.groups[n]
	m.mu.RUnlock()
	if g.pending != nil && time.Since(g.pending.time) < mirrorSilence {
		return nil
	}
	r := m.k.c.marks.get(markKey{group: m.groupID(n), user: protocol.UserOf(ctx)}, func() (mark, error) { return m.readMark(ctx, n) })
	select {
	case <-r.done:
	case <-ctx.Done():
		return contract.Expired(ctx, "the state of the group")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// After a restore the revisions of the group say nothing about the items, until they are scanned again.
	if r.err == nil && r.mark.epoch == m.groups[n].epoch {
		m.groups[n].pending = &r.mark
		m.advance(n)
	}
	return r.err
}

// readMark reads the present state of a group.
func (m *Mirror) readMark(ctx context.Context, n uint32) (mark, error) {
	began, session := time.Now(), &Session{isBranch: true}
	q := position(store.WatchQuery{Prefix: m.cfg.Prefix})
	page, err := m.k.Read(protocol.WithSoftTimeouts(ctx), q, InGroup(n), In(session), Bounded(markBound), WithTimeout(m.k.c.cfg.Timeout))
	if err == nil && page.Proof.Group != m.groupID(n) {
		err = m.replaced()
	}
	return mark{time: began.Add(-markBound), revision: page.Revision, token: session.Token(), epoch: m.epochOf(page)}, err
}

// epochOf returns the epoch of a page on cp, and 0 on ap.
func (m *Mirror) epochOf(page store.Page) uint64 {
	components, _ := token.DecodeEntry(page.Entry) // the session has decoded it
	if m.ks.Mode != store.CP || len(components) == 0 {
		return 0
	}
	return components[0].ID
}

// advance takes the time of a group's pending mark once its items include the mark. The caller holds
// mu.
func (m *Mirror) advance(n uint32) {
	defer m.moved.All()
	g := m.groups[n]
	if g.pending == nil || !m.includes(n, g.at, *g.pending) {
		return
	}
	if g.pending.time.After(g.at.time) {
		g.at.time = g.pending.time
	}
	g.pending = nil
}

// includes reports whether the state a of a group has all writes of the state b.
func (m *Mirror) includes(n uint32, a, b mark) bool {
	if m.ks.Mode == store.CP {
		return a.revision >= b.revision
	}
	s, err := m.k.c.ResumeSession(a.token)
	if err != nil {
		return false
	}
	before, err := s.progress(m.groupID(n))
	if err != nil || s.Join(b.token) != nil {
		return false
	}
	joined, err := s.progress(m.groupID(n))
	return err == nil && joined == before
}

// Done returns a channel that is closed when the mirror has stopped. Err then says why.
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
	return m.changed.Next()
}

// Await returns when the copy includes the write that has returned r, or a later state of its key. It waits as long as
// ctx allows, or for the timeout of a call if ctx has no deadline. It returns Err if the mirror stops first.
//
// A write outside the prefix may take a second. So may one of a client with Config.At on ap.
func (m *Mirror) Await(ctx context.Context, r Result) error {
	group := r.Proof.Group
	timed := m.k.c.timeout.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	if err := m.checkOwn(ctx, group.Keyspace); err != nil {
		return asCall(err, "mirror")
	}
	written := &Session{}
	if err := written.read(m.k.c.router.Topology(), &answer{group: group, entry: r.entry}); err != nil {
		return err
	}
	want := mark{time: time.Now(), revision: r.Revision, token: written.Token()}
	for {
		moved := m.awaitMark(group, want, r.entry != nil)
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

// checkOwn returns Invalid if the ID cannot be that of the mirror's keyspace, before or after a migration.
func (m *Mirror) checkOwn(ctx context.Context, id uint64) error {
	m.mu.RLock()
	ks := m.ks
	m.mu.RUnlock()
	if id > ks.ID {
		if _, err := m.k.c.lookUp(ctx, ks.Name); err != nil {
			return m.k.explain(err)
		}
	}
	if !mayHaveOrigin(m.k.c.router.Topology(), id, ks.Origin()) {
		return invalid("the result does not come from a write to the mirror's keyspace", "the Result of Put, Delete or Update")
	}
	return nil
}

// mayHaveOrigin reports whether the keyspace with the ID may have the origin. The topology may come from a node that
// lags behind. It then lists the result of a migration under its staging name, or not at all.
func mayHaveOrigin(t *shard.Topology, id, origin uint64) bool {
	if ks, ok := t.KeyspaceByID(id); ok {
		return ks.Origin() == origin
	}
	return id >= origin // IDs only grow
}

// awaitMark returns nil if the copy includes the mark of a group, and otherwise a channel that is closed when the
// copy has moved on. Of an ap mark without an entry, only the time counts.
func (m *Mirror) awaitMark(group store.GroupID, want mark, hasEntry bool) <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch g := m.groups[group.Shard]; {
	case group.Keyspace > m.ks.ID:
	case group.Keyspace < m.ks.ID, g == nil: // new groups have all writes of the old ones
		return nil
	// The time also covers an ap write whose actor was closed since, and has no component of its own.
	case g.at.time.After(want.time), (hasEntry || m.ks.Mode == store.CP) && m.includes(group.Shard, g.at, want):
		return nil
	}
	return m.moved.Next()
}
