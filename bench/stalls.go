package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

const (
	// slowFactor is the multiple of its limit from which a call is slow.
	slowFactor = 1.2
	// probeInterval is the pause between two probes. It is short, so that no stall that makes a call slow fits into it.
	probeInterval = 5 * time.Millisecond
)

// span is the time that a call or a probe took.
type span struct{ from, to time.Time }

func (s span) length() time.Duration { return s.to.Sub(s.from) }

// overlap returns how long both spans lasted together.
func (s span) overlap(other span) time.Duration {
	return max(0, min(s.length(), other.length(), s.to.Sub(other.from), other.to.Sub(s.from)))
}

// stalls records what the machine did to a process that uses neither system.
type stalls struct {
	syncs  []span // of a plain file next to the servers' data
	timers []span // from when a timer was due until its goroutine ran
}

// recordStalls probes the disk of dir and the CPU until stop is called.
func recordStalls(ctx context.Context, dir string) (stop func() (stalls, error)) {
	ctx, cancel := context.WithCancel(ctx)
	var s stalls
	var err error
	var probes sync.WaitGroup
	probes.Go(func() { s.syncs, err = timeSyncs(ctx, dir) })
	probes.Go(func() {
		for due := time.Now().Add(probeInterval); sleep.For(ctx, probeInterval) == nil; due = time.Now().Add(probeInterval) {
			s.timers = append(s.timers, span{due, time.Now()})
		}
	})
	return func() (stalls, error) {
		cancel()
		probes.Wait()
		return s, err
	}
}

// timeSyncs appends to a file and syncs it, until ctx ends.
func timeSyncs(ctx context.Context, dir string) (syncs []span, err error) {
	f, err := os.CreateTemp(dir, "probe")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	for err == nil && sleep.For(ctx, probeInterval) == nil {
		began := time.Now()
		if _, err = f.Write(regionRequest.value); err == nil {
			err = f.Sync()
		}
		syncs = append(syncs, span{began, time.Now()})
	}
	return syncs, err
}

// explain counts the slow calls by their cause. A probe is the cause if it was stalled during the call, for at least
// half of the time by which the call exceeded its limit.
func (s stalls) explain(calls []span, limit time.Duration) string {
	var disk, cpu, other int
	for _, call := range calls {
		excess := call.length() - limit
		switch {
		case float64(call.length()) <= slowFactor*float64(limit):
		case stalledDuring(s.timers, call) >= excess/2: // first, because a sync also needs the CPU
			cpu++
		case stalledDuring(s.syncs, call) >= excess/2:
			disk++
		default:
			other++
		}
	}
	return fmt.Sprintf("%d calls above %v ×: %d during a slow sync of a plain file, %d during a late timer, %d otherwise",
		disk+cpu+other, slowFactor, disk, cpu, other)
}

// stalledDuring returns for how much of a call the probes were stalled.
func stalledDuring(probes []span, call span) (total time.Duration) {
	for _, p := range probes {
		if p.length() > probeInterval {
			total += p.overlap(call)
		}
	}
	return total
}
