package telemetry

import (
	"maps"
	"sync"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Leaderless measures how long the replicas of this node know no leader. The zero value is ready for
// use.
type Leaderless struct {
	mu     sync.Mutex
	since  map[store.GroupID]time.Time // when the leader was lost; zero: there is one
	losses uint64
	took   time.Duration // of those that have ended
}

// Leader is a cp.Events.Leader. A group that never had a known leader does not count.
func (l *Leaderless) Leader(group store.GroupID, leader string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since == nil {
		l.since = make(map[store.GroupID]time.Time)
	}
	since, known := l.since[group]
	switch {
	case leader == "" && known && since.IsZero():
		l.since[group] = time.Now()
		l.losses++
	case leader != "":
		l.since[group] = time.Time{}
		if !since.IsZero() {
			l.took += time.Since(since)
		}
	}
}

// Keep stops counting groups that this node no longer has.
func (l *Leaderless) Keep(there func(store.GroupID) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.since, func(id store.GroupID, since time.Time) bool {
		gone := !there(id)
		if gone && !since.IsZero() {
			l.took += time.Since(since)
		}
		return gone
	})
}

// Losses returns how often a replica ceased to know a leader.
func (l *Leaderless) Losses() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.losses
}

// Took returns the total time without a leader.
func (l *Leaderless) Took() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := l.took
	for _, since := range l.since {
		if !since.IsZero() {
			took += time.Since(since)
		}
	}
	return took
}

var connsLimited = Define("counter", "kv_node_connections_limited_total", "Connections closed or rejected at a limit.", "limit")

// limitedPause is the minimum time between two reports of one limit.
const limitedPause = 10 * time.Second

// Limited counts connections that were closed or refused, by limit, and says when to log them.
type Limited struct {
	mu     sync.Mutex
	limits map[string]*limitedCount
}

type limitedCount struct {
	total, reported uint64
	last            time.Time // of the last report
}

// Count adds a connection. If it is time for a report, it returns the number since the last one,
// and otherwise 0.
func (l *Limited) Count(limit string) (report uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.limits == nil {
		l.limits = make(map[string]*limitedCount)
	}
	c := l.limits[limit]
	if c == nil {
		c = new(limitedCount)
		l.limits[limit] = c
	}
	c.total++
	if now := time.Now(); c.last.IsZero() || now.Sub(c.last) >= limitedPause {
		report, c.reported, c.last = c.total-c.reported, c.total, now
	}
	return report
}

// Collect puts the totals.
func (l *Limited) Collect(out Scrape) {
	l.mu.Lock()
	totals := make(map[string]uint64, len(l.limits))
	for limit, c := range l.limits {
		totals[limit] = c.total
	}
	l.mu.Unlock()
	for limit, total := range totals {
		out.Put(connsLimited, float64(total), limit)
	}
}
