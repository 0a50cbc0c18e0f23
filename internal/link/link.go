// Package link connects nodes. It contains all code that dials, listens or sends between nodes, and
// so the only place where network faults can be injected.
//
// A node has one [Endpoint]. It dials other nodes by name, accepts connections of each [Kind], and
// sends gossip packets. The bytes travel through a [Network] in memory, through sockets ([Listen]),
// or through messages that another program carries ([Carry]). The code above does not know which.
//
// Faults are a table of [Rules]: one for a whole network in memory, and one for each node on
// sockets. A connection applies the rules when its bytes are read, not when they are written. So a
// cut also holds back bytes in flight on open connections, and they go on after the heal.
//
// Nothing waits with a mutex locked. Every wait is on a channel or a timer, so a testing/synctest
// bubble can run a whole cluster in virtual time.
package link

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

// Kind is what a connection or a packet is used for.
type Kind uint8

const (
	Raft   Kind = iota + 1 // raft's streams
	RPC                    // gRPC: peers, and outside clients
	Calls                  // short calls between replicas
	Gossip                 // gossip streams
	Packet                 // gossip packets
	Asking                 // nothing: the question which process is there
)

var kindNames = [...]string{Raft: "raft", RPC: "rpc", Calls: "calls", Gossip: "gossip", Packet: "packet", Asking: "asking"}

func (k Kind) String() string {
	if k >= Raft && k <= Asking {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

func (k Kind) stream() bool { return k >= Raft && k < Packet }

// MaxPacket is the maximum size of a gossip packet.
const MaxPacket = 60 << 10

// Client is the RemoteAddr of connections from outside the cluster.
const Client = "client"

// Identity is what a connection has proved about its caller. It is empty if the caller has shown no
// certificate.
type Identity struct {
	Node string // the caller is this node, or has its certificate
	User string // the caller is a client with a certificate of this name
	// Plain is set for clients that do not use TLS, at a node with certificates.
	Plain bool
	// Expires is when the certificate of a client expires. It is zero without one, and on connections between nodes.
	Expires time.Time
}

// Expired reports whether the certificate of a client has expired since it connected.
func (i Identity) Expired() bool { return !i.Expires.IsZero() && time.Now().After(i.Expires) }

// Addr returns the RemoteAddr of a client with this identity.
func (i Identity) Addr(host string) net.Addr { return guest{host, i} }

// IdentityOf returns the identity of the other end of a connection by its RemoteAddr.
func IdentityOf(a net.Addr) Identity {
	switch a := a.(type) {
	case guest:
		return a.identity
	case addr:
		if a != Client {
			return Identity{Node: string(a)}
		}
	}
	return Identity{}
}

// guest is the address of a client outside the cluster, or of a node that has not introduced itself.
type guest struct {
	host     string
	identity Identity
}

func (guest) Network() string { return "link" }
func (guest) String() string  { return Client }

// guest returns the address of a client, with what its connection has proved.
func (s *sockets) guest(sock net.Conn) net.Addr {
	host, _, err := net.SplitHostPort(sock.RemoteAddr().String())
	if err != nil {
		host = Client
	}
	g := guest{host: host}
	if secure, ok := sock.(*tls.Conn); ok {
		g.identity = identityOf(secure.ConnectionState())
	} else {
		g.identity.Plain = s.cfg.TLS != nil
	}
	return g
}

// identityOf returns whom the verified certificate of a caller names. Only the certificates of nodes
// may be used by servers.
func identityOf(state tls.ConnectionState) Identity {
	if len(state.VerifiedChains) == 0 {
		return Identity{}
	}
	cert, expires := state.VerifiedChains[0][0], certs.ValidUntil(state.VerifiedChains)
	if certs.OfNode(cert) {
		return Identity{Node: cert.Subject.CommonName, Expires: expires}
	}
	return Identity{User: cert.Subject.CommonName, Expires: expires}
}

// Caller identifies the other end of a connection by its RemoteAddr: a node by its name, and a
// client by its host, if it has one.
func Caller(a net.Addr) string {
	if g, ok := a.(guest); ok {
		return g.host
	}
	return a.String()
}

// packetQueue is how many packets wait for their reader. Further ones are dropped, as by a socket
// buffer.
const packetQueue = 256

// Datagram is a gossip packet that has arrived.
type Datagram struct {
	From string // the sender's node name, unproved: packets are not authenticated here
	Data []byte // the receiver's to keep
	At   time.Time
}

// Endpoint is a node's access to the network. It is safe for concurrent use.
type Endpoint struct {
	name         string
	addr, gossip string
	rules        *Rules
	line         line
	world        transport
	life         life
	listeners    [Packet]*listener // by Kind
	packets      chan Datagram
	outages      outages
	hung         atomic.Bool // see Network.Hang

	work sync.WaitGroup // goroutines of real sockets; none in memory

	prepared   chan struct{} // closed by Prepare or Introduce
	introduced chan struct{} // closed by Introduce
	expelled   chan struct{} // closed by Expel
	contested  chan struct{} // see Contested
	strict     chan struct{} // closed by SetStrict
	strictPeer chan struct{} // see StrictPeer

	mu            sync.Mutex
	over          bool
	open          map[ownedConn]presence // every connection it handed out, and who is at its other end
	air           map[string]*rand.Rand  // draws for packets, by destination
	own           presence               // but for its address
	resolve       func(name string) (addr, gossip string, ok bool)
	duplicateNode func(DuplicateNode)
	why           error // of its expulsion

	outsiders  map[string]outsider // by name: processes that were refused
	onOutsider func(Outsider)

	nodes     map[string]*nodeState // by name
	remember  func(name string, run Run) error
	asker     presence // see asking
	rejection Rejection
}

// transport transports the bytes of an endpoint.
type transport interface {
	dial(ctx context.Context, to string, kind Kind) (ownedConn, error)
	// ask returns the process that answers for the node at the address. If seeks is not 0, the caller
	// sends only that run in place of its own presence: see Endpoint.Contested.
	ask(ctx context.Context, node, address string, seeks uint64) (presence, error)
	send(to string, b []byte) error // b is the world's from now on
	close()
}

// ownedConn is a connection that an endpoint has returned and can close.
type ownedConn interface {
	net.Conn
	shutDown(hard bool) // hard: as if the process died
}

func newEndpoint(name string, rules *Rules, l line) *Endpoint {
	e := &Endpoint{
		name: name, rules: rules, line: l,
		life:    make(life),
		packets: make(chan Datagram, packetQueue),
		open:    map[ownedConn]presence{},
		air:     map[string]*rand.Rand{},
		own:     presence{Incarnation: Incarnation{Run: newRun()}},

		outsiders: map[string]outsider{}, nodes: map[string]*nodeState{},

		prepared: make(chan struct{}), introduced: make(chan struct{}), expelled: make(chan struct{}),
		contested: make(chan struct{}, 1), strict: make(chan struct{}), strictPeer: make(chan struct{}),
	}
	for k := Raft; k < Packet; k++ {
		e.listeners[k] = newListener(name)
	}
	return e
}

func newRun() uint64 {
	var b [8]byte
	_, _ = crand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}

// Name returns the name of the node.
func (e *Endpoint) Name() string { return e.name }

// Addr returns the address for streams, with the port that was bound. In memory it is the name.
func (e *Endpoint) Addr() string { return e.addr }

// GossipAddr returns the address for gossip; "" if there is none.
func (e *Endpoint) GossipAddr() string { return e.gossip }

// Rules returns the fault rules of this endpoint. On sockets without Faults it refuses every rule.
func (e *Endpoint) Rules() *Rules { return e.rules }

// Connections returns the number of open connections.
func (e *Endpoint) Connections() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.open)
}

// Dial connects to a node by its name, which is the RemoteAddr of the connection. During a
// partition it waits until ctx ends. After several failures it may return the last error without a new
// attempt: see outages.
func (e *Endpoint) Dial(ctx context.Context, to string, kind Kind) (net.Conn, error) {
	ctx, cancel := e.life.join(ctx)
	defer cancel()
	c, err := e.dial(ctx, to, kind)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "link", Source: addr(e.name), Addr: addr(to), Err: err}
	}
	return c, nil
}

func (e *Endpoint) dial(ctx context.Context, to string, kind Kind) (ownedConn, error) {
	if !kind.stream() {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a %s is not a connection", kind)}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err := e.rules.await(ctx, route{e.name, to, kind}); err != nil {
		return nil, err
	}
	return e.outages.dial(ctx, destination{to, kind}, func() (ownedConn, error) { return e.world.dial(ctx, to, kind) })
}

// Listener returns the listener for a kind of stream. The RemoteAddr of its connections is the
// dialer's name, or [Client]. It is open from the start: connections wait in a short queue for the
// first Accept. Every call returns the same listener, also after it was closed. There is none for
// Packet.
func (e *Endpoint) Listener(kind Kind) net.Listener { return e.listeners[kind] }

// SendPacket sends b, which stays the caller's. Without an error the packet may still be lost,
// delayed or reordered.
func (e *Endpoint) SendPacket(to string, b []byte) error {
	if len(b) > MaxPacket {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the packet has %d bytes, the limit is %d", len(b), MaxPacket)}
	}
	if e.life.Err() != nil {
		return net.ErrClosed
	}
	for _, delay := range e.delays(to, len(b)) {
		b := bytes.Clone(b)
		if delay == 0 {
			if err := e.world.send(to, b); err != nil {
				return err
			}
			continue
		}
		time.AfterFunc(delay, func() { _ = e.world.send(to, b) }) // a packet may be lost
	}
	return nil
}

// overtaken is the maximum delay of a packet that others overtake, or that arrives twice.
const overtaken = 50 * time.Millisecond

// delays returns the delay of each copy of a packet that will arrive.
func (e *Endpoint) delays(to string, length int) (delays []time.Duration) {
	v, _ := e.rules.Check(e.name, to, Packet)
	e.mu.Lock()
	defer e.mu.Unlock()
	rng := e.air[to]
	if rng == nil {
		rng = e.line.rng(route{e.name, to, Packet}, e.line.incarnation)
		e.air[to] = rng
	}
	if v.Action != Pass || v.MTU > 0 && length > v.MTU || v.Loss > 0 && rng.Float64() < v.Loss {
		e.rules.noteHeld()
		return nil
	}
	if to == e.name {
		return []time.Duration{0}
	}
	later := func() time.Duration { return time.Duration(rng.Int64N(int64(overtaken))) }
	if v.Delay += e.rules.occupy(e.name, v, time.Now(), length); v.Reorder > 0 && rng.Float64() < v.Reorder {
		v.Delay += later()
	}
	e.rules.noteDelay(v)
	delays = []time.Duration{spread(rng, e.line.latency+v.Delay, e.line.jitter+v.Jitter)}
	if v.Duplicate > 0 && rng.Float64() < v.Duplicate {
		e.rules.noteTwice()
		delays = append(delays, delays[0]+later())
	}
	return delays
}

// receive takes a packet that has arrived, with its data. It checks the rules again for a cut that
// began meanwhile.
func (e *Endpoint) receive(from string, data []byte) {
	if v, _ := e.rules.Check(from, e.name, Packet); v.Action != Pass {
		e.rules.noteHeld()
		return
	}
	select {
	case e.packets <- Datagram{From: from, Data: data, At: time.Now()}:
	default:
	}
}

// Packets returns the channel of received packets. If its queue is full, packets are dropped. It is
// never closed.
func (e *Endpoint) Packets() <-chan Datagram { return e.packets }

// Close stops listening and closes every connection; peers can read what was written before. It
// waits for its goroutines, for a second at most.
func (e *Endpoint) Close() error {
	e.end(false)
	e.work.Wait()
	return nil
}

// Kill ends the endpoint as if its process had died: peers get resets, bytes in flight are lost,
// and dials are refused.
func (e *Endpoint) Kill() { e.end(true) }

func (e *Endpoint) end(hard bool) {
	e.mu.Lock()
	first := !e.over
	e.over = true
	open := slices.Collect(maps.Keys(e.open))
	e.mu.Unlock()
	if first {
		close(e.life)
		e.world.close()
	}
	for _, c := range open {
		c.shutDown(hard)
	}
	for k := Raft; k < Packet; k++ {
		_ = e.listeners[k].Close() // last, because the connections that wait there were closed above
	}
}

// register registers a connection with the process at its other end. It returns false if the caller
// has to close the connection: the endpoint has ended, another process has replaced that one, or
// this process has joined a cluster or become strict since it introduced itself.
func (e *Endpoint) register(c ownedConn, with presence) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.over || e.hung.Load() || with.outdated(e.own.cluster) || (with.older && e.isStrict()) {
		return false
	}
	if s := e.nodes[c.RemoteAddr().String()]; s != nil && with.cluster != 0 && with.cluster == e.own.cluster {
		if s.last.Run != with.Run {
			return false
		}
		s.addr = with.addr
	}
	e.open[c] = with
	e.outages.end(c.RemoteAddr().String())
	return true
}

func (e *Endpoint) unregister(c ownedConn) {
	e.mu.Lock()
	delete(e.open, c)
	e.mu.Unlock()
}

// spawn runs f in a goroutine that Close waits for. It returns false if the endpoint has ended.
func (e *Endpoint) spawn(f func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.over {
		return false
	}
	e.work.Go(f)
	return true
}
