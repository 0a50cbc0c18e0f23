// Package wake wakes goroutines that wait for a change, without blocking the one that made it.
package wake

import "sync/atomic"

// Broadcast wakes all goroutines that wait for a change. The zero value is ready to use.
type Broadcast struct {
	ch atomic.Value // a chan struct{}, which is nil while nobody waits
}

// Next returns a channel that is closed at the next call of All. Call Next before you check whether
// there is a change.
func (b *Broadcast) Next() <-chan struct{} {
	for {
		current := b.ch.Load()
		if ch, _ := current.(chan struct{}); ch != nil {
			return ch
		}
		b.ch.CompareAndSwap(current, make(chan struct{}))
	}
}

// All wakes the goroutines that wait.
func (b *Broadcast) All() {
	var none chan struct{}
	if ch, _ := b.ch.Swap(none).(chan struct{}); ch != nil {
		close(ch)
	}
}

// Notify fills a channel that has room for one, unless it is full.
func Notify(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Closed reports whether a channel that never gets a value is closed.
func Closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
