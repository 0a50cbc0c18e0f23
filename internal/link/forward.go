package link

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"

	"github.com/dialkv/dialkv/internal/sys/netdial"
)

// forward connects a client to the node that it names, and copies bytes until either closes. ctx limits only the setup.
func (s *sockets) forward(ctx context.Context, in net.Conn, stopTimeout func() bool) error {
	node, err := readName(in)
	address, unknown := s.address(node, RPC)
	if err = cmp.Or(err, unknown, s.limits.classify(in, false), s.hold(ctx, s.endpoint.introduced)); err != nil {
		return err
	}
	raw, err := s.dialer.Connect(ctx, address)
	if err != nil {
		return err
	}
	out, ok := s.limits.clients.Admit(raw)
	defer out.Close()
	if !ok || node != s.cfg.Node && s.probe(ctx, node, raw.RemoteAddr().String(), greetTimeout) != nil {
		return fmt.Errorf("cannot forward a client to node %s at %s", node, address)
	}
	b := []byte{netdial.Forward}
	_, _ = in.Write(b) // after an error, the read fails too
	if _, err := io.ReadFull(in, b); err != nil || !stopTimeout() {
		return nil // the client has used another connection
	}
	if b[0] != tlsHandshake && (b[0] != 'P' || s.cfg.TLS != nil && !s.cfg.PlainClients) { // 'P' begins HTTP/2
		return fmt.Errorf("the protocol of a connection for node %s is not allowed", node)
	}
	defer context.AfterFunc(s.endpoint.life, func() { _, _ = in.Close(), out.Close() })()
	s.endpoint.work.Go(func() { _, _ = io.Copy(in, out); _ = in.Close() })
	_, _ = io.Copy(out, &reread{in, b})
	return nil
}
