package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/dialkv/dialkv/internal/sys/oserr"
)

// Cause says why a link is broken. The values are sent to kvctl, and must not change.
type Cause string

// The causes of a broken link.
const (
	Unresolved  Cause = "unresolved"  // the host name has no address
	Refused     Cause = "refused"     // nothing listens at the address
	Silent      Cause = "silent"      // no answer came in time, or there is no route
	Certificate Cause = "certificate" // one end does not accept the other's certificate, or does not use TLS
	Stranger    Cause = "stranger"    // what listens there does not answer as that node of this cluster
	NoPackets   Cause = "packets"     // connections work, and gossip packets get no answer
	SmallMTU    Cause = "mtu"         // small messages arrive, and packets of the full size do not
)

// Describe returns the cause as a clause.
func (c Cause) Describe() string {
	switch c {
	case Unresolved:
		return "the name does not resolve"
	case Refused:
		return "the connection is refused"
	case Silent:
		return "the connection is silent"
	case Certificate:
		return "the certificate is not accepted"
	case Stranger:
		return "the server at that address does not identify itself as that node"
	case NoPackets:
		return "UDP packets get no response"
	case SmallMTU:
		return "large packets are dropped"
	}
	return fmt.Sprintf("%.40q", string(c)) // of a later release
}

// Broken describes a link from an endpoint to another node that does not work.
type Broken struct {
	Node, Addr string
	Gossip     bool // Addr is the gossip address, and the node's main address works
	Cause      Cause
	Detail     string // the error, if it says more than Cause; it may quote the other end
}

// Probe connects to both addresses of a node, and then calls ping, which reports whether the node answers a
// gossip packet. It returns the first of these that fails. It finds nothing if the endpoint has no sockets, if
// it has no address of the node, or if a fault rule affects the link. limit applies to each connection.
func (e *Endpoint) Probe(ctx context.Context, node string, limit time.Duration, ping func() bool) (_ Broken, broken bool) {
	s, ok := e.world.(*sockets)
	if !ok {
		return Broken{}, false
	}
	ctx, cancel := e.life.join(ctx)
	defer cancel()
	b := Broken{Node: node}
	for _, kind := range []Kind{RPC, Gossip} {
		addr, err := s.address(node, kind)
		if err != nil || e.rules.affect(e.name, node) {
			return Broken{}, false
		}
		b.Addr, b.Gossip = addr, kind == Gossip
		if err := s.probe(ctx, node, addr, limit); err != nil {
			b.Cause, b.Detail = causeOf(err)
			return b, ctx.Err() == nil
		}
	}
	b.Cause = NoPackets
	return b, !ping() && ctx.Err() == nil
}

// A large probe writes enough padding to fill a jumbo frame. The other node waits only for its beginning, so that
// the probe is brief on a slow link.
const paddingSent, paddingAwaited = 9 << 10, 3 << 10

// ProbeLarge reports whether a link that has passed Probe drops large packets. It sends padding after the greeting,
// and waits until the other node closes the connection.
func (e *Endpoint) ProbeLarge(ctx context.Context, node string, limit time.Duration) (_ Broken, broken bool) {
	s, ok := e.world.(*sockets)
	if !ok {
		return Broken{}, false
	}
	addr, err := s.address(node, RPC)
	if err != nil || e.rules.affect(e.name, node) {
		return Broken{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	sock, _, err := s.call(ctx, addr, preface{from: s.cfg.Node, to: node, kind: Asking})
	if err != nil {
		return Broken{}, false
	}
	defer sock.Close()
	_ = sock.SetDeadline(time.Now().Add(limit)) // a closed connection fails below
	if _, err = sock.Write(make([]byte, paddingSent)); err == nil {
		_, err = io.Copy(io.Discard, sock)
	}
	return Broken{Node: node, Addr: addr, Cause: SmallMTU}, errors.Is(err, os.ErrDeadlineExceeded)
}

// awaitPadding is the other end of ProbeLarge. All other callers of the kind Asking close the connection instead.
func awaitPadding(sock net.Conn) { _, _ = io.CopyN(io.Discard, sock, paddingAwaited) }

// affect reports whether a rule cuts or slows a link between two nodes, in either direction.
func (r *Rules) affect(a, b string) bool {
	t := r.table()
	for kind := Raft; kind <= Asking; kind++ {
		if t.verdict(a, b, kind) != (Verdict{}) || t.verdict(b, a, kind) != (Verdict{}) {
			return true
		}
	}
	return false
}

// probe returns an error unless the node answers at the address as a member of this cluster.
func (s *sockets) probe(ctx context.Context, node, address string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	sock, with, err := s.call(ctx, address, preface{from: s.cfg.Node, to: node, kind: Asking})
	if err != nil {
		return err
	}
	_ = sock.Close()
	if with.cluster != 0 && with.cluster != with.told {
		return errOtherCluster
	}
	return nil
}

// causeOf classifies the error of a probe.
func causeOf(err error) (_ Cause, detail string) {
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.As(err, new(*net.DNSError)):
		return Unresolved, ""
	case oserr.Refused(err):
		return Refused, ""
	case errors.Is(err, context.DeadlineExceeded), op != nil && op.Timeout():
		return Silent, ""
	case op != nil && op.Op == "dial":
		return Silent, op.Err.Error()
	case op != nil && op.Op == "remote error": // an alert of TLS
		return Certificate, "the other node says " + op.Err.Error()
	case errors.As(err, new(tls.RecordHeaderError)):
		return Certificate, "the other node does not use TLS"
	case errors.Is(err, errOtherCluster):
		return Stranger, "it belongs to another cluster"
	case errors.As(err, new(handshakeError)) && !tlsMismatch(err, true):
		return Certificate, fmt.Sprintf("%.200s", err)
	}
	return Stranger, "it is another node or program, it runs an older release, or only one end uses TLS"
}
