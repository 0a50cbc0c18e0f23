package link

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

func TestAdvertisedAddress(t *testing.T) {
	bound := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7400}
	everywhere := &net.TCPAddr{IP: net.IPv6unspecified, Port: 7400}
	for _, c := range []struct {
		listen           string
		bound            net.Addr
		advertise, wants string
	}{
		{"127.0.0.1:0", bound, "", "127.0.0.1:7400"},
		{"db1.example.org:7400", bound, "", "db1.example.org:7400"},
		{"0.0.0.0:0", everywhere, "db1.example.org", "db1.example.org:7400"},
		{":7400", everywhere, "db1.example.org:17400", "db1.example.org:17400"},
		{"[::]:7400", everywhere, "2001:db8::1", "[2001:db8::1]:7400"},
		{"[::]:7400", everywhere, "[2001:db8::1]:80", "[2001:db8::1]:80"},
		{"10.0.0.1:7400", bound, "203.0.113.5", "203.0.113.5:7400"},
	} {
		var host, port string
		var err error
		if c.advertise != "" {
			host, port, err = SplitAdvertise(c.advertise)
		}
		got := ""
		if err == nil {
			got = advertised(c.listen, c.bound, host, port)
		}
		if got != c.wants || err != nil {
			t.Errorf("--listen %s --advertise %s: %q, %v; want %q", c.listen, c.advertise, got, err, c.wants)
		}
	}
}

func TestBadAdvertisedAddressIsRefused(t *testing.T) {
	for _, s := range []string{
		"0.0.0.0", "::", "[::]:7400", "0.0.0.0:7400", ":7400", "host:", "host:0", "host:99999", "host:http", "a b", "host/path", "a..b",
		"0", "0x0", "127.1", "http://host:7400", "a:b:c", strings.Repeat("a.", 120) + "org",
	} {
		host, port, err := SplitAdvertise(s)
		if !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), "--advertise") {
			t.Errorf("%q: host %q, port %q, %v", s, host, port, err)
		}
	}
}

// Nobody can connect to a wildcard, so it is never what others are told.
func TestWildcardBecomesTheOnlyAddress(t *testing.T) {
	for want, own := range map[string][]string{
		"127.0.0.1":   nil,
		"10.0.0.1":    {"10.0.0.1", "2001:db8::1", "2001:db8::2"},
		"2001:db8::1": {"2001:db8::1"},
		"10.0.0.2":    {"2001:db8::1", "10.0.0.2", "172.17.0.1"},
	} {
		var addrs []netip.Addr
		for _, a := range own {
			addrs = append(addrs, netip.MustParseAddr(a))
		}
		if got := likelyAddress(addrs); got.String() != want {
			t.Errorf("of %v it is %v", own, got)
		}
	}
}

// A node reaches itself where it listens, also if the way by which others come is no way for it.
func TestNodeBehindAnotherAddress(t *testing.T) {
	s := listen(t, func(c *Config) {
		if c.Node == "n1" {
			c.Advertise, c.AdvertiseGossipPort = "n1.invalid:17400", 17401
		}
	})
	n1 := s.nodes["n1"]
	if n1.Addr() != "n1.invalid:17400" || n1.GossipAddr() != "n1.invalid:17401" {
		t.Errorf("others are told %s and %s", n1.Addr(), n1.GossipAddr())
	}
	for _, kind := range []Kind{Raft, Gossip} {
		here, there := s.connect(t, "n1", "n1", kind)
		send(t, here, "to myself")
		expect(t, there, "to myself")
	}
}

// A name is looked up at each dial, so a node is found where its name leads now.
func TestNameIsKept(t *testing.T) {
	s := listen(t, func(c *Config) { c.Listen, c.Gossip = "localhost:0", "localhost:0" })
	n2 := s.nodes["n2"]
	host, port, err := net.SplitHostPort(n2.Addr())
	if n, bad := strconv.Atoi(port); host != "localhost" || err != nil || bad != nil || n == 0 {
		t.Errorf("others are told %s", n2.Addr())
	}
	here, there := s.connect(t, "n1", "n2", Raft)
	send(t, here, "by name")
	expect(t, there, "by name")
}

// Nodes that know each other by name reconnect while DNS does not answer.
func TestNameThatDoesNotResolveLeadsWhereItLed(t *testing.T) {
	s := listen(t, func(c *Config) {
		right := c.Resolve
		c.Resolve = func(name string) (string, string, bool) {
			addr, gossip, ok := right(name)
			return byName(addr), byName(gossip), ok
		}
	})
	dns, n2 := new(nameServer), s.nodes["n2"]
	s.nodes["n1"].world.(*sockets).dialer.Resolver = dns.resolver()
	if _, err := s.dial("n1", "n2", Raft, patience); err == nil {
		t.Error("a name that never resolved was reached")
	}
	dns.set(nil, 1)
	s.connect(t, "n1", "n2", Raft)
	s.connect(t, "n1", "n2", Gossip)
	dns.set(nil)
	here, there := s.connect(t, "n1", "n2", Raft)
	send(t, here, "without DNS")
	expect(t, there, "without DNS")
	if err := s.nodes["n1"].SendPacket("n2", []byte("gossip")); err != nil {
		t.Fatal(err)
	}
	if p := <-n2.Packets(); p.From != "n1" {
		t.Errorf("a packet came from %s", p.From)
	}
}

// byName replaces the host of an address by a name.
func byName(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return "kv.test.:" + port
}
