package link

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// silentAddr returns an address that accepts connections and never answers.
func silentAddr(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().String()
}

// probeCase is a link from n1 to n3.
type probeCase struct {
	stage        func(t *testing.T) *stage // nil: three nodes without TLS
	addr, gossip func(*testing.T, *stage) string
	noPing       bool
	want         Cause
}

func probeCases() map[string]probeCase {
	closed := func(t *testing.T, _ *stage) string { return linktest.FreeAddr(t) }
	silent := func(t *testing.T, _ *stage) string { return silentAddr(t) }
	// withTLS gives n3 a certificate of another CA, which only the named node does not trust.
	withTLS := func(distrusting string) func(t *testing.T) *stage {
		return func(t *testing.T) *stage {
			own, other := newAuthority(t), newAuthority(t)
			return listen(t, func(c *Config) {
				c.TLS = own.settings(t, c.Node)
				if c.Node != distrusting {
					cfg := c.TLS()
					cfg.Certificates = other.settings(t, c.Node)().Certificates
					c.TLS = func() *tls.Config { return cfg }
				}
			})
		}
	}
	return map[string]probeCase{
		"a link that works":                {},
		"a name without an address":        {addr: func(*testing.T, *stage) string { return "n3.invalid:7400" }, want: Unresolved},
		"a closed port":                    {addr: closed, want: Refused},
		"no answer":                        {addr: silent, want: Silent},
		"a certificate that n1 refuses":    {stage: withTLS("n1"), want: Certificate},
		"a certificate that n3 refuses":    {stage: withTLS("n3"), want: Certificate},
		"another node":                     {addr: func(_ *testing.T, s *stage) string { return s.nodes["n2"].Addr() }, want: Stranger},
		"a closed gossip port":             {gossip: closed, want: Refused},
		"gossip packets without an answer": {noPing: true, want: NoPackets},
		"a node of another cluster": {want: Stranger, addr: func(t *testing.T, s *stage) string {
			s.nodes["n1"].Introduce(Introduction{Cluster: "c", Start: 1})
			s.nodes["n3"].Introduce(Introduction{Cluster: "d", Start: 1})
			return s.nodes["n3"].Addr()
		}},
	}
}

func TestProbeNamesTheCause(t *testing.T) {
	for name, c := range probeCases() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if c.stage == nil {
				c.stage = func(t *testing.T) *stage { return listen(t, func(*Config) {}) }
			}
			s := c.stage(t)
			addr, gossip := s.nodes["n3"].Addr(), s.nodes["n3"].GossipAddr()
			if c.addr != nil {
				addr = c.addr(t, s)
			}
			if c.gossip != nil {
				gossip = c.gossip(t, s)
			}
			n1 := s.nodes["n1"].world.(*sockets)
			n1.cfg.Resolve = func(string) (string, string, bool) { return addr, gossip, true }
			n1.dialer.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
				return nil, errors.New("this test has no name server")
			}}
			want := Broken{Node: "n3", Addr: addr, Cause: c.want, Gossip: c.gossip != nil || c.noPing}
			if want.Gossip {
				want.Addr = gossip
			}
			got, broken := s.nodes["n1"].Probe(t.Context(), "n3", 2*time.Second, func() bool { return !c.noPing })
			t.Log(got.Detail)
			if got.Detail = ""; broken != (c.want != "") || broken && got != want {
				t.Errorf("got %+v (%v), want %+v", got, broken, want)
			}
		})
	}
}

func TestProbeSkipsALinkWithAFaultRule(t *testing.T) {
	s := listen(t, func(c *Config) { c.Faults = true })
	if err := s.nodes["n1"].Rules().Set([]Rule{hole("n3", "n1")}); err != nil {
		t.Fatal(err)
	}
	for node, want := range map[string]bool{"n2": true, "n3": false} {
		if got, broken := s.nodes["n1"].Probe(t.Context(), node, 2*time.Second, func() bool { return false }); broken != want {
			t.Errorf("%s: %+v", node, got)
		}
	}
}

// proxyFirstBytes returns an address that passes only the first n bytes of one connection on to addr.
func proxyFirstBytes(t *testing.T, addr string, n int64) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	out, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = l.Close(), out.Close() })
	go func() {
		if in, err := l.Accept(); err == nil {
			defer in.Close()
			go func() { _, _ = io.CopyN(out, in, n) }()
			_, _ = io.Copy(in, out)
		}
	}()
	return l.Addr().String()
}

func TestProbeLargeFindsALinkThatDropsThePadding(t *testing.T) {
	t.Parallel()
	for passed, want := range map[int64]bool{1400: true, 1 << 20: false} {
		s := listen(t, func(*Config) {})
		addr := proxyFirstBytes(t, s.nodes["n3"].Addr(), passed)
		s.nodes["n1"].world.(*sockets).cfg.Resolve = func(string) (string, string, bool) { return addr, "", true }
		if b, broken := s.nodes["n1"].ProbeLarge(t.Context(), "n3", 2*time.Second); broken != want {
			t.Errorf("with %d bytes: got %v, %v", passed, b, broken)
		}
	}
}
