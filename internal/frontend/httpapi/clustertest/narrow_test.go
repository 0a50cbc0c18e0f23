package clustertest

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// paced reads rate bytes a second.
type paced struct {
	io.Reader
	rate  int
	sleep func(time.Duration)
}

func (p paced) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b[:min(len(b), p.rate)])
	p.sleep(time.Duration(n) * time.Second / time.Duration(p.rate))
	return n, err
}

func TestSlowClientsAreServedAndTricklingOnesAreNot(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		check := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		m, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 1, Latency: time.Millisecond})
		check(err)
		defer m.Close()
		admin, err := m.Client(t.Context(), "")
		check(err)
		defer admin.Close()
		_, err = admin.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "ks", Mode: store.CP})
		check(err)
		value := strings.Repeat("v", store.MaxValue)
		for _, c := range []struct {
			method, path, body string
			rate, status       int
			getsValue          bool
		}{
			{"PUT", "keys/k", value, 32_000, 200, false},
			{"GET", "keys/k", "", 32_000, 200, true},
			{"GET", "watch?from=1", "", 32_000, 200, true},
			{"PUT", "keys/k", value, 1000, 503, false},
			{"GET", "keys/k", "", 1000, 200, false},
			{"GET", "watch?from=1", "", 1000, 200, false},
		} {
			conn, err := localcluster.Piped{Memory: m}.DialHTTP(t.Context(), "n1")
			check(err)
			request := fmt.Sprintf("%s /v1/keyspaces/ks/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", c.method, c.path, len(c.body), c.body)
			go func() { _, _ = io.Copy(conn, paced{strings.NewReader(request), c.rate, time.Sleep}) }() // the response shows an error
			response, err := http.ReadResponse(bufio.NewReader(paced{conn, c.rate, time.Sleep}), nil)
			check(err)
			n, err := io.CopyN(io.Discard, response.Body, store.MaxValue)
			if response.StatusCode != c.status || (err == nil) != c.getsValue {
				t.Errorf("%s %s at %d bytes a second: %s with %d bytes", c.method, c.path, c.rate, response.Status, n)
			}
			check(conn.Close())
		}
	})
}
