package main

import (
	"context"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestRelayDelaysMessagesWithoutQueueingThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caller, near := net.Pipe()
		far, server := net.Pipe()
		defer time.Sleep(time.Second) // the close is delayed too
		defer caller.Close()
		go func() { _, _ = io.Copy(server, server) }()
		go new(wan).relay(t.Context(), near, func() (net.Conn, error) { return far, nil }, func([]byte) time.Duration { return roundTrip })
		for _, want := range []time.Duration{2 * roundTrip, roundTrip} {
			began := time.Now()
			for range 5 {
				_, _ = caller.Write([]byte{1})
			}
			if _, err := io.ReadFull(caller, make([]byte, 5)); err != nil || time.Since(began) != want {
				t.Errorf("five echoes took %v, want %v: %v", time.Since(began), want, err)
			}
		}
	})
}

// failing is a connection whose puts fail while down is set.
type failing struct {
	connection
	down atomic.Bool
}

func (f *failing) put(context.Context, request) error {
	if f.down.Load() {
		return os.ErrDeadlineExceeded
	}
	return nil
}

func TestLongestGapIsTheOutage(t *testing.T) {
	for _, outage := range []time.Duration{3 * time.Second, 2 * patience} {
		synctest.Test(t, func(t *testing.T) {
			r, conn := new(regionRun), new(failing)
			gap, err := r.longestGap(t.Context(), conn, 0, func() error {
				conn.down.Store(true)
				time.AfterFunc(outage, func() { conn.down.Store(false) })
				return nil
			})
			if (err != nil) != (outage > patience) || err == nil && gap.Truncate(time.Second) != outage || len(r.failures) == 0 {
				t.Errorf("outage of %v: gap of %v, %d failures, %v", outage, gap, len(r.failures), err)
			}
		})
	}
}

func TestSamplesAreMultiplesOfTheirOwnLimits(t *testing.T) {
	var s samples
	s.add(120*time.Millisecond, roundTrip)
	s.add(2*roundTrip, 2*roundTrip)
	s.add(2*roundTrip, 2*roundTrip)
	s.failed(os.ErrClosed)
	if got, want := strings.Join(s.cells(), "|"), "3|1.00 × (160)|1.50 × (160)|1.50 × (160)|1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
