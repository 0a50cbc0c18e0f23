package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// NetworkConfig configures a network in memory. The zero value has no latency and no faults.
type NetworkConfig struct {
	Seed    uint64        // of every draw: jitter and loss
	Latency time.Duration // one way, between different nodes and from clients
	Jitter  time.Duration // Latency ± up to this much
	Rules   *Rules        // the one table all nodes obey; nil: a new one
	// ClientTLS, if set, returns the settings with which a node answers clients, which must then use TLS.
	// Connections between nodes remain plain, because the network knows who has dialled them.
	ClientTLS func(node string) *tls.Config
}

// Network connects endpoints in memory. It must be created in the bubble that uses it.
type Network struct {
	cfg NetworkConfig

	mu    sync.Mutex
	nodes map[string]*Endpoint // the newest at each address, perhaps over
	lives map[string]uint64    // how many endpoints a name has had
	usage map[route]*usage

	advertised map[string]string    // by node: see Advertise
	resumed    map[string]*Endpoint // by address: see Hang
}

// NewNetwork returns an empty network.
func NewNetwork(cfg NetworkConfig) *Network {
	if cfg.Rules == nil {
		cfg.Rules = new(Rules)
	}
	return &Network{
		cfg: cfg, nodes: map[string]*Endpoint{}, lives: map[string]uint64{}, usage: map[route]*usage{}, advertised: map[string]string{},
		resumed: map[string]*Endpoint{},
	}
}

// Advertise gives a node a second address, such as that of a socket that forwards to it. Endpoints that Endpoint
// opens from now on tell others this address.
func (n *Network) Advertise(name, address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.advertised[name] = address
}

// Advertised returns the address that Advertise has given a node, or else its name.
func (n *Network) Advertised(name string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.advertised[name], name)
}

// Rules returns the fault rules of all endpoints.
func (n *Network) Rules() *Rules { return n.cfg.Rules }

// Endpoint opens the endpoint of a node, whose address is its name. After Close or Kill it can be
// opened again, as by a restarted node. Before that the error is AlreadyExists.
func (n *Network) Endpoint(name string) (*Endpoint, error) { return n.EndpointAt(name, name) }

// EndpointAt opens an endpoint with another address. Others find it by Introduction.Resolve.
func (n *Network) EndpointAt(name, address string) (*Endpoint, error) {
	for _, s := range []string{name, address} {
		if err := contract.CheckName("node", s); err != nil {
			return nil, err
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.nodes[address]; e != nil && e.life.Err() == nil {
		return nil, &store.Error{Code: store.AlreadyExists, Msg: fmt.Sprintf("node %s is on this network already", address), Try: "close or kill it first"}
	}
	e := newEndpoint(name, n.cfg.Rules, line{n.cfg.Seed, n.lives[name], n.cfg.Latency, n.cfg.Jitter})
	e.addr, e.gossip = cmp.Or(n.advertised[address], address), address
	e.world = &memory{network: n, endpoint: e}
	n.lives[name]++
	n.nodes[address], n.nodes[e.addr] = e, e
	return e, nil
}

// DialClient connects a client outside the cluster to a node. The connection has the latency of the
// network and no faults.
func (n *Network) DialClient(ctx context.Context, name string) (net.Conn, error) {
	return n.DialClientUnder(ctx, nil, name)
}

// DialClientUnder is DialClient for a client whose links have rules of their own, in which its name
// is [Client].
func (n *Network) DialClientUnder(ctx context.Context, rules *Rules, name string) (net.Conn, error) {
	r := route{Client, n.nameOf(name), RPC}
	here, there := n.pair(r, rules)
	err := rules.await(ctx, r)
	if err == nil {
		_, err = n.connect(ctx, name, here, there)
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "link", Source: addr(Client), Addr: addr(name), Err: err}
	}
	return here, nil
}

// nameOf returns the node to which Advertise has given the address, or else the address.
func (n *Network) nameOf(address string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, advertised := range n.advertised {
		if advertised == address {
			return name
		}
	}
	return address
}

// pair returns the two ends of a connection.
func (n *Network) pair(r route, rules *Rules) (here, there *conn) {
	count := n.usageOf(r).dials.Add(1) - 1
	l := line{seed: n.cfg.Seed}
	if r.from != r.to {
		l.latency, l.jitter = n.cfg.Latency, n.cfg.Jitter
	}
	back := route{r.to, r.from, r.kind}
	out := &pipe{route: r, rules: rules, opened: time.Now(), line: l, late: true, rng: l.rng(r, count), usage: n.usageOf(r)}
	in := &pipe{route: back, rules: rules, opened: time.Now(), line: l, late: true, rng: l.rng(back, ^count), usage: n.usageOf(back)}
	return &conn{in: in, out: out}, &conn{in: out, out: in}
}

// connect takes a round trip, as TCP does, and queues the far end for Accept. It returns the
// process there, except to clients.
func (n *Network) connect(ctx context.Context, address string, here, there *conn) (presence, error) {
	if err := sleep.For(ctx, here.out.tripTime()+here.in.tripTime()); err != nil {
		return presence{}, err
	}
	target := n.reach(here.owner, address)
	if target == nil || here.owner != nil && target.name != here.out.to {
		return presence{}, syscall.ECONNREFUSED
	}
	var who presence
	with := target.presence()
	if here.owner != nil {
		who = here.owner.presence()
		who.told, with.told = with.cluster, who.cluster
		if err := target.admitBoth(here.owner); err != nil {
			return presence{}, err
		}
	}
	there.owner = target
	if !target.register(there, who) {
		return presence{}, syscall.ECONNREFUSED
	}
	if here.owner == nil && n.cfg.ClientTLS != nil {
		if !target.spawn(func() { n.acceptTLS(there) }) {
			return presence{}, syscall.ECONNREFUSED
		}
		return with, nil
	}
	if err := target.listeners[here.out.kind].put(ctx, there); err != nil {
		there.shutDown(true)
		return presence{}, err
	}
	return with, nil
}

// acceptTLS completes the handshake at the node's end of a client's connection, and queues that end
// for Accept.
func (n *Network) acceptTLS(c *conn) {
	ctx, cancel := context.WithTimeout(c.owner.life, greetTimeout)
	defer cancel()
	secure := tls.Server(stall.BelowTLS(c), completeTLS(n.cfg.ClientTLS(c.owner.name)))
	err := secure.HandshakeContext(ctx)
	if err == nil {
		remote := identityOf(secure.ConnectionState()).Addr(Client)
		err = c.owner.listeners[RPC].put(ctx, identifiedConn{secure, remote})
	}
	if err != nil {
		c.shutDown(false)
	}
}

// identifiedConn is a connection whose RemoteAddr has the identity of a client.
type identifiedConn struct {
	net.Conn
	remote net.Addr
}

func (c identifiedConn) NetConn() net.Conn    { return c.Conn }
func (c identifiedConn) RemoteAddr() net.Addr { return c.remote }

// Hang disconnects an endpoint, as if its machine hung, and frees its address for another. After resume, nodes
// reach it at that address again for as long as it runs. Clients do not.
func (n *Network) Hang(e *Endpoint) (resume func()) {
	n.mu.Lock()
	maps.DeleteFunc(n.nodes, func(_ string, other *Endpoint) bool { return other == e })
	n.mu.Unlock()
	e.mu.Lock()
	e.hung.Store(true)
	open := slices.Collect(maps.Keys(e.open))
	e.mu.Unlock()
	for _, c := range open {
		c.shutDown(true)
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.resumed[e.addr] = e
		e.hung.Store(false)
	}
}

// reach returns the running endpoint that a caller finds at an address, or nil. from is nil for a client.
func (n *Network) reach(from *Endpoint, address string) *Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	if from != nil {
		if from.hung.Load() {
			return nil
		}
		if e := n.resumed[address]; e != nil && e.life.Err() == nil && (e == from || e.name != from.name) {
			return e
		}
	}
	if e := n.nodes[address]; e != nil && e.life.Err() == nil {
		return e
	}
	return nil
}

// memory is the world of an endpoint of a Network.
type memory struct {
	network  *Network
	endpoint *Endpoint
}

func (m *memory) dial(ctx context.Context, to string, kind Kind) (ownedConn, error) {
	here, there := m.network.pair(route{m.endpoint.name, to, kind}, m.endpoint.rules)
	here.owner = m.endpoint
	address, _ := m.where(to)
	with, err := m.network.connect(ctx, address, here, there)
	if err != nil {
		return nil, err
	}
	if !m.endpoint.register(here, with) {
		here.end(true)
		return nil, net.ErrClosed
	}
	return here, nil
}

// where returns the address of a node, which is its name unless Resolve returns another.
func (m *memory) where(name string) (addr, gossip string) {
	if name == m.endpoint.name {
		return m.endpoint.addr, m.endpoint.gossip
	}
	m.endpoint.mu.Lock()
	resolve := m.endpoint.resolve
	m.endpoint.mu.Unlock()
	if resolve != nil {
		if addr, gossip, ok := resolve(name); ok && addr != "" && gossip != "" {
			return addr, gossip
		}
	}
	return name, name
}

func (m *memory) ask(ctx context.Context, node, address string, seeks uint64) (presence, error) {
	r := route{m.endpoint.name, node, Asking}
	if err := m.endpoint.rules.await(ctx, r); err != nil {
		return presence{}, err
	}
	here, _ := m.network.pair(r, m.endpoint.rules)
	if err := sleep.For(ctx, here.out.tripTime()+here.in.tripTime()); err != nil {
		return presence{}, err
	}
	target := m.network.reach(m.endpoint, address)
	if target == nil || target.name != node {
		return presence{}, syscall.ECONNREFUSED
	}
	if m.endpoint.life.Err() != nil {
		return presence{}, net.ErrClosed
	}
	who, with := m.endpoint.question(seeks), target.presence()
	err := target.answerAsking(m.endpoint.name, who, func() (history, error) {
		with.examined = true
		return who.history, nil
	})
	m.endpoint.obey(err, target.asking())
	return with, err
}

func (m *memory) send(to string, b []byte) error {
	m.network.usageOf(route{m.endpoint.name, to, Packet}).addBytes(len(b))
	_, address := m.where(to)
	if target := m.network.reach(m.endpoint, address); target != nil && target.name == to {
		target.receive(m.endpoint.name, b)
	}
	return nil
}

func (m *memory) close() {}
