package link

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// caller is the other end of a connection in memory.
type caller struct{ net.Conn }

// admit connects a caller, and reports whether there was room.
func admit(t *testing.T, l *ConnLimit) (caller, *LimitedConn, bool) {
	t.Helper()
	here, there := net.Pipe()
	t.Cleanup(func() { _ = here.Close(); _ = there.Close() })
	c, ok := l.Admit(there)
	return caller{here}, c, ok
}

// say sends a byte and has it read.
func (c caller) say(t *testing.T, there *LimitedConn) {
	t.Helper()
	go func() { _, _ = c.Write([]byte{1}) }()
	if _, err := there.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

func isClosed(c *LimitedConn) bool {
	_ = c.SetReadDeadline(longAgo)
	_, err := c.Conn.Read(make([]byte, 1))
	return errors.Is(err, io.ErrClosedPipe)
}

func TestFullLimitClosesTheLongestSilent(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var reached int
		l := &ConnLimit{Name: "test", Max: 3, Spare: time.Minute, Reached: func(string, string) { reached++ }}
		talker, first, _ := admit(t, l)
		time.Sleep(time.Second)
		_, second, _ := admit(t, l)
		time.Sleep(time.Second)
		_, third, _ := admit(t, l)
		talker.say(t, first)
		_, _, ok := admit(t, l)
		if !ok || !isClosed(second) || isClosed(first) || isClosed(third) || reached != 1 || l.count() != 3 {
			t.Errorf("admitted %v, closed %v %v %v, reached %d times, %d open", ok, isClosed(first), isClosed(second), isClosed(third), reached, l.count())
		}
	})
}

func TestFullLimitSparesThoseInUse(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := &ConnLimit{Name: "test", Max: 2, Spare: time.Minute, Reached: func(string, string) {}}
		var conns []*LimitedConn
		for range 2 {
			c, there, _ := admit(t, l)
			c.say(t, there)
			conns = append(conns, there)
		}
		if _, c, ok := admit(t, l); ok || !isClosed(c) || slices.ContainsFunc(conns, isClosed) {
			t.Errorf("a connection in use was closed, or the new one (%v) was not", ok)
		}
		time.Sleep(time.Minute + time.Second)
		if _, _, ok := admit(t, l); !ok {
			t.Error("a connection that was silent for a minute kept its place")
		}
		_ = conns[0].Close()
		_ = conns[1].Close()
		if n := l.count(); n != 1 {
			t.Errorf("%d count after two of three were closed", n)
		}
	})
}

// fromHost is a connection with the address of a host.
type fromHost struct {
	net.Conn
	host byte
}

func (c fromHost) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host), Port: 1}
}

func TestHostWithMostConnectionsGivesWay(t *testing.T) {
	l := &ConnLimit{Max: 6, Spare: time.Hour, Reached: func(string, string) {}}
	admitted := func(host byte, tries int) (n int) {
		for range tries {
			raw, _ := net.Pipe()
			if c, ok := l.Admit(fromHost{raw, host}); ok {
				c.note(1)
				n++
			}
		}
		return n
	}
	// The second host gets connections until the first has 4, which is less than twice 3.
	got := []int{admitted(1, 10), admitted(2, 10), admitted(1, 10), admitted(3, 1)}
	if want := []int{6, 2, 0, 1}; !slices.Equal(got, want) || l.count() != 6 {
		t.Errorf("the hosts got %v connections, want %v; %d are open", got, want, l.count())
	}
}

// Connections that send nothing, or a part of a greeting, keep out neither nodes nor clients.
func TestUnidentifiedConnectionsKeepNobodyOut(t *testing.T) {
	for name, c := range map[string]struct {
		head string
		stay int // of the connections to Listen
	}{
		"nothing":        {"", 8},
		"half a preface": {magic, 4},
	} {
		t.Run(name, func(t *testing.T) {
			limited := make(chan string, 100)
			s := listen(t, func(c *Config) {
				c.files = 64 // 8 that say nothing, 4 nodes, 4 at the gossip address
				c.Events.Limited = func(limit, _ string) { limited <- limit }
			})
			n1 := s.nodes["n1"]
			fill(t, n1.Addr(), 50, c.head)
			fill(t, n1.GossipAddr(), 50, c.head)
			flood, cancel := context.WithTimeout(t.Context(), greetTimeout) // then none of them is left
			defer cancel()
			for range 50 - c.stay + 50 - 4 { // the others are closed
				select {
				case limit := <-limited:
					if !slices.Contains([]string{"unidentified", "nodes", "gossip"}, limit) {
						t.Errorf("the limit is %q", limit)
					}
				case <-flood.Done():
				}
			}
			for _, kind := range []Kind{Raft, Gossip} {
				here, there := s.connect(t, "n2", "n1", kind)
				send(t, here, "between nodes")
				expect(t, there, "between nodes")
			}
			send(t, dialRaw(t, n1.Addr()), "PRI * HTTP/2.0")
			if _, err := n1.Listener(RPC).Accept(); err != nil {
				t.Error(err)
			}
		})
	}
}

// A TLS handshake that stops, or takes its time, holds up no other.
func TestStuckHandshakesKeepNobodyOut(t *testing.T) {
	ca := newAuthority(t)
	s := listen(t, func(c *Config) {
		c.files = 64 // 8 in a handshake
		c.TLS = ca.settings(t, c.Node)
	})
	fill(t, s.nodes["n1"].Addr(), 50, "\x16\x03\x01") // how a handshake begins
	here, there := s.connect(t, "n2", "n1", Raft)
	send(t, here, "between nodes")
	expect(t, there, "between nodes")
}

// Clients that are too many are refused; those that are connected and the nodes go on.
func TestTooManyClientsKeepNoNodeOut(t *testing.T) {
	limited := make(chan string, 100)
	s := listen(t, func(c *Config) {
		c.files = 64 // 21 clients
		c.Events.Limited = func(limit, _ string) { limited <- limit }
	})
	n1 := s.nodes["n1"]
	var first net.Conn
	for range 64 / 3 {
		send(t, dialRaw(t, n1.Addr()), "PRI * HTTP/2.0")
		c, err := n1.Listener(RPC).Accept()
		if err != nil {
			t.Fatal(err)
		}
		if first == nil {
			first = c
		}
	}
	fill(t, n1.Addr(), 1, "PRI ")
	if limit := <-limited; limit != "clients" {
		t.Errorf("the limit is %q", limit)
	}
	expect(t, first, "PRI * HTTP/2.0")
	here, there := s.connect(t, "n2", "n1", Raft)
	send(t, here, "between nodes")
	expect(t, there, "between nodes")
}

func dialRaw(t *testing.T, address string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// fill opens connections that send head and no more.
func fill(t *testing.T, address string, conns int, head string) {
	t.Helper()
	for range conns {
		_, _ = io.WriteString(dialRaw(t, address), head) // it may be closed by now
	}
}

func TestLimitsShareABudget(t *testing.T) {
	budget := NewClientBudget(8) // three connections
	limit := func() *ConnLimit {
		return &ConnLimit{Max: 10, Budget: budget, Spare: time.Hour, Reached: func(string, string) {}}
	}
	admit := func(l *ConnLimit) (*LimitedConn, bool) {
		raw, _ := net.Pipe()
		c, ok := l.Admit(raw)
		c.note(1) // in use, so not closed for another
		return c, ok
	}
	first, second := limit(), limit()
	oldest, _ := admit(first)
	admit(first)
	admit(second)
	if _, ok := admit(second); ok {
		t.Error("a fourth connection is admitted")
	}
	_, _ = oldest.Close(), oldest.Close()
	if _, ok := admit(second); !ok {
		t.Error("a closed connection makes no room at the other limit")
	}
	if _, ok := admit(first); ok {
		t.Error("a connection that is closed twice makes room for two")
	}
}

// count returns how many connections count toward the limit.
func (l *ConnLimit) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}
