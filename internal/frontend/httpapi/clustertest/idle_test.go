package clustertest

import (
	"context"
	"crypto/tls"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/store"
)

func TestWritesOfOtherKeysRarelyWakeAWatch(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		clienttest.Bubble(t, func(t *testing.T) {
			c := clienttest.Start(t, clienttest.Config{})
			orders := c.Create(clienttest.Keyspace{Name: "orders", Mode: mode})
			h := handlerOf(c.Client())
			ended := make(chan string, 1)
			go func() { ended <- watchFor(t, h, 25*time.Second, http.Header{}).Body.String() }()
			for range 25 {
				if _, err := orders.Put(t.Context(), "other", []byte("v")); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
			}
			if stream := <-ended; strings.Count(stream, "event: progress\n") != 3 || strings.Count(stream, "id: ") > 6 {
				t.Errorf("in 25 s the watch of %v sends\n%s", mode, stream)
			}
		})
	}
}

func TestWatchesOfACallerShareItsCheck(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{})
		c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})
		own, revoked := c.At("n1"), time.Now().Add(3*time.Second)
		var checks atomic.Int64
		h := httpapi.New(httpapi.Config{Enter: func(ctx context.Context, _ *tls.ConnectionState, token string) (context.Context, *client.Client, error) {
			checks.Add(1)
			if token == "revoked" && time.Now().After(revoked) {
				return ctx, nil, store.Unauthenticated
			}
			return ctx, own, nil
		}})
		const watches = 20
		var all sync.WaitGroup
		for i := range watches {
			token := []string{"valid", "revoked"}[i%2]
			all.Go(func() {
				stream := watchFor(t, h, 4*time.Second, http.Header{"Authorization": {"Bearer " + token}}).Body.String()
				if strings.Contains(stream, "Unauthenticated") != (token == "revoked") {
					t.Errorf("the watch with the %s token sends\n%s", token, stream)
				}
			})
		}
		all.Wait()
		time.Sleep(5 * time.Second)
		if n := checks.Load() - watches; n > 16 {
			t.Errorf("two callers were checked %d times in four seconds", n)
		}
	})
}
