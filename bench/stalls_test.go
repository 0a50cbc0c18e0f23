package main

import (
	"testing"
	"time"
)

func TestSlowCallsAreCountedByTheirCause(t *testing.T) {
	at := func(from, to int64) span { return span{time.UnixMilli(from), time.UnixMilli(to)} }
	s := stalls{
		syncs:  []span{at(0, 50), at(1040, 1070), at(1075, 1105), at(2000, 2100), at(2900, 3010), at(3050, 3052)},
		timers: []span{at(2010, 2100), at(3100, 3101)},
	}
	calls := []span{at(0, 96), at(1000, 1180), at(1050, 1200), at(2000, 2180), at(3000, 3180)}
	want := "4 calls above 1.2 ×: 2 during a slow sync of a plain file, 1 during a late timer, 1 otherwise"
	if got := s.explain(calls, roundTrip); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
