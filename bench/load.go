package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	// warmUp is how long a timed load runs before it counts.
	warmUp = time.Second
	// patience is how long a request that must succeed is repeated. A slow disk makes servers
	// refuse writes or answer late.
	patience = time.Minute
)

// plan says which keys a run uses, and when it ends.
type plan struct {
	warmUp, time time.Duration // of a run with random keys
	order        []int         // if not nil, the run uses these keys, and ends after the last
	// If rate is not 0, so many requests are due in a second, and their times count from when they were due.
	rate int
	// If during is not nil, it is called after the warm-up, and the run ends when it returns.
	during func(context.Context) error
}

func forTime(d time.Duration) plan { return plan{warmUp: warmUp, time: d} }

// eachKeyTwice goes through all keys in a random order, and then in another.
func eachKeyTwice(keys int) plan { return plan{order: append(rand.Perm(keys), rand.Perm(keys)...)} }

// load is one run: each client sends its next request when the last one has succeeded, and the next one is due.
type load struct {
	plan
	row          row
	conn         connection
	counts, ends time.Time
	finished     atomic.Bool  // plan.during has returned
	next         atomic.Int64 // index in order
	scheduled    atomic.Int64 // requests that have a due time
	requests     atomic.Int64 // that succeeded, also during the warm-up
	missing      atomic.Int64 // reads without the expected value
	failures     atomic.Int64 // attempts that were repeated
	last         atomic.Value // error of one of them
}

// failure gives errors one type, which atomic.Value needs.
type failure struct{ error }

// result is a finished run.
type result struct {
	took     []time.Duration // by each request or event after the warm-up; not empty
	length   time.Duration   // without the warm-up
	requests int64           // with the warm-up
	ownCPU   time.Duration   // with the warm-up
	before   usage           // of the servers, when the run began
	counted  counts          // by the servers, when the run began
}

// run runs the load once.
func (c *contender) run(ctx context.Context, p plan) (result, error) {
	conn, err := c.connect(ctx, c.row.Clients)
	if err != nil {
		return result{}, fmt.Errorf("%s: %w", c.name, err)
	}
	defer conn.close()
	watches, err := openWatches(ctx, conn, c.watched)
	if err != nil {
		return result{}, fmt.Errorf("%s: %w", c.name, err)
	}
	defer watches.close()
	stopProfiles, err := c.startProfiles()
	if err != nil {
		return result{}, err
	}
	res, own := result{length: p.time, counted: c.counts(), before: c.usage()}, ownCPU()
	counts := time.Now().Add(p.warmUp)
	l := load{plan: p, row: c.row, conn: conn, counts: counts, ends: counts.Add(p.time)}
	watches.countBetween(l.counts, l.ends)
	if p.order != nil {
		defer showProgress(c.name, &l.requests, len(p.order))()
	}
	took := make([][]time.Duration, c.row.Clients)
	var clients sync.WaitGroup
	for i := range took {
		clients.Go(func() { took[i] = l.client(ctx, i) })
	}
	if p.during != nil {
		err = cmp.Or(sleep.For(ctx, p.warmUp), p.during(ctx))
		l.finished.Store(true)
	}
	clients.Wait()
	if p.order != nil || p.during != nil {
		res.length = time.Since(counts)
	}
	res.took, res.requests, res.ownCPU = slices.Concat(took...), l.requests.Load(), ownCPU()-own
	if err := errors.Join(err, ctx.Err(), stopProfiles()); err != nil {
		return result{}, err
	}
	c.watchErrors.add(watches.close())
	switch kind := operations[c.row.Op].kind; {
	case kind.measuresEvents():
		res.took, res.requests = watches.events()
	case kind == ranging: // the run has few requests, so a part of one matters
		res.length = sum(res.took) / time.Duration(c.row.Clients)
	}
	if n := l.missing.Load(); n > 0 {
		fmt.Fprintf(os.Stderr, "%s, %s: %d reads found no value\n", c.name, c.row.title(), n)
	}
	c.failures += int(l.failures.Load())
	if len(res.took) < max(1, len(p.order)) {
		err, _ := l.last.Load().(failure)
		return result{}, errors.Join(fmt.Errorf("%s: only %d requests succeeded in time", c.name, len(res.took)), err.error)
	}
	return res, nil
}

func sum(all []time.Duration) (total time.Duration) {
	for _, d := range all {
		total += d
	}
	return total
}

// client returns how long each request took that began after the warm-up. The first client
// sends at least one, so that a short run on a slow machine has a result.
func (l *load) client(ctx context.Context, number int) (took []time.Duration) {
	op, random := operations[l.row.Op], newRandom()
	r := request{client: number, value: make([]byte, l.row.Value*max(1, op.request.values()))}
	for {
		overtime := number == 0 && len(took) == 0
		n, deadline, ok := l.nextKey(overtime)
		if !ok {
			return took
		}
		r.key = key(l.row.Value, n)
		if op.request.values() > 0 {
			_, _ = random.Read(r.value)
		}
		if op.kind.measuresEvents() {
			stamp(r.value)
		}
		began := l.awaitDue(ctx)
		if l.time > 0 && !overtime && !began.Before(l.ends) { // it is due after the end of a timed run
			return took
		}
		if ctx.Err() != nil || retry(ctx, deadline, func() error { return l.attempt(ctx, op.request, n, r) }) != nil {
			return took
		}
		l.requests.Add(1)
		if !began.Before(l.counts) {
			took = append(took, time.Since(began))
		}
	}
}

// awaitDue waits until the next request is due, and returns the time from which it counts. That is now if
// the client had to wait, because a late timer is not the system's fault.
func (l *load) awaitDue(ctx context.Context) time.Time {
	if l.rate > 0 {
		due := l.counts.Add(time.Duration(l.scheduled.Add(1))*time.Second/time.Duration(l.rate) - l.warmUp)
		if time.Now().After(due) {
			return due
		}
		_ = sleep.For(ctx, time.Until(due)) // the caller checks ctx
	}
	return time.Now()
}

// nextKey returns the number of a key, and until when its request may be repeated. ok is false if
// the run is over. With overtime, a timed run is never over.
func (l *load) nextKey(overtime bool) (n int, deadline time.Time, ok bool) {
	if l.during != nil {
		return rand.IntN(l.row.Keys), time.Now().Add(patience), overtime || !l.finished.Load()
	}
	if l.order == nil {
		return rand.IntN(l.row.Keys), l.ends, overtime || time.Now().Before(l.ends)
	}
	i := int(l.next.Add(1)) - 1
	if i >= len(l.order) {
		return 0, time.Time{}, false
	}
	return l.order[i], time.Now().Add(patience), true
}

// attempt sends a request once, and counts what went wrong. A read that finds no value is done.
func (l *load) attempt(ctx context.Context, m method, n int, r request) error {
	err := m.send(ctx, l.conn, l.row, n, r)
	if errors.Is(err, errNoValue) {
		l.missing.Add(1)
		return nil
	}
	if err != nil {
		l.failures.Add(1)
		l.last.Store(failure{err})
	}
	return err
}

// retry calls try until it succeeds or the deadline has passed, and returns its last error. A
// server that is overloaded may say how long to wait between two calls.
func retry(ctx context.Context, deadline time.Time, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		wait := 10 * time.Millisecond
		if refused, ok := errors.AsType[*store.Error](err); ok {
			wait = max(wait, refused.RetryAfter)
		}
		if sleep.For(ctx, wait) != nil || time.Now().After(deadline) {
			return err
		}
	}
}
