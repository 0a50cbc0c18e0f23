// Package sequence numbers the writes of a client, so that a group applies each at most once.
package sequence

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

const (
	// Window is how far the numbers may run ahead of the lowest open one. The group keeps the answers
	// to all of them, and refuses more.
	Window = 1024
	// maxIdle is how long an unused session is kept. A cp group may close it after an hour, and the next
	// write in it would fail.
	maxIdle = 30 * time.Minute
)

// Numbers identifies the writes to one group, so that it recognises a repetition. The numbers belong
// to an exactly-once session. On cp that is opened through the group's log; on ap its ID is random.
type Numbers struct {
	open    func(context.Context) (uint64, error)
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

// New returns numbers without a session. open returns the ID of a new one.
func New(open func(context.Context) (uint64, error)) *Numbers {
	return &Numbers{open: open, opening: make(chan struct{}, 1)}
}

// Number identifies a write in progress. The zero value is none.
type Number struct {
	store.Request
	numbers *Numbers
	ledger  *ledger
}

// Open opens a session if there is none.
func (n *Numbers) Open(ctx context.Context) error {
	if n.inUse() != nil {
		return nil
	}
	_, err := n.openLedger(ctx)
	return err
}

// Next is Open, and returns the number of a new write, which the caller must release. It also reports whether it has
// waited, for a session or for earlier writes.
func (n *Numbers) Next(ctx context.Context) (_ Number, waited bool, err error) {
	l := n.inUse()
	if l == nil {
		waited = true
		l, err = n.openLedger(ctx)
		if err != nil {
			return Number{}, waited, err
		}
	}
	for ; ; waited = true {
		r, freed := l.tryAdd()
		if freed == nil {
			return Number{r, n, l}, waited, nil
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return Number{}, true, contract.Expired(ctx, "earlier writes of this client")
		}
	}
}

// Release lets the group forget its response to a write that has ended with err. Further calls do nothing.
func (n *Number) Release(err error) {
	if n.ledger == nil {
		return
	}
	n.ledger.remove(n.Number)
	if err != nil && store.AsError(err).Code == store.SessionExpired {
		n.numbers.current.CompareAndSwap(n.ledger, nil)
	}
	n.ledger = nil
}

// inUse returns the ledger of the open session, or nil. It gives up a session that was idle.
func (n *Numbers) inUse() *ledger {
	l := n.current.Load()
	if l != nil && l.idle() {
		n.current.CompareAndSwap(l, nil)
		return nil
	}
	return l
}

// openLedger opens a session, unless another caller does so first.
func (n *Numbers) openLedger(ctx context.Context) (*ledger, error) {
	if !deadline.Acquire(ctx, n.opening) {
		return nil, contract.Expired(ctx, "the leader to respond to an earlier write")
	}
	defer func() { <-n.opening }()
	if l := n.current.Load(); l != nil {
		return l, nil
	}
	session, err := n.open(ctx)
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
	return len(l.open) == 0 && realtime.Elapsed(l.used, time.Now()) > maxIdle
}

// tryAdd returns the next number if it is within the window, and otherwise a channel that is closed when a write ends.
func (l *ledger) tryAdd() (r store.Request, wait <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.next + 1
	for l.lowest < next && !l.open[l.lowest] {
		l.lowest++
	}
	if next-l.lowest >= Window {
		return r, l.freed.Next()
	}
	l.next = next
	l.open[next] = true
	return store.Request{Session: l.session, Number: next, Lowest: l.lowest}, nil
}

func (l *ledger) remove(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open, number)
	if len(l.open) == 0 {
		l.used = time.Now()
	}
	l.freed.All()
}
