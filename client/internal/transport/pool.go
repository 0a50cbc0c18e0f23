package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Endpoint is either the name of a node, whose address may change, or the address of a seed.
type Endpoint struct {
	Node, Seed string
	Spare      bool // a second connection to the seed
}

func (e Endpoint) String() string { return e.Node + e.Seed }

// Config says how a Pool connects.
type Config struct {
	Dial      func(ctx context.Context, name, addr string) (net.Conn, error)
	Sockets   bool                     // Dial uses netdial.Default, and is not the application's
	Addr      func(node string) string // "" for a node that is not in the cluster
	TLS       func() *tls.Config       // nil: connections are not encrypted
	Token     string                   // or ""
	Cluster   func() shard.Incarnation // for which calls are meant; nil: any
	ErrClosed error                    // the cause of errors after Close
}

// Pool holds one connection for each endpoint that was called.
type Pool struct {
	cfg Config
	// WatchDelayed is signaled at each deadline.Poll while the next message of a watch waits for a slow transfer.
	WatchDelayed wake.Broadcast

	mu      sync.Mutex
	open    map[Endpoint]*Conn
	retired []*Conn // replaced by connections with a renewed certificate
	closed  bool
}

// NewPool returns a pool without connections.
func NewPool(cfg Config) *Pool { return &Pool{cfg: cfg, open: make(map[Endpoint]*Conn)} }

// get returns the connection of an endpoint. It does not wait until that is established.
func (p *Pool) get(e Endpoint) (*Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, &store.Error{Code: store.Canceled, Cause: p.cfg.ErrClosed}
	}
	if cc := p.open[e]; cc != nil {
		return cc, nil
	}
	cc := &Conn{Transfers: new(liveconn.Transfers), to: new(atomic.Pointer[Endpoint]), shown: new(atomic.Pointer[x509.Certificate])}
	cc.to.Store(&e)
	if err := p.prepare(cc); err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "the address " + e.String() + " cannot be dialled", Cause: err}
	}
	p.open[e] = cc
	return cc, nil
}

// extraOf returns the connection with a role beside cc, which it sets up if necessary. It returns nil if cc has
// left the pool.
func (p *Pool) extraOf(cc *Conn, r role) *Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open[*cc.to.Load()] != cc {
		return nil
	}
	if cc.extras[r].Load() == nil {
		extra := &Conn{Transfers: cc.Transfers, to: cc.to, shown: cc.shown, extraState: extraState{extra: true}}
		if p.prepare(extra, grpc.WithIdleTimeout(extraIdle)) == nil {
			cc.extras[r].Store(extra)
		}
	}
	return cc.extras[r].Load()
}

// prepare sets up a connection, which is dialled by its first call.
func (p *Pool) prepare(cc *Conn, opts ...grpc.DialOption) (err error) {
	cc.pool, cc.opening, cc.probing = p, make(chan struct{}, 1), make(chan struct{}, 1)
	opts = append(opts, protocol.WithToken(p.cfg.Token), protocol.WithIncarnation(p.cfg.Cluster),
		protocol.WithTransfers(cc.Transfers), protocol.OnDialed(cc.socket.Store))
	cc.ClientConn, err = protocol.DialMember(cc.to.Load().String(), p.memberOf(cc), func(ctx context.Context, _ string) (net.Conn, error) {
		raw, err := p.connect(ctx, cc)
		cc.failure.Store(&err)
		if err != nil {
			return nil, err
		}
		return wire{raw, cc}, nil
	}, opts...)
	return err
}

// memberOf returns for whom the calls of a connection are meant. Requests of the KV service need no check on the
// first connection: they name their cluster and group, and any node may serve or redirect them.
func (p *Pool) memberOf(cc *Conn) protocol.MemberConfig {
	return protocol.MemberConfig{
		Expected: cc.member,
		Unchecked: func(method string) bool {
			return p.cfg.Cluster == nil || (!cc.extra && strings.HasPrefix(method, "/"+kvpb.KV_ServiceDesc.ServiceName+"/"))
		},
	}
}

// Identify notes which node has answered at a seed. The connection becomes that of the node, unless
// the node has an established one. The seed may be the only way to the node, as with a tunnel.
func (p *Pool) Identify(seed Endpoint, node string) {
	at := Endpoint{Node: node}
	p.mu.Lock()
	cc, old := p.open[seed], p.open[at]
	if cc == nil || old != nil && old.GetState() == connectivity.Ready {
		p.mu.Unlock()
		return
	}
	delete(p.open, seed)
	cc.to.Store(&at)
	p.open[at] = cc
	p.mu.Unlock()
	if old != nil {
		_ = old.Close() // fails only if it was closed before
	}
}

// WithSpare adds a second connection to the first seed, because a name or a load balancer may then lead to another node.
func (p *Pool) WithSpare(seeds []Endpoint) []Endpoint {
	if len(seeds) == 0 || !p.cfg.Sockets {
		return seeds
	}
	return append(seeds, Endpoint{Seed: seeds[0].Seed, Spare: true})
}

// CloseSeeds closes the connections to seeds that Identify has not given to a node. They must not be in use.
func (p *Pool) CloseSeeds() {
	p.closeIf(func(e Endpoint, _ *Conn) bool { return e.Seed != "" })
}

// Prune closes the broken connections to nodes that have left the cluster.
func (p *Pool) Prune() {
	p.closeIf(func(e Endpoint, cc *Conn) bool {
		return e.Node != "" && p.cfg.Addr(e.Node) == "" && cc.GetState() != connectivity.Ready
	})
}

func (p *Pool) closeIf(unused func(Endpoint, *Conn) bool) {
	var gone []*Conn
	p.mu.Lock()
	for e, cc := range p.open {
		if unused(e, cc) {
			gone = append(gone, cc)
			delete(p.open, e)
		}
	}
	p.mu.Unlock()
	for _, cc := range gone {
		_ = cc.Close() // fails only if it was closed before
	}
}

// Reconnect closes the connections to all nodes, so that later attempts dial again.
func (p *Pool) Reconnect() { p.closeIf(func(e Endpoint, _ *Conn) bool { return e.Node != "" }) }

// Closed reports whether Close was called.
func (p *Pool) Closed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

func (p *Pool) connect(ctx context.Context, cc *Conn) (net.Conn, error) {
	e := *cc.to.Load()
	raw, err := p.cfg.Dial(ctx, e.Node, cmp.Or(e.Seed, p.cfg.Addr(e.Node)))
	if err != nil || p.cfg.TLS == nil {
		return raw, err
	}
	cfg := p.cfg.TLS()
	cc.shown.CompareAndSwap(nil, certificateOf(cfg))
	return certs.Secure(ctx, raw, cfg, e.Node)
}

// wire is the socket of a Conn. It notes why a node has refused the certificate of this
// client: the node says so only after the handshake, and gRPC does not pass that on.
type wire struct {
	net.Conn
	cc *Conn
}

func (w wire) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if err != nil && certs.Refused(err) {
		w.cc.failure.Store(&err)
	}
	return n, err
}

// A large write that takes blockedWrite has waited for the other end to accept data.
const blockedWrite = 20 * time.Millisecond

// Write notes the progress of an upload even without receipts, which gRPC proxies do not send.
func (w wire) Write(b []byte) (int, error) {
	began := time.Now()
	n, err := w.Conn.Write(b)
	if n >= stall.Large && time.Since(began) >= blockedWrite {
		w.cc.Transfers.Note()
	}
	return n, err
}

// NetConn lets package liveconn see the bytes below TLS.
func (w wire) NetConn() net.Conn { return w.Conn }

// Delays is liveconn.Transfers.Delays for any connection. It serves callers that wait for another call.
func (p *Pool) Delays(began time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for e, cc := range p.open {
		if cc.Transfers.Delays(began) || p.resolving(e) {
			return true
		}
	}
	return false
}

// resolving reports whether the first lookup of a seed is in progress. The resolver's own timeout limits that.
func (p *Pool) resolving(e Endpoint) bool {
	return p.cfg.Sockets && e.Seed != "" && !netdial.Default.LookedUp(e.Seed)
}

// ErrNoNode is the reason when a dial succeeds and no connection is established.
var ErrNoNode = errors.New("the server at that address did not respond like a dialkv node")

// Ready returns an established connection. After an error nothing was sent.
func (p *Pool) Ready(ctx context.Context, e Endpoint) (*Conn, error) {
	p.retireIfSuperseded(e)
	cc, err := p.get(e)
	if err != nil {
		return nil, err
	}
	defer deadline.ExtendWhile(ctx, func(time.Time) bool { return p.resolving(e) })()
	switch cause := cc.establish(ctx); {
	case errors.Is(cause, protocol.ErrDialFailed):
		return nil, cc.Unreachable(ErrNoNode) // or the error of the dial, if that has failed
	case cause != nil:
		return nil, cc.Unreachable(cause)
	}
	return cc, nil
}

// established returns the connection if it is usable now, or nil.
func (p *Pool) established(e Endpoint) *Conn {
	p.mu.Lock()
	cc := p.open[e]
	p.mu.Unlock()
	if !cc.usable() || p.superseded(cc) {
		return nil
	}
	return cc
}

// Close closes all connections, and returns when the goroutines of their streams have ended.
func (p *Pool) Close() {
	p.mu.Lock()
	open := slices.AppendSeq(p.retired, maps.Values(p.open))
	p.open, p.retired, p.closed = nil, nil, true
	p.mu.Unlock()
	for _, cc := range open {
		_ = cc.Close() // fails only if it was closed before
		for _, cc := range cc.all() {
			cc.opening <- struct{}{} // waits for a dial, or a caller that is opening a stream; no other can follow
			cc.running.Wait()
			<-cc.opening
		}
	}
}
