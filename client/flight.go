package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Identical reads share one call where the level allows it, so that a popular key is read once.
//
// An eventual read shows some past state, so it may use any answer. A bounded one promises the
// writes that were acknowledged until some time before it began, which an earlier call may have
// missed: see flight.covers. The other levels promise writes that ended before the read began, so
// they never use the answer to an earlier call.

// flights holds the reads in progress that others may join.
type flights struct {
	mu  sync.Mutex
	all map[flightKey]*flight
}

// flightKey identifies reads that may share a call.
type flightKey struct {
	group   store.GroupID
	key     string
	level   store.Level
	bound   time.Duration
	cluster string // of the session, and its epoch: a node refuses others
	epoch   uint64
	token   string // of a bounded read, whose answer covers it
	user    string // for whom a node's own client reads
}

// flight is one read in progress.
type flight struct {
	began time.Time     // of a bounded read
	done  chan struct{} // closed when the read has ended; nil until another read joins
	page  *store.Page   // the answer, which joined reads must copy; nil after an error
	err   error
}

// shared reports whether reads with this query may join others.
func (c *Client) shared(q store.Query) bool {
	if c.cfg.Resilience.NoSingleFlight || q.Scan() || q.Siblings || q.Page != "" {
		return false
	}
	return q.Level == store.Eventual || q.Level == store.Bounded || mutant.M30 && q.Level == store.Strong
}

// flightKey returns the key of a read in this session, which sends tok.
func (s *Session) flightKey(group store.GroupID, q store.Query, tok []byte) flightKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := flightKey{group: group, key: q.Key, level: q.Level, bound: q.Bound, cluster: s.tok.Cluster, epoch: s.tok.Epoch}
	if q.Level == store.Bounded {
		k.token = string(tok)
	}
	return k
}

// join uses the answer to an identical read that is in progress, and otherwise runs the read.
func (r *groupRead) join(ctx context.Context, s *Session) (err error) {
	var began time.Time
	if r.query.Level == store.Bounded {
		began = time.Now()
	}
	key := s.flightKey(r.group, r.query, r.token)
	key.user = protocol.UserOf(ctx)
	f, mine := r.direct.flights.join(key, began)
	for ; !mine; f, mine = r.direct.flights.join(key, began) {
		select {
		case <-f.done:
		case <-ctx.Done():
			return store.Expired(ctx, "an identical read").WithCall("get", r.keyspace.Name, r.group, "")
		}
		switch {
		case f.err == nil && f.covers(began, r.query):
			notify(r.direct.c.cfg.Observe.Joined, r.keyspace.Name)
			r.direct.c.note(ctx, "joined", tracing.Kind.String("an identical read"))
			r.page = cloned(*f.page)
			return nil
		case f.err == nil || !store.AsError(f.err).Retryable() && !errors.Is(f.err, store.Canceled):
			return r.run(ctx)
		}
		// The failure may be due to the context of the other caller, so one of those who wait
		// tries again.
	}
	err = store.Unavailable // for joined reads, if an Observer panics
	defer func() { r.direct.flights.finish(key, f, &r.page, err) }()
	return r.run(ctx)
}

// join returns the read to wait for, or a new one, which the caller must run.
func (f *flights) join(key flightKey, began time.Time) (_ *flight, mine bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if there := f.all[key]; there != nil && (key.level != store.Bounded || store.Elapsed(there.began, began) <= key.bound) {
		if there.done == nil {
			there.done = make(chan struct{})
		}
		return there, false
	}
	own := &flight{began: began}
	if f.all == nil {
		f.all = make(map[flightKey]*flight)
	}
	f.all[key] = own
	return own, true
}

// finish passes the answer to joined reads.
func (f *flights) finish(key flightKey, x *flight, page *store.Page, err error) {
	f.mu.Lock()
	if f.all[key] == x {
		delete(f.all, key)
	}
	done := x.done
	f.mu.Unlock()
	if done != nil {
		if x.err = err; err == nil {
			own := cloned(*page)
			x.page = &own
		}
		close(done)
	}
}

// covers reports whether the answer is good enough for a read that began then. The node received the
// request after f.began, and shows every write that was acknowledged more than Staleness before.
func (f *flight) covers(began time.Time, q store.Query) bool {
	if q.Level != store.Bounded {
		return true
	}
	p := f.page.Proof
	return p.Fresh && p.Staleness+store.Elapsed(f.began, began) <= q.Bound
}

// cloned returns a copy that shares no memory with the page.
func cloned(p store.Page) store.Page {
	p.Items = slices.Clone(p.Items)
	for i := range p.Items {
		item := &p.Items[i]
		item.Values = cloneValues(item.Values)
		item.Fields, item.Remaining = slices.Clone(item.Fields), slices.Clone(item.Remaining)
	}
	p.Context, p.Entry, p.Deps = bytes.Clone(p.Context), bytes.Clone(p.Entry), bytes.Clone(p.Deps)
	p.KeyEntry = bytes.Clone(p.KeyEntry)
	return p
}

func cloneValues(values [][]byte) [][]byte {
	out := slices.Clone(values)
	for i, v := range out {
		out[i] = bytes.Clone(v)
	}
	return out
}
