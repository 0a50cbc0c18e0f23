package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// clientPrefix begins the address in the presence of a seed that forwards a client. The client's IP:PORT follows.
// No address of a node contains a space.
const clientPrefix = "client "

// relaySilence is how long either end of a forwarded connection may leave its bytes unread. The other end's
// close waits behind those bytes, so the seed cannot see it.
const relaySilence = time.Minute

var errNoForwarding = errors.New("link: forwarding is turned off")

// Forwarded returns the number of client connections that the endpoint is forwarding to other nodes.
func (e *Endpoint) Forwarded() int64 {
	if s, ok := e.world.(*sockets); ok {
		return s.forwarded.Load()
	}
	return 0
}

// forward connects a client to the node that it names. If that is this node, it returns the client. Otherwise it
// returns no connection, after either end has closed. ctx limits only the setup.
func (s *sockets) forward(ctx context.Context, in net.Conn, stopTimeout func() bool) (admittedCaller, error) {
	node, err := readName(in)
	if err != nil {
		return admittedCaller{}, err
	}
	if s.cfg.NoForwarding {
		return admittedCaller{}, errNoForwarding
	}
	if err := cmp.Or(s.limits.classify(in, false), s.hold(ctx, s.endpoint.introduced)); err != nil {
		return admittedCaller{}, err
	}
	if node == s.cfg.Node {
		first, err := s.confirmForwarding(in)
		if first == nil {
			return admittedCaller{}, err
		}
		return s.receiveForwarded(in, first)
	}
	raw, err := s.dialFor(ctx, in.RemoteAddr(), node)
	if err != nil {
		return admittedCaller{}, fmt.Errorf("cannot forward a client to node %s: %w", node, err)
	}
	out, ok := s.limits.clients.admitFor(in.RemoteAddr(), raw)
	if !ok {
		return admittedCaller{}, errTooMany
	}
	defer out.Close()
	first, err := s.confirmForwarding(in)
	if first == nil || !stopTimeout() {
		return admittedCaller{}, err
	}
	s.forwarded.Add(1)
	defer s.forwarded.Add(-1)
	relay(s.endpoint.life, &reread{in, first}, out)
	return admittedCaller{}, nil
}

// confirmForwarding tells a client to begin, and returns its first byte. It returns neither a byte nor an error if
// the client has gone, which it does when another seed was faster.
func (s *sockets) confirmForwarding(in net.Conn) ([]byte, error) {
	b := []byte{netdial.Forward}
	_, _ = in.Write(b) // after an error, the read fails too
	if _, err := io.ReadFull(in, b); err != nil {
		return nil, nil
	}
	const http2 = 'P'
	plainAllowed := s.cfg.TLS == nil || s.cfg.PlainClients
	if b[0] == tlsHandshake || (b[0] == http2 && plainAllowed) {
		return b, nil
	}
	return nil, errors.New("the protocol of a forwarded connection is not allowed")
}

// dialFor returns a socket on which a member of this cluster expects the bytes of a client.
func (s *sockets) dialFor(ctx context.Context, client net.Addr, node string) (net.Conn, error) {
	address, err := s.address(node, RPC)
	if err != nil {
		return nil, err
	}
	sock, with, err := s.call(ctx, address, preface{from: s.cfg.Node, to: node, kind: Asking, client: client.String()})
	if err != nil {
		return nil, err
	}
	if with.cluster != 0 && with.cluster != s.endpoint.presence().cluster {
		_ = sock.Close()
		return nil, errOtherCluster
	}
	if secure, ok := sock.(*tls.Conn); ok {
		return secure.NetConn(), nil
	}
	return sock, nil
}

// adopt is the other end of dialFor. sock is the connection on which the seed has proved its name, and raw is its
// socket. Neither end sends more until the seed has read the answer, so TLS has buffered nothing of the client.
func (s *sockets) adopt(raw, sock net.Conn, seed, client string) (admittedCaller, error) {
	remote, err := netip.ParseAddrPort(client)
	switch {
	case err != nil:
		return admittedCaller{}, fmt.Errorf("%w: %w", errPreface, err)
	case s.cfg.NoForwarding:
		return admittedCaller{}, errNoForwarding
	case s.cfg.Expelled != nil && s.cfg.Expelled(seed):
		return admittedCaller{}, fmt.Errorf("node %s was removed from the cluster", seed)
	}
	if err := s.limits.adopted(raw, net.TCPAddrFromAddrPort(remote)); err != nil {
		return admittedCaller{}, err
	}
	if _, err := sock.Write(append([]byte{adopted}, s.endpoint.presence().encode()...)); err != nil {
		return admittedCaller{}, err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(raw, first); err != nil {
		return admittedCaller{}, err
	}
	return s.receiveForwarded(&forwardedConn{raw, net.TCPAddrFromAddrPort(remote)}, first)
}

// receiveForwarded admits a forwarded client, whose first byte was read already. It never admits a node.
func (s *sockets) receiveForwarded(raw net.Conn, first []byte) (admittedCaller, error) {
	sock, head, err := s.secure(raw, first)
	if err != nil {
		return admittedCaller{}, err
	}
	if string(head) == magic {
		return admittedCaller{}, errors.New("a node cannot use a forwarded connection")
	}
	return s.client(sock, head), nil
}

// forwardedConn is a socket from a seed, with the address of the client that the seed forwards.
type forwardedConn struct {
	net.Conn
	client net.Addr
}

func (c *forwardedConn) NetConn() net.Conn    { return c.Conn }
func (c *forwardedConn) RemoteAddr() net.Addr { return c.client }

// relay copies bytes in both directions, until either connection closes or stops reading, or ctx ends. It closes both.
func relay(ctx context.Context, a, b net.Conn) {
	closeBoth := func() {
		_ = a.Close()
		_ = b.Close()
	}
	defer context.AfterFunc(ctx, closeBoth)()
	pass := func(to, from net.Conn) {
		defer closeBoth()
		stall.LimitUnsent(socketOf(to))
		w := &stall.Writer{To: to, SetDeadline: to.SetWriteDeadline, Limit: stall.Limit{Silence: relaySilence}}
		if _, err := io.Copy(w, from); errors.Is(err, os.ErrDeadlineExceeded) {
			reset(to) // the kernel would keep the unsent bytes
		}
	}
	var back sync.WaitGroup
	back.Go(func() { pass(a, b) })
	pass(b, a)
	back.Wait()
}
