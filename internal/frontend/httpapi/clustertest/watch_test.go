package clustertest

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/httpapi/httpapitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// events is an open event stream.
type events struct {
	t    *testing.T
	body io.ReadCloser
	in   *bufio.Reader
	id   string // of the last event with data
}

func (a *api) watch(node string, words ...string) *events {
	a.t.Helper()
	resp, err := a.web.Do(a.request(node, "", append([]string{"GET"}, words...)...))
	if err != nil {
		a.t.Fatal(err)
	}
	a.t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		a.t.Fatalf("the watch %v is answered %d %s", words, resp.StatusCode, text)
	}
	return &events{t: a.t, body: resp.Body, in: bufio.NewReader(resp.Body)}
}

// event returns the name and the data of the next event that has data. Like some libraries, it ignores the IDs
// of other events.
func (e *events) event() (name, data string) {
	e.t.Helper()
	for fields := map[string]string{}; ; {
		line, err := e.in.ReadString('\n')
		if err != nil {
			e.t.Fatalf("the stream ends with %v", err)
		}
		field, text, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch fields[field] = text; {
		case line != "\n":
		case fields["data"] != "":
			e.id = fields["id"]
			return fields["event"], fields["data"]
		default:
			clear(fields)
		}
	}
}

// next returns the data of the next change, which must match the document.
func (e *events) next() string {
	e.t.Helper()
	for {
		name, data := e.event()
		if httpapitest.Schema(e.t, "Change", []byte(data)); name != "progress" {
			return data
		}
	}
}

// A client that reconnects at another node after each event gets each change once, also if it leaves before the
// first one.
func TestWatchContinuesAfterTheLastEvent(t *testing.T) {
	t.Parallel()
	a := start(t, 3)
	for _, keyspace := range []string{"orders", "many", "carts"} {
		path := "/keyspaces/" + keyspace + "/watch?prefix=k"
		first := a.watch("n1", path)
		first.event() // it is established
		_ = first.body.Close()
		last := first.id
		var want, got []string
		for i := range 12 {
			key := fmt.Sprintf("k%02d", i)
			want = append(want, key)
			a.want(a.do("v", "PUT", "/keyspaces/"+keyspace+"/keys/"+key), 200)
			a.want(a.do("v", "PUT", "/keyspaces/"+keyspace+"/keys/other-"+key), 200)
		}
		for i := range want {
			stream := a.watch(a.Nodes()[i%3], path, "Last-Event-ID: "+last)
			data := stream.next()
			last = stream.id
			_, key, _ := strings.Cut(data, `"key":"`)
			got = append(got, key[:3])
			_ = stream.body.Close()
		}
		slices.Sort(got) // groups have no common order
		if !slices.Equal(got, want) {
			t.Errorf("a watch of %s that was resumed shows %v", keyspace, got)
		}
	}
}

// The revisions of a keyspace that was created again are not those of the ID, so the watch would miss changes.
func TestWatchRefusesTheIDOfADeletedKeyspace(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const watch = "/keyspaces/orders/watch"
	put := a.want(a.do("old", "PUT", "/keyspaces/orders/keys/k"), 200)
	stream := a.watch("n1", watch)
	stream.event()
	released := fmt.Sprintf("0-%d", put.Revision-1) // as callers have stored it with earlier releases
	if data := a.watch("n1", watch, "Last-Event-ID: "+released).next(); !strings.Contains(data, `"value":"old"`) {
		t.Errorf("the watch after %s shows %s", released, data)
	}

	if err := a.Client().DeleteKeyspace(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	a.want(a.do(`{"name":"orders","mode":"cp"}`, "POST", "/keyspaces"), 200)
	for range 3 {
		a.want(a.do("new", "PUT", "/keyspaces/orders/keys/k"), 200)
	}
	a.want(a.do("", "GET", watch, "Last-Event-ID: "+stream.id, "Accept: text/event-stream"), 410, "another keyspace", "a new scan")
}

func TestWatchShowsDeletesAndOldChanges(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	for _, keyspace := range []string{"orders", "carts"} {
		key := "/keyspaces/" + keyspace + "/keys/a/b"
		put := a.want(a.do("v", "PUT", key), 200)
		a.want(a.do("", "DELETE", key, "Kv-Context: "+put.header.Get("Kv-Context")), 200)
		stream := a.watch("n1", "/keyspaces/"+keyspace+"/watch?key=a/b&from=1")
		if put, gone := stream.next(), stream.next(); !strings.Contains(put, `"value":"v"`) || !strings.Contains(gone, `"gone":true`) {
			t.Errorf("the watch of %s shows %s and %s", keyspace, put, gone)
		}
	}
}

// Watches have a limit of their own, and leave room for requests.
func TestTooManyWatchesAreRefused(t *testing.T) {
	linktest.Large(t)
	a := start(t, 1)
	for range maxWatches {
		a.watch("n1", "/keyspaces/orders/watch?key=k")
	}
	got := a.want(a.do("", "GET", "/keyspaces/orders/watch?key=k"), 503, `"code":"Overloaded"`, `"retry_after_ms":1000`)
	if got.header.Get("Retry-After") != "1" {
		t.Errorf("the header Retry-After is %q", got.header.Get("Retry-After"))
	}
	a.want(a.do("v", "PUT", "/keyspaces/orders/keys/k"), 200)
}

// A node that cannot serve its requests refuses further ones at once.
func TestTooManyRequestsAreRefused(t *testing.T) {
	linktest.Large(t)
	a := start(t, 3)
	a.Isolate("n1")
	var all sync.WaitGroup
	refused := make(chan answer, 1000) // each has a connection of its own, so 768 are admitted
	for range cap(refused) {
		all.Go(func() {
			if got := a.at("n1", "", "GET", "/keyspaces/orders/keys/k", "Kv-Timeout: 5s"); got.Code == "Overloaded" {
				refused <- got
			}
		})
	}
	all.Wait()
	if len(refused) == 0 {
		t.Errorf("none of %d requests was refused", cap(refused))
	}
}
