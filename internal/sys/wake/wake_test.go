package wake

import "testing"

func TestBroadcastWakesOnlyThoseWhoWaitedBefore(t *testing.T) {
	var b Broadcast
	b.All()
	first, second := b.Next(), b.Next()
	b.All()
	<-first
	<-second
	select {
	case <-b.Next():
		t.Error("a later waiter was woken")
	default:
	}
}

func TestNotifyDoesNotBlock(t *testing.T) {
	ch := make(chan struct{}, 1)
	Notify(ch)
	Notify(ch)
	if len(ch) != 1 {
		t.Error("the channel is empty")
	}
}
