package link

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/dialkv/dialkv/internal/sys/netdial"
)

func TestForwardsOnlyClientsAndOnlyToMembers(t *testing.T) {
	const http2 = "PRI * HTTP/2.0"
	ca := newAuthority(t)
	for name, c := range map[string]struct {
		to, sends                               string
		nodeTLS, plainClients, clientTLS, works bool
	}{
		"another node":          {to: "n2", sends: http2, works: true},
		"the seed itself":       {to: "n1", sends: http2, works: true},
		"TLS":                   {to: "n2", sends: http2, nodeTLS: true, clientTLS: true, works: true},
		"accepted plain client": {to: "n2", sends: http2, nodeTLS: true, plainClients: true, works: true},
		"rejected plain client": {to: "n2", sends: http2, nodeTLS: true},
		"unknown node":          {to: "n9", sends: http2},
		"address as a name":     {to: "127.0.0.1:0", sends: http2},
		"outdated address":      {to: "moved", sends: http2},
		"node protocol":         {to: "n2", sends: magic},
		"second hop":            {to: "n2", sends: "\xd2\x02n3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := listen(t, func(cfg *Config) {
				if cfg.PlainClients = c.plainClients; c.nodeTLS {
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
			s.nodes["n1"].Kill()
			if isTimeout(ending(here)) {
				t.Error("the connection outlives the seed")
			}
		})
	}
}
