package link

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/link/internal/socket"
)

const (
	// lookupWithin limits the DNS lookup of a name that was reached before.
	lookupWithin = time.Second
	maxReached   = 1024 // addresses that are remembered; any can be forgotten
)

// reached remembers the last addresses of DNS names, so that nodes find each other while DNS does
// not answer.
type reached struct {
	resolver *net.Resolver // nil is the default one

	mu   sync.Mutex
	last map[string]string
}

func (r *reached) note(address, led string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil || len(r.last) >= maxReached {
		r.last = make(map[string]string)
	}
	r.last[address] = led
}

func (r *reached) where(address string) (led string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	led, ok = r.last[address]
	return led, ok
}

// dial connects to an address. It resolves a name each time.
func (r *reached) dial(ctx context.Context, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	_, isName := netip.ParseAddr(host)
	to := address
	if led, known := r.where(address); known && !r.resolves(ctx, host) {
		to = led
	}
	d := net.Dialer{KeepAliveConfig: tcpKeepAlive, Resolver: r.resolver}
	c, err := d.DialContext(ctx, "tcp", to)
	if err == nil && isName != nil {
		r.note(address, c.RemoteAddr().String())
	}
	return socket.Direct(c), err
}

func (r *reached) resolves(ctx context.Context, host string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupWithin)
	defer cancel()
	_, err := r.resolver.LookupHost(ctx, host)
	return err == nil
}
