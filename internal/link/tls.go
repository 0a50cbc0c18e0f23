package link

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/link/internal/socket"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/sys/oserr"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// tlsHandshake is the first byte of a connection with TLS.
const tlsHandshake = 0x16

// secure completes the handshake of a caller who uses TLS, and returns the connection to use from
// then on, with its first bytes. A caller without TLS is not refused here. first was already read from raw.
func (s *sockets) secure(raw net.Conn, first []byte) (sock net.Conn, head []byte, err error) {
	sock, head = &reread{Conn: raw, unread: first}, make([]byte, len(magic))
	if s.cfg.TLS != nil && first[0] == tlsHandshake {
		sock = tls.Server(stall.BelowTLS(sock), completeTLS(s.cfg.TLS())) // its first read makes the handshake
	}
	_, err = io.ReadFull(sock, head)
	return sock, head, err
}

// proveName checks that the verified certificate of the other end is that of a node with the name.
func proveName(state tls.ConnectionState, name string) error {
	if len(state.VerifiedChains) == 0 {
		return errors.New("a node must show a certificate")
	}
	cert := state.VerifiedChains[0][0]
	if !certs.OfNode(cert) {
		return errors.New("the certificate is that of a client")
	}
	return cert.VerifyHostname(name)
}

// completeTLS returns a copy with the settings that nodes and gRPC need.
func completeTLS(c *tls.Config) *tls.Config {
	c = c.Clone()
	c.MinVersion = max(c.MinVersion, tls.VersionTLS13)
	if !slices.Contains(c.NextProtos, "h2") {
		c.NextProtos = append(slices.Clone(c.NextProtos), "h2")
	}
	return c
}

// reread is a socket whose first bytes were read already, and are returned again.
type reread struct {
	net.Conn
	unread []byte // for the one reader of the beginning
}

func (r *reread) Read(b []byte) (int, error) {
	if len(r.unread) == 0 {
		return r.Conn.Read(b)
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// NetConn returns the socket, as tls.Conn.NetConn does.
func (r *reread) NetConn() net.Conn { return r.Conn }

// isSecure reports whether a connection uses TLS.
func isSecure(sock net.Conn) bool {
	_, ok := sock.(*tls.Conn)
	return ok
}

// call connects to the process of the node p.to at an address, and returns its answer to the preface.
// With AcceptPlain it does so without TLS if the node does not use it.
func (s *sockets) call(ctx context.Context, address string, p preface) (net.Conn, presence, error) {
	secure := s.cfg.TLS != nil && !(s.cfg.AcceptPlain && s.plain.tlsFailedRecently(p.to))
	sock, with, err := s.callOnce(ctx, address, p, secure)
	if s.cfg.AcceptPlain && tlsMismatch(err, secure) {
		secure = !secure
		if sock, with, err = s.callOnce(ctx, address, p, secure); err == nil && !secure {
			s.plain.noteTLSFailure(p.to)
		}
	}
	if err == nil && secure {
		s.plain.met(p.to, false)
	}
	return sock, with, err
}

func (s *sockets) callOnce(ctx context.Context, address string, p preface, secure bool) (net.Conn, presence, error) {
	raw, err := s.dialer.Connect(ctx, address)
	if err != nil {
		return nil, presence{}, err
	}
	sock, with, err := s.handshake(ctx, socket.Direct(raw), p, secure)
	if err != nil {
		_ = raw.Close()
		return nil, presence{}, err
	}
	with.addr = address
	return sock, with, nil
}

// handshakeError is the error of a TLS handshake that this node has begun.
type handshakeError struct{ error }

func (h handshakeError) Unwrap() error { return h.error }

// tlsMismatch reports whether a dial failed because only one end uses TLS: with secure the other end may
// not use it, and without secure the other end may require it. It is false if a certificate was refused.
func tlsMismatch(err error, secure bool) bool {
	if secure && !errors.As(err, new(handshakeError)) {
		return false
	}
	return errors.As(err, new(tls.RecordHeaderError)) || errors.Is(err, io.EOF) || oserr.Reset(err)
}

// plainFor is how long a node that does not use TLS is dialled without trying it again.
const plainFor = 10 * time.Second

// plainNodes remembers the nodes that were last met without TLS.
type plainNodes struct {
	mu    sync.Mutex
	nodes map[string]time.Time // when TLS was tried last and failed; zero: never
}

// met notes whether a node that was let in, or has let this one in, did so without TLS.
func (p *plainNodes) met(node string, plain bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !plain {
		delete(p.nodes, node)
	} else if _, known := p.nodes[node]; !known {
		p.put(node, time.Time{})
	}
}

// noteTLSFailure records that a node answers only without TLS.
func (p *plainNodes) noteTLSFailure(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.put(node, time.Now())
}

// put must be called with mu held.
func (p *plainNodes) put(node string, tried time.Time) {
	if p.nodes == nil || len(p.nodes) >= maxKnown {
		p.nodes = make(map[string]time.Time) // any may be forgotten
	}
	p.nodes[node] = tried
}

// tlsFailedRecently reports whether the node has just failed to answer with TLS.
func (p *plainNodes) tlsFailedRecently(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.nodes[node]) < plainFor
}

// isPlain reports whether the node was last met without TLS.
func (p *plainNodes) isPlain(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, ok := p.nodes[node]
	return ok
}
