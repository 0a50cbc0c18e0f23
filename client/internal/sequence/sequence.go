// Package sequence numbers the writes of a client, so that a group applies each at most once.
package sequence

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

const (
	// maxOpen is how many writes of one exactly-once session may be in progress.
	maxOpen = 128
	// window is how far the numbers may run ahead of the lowest open one. The group keeps the answers
	// to all of them, and refuses more.
	window = 1024
	// maxIdle is how long an unused session is kept. A cp group may close it after an hour, and the next
	// write in it would fail.
	maxIdle = 30 * time.Minute
)

// Numbers identifies the writes to one group, so that it recognises a repetition. The numbers belong
// to an exactly-once session. On cp that is opened through the group's log; on ap its ID is random.
type Numbers struct {
	slots   chan struct{} // one for each write in progress
	opening chan struct{} // held while a session is opened
	current atomic.Pointer[ledger]
}

// ledger is one exactly-once session with the numbers of the writes in progress.
type ledger struct {
	session uint64

	mu     sync.Mutex
	next   uint64 // the last number that was used
	lowest uint64 // no open number is lower
	open   map[uint64]bool
	used   time.Time      // when the last write ended, or the session was opened
	freed  wake.Broadcast // when a write ends
}

// New returns numbers without a session.
func New() *Numbers {
	return &Numbers{slots: make(chan struct{}, maxOpen), opening: make(chan struct{}, 1)}
}

// Begin returns the number of a new write, and opens a session if there is none. The caller must call
// end with the outcome. After that the group may forget its answer.
func (n *Numbers) Begin(ctx context.Context, open func(context.Context) (uint64, error)) (r store.Request, end func(error), err error) {
	if !deadline.Acquire(ctx, n.slots) {
		return r, nil, store.Expired(ctx, "one of the session's open writes")
	}
	defer func() {
		if end == nil { // Begin fails, or an Observer panics
			<-n.slots
		}
	}()
	l, err := n.ledger(ctx, open)
	if err != nil {
		return r, nil, err
	}
	if r, err = l.add(ctx); err != nil {
		return r, nil, err
	}
	return r, func(err error) {
		l.remove(r.Number)
		if err != nil && store.AsError(err).Code == store.SessionExpired {
			n.current.CompareAndSwap(l, nil)
		}
		<-n.slots
	}, nil
}

func (n *Numbers) ledger(ctx context.Context, open func(context.Context) (uint64, error)) (*ledger, error) {
	if l := n.current.Load(); l != nil {
		if !l.idle() {
			return l, nil
		}
		n.current.CompareAndSwap(l, nil)
	}
	if !deadline.Acquire(ctx, n.opening) {
		return nil, store.Expired(ctx, "an exactly-once session")
	}
	defer func() { <-n.opening }()
	if l := n.current.Load(); l != nil {
		return l, nil
	}
	session, err := open(ctx)
	if err != nil {
		return nil, err
	}
	l := &ledger{session: session, open: make(map[uint64]bool), used: time.Now()}
	n.current.Store(l)
	return l, nil
}

// idle reports whether the session had no write for maxIdle.
func (l *ledger) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open) == 0 && store.Elapsed(l.used, time.Now()) > maxIdle
}

// add returns the next number once it is within the window.
func (l *ledger) add(ctx context.Context) (store.Request, error) {
	for {
		r, wait := l.tryAdd()
		if wait == nil {
			return r, nil
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return r, store.Expired(ctx, "an earlier write of the session")
		}
	}
}

func (l *ledger) tryAdd() (r store.Request, wait <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.next + 1
	for l.lowest < next && !l.open[l.lowest] {
		l.lowest++
	}
	if next-l.lowest >= window {
		return r, l.freed.Next()
	}
	l.next = next
	l.open[next] = true
	return store.Request{Session: l.session, Number: next, Lowest: l.lowest}, nil
}

func (l *ledger) remove(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if delete(l.open, number); len(l.open) == 0 {
		l.used = time.Now()
	}
	l.freed.All()
}
