package clustertest

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// In a keyspace that was created over HTTP, its locks and those of the Go client exclude each other.
func TestLocksExcludeThoseOfTheGoClient(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	a.want(a.do(`{"name":"jobs","mode":"cp","groups":2,"replicas":1}`, "POST", "/keyspaces"), 200)
	a.want(a.do(`{"name":"hits","mode":"ap","conflict":"counter","w":"all","durability":"os"}`, "POST", "/keyspaces"), 200)
	a.want(a.do("", "GET", "/keyspaces"), 200, `{"name":"jobs","mode":"cp","groups":2}`, `"conflict":"counter","w":"all","durability":"os","groups":1`)
	const lock = "/keyspaces/jobs/locks/mail/eu"
	ctx, jobs := t.Context(), a.Client().Keyspace("jobs")

	first := a.want(a.do(`{"ttl":"1h"}`, "POST", lock), 200, `"ttl_ms":3600000`)
	lease := strings.TrimPrefix(first.Path, "/v1")
	if _, err := jobs.TryLock(ctx, "mail/eu", time.Hour); !errors.Is(err, store.Conflict) {
		t.Fatalf("TryLock of a lock that is held over HTTP returns %v", err)
	}
	a.want(a.do("", "POST", lease), 200)
	if _, err := jobs.Put(ctx, "{mail/eu}/sent", nil, client.Fenced(client.Fence{Key: first.Key, Revision: first.Revision})); err != nil {
		t.Errorf("the fence is refused: %v", err)
	}
	a.want(a.do("", "DELETE", lease), 200)

	second, err := jobs.TryLock(ctx, "mail/eu", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	a.want(a.do(`{"ttl":"1h"}`, "POST", lock), 409, `a longer \"wait\"`)
	queue := a.watch("n1", "/keyspaces/jobs/watch?prefix=lock/")
	waited := make(chan answer)
	go func() { waited <- a.do(`{"ttl":"1h","wait":"1m"}`, "POST", lock) }()
	queue.next() // the request waits
	a.want(a.do(`{"ttl":"1h","wait":"50ms"}`, "POST", lock), 409, "is held")
	if err := second.Unlock(ctx); err != nil {
		t.Fatal(err)
	}
	if third := a.want(<-waited, 200); first.Revision >= second.Fence().Revision || second.Fence().Revision >= third.Revision {
		t.Errorf("the fences are %d, %d and %d", first.Revision, second.Fence().Revision, third.Revision)
	}
	a.want(a.do("", "POST", lease), 404, fmt.Sprint(first.Lease))
}

func TestNodeDoesNotRenewALockForItsHolder(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{Nodes: 1})
		c.Create(clienttest.Keyspace{Name: "jobs", Mode: store.CP})
		h := handlerOf(c.At("n1"))
		for _, step := range []struct {
			body   string
			status int
		}{{`{"ttl":"2s"}`, 200}, {`{"ttl":"2s","wait":"1s"}`, 409}, {`{"ttl":"2s","wait":"5s"}`, 200}} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/v1/keyspaces/jobs/locks/a", strings.NewReader(step.body))
			r.Header.Set("Content-Type", "application/json")
			w := httptest.NewRecorder()
			if h.ServeHTTP(w, r); w.Code != step.status {
				t.Fatalf("%s is answered %d %s", step.body, w.Code, w.Body)
			}
		}
	})
}

// Clients use HTTP/2 at a node with TLS. Its server resets a stream that has not been answered in time.
func TestWaitForALockOutlastsTheWriteTimeout(t *testing.T) {
	linktest.Long(t)
	a := start(t, 1)
	server := httptest.NewUnstartedServer(handlerOf(a.At("n1")))
	server.EnableHTTP2, server.Config.WriteTimeout = true, 2*time.Second
	server.StartTLS()
	defer server.Close()
	a.web, a.urls["n1"] = server.Client(), server.URL
	for range 2 {
		a.want(a.do(`{"ttl":"3s","wait":"1m"}`, "POST", "/keyspaces/orders/locks/a"), 200)
	}
}
