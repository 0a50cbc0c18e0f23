// Package netdial opens TCP connections. It tries every address of a host name, and remembers them for when DNS fails.
package netdial

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// HeadStart is how long a lookup or a dial may take before an alternative is tried.
const HeadStart = 250 * time.Millisecond

// Forward, followed by the length and the name of a node, asks a seed for a connection to it. The seed echoes this byte.
const Forward = 0xd2

// Dialer is a net.Dialer that remembers its lookups. The zero value is ready for use.
type Dialer struct {
	net.Dialer
	names sync.Map // of *name, by HOST:PORT
}

// Default is shared by the clients of a process.
var Default Dialer

type name struct {
	found   atomic.Value           // the []string of the last successful lookup
	reached atomic.Pointer[string] // the address of the last connection
	dials   atomic.Uint32
}

func (d *Dialer) name(address string) *name {
	n, _ := d.names.LoadOrStore(address, new(name))
	return n.(*name)
}

// LookedUp reports whether any lookup of HOST:PORT has finished, even with an error.
func (d *Dialer) LookedUp(address string) bool { return d.name(address).found.Load() != nil }

// Found returns each IP:PORT of the last successful lookup of HOST:PORT. The caller must not change them.
func (d *Dialer) Found(address string) []string {
	addrs, _ := d.name(address).found.Load().([]string)
	return addrs
}

// Reached returns the IP:PORT of the last connection to an address, or else the address itself.
func (d *Dialer) Reached(address string) string {
	return *cmp.Or(d.name(address).reached.Load(), &address)
}

// Connect connects to HOST:PORT. Each call starts with the next address, because one that accepts may still not serve.
func (d *Dialer) Connect(ctx context.Context, address string) (net.Conn, error) {
	addrs, err := d.LookUp(ctx, address)
	if err != nil {
		return nil, err
	}
	i := (d.name(address).dials.Add(1) - 1) % uint32(len(addrs))
	c, err := First(ctx, HeadStart, slices.Concat(addrs[i:], addrs[:i]), func(ctx context.Context, addr string) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", addr)
	})
	if err == nil {
		d.name(address).reached.Store(new(c.RemoteAddr().String()))
	}
	return c, err
}

// LookUp returns each IP:PORT of an address. If the resolver fails or is late, it returns the last known ones.
func (d *Dialer) LookUp(ctx context.Context, address string) ([]string, error) {
	host, port, _ := net.SplitHostPort(address) // the dial rejects a malformed address
	found, done := &d.name(address).found, make(chan error, 1)
	if host == "" || net.ParseIP(host) != nil {
		found.Store([]string{address})
		return []string{address}, nil
	}
	go func() { // it outlives ctx, so that a late result serves the next call
		ips, err := d.Resolver.LookupIPAddr(context.WithoutCancel(ctx), host) // concurrent calls share a query
		addrs := make([]string, len(ips))
		for i, ip := range ips {
			addrs[i] = net.JoinHostPort(ip.String(), port)
		}
		if !found.CompareAndSwap(nil, addrs) && err == nil {
			found.Store(addrs)
		}
		done <- err
	}()
	var late <-chan time.Time
	if addrs, _ := found.Load().([]string); len(addrs) > 0 {
		late = time.After(HeadStart)
	}
	var err error
	select {
	case err = <-done:
	case <-late:
	case <-ctx.Done():
	}
	if addrs, _ := found.Load().([]string); len(addrs) > 0 {
		return addrs, nil
	}
	return nil, cmp.Or[error](err, &net.DNSError{Name: host, Err: "the resolver did not respond in time", IsTimeout: true})
}

// First returns the first result that dial gets from any target, or else all distinct errors. It starts the next
// dial after a failure or a head start. dial must return when its context ends.
func First[T, C any](ctx context.Context, headStart time.Duration, targets []T, dial func(context.Context, T) (C, error)) (C, error) {
	var other C // not a named result: rest may still set it when First returns
	if len(targets) == 0 {
		return other, net.InvalidAddrError("there is no address")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rest := sync.OnceValue(func() (err error) {
		if other, err = First(ctx, headStart, targets[1:], dial); err == nil {
			cancel()
		}
		return err
	})
	timer := time.AfterFunc(headStart, func() { _ = rest() })
	c, err := dial(ctx, targets[0])
	switch started := !timer.Stop(); {
	case err == nil:
		if cancel(); started && rest() == nil {
			if unused, ok := any(other).(net.Conn); ok {
				_ = unused.Close()
			}
		}
		return c, nil
	case len(targets) == 1, !started && ctx.Err() != nil:
		return c, err
	case rest() == nil || strings.Contains(rest().Error(), err.Error()):
		return other, rest()
	}
	return c, fmt.Errorf("%w; %w", err, rest())
}
