package rpc

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// crowd makes writes at a group that ends one a millisecond, and counts how they end.
type crowd struct {
	loads writeLoads
	turn  chan struct{} // a token for each write that may end

	mu                    sync.Mutex
	written, shed, failed int
}

// writeFor has so many clients write until stop. Each write has so much time.
func (c *crowd) writeFor(t *testing.T, clients int, each, stop time.Duration) {
	over, cancel := context.WithTimeout(t.Context(), stop)
	defer cancel()
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			for over.Err() == nil {
				c.writeWithin(t, each)
			}
		})
	}
	all.Wait()
}

func (c *crowd) writeWithin(t *testing.T, within time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	began := time.Now()
	write, err := c.loads.begin(ctx, store.GroupID{Keyspace: 7})
	if err != nil {
		if time.Since(began) != 0 || store.AsError(err).RetryAfter <= 0 || !errors.Is(err, store.Overloaded) {
			t.Errorf("refused after %v with %v", time.Since(began), err)
		}
		c.count(&c.shed)
		time.Sleep(store.AsError(err).RetryAfter)
		return
	}
	select {
	case <-c.turn:
		write.end(nil)
		c.count(&c.written)
	case <-ctx.Done():
		write.end(&store.Error{Code: store.Unknown})
		c.count(&c.failed)
	}
}

func (c *crowd) count(n *int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*n++
}

// serve lets one write end every millisecond.
func (c *crowd) serve(ctx context.Context) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		select {
		case c.turn <- struct{}{}:
		default:
		}
	}
}

func TestAdmittedWritesEndInTime(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := &crowd{turn: make(chan struct{})}
		go c.serve(t.Context())
		c.writeFor(t, 200, time.Second, time.Second) // measures
		if c.shed+c.failed > 0 {
			t.Errorf("with time for all: %d refused, %d too late", c.shed, c.failed)
		}
		c.written = 0
		c.writeFor(t, 2000, time.Second, 10*time.Second)
		if c.written < 9000 || c.shed < 1000 || c.failed > c.written/100 {
			t.Errorf("with twice as many as can be served in time: %d written, %d refused, %d too late", c.written, c.shed, c.failed)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := c.loads.begin(short, store.GroupID{Keyspace: 8}); err != nil {
			t.Errorf("another keyspace: %v", err)
		}
		c.shed, c.failed = 0, 0
		c.writeFor(t, 200, time.Second, time.Second)
		if c.shed+c.failed > 0 {
			t.Errorf("afterwards: %d refused, %d too late", c.shed, c.failed)
		}
	})
}

func TestFewWritesAreAlwaysAdmitted(t *testing.T) {
	var l writeLoad
	l.note(time.Hour, alwaysAdmitted, nil)
	if got := l.expected(alwaysAdmitted); got != 0 {
		t.Errorf("%d writes may have to wait %v", alwaysAdmitted, got)
	}
	if got := l.expected(alwaysAdmitted + 1); got < time.Minute {
		t.Errorf("one more is expected to take %v", got)
	}
	before := l.interval.Load()
	l.note(time.Millisecond, 1000, &store.Error{Code: store.NotLeader})
	if l.interval.Load() != before {
		t.Error("a write that another node has to do counts")
	}
}
