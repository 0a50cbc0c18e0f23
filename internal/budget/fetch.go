package budget

import (
	"context"

	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Read is a read that may wait for memory.
type Read struct {
	// Run makes the read, and returns how many bytes its result needs. That may be 0, or Busy.
	Run func() (need int64)
	// Drop frees the result, so that Run can be called again.
	Drop func()
	// Page is set for a page of a scan, and Continues if that is not the first.
	Page, Continues bool
	// Share, unless it is 0, replaces the share of the account if it is less.
	Share int64
	// Meter, if set, is the one with which Run takes memory as it goes. If that fails, the read waits for more.
	Meter *Meter
}

// Busy is the result of Read.Run if the replica has rejected the read, because too many large values are being read.
const Busy = -1

// pageBytes is what a page is expected to need: it ends with the value that exceeds its limit.
const pageBytes = 2 * store.MaxValue

// Fetch runs a read until there is memory for its result. If there is no room, it drops the result, waits for its turn,
// and runs the read again.
//
// It returns the bytes that it has taken, which the caller must release. It returns false, and leaves no result, if ctx
// has ended or too many reads wait.
func (a *Account) Fetch(ctx context.Context, r Read) (taken int64, ok bool) {
	if a == nil {
		r.Run()
		return 0, true
	}
	// A first page that is dropped leaves a view at the replica, and a last one gives up its view.
	if r.Continues || (r.Page && a.hasWaiters()) {
		defer a.countWaiting()()
		return a.fetchInTurn(ctx, r, pageBytes)
	}
	need, held, complete := a.run(r, 0)
	if complete && held > 0 && need <= held+Small {
		a.Add(need - held)
		return need, true
	}
	a.Release(held)
	if complete && (need == 0 || a.takeNow(need, r.Share)) {
		return need, true
	}
	r.Drop()
	defer a.countWaiting()()
	return a.fetchInTurn(ctx, r, need)
}

// Await takes n bytes in turn with the reads, for a read that cannot be repeated. It waits as long as Fetch, and reports
// whether it has got them.
func (a *Account) Await(ctx context.Context, n int64) bool {
	if a == nil {
		return true
	}
	_, ok := a.fetchInTurn(ctx, Read{Run: func() int64 { return n }, Drop: func() {}}, n)
	return ok
}

// run runs a read for which bytes are taken, and returns what it holds afterwards. If the read is complete, need is the
// size of its result. Otherwise it is what the next attempt should wait for.
func (a *Account) run(r Read, taken int64) (need, held int64, complete bool) {
	held, lacked := taken, int64(0)
	if r.Meter != nil {
		r.Meter.reset(taken)
	}
	need = a.Charge(r.Run())
	if r.Meter != nil {
		held, lacked = r.Meter.reset(0)
	}
	switch {
	case lacked > 0:
		return a.nextGuess(lacked, held), held, false
	case need == Busy:
		return store.MaxValue, held, false
	}
	return need, held, true
}

// nextGuess returns the bytes for a read that holds some and had no room for size. It doubles the size, so that all
// attempts together do at most twice the work. It stays within the account's share as long as the read may fit into it.
func (a *Account) nextGuess(size, held int64) int64 {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	room := b.share() - (a.held - held)
	if size > room {
		room = b.limit
	}
	return min(2*size, room)
}

// fetchInTurn is Fetch for a read that first waits for the bytes that it is expected to need.
func (a *Account) fetchInTurn(ctx context.Context, r Read, expected int64) (taken int64, ok bool) {
	if _, limited := ctx.Deadline(); !limited {
		soft := deadline.Soft(ctx, idleWait)
		defer soft.Free()
		ctx = soft
	}
	defer deadline.ExtendWhile(ctx, a.budget.isAdvancing)()
	for {
		if !a.await(ctx, expected, r.Share) {
			break
		}
		need, held, complete := a.run(r, expected)
		if complete && (need <= held+Small || r.Page) {
			a.Add(need - held)
			return need, true
		}
		r.Drop()
		a.Release(held)
		expected = need
		if sleep.For(ctx, RetryInterval) != nil {
			break
		}
	}
	a.Rejected(expected)
	return 0, false
}
