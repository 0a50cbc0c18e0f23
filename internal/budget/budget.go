// Package budget limits the memory that a node holds for large requests that it reads, and for answers
// that its clients have not read yet. All listeners of a node draw on one Budget.
//
// Each connection has an Account, which may hold a quarter of the budget. When memory is scarce, stalled
// connections are closed. If that does not free enough, the memory is refused.
package budget

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// Small is how many bytes a connection may hold without drawing on the budget. So small requests and
// answers take no lock, and are never refused.
const Small = 64 << 10

// Budget is the memory of all connections. A nil Budget has no limit.
type Budget struct {
	limit    int64
	patience time.Duration
	used     atomic.Int64 // only changed with mu held
	hosts    admission.Gates[string]

	mu      sync.Mutex
	holders map[*Account]struct{} // the accounts that hold memory
}

// New returns a budget of limit bytes. A connection is stalled if it holds memory and has released none
// for longer than patience.
func New(limit int64, patience time.Duration) *Budget {
	return &Budget{limit: limit, patience: patience, holders: make(map[*Account]struct{})}
}

// Used returns how many bytes all accounts hold.
func (b *Budget) Used() int64 { return b.used.Load() }

// share is how many bytes one account may hold.
func (b *Budget) share() int64 { return b.limit / 4 }

// highWater is the use above which memory is scarce.
func (b *Budget) highWater() int64 { return b.limit - b.share() }

// Account is the memory of one connection. It is safe for concurrent use. A nil Account has no limit.
type Account struct {
	budget *Budget
	cut    func() bool
	alive  stall.Progress // see Respond

	// Guarded by the mu of the budget.
	held     int64
	progress time.Time // when it began to hold memory, or last released some
	closed   bool
	outgrown bool
}

// Open returns the account of a connection, which the caller must close.
//
// The budget calls cut to end the connection if it is stalled and its memory is needed. cut returns false,
// and does nothing, if the connection waits for the node and not for its client. It must not block or use
// the budget. It is not called after Close has returned.
func (b *Budget) Open(cut func() bool) *Account {
	if b == nil {
		return nil
	}
	return &Account{budget: b, cut: cut}
}

// Take takes n bytes, and reports whether there was room for them. It may close stalled connections.
func (a *Account) Take(n int64) bool { return a.take(n, n) }

// TakeMessage is Take for a whole message. The siblings of an ap key may exceed the budget, and must still be
// readable. So a message above protocol.MaxMessage needs at most three quarters of the budget to be free. It
// counts in full, which keeps out a second one.
func (a *Account) TakeMessage(n int64) bool {
	if a == nil || n <= protocol.MaxMessage {
		return a.Take(n)
	}
	return a.take(min(n, a.budget.highWater()), n)
}

// Fits is like Take, but leaves it to the caller to Add the bytes.
func (a *Account) Fits(n int64) bool { return a.take(n, 0) }

// take counts n bytes if there is room for the needed ones.
func (a *Account) take(needed, n int64) bool {
	if a == nil {
		return true
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	ok := a.makeRoom(needed)
	if ok {
		a.add(n)
	}
	return ok
}

// Reserve takes n bytes that the caller can do without, and reports whether it got them. It leaves half of
// the budget to others, and room for a message of the same size to its own connection. It closes no connection.
func (a *Account) Reserve(n int64) bool {
	if a == nil {
		return true
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	ok := a.held+2*n <= b.share() && b.Used()+n <= b.limit/2
	if ok {
		a.add(n)
	}
	return ok
}

// Add counts n bytes that are already in use, also beyond the limit. A negative n releases bytes.
func (a *Account) Add(n int64) {
	if a == nil || n == 0 {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.add(n)
}

// Release returns n bytes to the budget.
func (a *Account) Release(n int64) { a.Add(-n) }

// Share returns how many bytes the account may hold.
func (a *Account) Share() int64 {
	if a == nil {
		return math.MaxInt64
	}
	return a.budget.share()
}

// Outgrown reports whether the account was ever refused memory that it could not get even if no other account
// held any.
func (a *Account) Outgrown() bool {
	if a == nil {
		return false
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	return a.outgrown
}

// Scarce reports whether more than three quarters of the budget are in use. It takes no lock.
func (a *Account) Scarce() bool { return a != nil && a.budget.Used() > a.budget.highWater() }

// Close releases all bytes of the account. Later calls count nothing, and Take fails.
func (a *Account) Close() {
	if a == nil {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.close()
}

// The following methods must be called with the mu of the budget held.

func (a *Account) close() {
	a.add(-a.held)
	a.closed = true
}

func (a *Account) add(n int64) {
	if a.closed {
		return
	}
	if a.held == 0 || n < 0 {
		a.progress = time.Now()
	}
	if a.held == 0 {
		a.budget.holders[a] = struct{}{}
	}
	a.held += n
	a.budget.used.Add(n)
	if a.held == 0 {
		delete(a.budget.holders, a)
	}
}

// makeRoom reports whether the account may take n more bytes. It closes stalled connections while memory is
// scarce. The first message of an account may exceed the share.
func (a *Account) makeRoom(n int64) bool {
	b := a.budget
	overShare := a.held > 0 && a.held+n > b.share()
	a.outgrown = a.outgrown || overShare || n > b.limit
	if overShare {
		if a.alive.Idle(a.progress) > b.patience {
			a.evict()
		}
		return false
	}
	for !a.closed && b.Used()+n > b.highWater() {
		if !b.evictStalled() {
			break
		}
	}
	return !a.closed && b.Used()+n <= b.limit
}

// evictStalled closes the stalled account that holds most, and reports whether there was one. Of accounts
// that hold about as much, it closes the one that has been stalled longest.
func (b *Budget) evictStalled() bool {
	var stalled []*Account
	for a := range b.holders {
		if a.alive.Idle(a.progress) > b.patience {
			stalled = append(stalled, a)
		}
	}
	slices.SortFunc(stalled, func(x, y *Account) int {
		return cmp.Or(cmp.Compare(y.held/Small, x.held/Small), x.progress.Compare(y.progress))
	})
	return slices.ContainsFunc(stalled, (*Account).evict)
}

// evict closes a stalled account unless its connection waits for the node, and reports whether it did.
func (a *Account) evict() bool {
	if a.cut() {
		a.close()
	} else {
		a.progress = time.Now()
	}
	return a.closed
}

// Refused returns the error for a request that was not applied, or a read or a watch whose answer was
// dropped, because there was no memory for it.
func Refused() *store.Error {
	return &store.Error{
		Code: store.Overloaded, Msg: "the node has no memory for this request or its response",
		Try: "again in a moment, or fewer large requests at a time", RetryAfter: 100 * time.Millisecond,
	}
}

// Dropped returns the error that replaces the answer to a read or a write if there is no memory for the answer.
func Dropped(read bool) *store.Error {
	if read {
		return Refused()
	}
	return &store.Error{
		Code: store.Unknown, Msg: "the node has no memory for the response, and the write may have been applied",
		Try: "a read, which shows whether it was applied",
	}
}
