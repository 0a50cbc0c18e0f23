package node_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/pagetest"
	"github.com/dialkv/dialkv/store"
)

// event returns the data of the next event that has all of the texts.
func event(t *testing.T, events *bufio.Reader, texts ...string) string {
	t.Helper()
	for {
		line, err := events.ReadString('\n')
		if err != nil {
			t.Fatalf("no event has %q: %v", texts, err)
		}
		data, all := strings.CutPrefix(line, "data: ")
		for _, text := range texts {
			all = all && strings.Contains(data, text)
		}
		if all {
			return data
		}
	}
}

func TestPageDoesOnlyWhatItsUserMay(t *testing.T) {
	linktest.Large(t)
	p := pagetest.Start(t)
	ctx, root := t.Context(), p.As("root", false)
	do := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(protocol.FromStatus(err))
		}
	}
	grant := func(role string, rights ...string) {
		t.Helper()
		do(root.Grant(ctx, &kvpb.GrantRequest{Role: role, Range: &kvpb.KeyRange{Keyspace: "*", Rights: rights}}))
	}
	do(root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"}))
	do(root.SetUser(ctx, &kvpb.SetUserRequest{Name: "root"}))
	grant("alice", "read", "admin")
	do(root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"}))

	for name, c := range map[string]struct {
		admin kvpb.AdminClient
		code  store.Code
	}{"no user": {p.As("eve", false), store.Unauthenticated}, "a node": {p.As("n2", true), store.Unauthenticated}} {
		if _, err := c.admin.OpenPage(ctx, &kvpb.OpenPageRequest{}); !errors.Is(protocol.FromStatus(err), c.code) {
			t.Errorf("%s asks for a link: %v", name, err)
		}
	}

	const (
		put  = `{"do":"put","keyspace":"orders","key":"k","value":"v","client":"c"}`
		get  = `{"do":"get","keyspace":"orders","key":"k","client":"c"}`
		cut  = `{"do":"isolate","what":"n1"}`
		heal = `{"do":"heal"}`
		skew = `{"do":"skew","node":"n1","skew_ms":1000}`
		key  = `{"keyspace":"orders","key":"k"}`
		load = `{"keyspace":"orders","seconds":1}`
	)
	alice := p.Open(p.As("alice", false))
	for _, c := range []struct {
		browser    *http.Client
		name, body string
		status     int
		says       string
	}{
		{alice, "op", put, 200, "alice has no permission to write"},
		{alice, "op", strings.Replace(put, "{", `{"at":"n1",`, 1), 200, "alice has no permission to write"}, // n1 forwards it
		{alice, "op", get, 200, `"outcome":"ok"`},
		{alice, "key", key, 200, `"answers":true`},
		{alice, "links", cut, 403, "alice has no permission to faults"},
		{alice, "links", heal, 403, "alice has no permission to faults"},
		{alice, "node", skew, 403, "alice has no permission to faults"},
		{p.Open(root), "op", put, 200, `"outcome":"ok"`},
		{p.Open(root), "links", heal, 200, ""},
		{p.Open(root), "node", skew, 200, ""},
	} {
		if status, answer := p.Ask(c.browser, http.MethodPost, "/api/"+c.name, c.body); status != c.status || !strings.Contains(answer, c.says) {
			t.Errorf("%s %s: %d %s", c.name, c.body, status, answer)
		}
	}

	events := p.Events(alice)
	if status, answer := p.Ask(alice, http.MethodPost, "/api/load", load); status != 200 {
		t.Errorf("a load is answered %d %s", status, answer)
	}
	var began struct{ ID int }
	if err := json.Unmarshal([]byte(event(t, events, `"client":"load-1 n1"`, `"do":"put"`)), &began); err != nil {
		t.Fatal(err)
	}
	if ended := event(t, events, fmt.Sprintf(`"id":%d,`, began.ID), `"outcome"`); !strings.Contains(ended, `"code":"Denied"`) {
		t.Errorf("a put of the load ends with %s", ended)
	}

	do(root.RemoveUser(ctx, &kvpb.RemoveUserRequest{Name: "alice"}))
	if _, err := io.Copy(io.Discard, events); err != nil { // until the node ends it
		t.Error(err)
	}
	if status, answer := p.Ask(alice, http.MethodPost, "/api/op", get); status != 401 {
		t.Errorf("the page of a user who was removed answers %d %s", status, answer)
	}
}

// A token that was revoked, because others know it, leaves no open page.
func TestPageEndsWithTheTokenThatOpenedIt(t *testing.T) {
	t.Parallel()
	p := pagetest.Start(t)
	ctx, root := t.Context(), p.As("root", false)
	if _, err := root.SetUser(ctx, &kvpb.SetUserRequest{Name: "root"}); err != nil {
		t.Fatal(err)
	}
	token, err := root.AddToken(ctx, &kvpb.AddTokenRequest{User: "root"})
	if err != nil {
		t.Fatal(err)
	}
	files, err := certs.OpenClient(p.CA, true)
	if err != nil {
		t.Fatal(err)
	}
	cc, err := protocol.Dial(p.Addr(), func(ctx context.Context, addr string) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return certs.Secure(ctx, raw, files.Config(), "n1")
	}, protocol.WithToken(token.GetSecret()))
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	browser := p.Open(kvpb.NewAdminClient(cc))
	events := p.Events(browser)
	if _, err := root.RevokeToken(ctx, &kvpb.RevokeTokenRequest{User: "root", Id: token.GetId()}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, events); err != nil {
		t.Error(err)
	}
	if status, _ := p.Ask(browser, http.MethodGet, "/", ""); status != 401 {
		t.Errorf("the page is answered %d", status)
	}
}

func TestPageWithoutCertificatesIsOpen(t *testing.T) {
	t.Parallel()
	cfg := onDisk(t, "n1", t.TempDir())
	cfg.Network.Web = "127.0.0.1:0"
	n, stop := run(t, cfg)
	<-n.Ready()
	page, err := n.Admin().OpenPage(t.Context(), &kvpb.OpenPageRequest{})
	if err != nil || page.GetUrl() != "http://"+n.WebAddr()+"/" || page.GetValidNs() != 0 {
		t.Errorf("the link is %v, %v", page, err)
	}
	if resp, err := http.Get(page.GetUrl()); err != nil || resp.StatusCode != http.StatusOK || len(resp.Cookies()) > 0 {
		t.Errorf("the page is answered %v, %v", resp, err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestNodeWithoutPageSaysSo(t *testing.T) {
	t.Parallel()
	n, stop := run(t, onDisk(t, "n1", t.TempDir()))
	<-n.Ready()
	_, err := n.Admin().OpenPage(t.Context(), &kvpb.OpenPageRequest{})
	refused(t, err, store.Unsupported, "does not serve the web UI")
	if err := stop(); err != nil {
		t.Error(err)
	}
}
