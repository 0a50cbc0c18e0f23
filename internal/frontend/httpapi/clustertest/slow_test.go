package clustertest

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// serve makes all requests go to a server of the API at n1 that has limits for the test. Its connections
// hold few bytes on their way. The result gets a value for each of the first connections that are closed.
func (a *api) serve(memory *budget.Budget) <-chan struct{} {
	own := a.At("n1")
	server := httptest.NewUnstartedServer(httpapi.New(httpapi.Config{Open: true, Enter: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, *client.Client, error) {
		return ctx, own, nil
	}}))
	server.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if err := c.(*net.TCPConn).SetWriteBuffer(32 << 10); err != nil {
			a.t.Error(err)
		}
		return gateway.WithConn(ctx, c, memory)
	}
	closed := make(chan struct{}, 16)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			wake.Notify(closed)
		}
	}
	server.Start()
	a.t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	a.urls["n1"] = server.URL
	return closed
}

// cutAbove returns a budget that cuts off the oldest transfers as soon as all of them exceed size.
func cutAbove(size int64) *budget.Budget { return budget.New(size*4/3, 0) }

// dial opens a connection that holds few bytes on its way, and sends a text.
func (a *api) dial(text string) (net.Conn, *bufio.Reader) {
	a.t.Helper()
	conn, err := (&net.Dialer{}).DialContext(a.t.Context(), "tcp", strings.TrimPrefix(a.urls["n1"], "http://"))
	if err != nil {
		a.t.Fatal(err)
	}
	a.t.Cleanup(func() { _ = conn.Close() })
	if err := conn.(*net.TCPConn).SetReadBuffer(32 << 10); err != nil {
		a.t.Fatal(err)
	}
	if _, err := io.WriteString(conn, text); err != nil {
		a.t.Fatal(err)
	}
	return conn, bufio.NewReaderSize(conn, 1<<10)
}

// Clients that stop reading answers hold a limited part of the memory. The newest are served, and so is
// everybody else.
func TestClientsThatDoNotReadAreCutOff(t *testing.T) {
	a := start(t, 1)
	closed := a.serve(cutAbove(7 << 19))
	value := strings.Repeat("v", 1<<20)
	a.want(a.do(value, "PUT", "/keyspaces/orders/keys/k", "Kv-Timeout: 30s"), 200)
	var answers []*http.Response
	for range 8 {
		_, in := a.dial("GET /v1/keyspaces/orders/keys/k HTTP/1.1\r\nHost: localhost\r\n\r\n")
		answer, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		answers = append(answers, answer)
	}
	// The node closes connections in the background. A response that is read before that arrives whole.
	for i := range 5 {
		select {
		case <-closed:
		case <-time.After(time.Minute):
			t.Fatalf("the node has closed only %d connections", i)
		}
	}
	for i, answer := range answers {
		n, err := io.Copy(io.Discard, answer.Body)
		if cut := i < 5; cut != (err != nil) {
			t.Errorf("of the answer %d of 8, %d bytes arrive, then %v", i, n, err)
		}
	}
	if got := a.do("", "GET", "/keyspaces/orders/keys/k"); got.Value != value {
		t.Errorf("a client that reads gets %d bytes", len(got.text))
	}
}

func TestClientsThatStopSendingAreCutOff(t *testing.T) {
	linktest.Large(t)
	a := start(t, 1)
	a.serve(cutAbove(4<<20 + 64<<10))
	const size, begun = 1 << 20, 200 << 10
	type answered struct{ client, status int }
	answers := make(chan answered)
	waiting := make(map[int]net.Conn)
	for i := range 8 {
		conn, in := a.dial(fmt.Sprintf("PUT /v1/keyspaces/orders/keys/%d HTTP/1.1\r\nHost: localhost\r\nKv-Timeout: 30s\r\nContent-Length: %d\r\n\r\n%s", i, size, strings.Repeat("v", begun)))
		waiting[i] = conn
		go func() {
			status := 0
			if answer, err := http.ReadResponse(in, nil); err == nil {
				status = answer.StatusCode
			}
			answers <- answered{i, status}
		}()
	}
	for range 4 {
		got := <-answers
		delete(waiting, got.client)
		if got.status != 0 { // its connection is closed
			t.Errorf("a client that has stopped is answered %d", got.status)
		}
	}
	for _, conn := range waiting {
		if _, err := io.WriteString(conn, strings.Repeat("v", size-begun)); err != nil {
			t.Fatal(err)
		}
		if got := <-answers; got.status != http.StatusOK {
			t.Errorf("a client that goes on is answered %d", got.status)
		}
	}
}

func TestWatchersThatDoNotReadDelayNobody(t *testing.T) {
	linktest.Large(t)
	a := start(t, 1)
	a.serve(nil)
	for range 4 {
		_, in := a.dial("GET /v1/keyspaces/orders/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if answer, err := http.ReadResponse(in, nil); err != nil || answer.StatusCode != http.StatusOK {
			t.Fatal(answer, err)
		}
	}
	reads := a.watch("n1", "/keyspaces/orders/watch")
	reads.event() // it is established
	for i := range 8 {
		a.want(a.do(strings.Repeat("v", 500<<10), "PUT", fmt.Sprintf("/keyspaces/orders/keys/%d", i), "Kv-Timeout: 30s"), 200)
		if data := reads.next(); !strings.Contains(data, fmt.Sprintf(`"key":"%d"`, i)) {
			t.Errorf("the change %d is %.80s", i, data)
		}
	}
}

func TestWatcherThatStopsReadingIsCutOff(t *testing.T) {
	linktest.Long(t)
	a := start(t, 1)
	a.serve(nil)
	conn, in := a.dial("GET /v1/keyspaces/orders/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
	if answer, err := http.ReadResponse(in, nil); err != nil || answer.StatusCode != http.StatusOK {
		t.Fatal(answer, err)
	}
	a.want(a.do(strings.Repeat("v", 1<<20), "PUT", "/keyspaces/orders/keys/k", "Kv-Timeout: 30s"), 200)
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for range 600 {
		if _, err := io.WriteString(conn, "x"); err != nil { // the server has closed the connection
			return
		}
		<-tick.C
	}
	t.Error("the watch is still open after a minute")
}

// Clients such as Python's read an answer only after they have sent the whole body.
func TestAnErrorArrivesAfterALargeBody(t *testing.T) {
	a := start(t, 1)
	const size = 8 << 20
	for head, want := range map[string]string{
		"PUT /v1/keyspaces/orders/keys/k HTTP/1.1":                              "413",
		"PUT /v1/keyspaces/orders/keys/k HTTP/1.1\r\nKv-W: most":                "400",
		"PUT /v1/keyspaces/orders/keys/k HTTP/1.1\r\nAuthorization: Basic YTpi": "401",
		"POST /v1/nothing HTTP/1.1":                                             "404",
	} {
		conn, in := a.dial(fmt.Sprintf("%s\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", head, size))
		if _, err := io.WriteString(conn, strings.Repeat("v", size)); err != nil {
			t.Errorf("%s: %v", head, err)
			continue
		}
		if line, err := in.ReadString('\n'); err != nil || !strings.Contains(line, want) {
			t.Errorf("%s: %q, %v, want %s", head, line, err, want)
		}
	}
}

func TestSiblingsAboveTheBudgetAreRead(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	a := start(t, 1)
	a.serve(budget.New(4<<20, time.Hour))
	carts, value := a.At("n1").Keyspace("carts"), strings.Repeat("v", store.MaxValue)
	for range 5 {
		if _, err := carts.Put(t.Context(), "k", []byte(value), client.Blind(), client.WithTimeout(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	const key, patient = "/keyspaces/carts/keys/k", "Kv-Timeout: 30s"
	got := a.do("", "GET", key, "Accept: application/json", patient)
	if got.status != 200 || len(got.Values) != 5 || got.Values[4] != value {
		t.Fatalf("the key is answered %d %.200s", got.status, got.text)
	}
	if page := a.do("", "GET", "/keyspaces/carts/keys", patient); strings.Count(page.text, value) != 5 {
		t.Errorf("the scan is answered %d %.200s", page.status, page.text)
	}
	a.want(a.do("merged", "PUT", key, "Kv-Context: "+got.header.Get("Kv-Context"), patient), 200)
	a.want(a.do("", "GET", key, patient), 200, "merged")
}
