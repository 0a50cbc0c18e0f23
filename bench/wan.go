package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// regions is the number of regions. Each has one server.
const regions = 3

// roundTrips are those between the regions 0 and 1, 0 and 2, and 1 and 2.
type roundTrips [3]time.Duration

func (r roundTrips) between(a, b int) time.Duration {
	if a == b {
		return 0
	}
	return r[a+b-1]
}

// wan is a set of TCP proxies on loopback that delay the traffic between regions. dialkv's own fault rules would not
// apply to etcd.
type wan struct {
	roundTrips
	bandwidth int            // bytes per second of each connection between regions; 0 is unlimited
	running   sync.WaitGroup // the goroutines of the proxies
}

// proxy returns an address that leads to the target in a region, until ctx ends. from returns the region of a caller,
// given its first bytes.
func (w *wan) proxy(ctx context.Context, target string, region int, from func(first []byte) int) (string, error) {
	addresses, err := freeAddresses(1)
	if err != nil {
		return "", err
	}
	l, err := net.Listen("tcp", addresses[0])
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { _ = l.Close() })
	dial := func() (net.Conn, error) { return net.Dial("tcp", target) }
	roundTrip := func(first []byte) time.Duration { return w.between(from(first), region) }
	w.running.Go(func() {
		for caller, err := l.Accept(); err == nil; caller, err = l.Accept() {
			w.running.Go(func() { w.relay(ctx, caller, dial, roundTrip) })
		}
	})
	return l.Addr().String(), nil
}

// inRegion is the argument of proxy for callers that are all in one region.
func inRegion(region int) func([]byte) int { return func([]byte) int { return region } }

// relay connects a caller to a server until either closes, or ctx ends. The caller must send first. A new connection
// costs one more round trip, like the handshake of TCP.
func (w *wan) relay(ctx context.Context, caller net.Conn, dial func() (net.Conn, error), roundTripOf func(first []byte) time.Duration) {
	defer caller.Close()
	defer context.AfterFunc(ctx, func() { _ = caller.Close() })()
	first := make([]byte, 4096)
	n, err := caller.Read(first)
	if err != nil {
		return
	}
	roundTrip := roundTripOf(first[:n])
	if sleep.For(ctx, roundTrip) != nil {
		return
	}
	server, err := dial()
	if err != nil {
		return
	}
	var directions sync.WaitGroup
	directions.Go(func() { w.copyDelayed(server, io.MultiReader(bytes.NewReader(first[:n]), caller), roundTrip/2) })
	time.Sleep(roundTrip / 2) // the server has accepted the connection only now
	w.copyDelayed(caller, server, roundTrip/2)
	directions.Wait()
}

// copyDelayed writes each chunk a fixed time after it was read, and then closes to.
func (w *wan) copyDelayed(to io.WriteCloser, from io.Reader, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 1024)
	go func() {
		defer close(inFlight)
		var free time.Time // when the link has carried all chunks so far
		for buffer := make([]byte, 32<<10); ; {
			n, err := from.Read(buffer)
			if w.bandwidth > 0 && delay > 0 { // the link makes up for timers that are up to 5 ms late
				free = time.Now().Add(max(time.Until(free), -5*time.Millisecond) + time.Duration(n)*time.Second/time.Duration(w.bandwidth))
				time.Sleep(time.Until(free))
			}
			inFlight <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
			if err != nil {
				return
			}
		}
	}()
	defer to.Close()
	for c := range inFlight {
		if time.Sleep(time.Until(c.due)); len(c.data) > 0 {
			_, _ = to.Write(c.data) // after a failure, the other direction closes from
		}
	}
}
