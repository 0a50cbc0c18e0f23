package budget

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net"
	"time"

	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// A socket is sampled at each sampleInterval, until it has delivered nothing for longestPause.
const sampleInterval, longestPause = 20 * time.Millisecond, 5 * time.Second

// Respond waits until the link to the host of conn has capacity for the response to a read. It does not wait where
// the kernel cannot tell a narrow link from a slow reader. timeout is the caller's, or 0 for the default. The caller
// must call done once, even after an error, when the response was written or dropped.
func (a *Account) Respond(ctx context.Context, conn net.Conn, size int, timeout time.Duration) (done func(), err error) {
	socket := stall.SocketOf(conn)
	if a == nil || size <= admission.Small || socket == nil {
		return func() {}, nil
	}
	host, _, _ := net.SplitHostPort(socket.RemoteAddr().String())
	gate, soft := a.budget.hosts.Of(host, admission.Limits{Owner: admission.Node}), deadline.Soft(ctx, cmp.Or(timeout, 2*time.Second))
	defer soft.Free()
	defer deadline.ExtendWhile(soft, func(time.Time) bool {
		if a.alive.Note(); size > Small && a.Scarce() { // the queue of one host must leave memory to others
			soft.End()
		}
		return true
	})()
	ticket, err := gate.Enter(soft, size)
	if errors.Is(err, context.Canceled) {
		return func() {}, Refused()
	} else if err != nil {
		return func() {}, err
	}
	sample, stop := stall.Observe(socket)
	written := make(chan struct{})
	go func() {
		defer stop()
		if delivered(sample, written, func() { gate.Advance(); a.alive.Note() }) {
			ticket.Served(size)
		}
		ticket.Leave()
	}()
	return func() { close(written) }, nil
}

// delivered waits while a response is in the network, and reports whether the peer has acknowledged all of it. It
// returns false as soon as nothing is in flight, because the response then waits for its reader and not for the link.
func delivered(sample func() stall.Outflow, written <-chan struct{}, advance func()) bool {
	var acked, end uint64 = 0, math.MaxUint64
	for advanced := time.Now(); time.Since(advanced) < longestPause; {
		select {
		case <-written:
			written = nil
		case <-time.After(sampleInterval):
		}
		flow := sample()
		if written == nil {
			end = min(end, flow.Acked+flow.Queued)
		}
		if flow.Acked >= end || !flow.InFlight {
			return flow.Acked >= end
		}
		if flow.Acked > acked {
			acked, advanced = flow.Acked, time.Now()
			advance()
		}
	}
	return false
}
