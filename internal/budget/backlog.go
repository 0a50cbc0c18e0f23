package budget

import "context"

// Backlog is the memory for the changes that wait for the reader of a watch. It implements protocol.WatchMemory. It has
// an account of its own, so that it takes nothing from the share that the connection needs to send these changes.
type Backlog struct{ account *Account }

// OpenBacklog returns a backlog whose memory is taken back by closing the account's connection. The caller must close it.
func (a *Account) OpenBacklog() Backlog {
	if a == nil {
		return Backlog{}
	}
	return Backlog{a.budget.Open(a.cut)}
}

// share is how many bytes the backlog may hold. A larger change counts as that much, so that it fits.
func (b Backlog) share() int64 { return b.account.Share() / 2 }

// Take takes memory for n bytes unless it would have to wait, and returns how many bytes to release.
func (b Backlog) Take(n int64) (taken int64, ok bool) {
	if b.account == nil {
		return 0, true
	}
	n = min(n, b.share())
	return n, b.account.takeNow(n, b.share())
}

// Await is like Take, but waits for its turn with the reads. It fails if ctx ends or too many reads wait.
func (b Backlog) Await(ctx context.Context, n int64) (taken int64, ok bool) {
	if b.account == nil {
		return 0, true
	}
	n = min(n, b.share())
	return n, b.account.await(ctx, n, b.share())
}

// Release returns bytes that were taken.
func (b Backlog) Release(taken int64) { b.account.Release(taken) }

// Close releases all bytes.
func (b Backlog) Close() { b.account.Close() }
