package clustertest

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/store"
)

// watchFor returns all that a watch sends within the time, or until it ends.
func watchFor(t *testing.T, h http.Handler, limit time.Duration, header http.Header) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/v1/keyspaces/orders/watch?key=k", nil), httptest.NewRecorder()
	r.Header = header
	h.ServeHTTP(w, r)
	return w
}

func TestWatchWithoutMajoritySaysSoAndContinuesLater(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{})
		orders := c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})
		h := handlerOf(c.At("n1"))
		put := func(key string) {
			if _, err := orders.Put(t.Context(), key, []byte("v"), client.WithTimeout(10*time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		ended := make(chan string)
		go func() { ended <- watchFor(t, h, time.Minute, http.Header{}).Body.String() }()
		time.Sleep(time.Second)
		put("other")
		time.Sleep(20 * time.Second) // two heartbeats, because an older notice may trigger the first
		c.Isolate("n1")
		stream := <-ended
		if n := strings.Count(stream, "event: progress\n"); n < 2 || n > 3 || !strings.Contains(stream, "event: problem\n") || !strings.Contains(stream, "no majority") {
			t.Fatalf("a quiet watch that loses the majority sends\n%s", stream)
		}
		last, _, _ := strings.Cut(stream[strings.LastIndex(stream, "id: ")+len("id: "):], "\n")
		if !strings.Contains(stream, "id: "+last+"\nevent: progress\n") {
			t.Errorf("no progress event has the last ID:\n%s", stream)
		}
		put("k")

		eventSource := http.Header{"Last-Event-Id": {last}, "Accept": {"text/event-stream"}}
		got := watchFor(t, h, time.Minute, eventSource)
		if got.Code != 200 || got.Header().Get("Content-Type") != "text/event-stream" || !strings.HasPrefix(got.Body.String(), "id: "+last+"\nretry: 1000\nevent: problem\n") {
			t.Errorf("an EventSource is answered %d %s", got.Code, got.Body)
		}
		if got := watchFor(t, h, time.Minute, http.Header{"Last-Event-Id": {last}}); got.Code != 503 {
			t.Errorf("another client is answered %d %s", got.Code, got.Body)
		}
		c.Heal()
		c.Settle()
		if got := watchFor(t, h, 2*time.Second, eventSource); !strings.Contains(got.Body.String(), `"key":"k"`) {
			t.Errorf("after the outage the watch sends %s", got.Body)
		}
	})
}

// An ap replica serves a watch without the others, so a watch without changes must stay open.
func TestProblemNamesTheWriteAndNotItsSteps(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{})
		c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})
		h := handlerOf(c.At("n1"))
		c.Isolate("n1")
		time.Sleep(5 * time.Second)
		for keyspace, header := range map[string]http.Header{"orders": {"If-Match": {"*"}}, "other": {}} {
			r, w := httptest.NewRequestWithContext(t.Context(), http.MethodPut, "http://localhost/v1/keyspaces/"+keyspace+"/keys/k", nil), httptest.NewRecorder()
			r.Header = header
			h.ServeHTTP(w, r)
			for _, want := range []string{"Unavailable: put " + keyspace + "/k at n1 failed: n1 ", "cannot reach a majority", "Nothing was written."} {
				if !strings.Contains(w.Body.String(), want) {
					t.Errorf("%q is missing in %s", want, w.Body)
				}
			}
		}
	})
}

func TestQuietApWatchOutlastsAPartition(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{})
		c.Create(clienttest.Keyspace{Name: "orders", Mode: store.AP})
		h := handlerOf(c.At("n1"))
		ended := make(chan string)
		go func() { ended <- watchFor(t, h, 15*time.Second, http.Header{}).Body.String() }()
		time.Sleep(time.Second)
		c.Isolate("n1")
		if stream := <-ended; strings.Contains(stream, "Unavailable") || !strings.Contains(stream, ": keep-alive\n") {
			t.Errorf("the watch sends\n%s", stream)
		}
	})
}

// An EventSource must come back to a node that is starting, and must give up if it is not allowed in.
func TestEventSourceIsRefusedOnlyForGood(t *testing.T) {
	for code, want := range map[store.Code]int{store.Unavailable: 200, store.Overloaded: 200, store.Canceled: 200, store.Unauthenticated: 401} {
		h := httpapi.New(httpapi.Config{Enter: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, *client.Client, error) {
			return ctx, nil, code
		}})
		if got := watchFor(t, h, time.Minute, http.Header{"Accept": {"text/event-stream"}}); got.Code != want {
			t.Errorf("%s is answered %d %s", code, got.Code, got.Body)
		}
	}
}
