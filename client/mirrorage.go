package client

import (
	"math"
	"time"

	"github.com/dialkv/dialkv/store"
)

const (
	markInterval = time.Second            // between the reads that prove the age
	markBound    = 500 * time.Millisecond // of these reads
)

// mark is a state of a group that includes all writes acknowledged before a time.
type mark struct {
	time     time.Time
	revision uint64 // cp
	token    string // ap
}

// Age returns how old the copy may be: later reads of the mirror show every write that was
// acknowledged more than Age ago. It returns the largest Duration if there is no such proof.
//
// The proof is a bounded read of each group every second. So Age is up to three seconds in a healthy
// cluster, although changes arrive at once. It grows while a cp group has no leader, while any
// replica of an ap group is unreachable, and after the mirror has ended.
func (m *Mirror) Age() time.Duration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	oldest, now := time.Duration(0), time.Now()
	for _, g := range m.groups {
		age, known := store.Age(g.at.time, now)
		if !known || g.at.time.IsZero() {
			return math.MaxInt64
		}
		oldest = max(oldest, age)
	}
	return oldest
}

// proveAge marks the state of each group in turn. A progress notice is no proof, because it does not
// tell how old its replica is, or how long it was on its way.
func (m *Mirror) proveAge(list []uint32) error {
	for {
		for _, n := range list {
			if m.mark(n) != nil {
				break // Age is that of the oldest group, so reading the others would not help
			}
		}
		if err := m.k.c.pause(m.life, markInterval); err != nil {
			return err
		}
	}
}

// mark reads the present state of a group, unless its watch still has to reach a recent one.
func (m *Mirror) mark(n uint32) error {
	m.mu.RLock()
	g := *m.groups[n]
	m.mu.RUnlock()
	if g.pending != nil && time.Since(g.pending.time) < mirrorSilence {
		return nil
	}
	session, err := m.k.c.ResumeSession(g.scanned) // makes the read fail after a restore
	if err != nil {
		return err
	}
	began := time.Now()
	q := position(store.WatchQuery{Prefix: m.cfg.Prefix})
	page, err := m.k.Read(m.life, q, InGroup(n), In(session), Bounded(markBound), WithTimeout(m.k.c.cfg.Timeout))
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if page.Proof.Group == m.groupID(n) && m.groups[n].loaded.Equal(g.loaded) {
		m.groups[n].pending = &mark{time: began.Add(-markBound), revision: page.Revision, token: session.Token()}
		m.advance(n)
	}
	return nil
}

// advance takes the time of a group's pending mark once its items include the mark. The caller holds
// mu.
func (m *Mirror) advance(n uint32) {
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
