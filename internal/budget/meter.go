package budget

import (
	"fmt"
	"sync"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

// Meter takes memory for a request that grows while it runs, such as a read of many keys. Its first Small bytes are
// free. It is safe for concurrent use. Without an Account it has no limit.
type Meter struct {
	Account *Account

	mu   sync.Mutex
	held int64
	// lacked is the size for which there was no room, or 0.
	lacked int64
}

// Grow takes memory until the request may hold size bytes in all. It returns Overloaded if there is no room, and TooLarge
// if it exceeds the whole budget. The request should then stop, because further calls fail too. Like a large response,
// it counts as at most three quarters of the budget.
func (m *Meter) Grow(size int64) error {
	a := m.Account
	if a == nil || size <= Small {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	need := min((size-1)/Small*Small, a.budget.highWater())
	switch {
	case size > max(a.budget.limit, protocol.MaxMessage):
		return &store.Error{
			Code: store.TooLarge, Try: "a smaller request, or a node with more memory",
			Msg: fmt.Sprintf("the request needs more than the %.3g MiB of memory that this node has for clients", float64(a.budget.limit)/(1<<20)),
		}
	case need <= m.held:
		return nil
	case m.lacked > 0:
		return Refused()
	case !a.Claim(need-m.held, func() bool { return a.grow(m.held, need-m.held) }):
		m.lacked = size
		return Refused()
	}
	m.held = need
	return nil
}

// GrowForItems is Grow for the result of a get or a page. It never returns TooLarge, because a single key of an ap
// keyspace may exceed the budget, and must be read to be resolved.
func (m *Meter) GrowForItems(size int64) error { return m.Grow(m.Account.Charge(size)) }

// Finish returns the bytes that the meter has taken, which the caller must release. The meter can then be used again.
func (m *Meter) Finish() (held int64) {
	held, _ = m.reset(0)
	return held
}

// reset makes the meter hold bytes that are already taken, and returns its previous state.
func (m *Meter) reset(taken int64) (held, lacked int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	held, lacked = m.held, m.lacked
	m.held, m.lacked = taken, 0
	return held, lacked
}

// Parallel returns how many of n tasks a request may run at a time, and a function to call when they have ended. It
// reserves the bytes for each task, and allows fewer tasks if memory is scarce. least tasks need no memory.
func (a *Account) Parallel(n, least int, bytes int64) (tasks int, release func()) {
	for tasks = n; tasks > least; tasks /= 2 {
		size := int64(tasks) * bytes
		if a.Reserve(size) {
			return tasks, func() { a.Release(size) }
		}
	}
	return min(n, least), func() {}
}
