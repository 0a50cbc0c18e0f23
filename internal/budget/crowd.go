package budget

import "sync"

// A read that waits has a goroutine, and was already made once in vain. Thousands of them would keep the garbage collector
// and the lock of the budget busy, and delay all other requests. So when many wait, a connection that has several of them
// begins no further request.
const (
	// A node is crowded if its waiting reads cost this fraction of the budget.
	crowdFraction = 8
	// crowdReads is how many reads of one connection may wait in a crowded node before the connection pauses.
	crowdReads = 4
)

// waiting counts the reads of an account that Fetch has postponed.
type waiting struct {
	mu    sync.Mutex
	reads int
	ended chan struct{} // closed when a postponed read ends; nil while no caller of Crowded waits
}

// countWaiting counts a postponed read until end is called.
func (a *Account) countWaiting() (end func()) {
	w := &a.waiting
	a.budget.waiting.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reads++
	return func() {
		a.budget.waiting.Add(-1)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.reads--
		if w.ended != nil {
			close(w.ended)
			w.ended = nil
		}
	}
}

// Crowded returns nil if the connection may begin another request. Otherwise it returns a channel that is closed when the
// caller should ask again. It takes no lock unless the node is crowded.
func (a *Account) Crowded() <-chan struct{} {
	if a == nil || a.budget.waiting.Load()*waiterBytes < a.budget.limit/crowdFraction {
		return nil
	}
	w := &a.waiting
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reads < crowdReads {
		return nil
	}
	if w.ended == nil {
		w.ended = make(chan struct{})
	}
	return w.ended
}
