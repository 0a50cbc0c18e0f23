package link

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/netdial"
)

func TestForwardsOnlyClientsAndOnlyToMembers(t *testing.T) {
	const http2 = "PRI * HTTP/2.0"
	ca := newAuthority(t)
	for name, c := range map[string]struct {
		to, sends, turnedOffAt                  string
		nodeTLS, plainClients, clientTLS, works bool
	}{
		"another node":           {to: "n2", sends: http2, works: true},
		"the seed itself":        {to: "n1", sends: http2, works: true},
		"TLS":                    {to: "n2", sends: http2, nodeTLS: true, clientTLS: true, works: true},
		"accepted plain client":  {to: "n2", sends: http2, nodeTLS: true, plainClients: true, works: true},
		"rejected plain client":  {to: "n2", sends: http2, nodeTLS: true},
		"unknown node":           {to: "n9", sends: http2},
		"address as a name":      {to: "127.0.0.1:0", sends: http2},
		"outdated address":       {to: "moved", sends: http2},
		"node protocol":          {to: "n2", sends: magic},
		"TLS at the seed itself": {to: "n1", sends: http2, nodeTLS: true, clientTLS: true, works: true},
		"off at the seed":        {to: "n2", sends: http2, turnedOffAt: "n1"},
		"off at the target":      {to: "n2", sends: http2, turnedOffAt: "n2"},
		"off at a third node":    {to: "n2", sends: http2, turnedOffAt: "n3", works: true},
		"second hop":             {to: "n2", sends: "\xd2\x02n3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := listen(t, func(cfg *Config) {
				cfg.PlainClients, cfg.NoForwarding = c.plainClients, cfg.Node == c.turnedOffAt
				if c.nodeTLS {
					cfg.TLS = ca.settings(t, cfg.Node)
				}
				if right := cfg.Resolve; c.to == "moved" {
					cfg.Resolve = func(string) (string, string, bool) { return right("n3") }
				}
			})
			here, err := net.Dial("tcp", s.nodes["n1"].Addr())
			if err != nil {
				t.Fatal(err)
			}
			defer here.Close()
			request := string([]byte{netdial.Forward, byte(len(c.to))}) + c.to
			if !c.works {
				send(t, here, request+c.sends)
				if got, _ := io.ReadAll(here); len(got) > 1 {
					t.Errorf("received %q", got)
				}
				return
			}
			send(t, here, request)
			expect(t, here, request[:1])
			if c.clientTLS {
				here = tls.Client(here, &tls.Config{RootCAs: ca.pool, ServerName: c.to})
			}
			send(t, here, c.sends)
			there, err := s.nodes[c.to].Listener(RPC).Accept()
			if err != nil {
				t.Fatal(err)
			}
			expect(t, there, c.sends)
			send(t, there, "response")
			expect(t, here, "response")
			if got := there.(*wire).Conn.RemoteAddr(); got.String() != here.LocalAddr().String() {
				t.Errorf("the client at %s has the address %s", here.LocalAddr(), got)
			}
			if got := IdentityOf(there.RemoteAddr()); got != (Identity{Plain: c.plainClients}) {
				t.Errorf("a client without a certificate has the identity %+v", got)
			}
			if got := s.nodes["n1"].Forwarded(); (got == 1) != (c.to != "n1") {
				t.Errorf("the seed counts %d forwarded connections", got)
			}
			s.nodes["n1"].Kill()
			if isTimeout(ending(here)) {
				t.Error("the connection outlives the seed")
			}
		})
	}
}

func TestOnlyNodesCanNameAForwardedClient(t *testing.T) {
	ca := newAuthority(t)
	for name, c := range map[string]struct {
		// certificate is the name in the certificate of the seed n1. It is empty for a seed without TLS.
		certificate, client         string
		expelled, atGossip, adopted bool
	}{
		"a node":                     {certificate: "n1", client: "192.0.2.7:1", adopted: true},
		"no certificate":             {client: "192.0.2.7:1"},
		"another node's certificate": {certificate: "n3", client: "192.0.2.7:1"},
		"a removed node":             {certificate: "n1", client: "192.0.2.7:1", expelled: true},
		"the gossip address":         {certificate: "n1", client: "192.0.2.7:1", atGossip: true},
		"a name as the address":      {certificate: "n1", client: "n3:1"},
	} {
		t.Run(name, func(t *testing.T) {
			s := listen(t, func(cfg *Config) {
				cfg.Expelled = func(string) bool { return c.expelled }
				if cfg.Node != "n1" {
					cfg.TLS = ca.settings(t, cfg.Node)
				} else if c.certificate != "" {
					cfg.TLS = ca.settings(t, c.certificate)
				}
			})
			address := s.nodes["n2"].Addr()
			if c.atGossip {
				address = s.nodes["n2"].GossipAddr()
			}
			sock, _, err := s.nodes["n1"].world.(*sockets).call(t.Context(), address, preface{from: "n1", to: "n2", kind: Asking, client: c.client})
			if err == nil {
				defer sock.Close()
			}
			if (err == nil) != c.adopted {
				t.Fatalf("the seed got the error %v", err)
			}
			if !c.adopted {
				return
			}
			send(t, socketOf(sock), "PRI * HTTP/2.0")
			there, err := s.nodes["n2"].Listener(RPC).Accept()
			if err != nil {
				t.Fatal(err)
			}
			if got := Caller(there.RemoteAddr()); got != "192.0.2.7" {
				t.Errorf("the caller is %s", got)
			}
		})
	}
}

func TestRelayClosesBothEnds(t *testing.T) {
	// Each case gets the two ends, and must leave the relay with a reason to stop.
	for name, act := range map[string]func(t *testing.T, one, other net.Conn){
		"one closes":        func(_ *testing.T, one, _ net.Conn) { _ = one.Close() },
		"one stops reading": func(t *testing.T, _, other net.Conn) { send(t, other, "unread") },
		"one closes behind unread bytes": func(t *testing.T, one, _ net.Conn) {
			send(t, one, "unread")
			_ = one.Close()
		},
		"one closes after idle and slow times": func(t *testing.T, one, other net.Conn) {
			for range 3 {
				<-time.After(time.Hour)
				send(t, one, "late")
				<-time.After(relaySilence - time.Second)
				expect(t, other, "late")
			}
			_ = one.Close()
		},
	} {
		for _, one := range []int{0, 1} {
			t.Run(name, func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					var ends, relayed [2]net.Conn
					ends[0], relayed[0] = net.Pipe()
					ends[1], relayed[1] = net.Pipe()
					running, stopped := context.WithCancel(t.Context())
					go func() {
						relay(t.Context(), relayed[0], relayed[1])
						stopped()
					}()
					act(t, ends[one], ends[1-one])
					time.Sleep(relaySilence + time.Second)
					if running.Err() == nil {
						t.Fatal("the relay is still running")
					}
					for i, end := range ends {
						if isTimeout(ending(end)) {
							t.Errorf("end %d is still open", i)
						}
					}
				})
			})
		}
	}
}
