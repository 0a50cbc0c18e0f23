package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// The answers of a node to a preface. After a successful dial both ends know that the other is the
// node that they meant, and the only process of its name.
const (
	welcome  = 1 // the acceptor's presence follows
	refused  = 2 // the presence of the process of that name that stays follows
	prove    = 3 // a question of eight bytes follows: see history.answer and checkRelease
	stranger = 4 // the acceptor's presence follows: it belongs to another cluster
	outdated = 5 // a date that the caller's directory lacks follows, and then the acceptor's presence and history
	adopted  = 6 // the acceptor's presence follows, and then the socket belongs to a forwarded client: see adopt
)

const proofLen = 8

// longAgo is a deadline that ends all reads and writes.
var longAgo = time.Unix(1, 0)

// admitDialed decides about the process that has answered the preface, and returns the connection.
func (s *sockets) admitDialed(ctx context.Context, sock net.Conn, p preface, with presence) (_ ownedConn, err error) {
	if s.endpoint.isNewProcess(p.to, with) {
		if with.history, err = s.history(ctx, p.to, with.addr, with.Run); err != nil {
			return nil, err
		}
	}
	if err := s.endpoint.admit(p.to, with, false); err != nil {
		return nil, err
	}
	if err := s.awaitStrict(ctx, p.to, with); err != nil {
		return nil, err
	}
	c, err := s.wrap(sock, p.to, p.kind)
	if err != nil {
		return nil, err
	}
	if !s.endpoint.register(c, with) {
		c.shutDown(true)
		return nil, net.ErrClosed
	}
	return c, nil
}

// handshake sends the preface, with TLS if secure is set, and returns the process that has answered.
func (s *sockets) handshake(ctx context.Context, raw net.Conn, p preface, secure bool) (net.Conn, presence, error) {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(longAgo) })
	sock, with, err := s.sendPreface(ctx, raw, p, secure)
	if !stop() && !errors.As(err, new(refusal)) && !errors.As(err, new(copyError)) {
		err = context.Cause(ctx)
	}
	return sock, with, err
}

func (s *sockets) sendPreface(ctx context.Context, raw net.Conn, p preface, secure bool) (net.Conn, presence, error) {
	sock := raw
	if secure {
		cfg := completeTLS(s.cfg.TLS())
		cfg.ServerName = p.to
		conn := tls.Client(stall.BelowTLS(raw), cfg)
		if err := conn.HandshakeContext(ctx); err != nil {
			return nil, presence{}, handshakeError{err}
		}
		if err := proveName(conn.ConnectionState(), p.to); err != nil {
			return nil, presence{}, handshakeError{err}
		}
		sock = conn
	}
	own := s.endpoint.presence()
	if p.client != "" {
		own = presence{addr: clientPrefix + p.client}
	} else if p.kind == Asking {
		own = s.endpoint.question(p.seeks)
	}
	p.strict = s.endpoint.isStrict()
	if _, err := sock.Write(append(p.encode(), own.encode()...)); err != nil {
		return nil, presence{}, err
	}
	with, err := s.readAnswer(sock, p, own)
	if errors.Is(err, errOtherCluster) {
		err = cmp.Or(s.endpoint.checkCluster(p.to, with, false), err)
	}
	if err != nil {
		return nil, presence{}, fmt.Errorf("%s did not identify itself as node %s: %w", raw.RemoteAddr(), p.to, err)
	}
	with.told = own.cluster
	return sock, with, nil
}

// readAnswer reads the answer to a preface.
func (s *sockets) readAnswer(sock net.Conn, p preface, own presence) (presence, error) {
	var proof [1 + proofLen]byte
	examined, older, strict := false, !p.strict, false
	for {
		if _, err := io.ReadFull(sock, proof[:1]); err != nil {
			return presence{}, err
		}
		switch proof[0] {
		case welcome, adopted:
			if (proof[0] == adopted) != (p.client != "") {
				return presence{}, errPreface
			}
			with, err := readPresence(sock)
			with.examined, with.older, with.strict = examined, older, strict
			return with, err
		case refused:
			kept, err := readPresence(sock)
			if err != nil {
				return presence{}, err
			}
			t := DuplicateNode{Node: s.cfg.Node, Kept: kept.Incarnation, KeptAddr: kept.addr, Refused: own.Incarnation, RefusedAddr: own.addr}
			why := refusal{t, p.to}
			s.endpoint.obey(why, presence{})
			return presence{}, why
		case outdated:
			if _, err := io.ReadFull(sock, proof[1:]); err != nil {
				return presence{}, err
			}
			why := copyError{s.cfg.Node, Rejection{Lacks: binary.BigEndian.Uint64(proof[1:]), By: p.to}}
			s.endpoint.obey(why, readRejecter(sock))
			return presence{}, why
		case stranger:
			with, err := readPresence(sock)
			return with, cmp.Or(err, errOtherCluster)
		case prove:
			if _, err := io.ReadFull(sock, proof[1:]); err != nil {
				return presence{}, err
			}
			question, answer := string(proof[1:]), []byte(releaseAnswer)
			if question == releaseQuestion || question == strictQuestion {
				older, strict = false, question == strictQuestion
			} else {
				examined, answer = true, own.answer(question)
			}
			if _, err := sock.Write(answer); err != nil {
				return presence{}, err
			}
		default:
			return presence{}, errPreface
		}
	}
}

// ask dials and returns the answer to the preface.
func (s *sockets) ask(ctx context.Context, node, address string, seeks uint64) (presence, error) {
	if err := s.cfg.Rules.await(ctx, route{s.cfg.Node, node, Asking}); err != nil {
		return presence{}, err
	}
	sock, with, err := s.call(ctx, address, preface{from: s.cfg.Node, to: node, kind: Asking, seeks: seeks})
	if err != nil {
		return presence{}, err
	}
	_ = sock.Close()
	return with, nil
}

// greet reads who calls and passes the connection to its listener.
func (s *sockets) greet(raw net.Conn, public bool) {
	ctx, cancel := context.WithTimeout(s.endpoint.life, greetTimeout)
	defer cancel()
	stop := sync.OnceValue(context.AfterFunc(ctx, func() { _ = raw.SetDeadline(longAgo) }))
	v, err := s.identify(ctx, raw, public, stop)
	if !stop() && err == nil {
		if v.conn != nil {
			v.conn.shutDown(true)
		}
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = raw.Close()
		s.cfg.Events.Refused(raw.RemoteAddr().String(), err)
		return
	}
	c := v.conn
	if c == nil {
		_ = raw.Close() // it only asked, or was forwarded
		return
	}
	if !s.endpoint.register(c, v.presence) {
		c.shutDown(true)
		return
	}
	if err := s.endpoint.listeners[v.kind].put(ctx, c); err != nil {
		c.shutDown(true)
		s.cfg.Events.Refused(raw.RemoteAddr().String(), err)
	}
}

// admittedCaller is a caller that was admitted.
type admittedCaller struct {
	conn ownedConn // nil: it only asked
	kind Kind
	presence
}

// hold waits until a channel is closed, if Config.Hold is set.
func (s *sockets) hold(ctx context.Context, until <-chan struct{}) error {
	if !s.cfg.Hold {
		return nil
	}
	select {
	case <-until:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *sockets) identify(ctx context.Context, raw net.Conn, public bool, stopTimeout func() bool) (admittedCaller, error) {
	if err := s.hold(ctx, s.endpoint.prepared); err != nil {
		return admittedCaller{}, err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(raw, first); err != nil {
		return admittedCaller{}, err
	}
	if first[0] == netdial.Forward && public {
		return s.forward(ctx, raw, stopTimeout)
	}
	sock, head, err := s.secure(raw, first)
	if err != nil {
		return admittedCaller{}, err
	}
	if err := s.limits.classify(raw, string(head) == magic); err != nil {
		return admittedCaller{}, err
	}
	if string(head) != magic {
		if !public {
			return admittedCaller{}, errPreface
		}
		return s.client(sock, head), nil
	}
	p, err := readPreface(sock)
	if err != nil {
		return admittedCaller{}, err
	}
	who, err := s.readNode(ctx, sock, p)
	if err != nil {
		return admittedCaller{}, err
	}
	if client, ok := strings.CutPrefix(who.addr, clientPrefix); ok && public && p.kind == Asking {
		return s.adopt(raw, sock, p.from, client)
	}
	return s.receiveNode(ctx, sock, p, who)
}

// client returns a caller from outside the cluster. head was already read from sock.
func (s *sockets) client(sock net.Conn, head []byte) admittedCaller {
	return admittedCaller{conn: &wire{Conn: &reread{sock, head}, owner: s.endpoint, remote: s.guest(sock), kind: RPC}, kind: RPC}
}

// readNode checks that the caller is the node of its preface and runs a suitable release, and returns its presence.
func (s *sockets) readNode(ctx context.Context, sock net.Conn, p preface) (presence, error) {
	err := s.judge(ctx, sock, p)
	if err == nil && p.kind != Asking {
		err = s.hold(ctx, s.endpoint.introduced)
	}
	if err != nil {
		return presence{}, err
	}
	who, err := readPresence(sock)
	if err != nil {
		return presence{}, err
	}
	return s.checkRelease(sock, p, who)
}

// receiveNode admits another node or answers its question.
func (s *sockets) receiveNode(ctx context.Context, sock net.Conn, p preface, who presence) (_ admittedCaller, err error) {
	own := s.endpoint.presence()
	who.told = own.cluster
	if p.kind != Asking && s.endpoint.isNewProcess(p.from, who) {
		if who.history, err = askHistory(sock); err != nil {
			return admittedCaller{}, err
		}
	}
	if p.kind == Asking {
		err = s.endpoint.answerAsking(p.from, who, func() (history, error) { return askHistory(sock) })
	} else {
		err = s.endpoint.admit(p.from, who, true)
	}
	if r, ok := errors.AsType[refusal](err); ok {
		kept := presence{Incarnation: r.Kept, addr: r.KeptAddr}
		_, _ = sock.Write(append([]byte{refused}, kept.encode()...)) // if it is lost, the caller comes again
	}
	if errors.As(err, new(clusterError)) {
		_, _ = sock.Write(append([]byte{stranger}, own.encode()...))
	}
	if c, ok := errors.AsType[copyError](err); ok {
		_, _ = sock.Write(slices.Concat(binary.BigEndian.AppendUint64([]byte{outdated}, c.Lacks), s.endpoint.asking().encodeWithHistory()))
	}
	if err != nil {
		return admittedCaller{}, err
	}
	if p.kind == Asking {
		s.noteStrict(p.from, who)
	} else {
		if err := s.awaitStrict(ctx, p.from, who); err != nil {
			return admittedCaller{}, err
		}
		s.plain.met(p.from, !isSecure(sock))
	}
	answer := append([]byte{welcome}, own.encode()...)
	if p.kind == Asking {
		answer = append([]byte{welcome}, own.encodeWithHistory()...)
	}
	if _, err := sock.Write(answer); err != nil {
		return admittedCaller{}, err
	}
	if p.kind == Asking {
		awaitPadding(sock)
		return admittedCaller{}, nil
	}
	c, err := s.wrap(sock, p.from, p.kind)
	return admittedCaller{c, p.kind, who}, err
}

// judge decides whether a caller is admitted.
func (s *sockets) judge(ctx context.Context, sock net.Conn, p preface) error {
	switch {
	case p.to != s.cfg.Node:
		return fmt.Errorf("%w: node %s looks for %s, this is %s", errPreface, p.from, p.to, s.cfg.Node)
	case p.kind == Asking:
	case !p.kind.stream():
		return fmt.Errorf("%w: a %s is not a connection", errPreface, p.kind)
	case s.endpoint.listeners[p.kind].closed():
		return fmt.Errorf("%s is not served", p.kind)
	}
	if secure, ok := sock.(*tls.Conn); ok {
		if err := proveName(secure.ConnectionState(), p.from); err != nil {
			return err
		}
		if err := s.checkExpelled(p.from, p.kind); err != nil {
			return err
		}
	} else if s.cfg.TLS != nil && !s.cfg.AcceptPlain {
		return fmt.Errorf("node %s does not use TLS", p.from)
	}
	return s.cfg.Rules.await(ctx, route{p.from, p.to, p.kind})
}

// wrap converts a socket to the connection that callers get. With faults it is a pair of pipes
// between them and the socket.
func (s *sockets) wrap(sock net.Conn, peer string, kind Kind) (ownedConn, error) {
	if !s.cfg.Faults {
		return &wire{Conn: sock, owner: s.endpoint, remote: addr(peer), kind: kind}, nil
	}
	return s.splice(sock, peer, kind)
}

// wire is a socket with the name of its peer.
type wire struct {
	net.Conn
	owner  *Endpoint
	remote net.Addr
	kind   Kind
}

func (w *wire) NetConn() net.Conn    { return w.Conn }
func (w *wire) LocalAddr() net.Addr  { return addr(w.owner.name) }
func (w *wire) RemoteAddr() net.Addr { return w.remote }

func (w *wire) Close() error {
	w.owner.unregister(w)
	return w.Conn.Close()
}

func (w *wire) shutDown(hard bool) {
	if hard {
		reset(w.Conn)
	}
	_ = w.Close()
}

// reset closes a socket so that the peer gets ECONNRESET and nothing more is sent.
func reset(sock net.Conn) {
	raw := socketOf(sock)
	if tcp, ok := raw.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0)
	}
	_ = raw.Close()
}

// socketOf returns the innermost connection that c wraps.
func socketOf(c net.Conn) net.Conn {
	if outer, ok := c.(interface{ NetConn() net.Conn }); ok {
		return socketOf(outer.NetConn())
	}
	return c
}
