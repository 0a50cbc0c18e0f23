package main

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/store"
)

// fakeCaller is a fake with scans, and with watches that get each event after a delay.
type fakeCaller struct {
	fake
	caller // nil: the other calls are not used
	delay  time.Duration
	outage bool // each watch begins with Unavailable

	mu      sync.Mutex
	watches map[string][]chan []byte // by prefix
}

func (f *fakeCaller) connect(context.Context, int) (connection, error) {
	f.watches = map[string][]chan []byte{}
	return f, nil
}

func (f *fakeCaller) scan(_ context.Context, r request) (found int, err error) {
	time.Sleep(f.takes)
	for key := range f.Range {
		if strings.HasPrefix(key.(string), r.key) {
			found++
		}
	}
	return found, nil
}

func (f *fakeCaller) put(_ context.Context, r request) error {
	value := slices.Clone(r.value)
	for _, events := range slices.Concat(f.watches[r.key], f.watches[keyPrefix(len(value))]) {
		time.AfterFunc(f.delay, func() { events <- value })
	}
	time.Sleep(f.takes)
	return nil
}

func (f *fakeCaller) watch(ctx context.Context, r request) (watcher, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	events, outage := make(chan []byte, 10), f.outage
	f.watches[r.key] = append(f.watches[r.key], events)
	return func(deliver func([]byte)) error {
		if outage {
			outage = false
			return &store.Error{Code: store.Unavailable}
		}
		select {
		case value := <-events:
			deliver(value)
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}, nil
}

func TestWatchRowsMeasureEvents(t *testing.T) {
	for op, watchesOfKey := range map[string]float64{"watch": 1000, "watch-each": 1} {
		synctest.Test(t, func(t *testing.T) {
			ours := &fakeCaller{fake: fake{takes: 250 * time.Millisecond}, delay: 3 * time.Millisecond, outage: true}
			peer := &fakeCaller{fake: fake{takes: 500 * time.Millisecond}, delay: time.Millisecond}
			r := compared(t, ours, peer, row{Op: op, Clients: 1, Value: 256, Keys: 1000})
			if r.Ours.Ops != 4*watchesOfKey || r.ratios.Ops != 2 || r.Ours.P99 != 3 {
				t.Errorf("%s: %v events/s, %v × the peer's, p99 %v ms", op, r.Ours.Ops, r.ratios.Ops, r.Ours.P99)
			}
			if got := notes([]row{r}); !strings.Contains(got, "Unavailable 3 000 times, and 0 other errors") {
				t.Errorf("%s: after three runs with 1000 outages the note is %q", op, got)
			}
		})
	}
}

func TestOnlyDialkvHasIdleWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, peer := &fakeCaller{fake: fake{takes: time.Second}}, &fakeCaller{fake: fake{takes: time.Second}}
		r := compared(t, ours, peer, row{Op: "watch-idle", Clients: 1, Value: 256, Keys: 10})
		if len(ours.watches) != mostWatches || len(peer.watches) != 0 || r.Idle == nil {
			t.Errorf("%d and %d watches in the last run, idle cost %v", len(ours.watches), len(peer.watches), r.Idle)
		}
	})
}

func TestRateOfLongScansIsNotRounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours := &fakeCaller{fake: fake{takes: 400 * time.Millisecond}}
		r := compared(t, ours, nil, row{Op: "scan-all", Clients: 1, Value: 256, Keys: 10})
		if math.Abs(r.Ours.Ops-2.5) > 0.001 {
			t.Errorf("scans of 400 ms have a rate of %v", r.Ours.Ops)
		}
	})
}

func TestShortScanExpectsItsKeys(t *testing.T) {
	f, of := new(fakeCaller), row{Value: 1, Keys: 250}
	for n := 1; n < of.Keys; n++ {
		f.Store(key(of.Value, n), nil)
	}
	for n, complete := range map[int]bool{99: false, 100: true, 249: true} {
		err := scanShort.send(t.Context(), f, of, n, request{key: key(of.Value, n)})
		if complete != (err == nil) {
			t.Errorf("only key 0 is missing, and the scan around key %d returns %v", n, err)
		}
	}
}

func TestCallsRowsCanBeChosenAlone(t *testing.T) {
	o, err := parse([]string{"-calls", "-ops", "ap-count,lock-shared"})
	want := []row{
		{Op: "lock-shared", Clients: 16, Value: 256, Keys: 10_000},
		{Op: "ap-count", Clients: 1, Value: 256, Keys: 100_000},
	}
	if err != nil || !slices.Equal(o.rows, want) {
		t.Errorf("%+v, %v; want %+v", o.rows, err, want)
	}
}
