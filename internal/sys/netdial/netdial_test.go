package netdial_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/sys/netdial"
)

// headStart is real time, because virtual time stands still while First waits for a sync.Once.
const headStart = time.Millisecond

// target accepts or refuses a connection after a delay.
type target struct {
	delay   time.Duration
	accepts bool
}

// countedConn keeps count of the open connections.
type countedConn struct {
	net.Conn
	open *atomic.Int32
}

func (c countedConn) Close() error {
	c.open.Add(-1)
	return nil
}

// The test tries every list of up to three targets that respond before, at or after the end of their head start.
func TestFirstKeepsOneConnectionIfAnyTargetAccepts(t *testing.T) {
	checkLongerLists(t, nil)
}

func checkLongerLists(t *testing.T, prefix []target) {
	for _, delay := range []time.Duration{0, headStart, 2 * headStart} {
		for _, accepts := range []bool{false, true} {
			targets := append(slices.Clone(prefix), target{delay, accepts})
			checkFirst(t, targets)
			if len(targets) < 3 {
				checkLongerLists(t, targets)
			}
		}
	}
}

func checkFirst(t *testing.T, targets []target) {
	var open atomic.Int32
	refused := errors.New("refused")
	conn, err := netdial.First(t.Context(), headStart, targets, func(ctx context.Context, to target) (net.Conn, error) {
		select {
		case <-time.After(to.delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if !to.accepts {
			return nil, refused
		}
		open.Add(1)
		return countedConn{open: &open}, nil
	})

	wantOpen, wantErr := int32(0), refused
	if slices.ContainsFunc(targets, func(to target) bool { return to.accepts }) {
		wantOpen, wantErr = 1, nil
	}
	if open.Load() != wantOpen || !errors.Is(err, wantErr) || (conn != nil) != (err == nil) {
		t.Errorf("%v: got %v and error %v, with %d open connections", targets, conn, err, open.Load())
	}
}
