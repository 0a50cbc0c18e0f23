package client

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/store"
)

// watchOutage is how long a watch may be without a working stream before Next says so. Elections
// and restarts take less time.
const watchOutage = 10 * time.Second

// reconnector replaces the stream of a watch or a feed, and reports outages. It belongs to one goroutine.
type reconnector struct {
	c        *Client
	keyspace string
	group    store.GroupID
	report   func(error) // is called with an outage, and with nil when it is over; it must not wait

	wait      time.Duration // before the next attempt to connect; 0 after a stream has worked
	downSince time.Time     // when the last working stream ended, or the outage was last reported; zero while one works
}

// reconnect calls connect until it succeeds. It returns why, or a later error, if another attempt cannot help
// or life has ended.
func (r *reconnector) reconnect(life context.Context, why error, connect func(context.Context) error) error {
	for why != nil && store.AsError(why).Retryable() && life.Err() == nil {
		r.noteOutage(why)
		if err := r.c.pause(life, max(r.wait, store.AsError(why).RetryAfter)); err != nil {
			return err
		}
		r.wait = backoff(r.wait)
		ctx, cancel := context.WithTimeout(life, r.c.cfg.Timeout)
		why = connect(ctx)
		cancel()
	}
	return why
}

// noteOutage reports an outage once every watchOutage.
func (r *reconnector) noteOutage(why error) {
	if r.downSince.IsZero() {
		r.downSince = time.Now()
	}
	if time.Since(r.downSince) < watchOutage {
		return
	}
	r.downSince = time.Now()
	r.report(&store.Error{
		Code: store.Unavailable, Op: "watch", Keyspace: r.keyspace, Group: r.group, Cause: why,
		Msg: fmt.Sprintf("no node has served the watch for %v; it keeps trying", watchOutage), Try: "to go on waiting: no change is lost",
	})
}

// worked notes that the stream works, and withdraws a report that Next has not returned.
func (r *reconnector) worked() {
	if !r.downSince.IsZero() {
		r.report(nil)
	}
	r.wait, r.downSince = 0, time.Time{}
}
