// Package pagetest starts a node with certificates and a page, for tests with and without a browser.
package pagetest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
)

// Server is a node with certificates and a page.
type Server struct {
	*node.Node
	CA string // directory of the certificate authority

	t *testing.T
}

// Start starts a node that runs until the test ends, and waits until it is ready.
func Start(t *testing.T) *Server {
	t.Helper()
	p := &Server{t: t, CA: t.TempDir()}
	if err := certs.CreateCA(p.CA); err != nil {
		t.Fatal(err)
	}
	cfg := node.Config{Node: "n1", Data: "/n1", Timing: node.Classroom, AllowFaults: true}
	cfg.Network = node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Web: "127.0.0.1:0", API: "127.0.0.1:0", Certs: p.issue("n1", true)}
	cfg.Storage.FS = vfs.NewMem()
	n, stop := nodetest.Start(t, cfg)
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	p.Node = n
	return p
}

func (p *Server) issue(name string, ofNode bool) (dir string) {
	p.t.Helper()
	dir = filepath.Join(p.t.TempDir(), name)
	if err := certs.Create(p.CA, dir, certs.Issue{Name: name, Node: ofNode, Life: time.Hour}); err != nil {
		p.t.Fatal(err)
	}
	return dir
}

// As issues a certificate with the name, and returns an admin client that uses it.
func (p *Server) As(name string, ofNode bool) kvpb.AdminClient {
	p.t.Helper()
	files, err := certs.Open(p.issue(name, ofNode))
	if err != nil {
		p.t.Fatal(err)
	}
	cc, err := protocol.Dial(p.Addr(), func(ctx context.Context, addr string) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return certs.Secure(ctx, raw, files.Config(), "n1")
	})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = cc.Close() })
	return kvpb.NewAdminClient(cc)
}

// Open opens a new link of a user, and returns the browser.
func (p *Server) Open(admin kvpb.AdminClient) *http.Client {
	p.t.Helper()
	link, err := admin.OpenPage(p.t.Context(), &kvpb.OpenPageRequest{})
	if err != nil {
		p.t.Fatal(protocol.FromStatus(err))
	}
	jar, _ := cookiejar.New(nil) // never fails
	browser := &http.Client{Jar: jar}
	if status, body := p.Ask(browser, http.MethodGet, strings.TrimPrefix(link.GetUrl(), "http://"+p.WebAddr()), ""); status != http.StatusOK || !strings.Contains(body, "<main") {
		p.t.Fatalf("the link opens %d %s", status, body)
	}
	return browser
}

// Ask sends a request to the page, and returns the status and the body of the response.
func (p *Server) Ask(browser *http.Client, method, path, body string) (int, string) {
	p.t.Helper()
	r, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+p.WebAddr()+path, strings.NewReader(body))
	if err != nil {
		p.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := browser.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return resp.StatusCode, string(answer)
}

// Events opens the event stream and returns when it has begun.
func (p *Server) Events(browser *http.Client) *bufio.Reader {
	p.t.Helper()
	r, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, "http://"+p.WebAddr()+"/api/events", nil)
	if err != nil {
		p.t.Fatal(err)
	}
	resp, err := browser.Do(r)
	if err != nil || resp.StatusCode != http.StatusOK {
		p.t.Fatalf("the event stream is answered %v, %v", resp, err)
	}
	p.t.Cleanup(func() { _ = resp.Body.Close() })
	return bufio.NewReader(resp.Body)
}

// StartWithAlice starts a node whose user alice may read orders/eu/, and write orders/eu/de/. Everything
// that she must not see has the word "secret" in its name or value.
func StartWithAlice(t *testing.T) (p *Server, root kvpb.AdminClient) {
	t.Helper()
	p = Start(t)
	ctx, root := t.Context(), p.As("root", false)
	do := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(protocol.FromStatus(err))
		}
	}
	do(root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"}))
	do(root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "secrets", Mode: "ap"}))
	for _, name := range []string{"root", "alice"} {
		do(root.SetUser(ctx, &kvpb.SetUserRequest{Name: name}))
	}
	for prefix, rights := range map[string][]string{"eu/": {"read"}, "eu/de/": {"read", "write"}, "secret/": {"write"}} {
		do(root.Grant(ctx, &kvpb.GrantRequest{Role: "alice", Range: &kvpb.KeyRange{Keyspace: "orders", Prefix: prefix, Rights: rights}}))
	}
	browser := p.Open(root)
	for _, key := range [][3]string{
		{"orders", "eu/1001", "paid"}, {"orders", "eu", "secret"}, {"orders", "eu0secret", "secret"}, {"orders", "a-secret", "secret"},
		{"orders", "us/1", "secret"}, {"secrets", "eu/1", "secret"},
	} {
		put := fmt.Sprintf(`{"do":"put","client":"c","timeout_ms":10000,"keyspace":%q,"key":%q,"value":%q}`, key[0], key[1], key[2])
		if _, answer := p.Ask(browser, http.MethodPost, "/api/op", put); !strings.Contains(answer, `"outcome":"ok"`) {
			t.Fatal(answer)
		}
	}
	return p, root
}
