package link

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// plainStage has the nodes n1 and n2 with TLS, and n3 without. Changes apply to n1.
func plainStage(t *testing.T, change func(*Config)) *stage {
	ca := newAuthority(t)
	return listen(t, func(c *Config) {
		if c.Node != "n3" {
			c.TLS = ca.settings(t, c.Node)
		}
		if c.Node == "n1" {
			change(c)
		}
	})
}

// Package rpc answers a client without TLS, so that it learns why it is refused.
func TestClientWithoutTLSIsPassedOnAsPlain(t *testing.T) {
	s := plainStage(t, func(*Config) {})
	c := dialRaw(t, s.nodes["n1"].Addr())
	send(t, c, "PRI * HTTP/2.0")
	there, err := s.nodes["n1"].Listener(RPC).Accept()
	if err != nil {
		t.Fatal(err)
	}
	expect(t, there, "PRI * HTTP/2.0")
	if got := IdentityOf(there.RemoteAddr()); got != (Identity{Plain: true}) {
		t.Errorf("its identity is %+v", got)
	}
	gossip := dialRaw(t, s.nodes["n1"].GossipAddr())
	send(t, gossip, "PRI * HTTP/2.0")
	if err := ending(gossip); isTimeout(err) {
		t.Error("it was let in at the gossip address")
	}
}

func TestNodeWithoutTLSIsRefusedUnlessPlainIsAccepted(t *testing.T) {
	refused := make(chan error, 1)
	s := plainStage(t, func(c *Config) { c.Events.Refused = func(_ string, err error) { refused <- err } })
	if _, err := s.dial("n3", "n1", Raft, patience); err == nil {
		t.Error("a node without TLS was admitted")
	}
	if err := <-refused; !strings.Contains(err.Error(), "does not use TLS") {
		t.Errorf("the reason is %v", err)
	}

	s = plainStage(t, func(c *Config) { c.AcceptPlain = true })
	for _, from := range []string{"n2", "n3"} {
		here, there := s.connect(t, from, "n1", Raft)
		send(t, here, "between nodes")
		expect(t, there, "between nodes")
		if got := IdentityOf(there.RemoteAddr()); got != (Identity{Node: from}) {
			t.Errorf("the identity of %s is %+v", from, got)
		}
	}
}

// The limit of clients and the time to introduce oneself apply without TLS, too.
func TestPlainClientsAreLimitedAtNodesWithTLS(t *testing.T) {
	linktest.Large(t)
	limited := make(chan string, 100)
	s := plainStage(t, func(c *Config) {
		c.files = 3 // one client
		c.Events.Limited = func(limit, _ string) { limited <- limit }
	})
	n1 := s.nodes["n1"]
	send(t, dialRaw(t, n1.Addr()), "PRI * HTTP/2.0")
	if _, err := n1.Listener(RPC).Accept(); err != nil {
		t.Fatal(err)
	}
	fill(t, n1.Addr(), 1, "PRI ")
	if limit := <-limited; limit != "clients" {
		t.Errorf("the limit is %q", limit)
	}
	silent := dialRaw(t, n1.Addr())
	send(t, silent, "P")
	_ = silent.SetReadDeadline(time.Now().Add(greetTimeout + patience))
	if _, err := io.Copy(io.Discard, silent); isTimeout(err) {
		t.Error("a client that sent one byte may stay")
	}
}

// A node that accepts plain connections also makes them, and does not try TLS each time. Once the
// other node has certificates, it uses them.
func TestNodeWithoutTLSIsDialledWithoutTLS(t *testing.T) {
	refused := make(chan error, 100)
	ca := newAuthority(t)
	upgraded := false
	s := listen(t, func(c *Config) {
		switch {
		case c.Node != "n3":
			c.TLS = ca.settings(t, c.Node)
			c.AcceptPlain = c.Node == "n1"
		case upgraded:
			c.TLS = ca.settings(t, c.Node)
		default:
			c.Events.Refused = func(_ string, err error) { refused <- err }
		}
	})
	for _, kind := range []Kind{Gossip, Gossip, Gossip, Raft} {
		here, there := s.connect(t, "n1", "n3", kind)
		send(t, here, "between nodes")
		expect(t, there, "between nodes")
	}
	select {
	case err := <-refused: // n3 reports it after closing the connection
		t.Logf("n3 has refused TLS: %v", err)
	case <-time.After(patience):
		t.Error("it did not try TLS")
	}
	if n := len(refused); n > 0 {
		t.Errorf("it tried TLS %d more times", n)
	}
	if !s.nodes["n1"].Plain("n3") || s.nodes["n1"].Plain("n2") {
		t.Error("n1 does not know who uses TLS")
	}
	if _, err := s.dial("n2", "n3", Gossip, patience); err == nil {
		t.Error("a node that accepts only TLS has dialled without it")
	}

	_ = s.nodes["n3"].Close()
	upgraded = true
	e := s.restart(t, "n3")
	defer e.Close()
	here, there := s.connect(t, "n1", "n3", Gossip)
	send(t, here, "between nodes")
	expect(t, there, "between nodes")
	if s.nodes["n1"].Plain("n3") {
		t.Error("n1 did not notice that n3 uses TLS")
	}
}

// Nodes with certificates of different CAs do not meet without TLS either, although both accept that.
func TestRefusedCertificateIsNoReasonToGoWithoutTLS(t *testing.T) {
	one, other := newAuthority(t), newAuthority(t)
	both := x509.NewCertPool()
	both.AddCert(one.cert)
	both.AddCert(other.cert)
	s := listen(t, func(c *Config) {
		c.AcceptPlain = true
		switch c.Node {
		case "n1":
			c.TLS = one.settings(t, c.Node)
		case "n2":
			c.TLS = other.settings(t, c.Node)
		case "n3": // accepts every certificate, and n1 accepts none of its own
			cfg := other.settings(t, c.Node)().Clone()
			cfg.RootCAs, cfg.ClientCAs = both, both
			c.TLS = func() *tls.Config { return cfg }
		}
	})
	for _, ends := range [][2]string{{"n1", "n2"}, {"n2", "n1"}, {"n1", "n3"}, {"n3", "n1"}} {
		if _, err := s.dial(ends[0], ends[1], Raft, patience); err == nil {
			t.Errorf("%s has reached %s", ends[0], ends[1])
		}
	}
}
