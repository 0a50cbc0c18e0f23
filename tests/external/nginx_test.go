package external

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/internal/frontend/httpapi/httpapitest"
	"github.com/dialkv/dialkv/store"
)

// nginxConfig keeps nginx in a directory of the test. All settings of the proxy have their defaults. The user
// matters only if the test runs as root, where the worker could not enter that directory otherwise.
const nginxConfig = `daemon off; user root; pid pid; error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	server {
		listen %s;
		location /v1/ { proxy_pass %s; }
	}
}`

// startNginx starts nginx as a proxy of upstream, and returns its URL. It skips the test if nginx is missing.
func startNginx(t *testing.T, upstream string) string {
	t.Helper()
	if _, err := exec.LookPath("nginx"); err != nil {
		t.Skip(err)
	}
	// nginx inherits the socket, so the port is free and accepts connections at once.
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	dir := t.TempDir()
	config := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(config, fmt.Appendf(nil, nginxConfig, l.Addr(), upstream), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "nginx", "-p", dir, "-c", config)
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = append(os.Environ(), "NGINX=3;"), []*os.File{socket}, t.Output()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // also ends the worker
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	return "http://" + l.Addr().String()
}

// proxiedAPI is the HTTP API of a node in memory, behind nginx. Each answer is checked against the OpenAPI document.
type proxiedAPI struct {
	t   *testing.T
	url string
	web *http.Client
}

func startProxiedAPI(t *testing.T) proxiedAPI {
	t.Helper()
	c := clienttest.Start(t, clienttest.Config{Nodes: 1})
	c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})
	c.Create(clienttest.Keyspace{Name: "many", Mode: store.CP, Groups: 3})
	c.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP, Policy: store.Siblings})
	own := c.At("n1")
	enter := func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, *client.Client, error) {
		return ctx, own, nil
	}
	server := httptest.NewServer(httpapi.New(httpapi.Config{Open: true, Watches: 32, Enter: enter}))
	t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	// The timeout ends a watch that is held back.
	web := &http.Client{Transport: httpapitest.Transport(t, http.DefaultTransport), Timeout: time.Minute}
	return proxiedAPI{t, startNginx(t, server.URL), web}
}

// open sends a request for a path below /v1/keyspaces, which must succeed, and returns the body of the answer.
func (a proxiedAPI) open(method, path, body string) io.Reader {
	a.t.Helper()
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.url+"/v1/keyspaces/"+path, strings.NewReader(body))
	must(a.t, err)
	resp, err := a.web.Do(r)
	must(a.t, err)
	a.t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		a.t.Fatalf("%s %s is answered %d %.300s", method, path, resp.StatusCode, text)
	}
	return resp.Body
}

// nextEvent returns the name and the data of the next event that has data. The data must match the document.
func nextEvent(t *testing.T, stream *bufio.Scanner) (name, data string) {
	t.Helper()
	for stream.Scan() {
		switch field, text, _ := strings.Cut(stream.Text(), ": "); {
		case field == "event":
			name = text
		case field == "data":
			data = text
		case stream.Text() == "" && data != "":
			httpapitest.Schema(t, "Change", []byte(data))
			return name, data
		}
	}
	t.Fatalf("the stream ends with %v", stream.Err())
	return "", ""
}

func TestWatchesAndValuesPassThroughNginx(t *testing.T) {
	t.Parallel()
	a := startProxiedAPI(t)
	for _, keyspace := range []string{"orders", "many", "carts"} {
		stream := bufio.NewScanner(a.open("GET", keyspace+"/watch?prefix=a", ""))
		nextEvent(t, stream) // it is established
		a.open("PUT", keyspace+"/keys/a//b", "paid")
		name, change := nextEvent(t, stream)
		for name == "progress" {
			name, change = nextEvent(t, stream)
		}
		if !strings.Contains(change, `"key":"a//b"`) {
			t.Errorf("the watch of %s sends %s", keyspace, change)
		}
	}

	const path = "orders/keys/large?raw"
	value := strings.Repeat("v", store.MaxValue)
	a.open("PUT", path, value)
	if got, err := io.ReadAll(a.open("GET", path, "")); err != nil || string(got) != value {
		t.Errorf("the largest value comes back as %.60q, %v", got, err)
	}
}
