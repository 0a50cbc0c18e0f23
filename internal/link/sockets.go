package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/internal/socket"
	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/internal/sys/oserr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Config configures an endpoint on sockets.
type Config struct {
	Node   string // this node's name
	Listen string // host:port for Raft and RPC, and for outside clients; port 0 takes a free one
	Gossip string // host:port for gossip, TCP and UDP on one port; "" has no gossip
	// Advertise is the HOST or HOST:PORT at which others reach Listen. Its host is also used for
	// Gossip. The default is the host of each listen address, or the first address of this machine
	// if that is a wildcard.
	Advertise           string
	AdvertiseGossipPort int // by which others reach Gossip; 0 is the port that was bound
	// Resolve returns the addresses of a node. It is called for each dial and must not wait. An
	// outdated address is harmless, because a node refuses connections that are meant for another.
	Resolve func(name string) (addr, gossip string, ok bool)
	// TLS, if set, returns the settings of each handshake, in both directions. Their certificate must
	// have Node as a DNS name, and between nodes both ends present one. ClientAuth says what clients
	// must present. Packets are not encrypted by it.
	TLS func() *tls.Config
	// AcceptPlain, with TLS, also admits and dials nodes that do not use it. Nothing proves their names.
	// Clients without TLS are always passed on, with the identity Plain.
	AcceptPlain bool
	// PlainClients, with TLS, also forwards the connections of clients that do not use it.
	PlainClients bool
	// NoForwarding refuses clients that ask to be forwarded, and those that another node forwards.
	NoForwarding bool
	// Expelled, if set, reports whether a node has left the cluster. With TLS it is then refused for Raft
	// and Calls, and it cannot forward clients. It must not wait.
	Expelled func(node string) bool
	// MayBeDead reports whether a node is marked as dead, or that is not known yet. Such a node does not make this
	// endpoint strict. It may be nil.
	MayBeDead func(node string) bool
	// Budget, if set, limits the connections of clients together with those of other listeners.
	Budget *ConnBudget
	// Hold answers nobody before Prepare, and admits no node before Introduce. A node of a cluster says at once which process it is.
	Hold   bool
	Faults bool   // whether rules may be set; without them connections are the bare sockets
	Rules  *Rules // with Faults: a table shared with other endpoints of this process; nil: its own
	Events Events

	files int // how many files and sockets there may be; 0: as many as the process may open
}

// Events has functions that are called when something happens. Each may be nil and must not wait.
type Events struct {
	Refused func(remote string, err error) // a connection that was not let in
	// Limited is called for each connection that was closed or refused because of a limit:
	// "unidentified", "nodes" or "gossip" for connections that were not admitted yet, "clients", or
	// "files" if the process may open no more; then the connection waits.
	Limited func(limit, remote string)
}

func (c Config) validate() error {
	if err := contract.CheckName("node", c.Node); err != nil {
		return err
	}
	if c.Listen == "" {
		return &store.Error{Code: store.Invalid, Msg: "the listen address is empty", Try: "host:port, for example 127.0.0.1:7400"}
	}
	return nil
}

func (c Config) withDefaults() Config {
	if c.Resolve == nil {
		c.Resolve = func(string) (string, string, bool) { return "", "", false }
	}
	switch {
	case !c.Faults:
		c.Rules = &Rules{sealed: true}
	case c.Rules == nil:
		c.Rules = new(Rules)
	}
	if c.Events.Refused == nil {
		c.Events.Refused = func(string, error) {}
	}
	if c.Events.Limited == nil {
		c.Events.Limited = func(string, string) {}
	}
	if c.files == 0 {
		c.files = MaxFiles()
	}
	return c
}

const (
	// greetTimeout limits how long a connection may take to be admitted.
	greetTimeout = 5 * time.Second
	// bindTries is how often bindGossip looks for a port that is free for TCP and UDP.
	bindTries = 20
)

// tcpKeepAlive detects connections that a firewall has dropped, or whose peer is gone, within 35 s,
// and keeps idle ones alive.
var tcpKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 4}

// sockets is the world of an endpoint on sockets.
type sockets struct {
	cfg      Config
	endpoint *Endpoint
	public   net.Listener
	gossip   net.Listener // nil without gossip
	packets  net.PacketConn
	dialer   netdial.Dialer
	plain    plainNodes
	limits   *limits
	spliced  atomic.Uint64 // connections so far, for their draws

	forwarded atomic.Int64 // open connections of clients to other nodes
}

// Listen opens an endpoint on sockets. If an address cannot be bound, the error is Invalid and
// names it.
func Listen(cfg Config) (*Endpoint, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &sockets{cfg: cfg.withDefaults(), dialer: netdial.Dialer{Dialer: net.Dialer{KeepAliveConfig: tcpKeepAlive}}}
	s.limits = newLimits(s.cfg.files, s.cfg.Events.Limited)
	s.limits.clients.Budget = cfg.Budget
	if err := s.bind(); err != nil {
		s.close()
		return nil, err
	}
	e := newEndpoint(cfg.Node, s.cfg.Rules, line{})
	e.world, s.endpoint = s, e
	if err := s.advertise(e); err != nil {
		s.close()
		return nil, err
	}
	e.spawn(func() { s.accept(s.public, &s.limits.unidentified) })
	if s.gossip != nil {
		e.spawn(func() { s.accept(s.gossip, &s.limits.gossip) })
		e.spawn(s.receive)
	}
	return e, nil
}

func (s *sockets) bind() (err error) {
	if s.public, err = net.Listen("tcp", s.cfg.Listen); err != nil {
		return cannotBind("listen", s.cfg.Listen, err)
	}
	if s.cfg.Gossip == "" {
		return nil
	}
	_, port, _ := net.SplitHostPort(s.cfg.Gossip)
	for try := 1; ; try++ {
		err = s.bindGossip()
		if err == nil {
			return nil
		}
		if port != "0" || try == bindTries || !oserr.AddressInUse(err) {
			return cannotBind("gossip", s.cfg.Gossip, err)
		}
	}
}

// bindGossip binds the same port for TCP and UDP.
func (s *sockets) bindGossip() error {
	streams, err := net.Listen("tcp", s.cfg.Gossip)
	if err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(s.cfg.Gossip)
	port := streams.Addr().(*net.TCPAddr).Port
	packets, err := net.ListenPacket("udp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		_ = streams.Close()
		return err
	}
	s.gossip, s.packets = streams, packets
	return nil
}

func cannotBind(what, address string, err error) error {
	try := oserr.BindAdvice(err, "host:port with an address of this machine, for example 127.0.0.1:7400")
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("cannot bind the %s address %s", what, address), Cause: err, Try: try}
}

func (s *sockets) close() {
	for _, l := range []net.Listener{s.public, s.gossip} {
		if l != nil {
			_ = l.Close()
		}
	}
	if s.packets != nil {
		_ = s.packets.Close()
	}
}

// accept accepts connections until the listener is closed.
func (s *sockets) accept(l net.Listener, limit *ConnLimit) {
	for {
		raw, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // it passes; others have the files
			s.cfg.Events.Refused(l.Addr().String(), err)
			if oserr.TooManyFiles(err) {
				s.cfg.Events.Limited("files", l.Addr().String())
			}
			if sleep.For(s.endpoint.life, 100*time.Millisecond) != nil {
				return
			}
			continue
		}
		_ = raw.(*net.TCPConn).SetKeepAliveConfig(tcpKeepAlive) // without it the kernel's own holds
		c, ok := limit.Admit(socket.Direct(raw))
		if !ok {
			continue
		}
		s.endpoint.work.Go(func() {
			s.greet(c, l == s.public)
			s.limits.greeted(c)
		})
	}
}

func (s *sockets) dial(ctx context.Context, to string, kind Kind) (ownedConn, error) {
	address, err := s.address(to, kind)
	if err != nil {
		return nil, err
	}
	p := preface{from: s.cfg.Node, to: to, kind: kind}
	sock, with, err := s.call(ctx, address, p)
	if err != nil {
		return nil, err
	}
	c, err := s.admitDialed(ctx, sock, p, with)
	if err != nil {
		_ = sock.Close()
		return nil, err
	}
	return c, nil
}

func (s *sockets) address(to string, kind Kind) (string, error) {
	public, gossip, ok := s.cfg.Resolve(to)
	if to == s.cfg.Node { // others may reach it by a way that does not lead back here
		public, gossip, ok = s.bound()
	}
	if kind == Gossip || kind == Packet {
		public = gossip
	}
	if !ok || public == "" {
		return "", &store.Error{Code: store.Unavailable, Node: s.cfg.Node, Msg: fmt.Sprintf("no %s address is known for node %q", kind, to)}
	}
	return public, nil
}

// bound returns the addresses at which this process reaches itself.
func (s *sockets) bound() (public, gossip string, ok bool) {
	if s.gossip != nil {
		gossip = s.gossip.Addr().String()
	}
	return s.public.Addr().String(), gossip, true
}
