package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// A megabyte takes 2.6 s on these links, and the node answers nothing else meanwhile.
func TestLargeValuesPassASlowLink(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	slow := []link.Rule{{From: "*", To: "*", Action: link.Pass, Bandwidth: 400 << 10}}
	for name, slowDown := range map[string]func(context.Context, *localcluster.Memory) error{
		"of the client":     func(_ context.Context, m *localcluster.Memory) error { return m.SetClientFaults(slow) },
		"between the nodes": func(ctx context.Context, m *localcluster.Memory) error { return m.SetFaults(ctx, slow) },
	} {
		t.Run(name, func(t *testing.T) {
			whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
				cfg, err := m.Outside()
				must(t, err)
				c, err := client.Open(t.Context(), cfg)
				must(t, err)
				defer func() { must(t, c.Close()) }()
				must(t, slowDown(t.Context(), m))
				readAndWriteLargeValues(t, c)
			})
		})
	}
}

func readAndWriteLargeValues(t *testing.T, c *client.Client) {
	inTime := func(what string, do func(ctx context.Context) error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		began := time.Now()
		if err := do(ctx); err != nil || time.Since(began) > 3*time.Second {
			t.Errorf("%s took %v: %v", what, time.Since(began), err)
		}
	}
	for name, levels := range map[string][]store.Level{
		"ks": {store.Eventual, store.Causal, store.Strong},
		"ap": {store.Eventual, store.Causal},
	} {
		ks := c.Keyspace(name)
		for i := range 10 {
			inTime("a small put in "+name, func(ctx context.Context) error {
				_, err := ks.Put(ctx, fmt.Sprintf("page/%d", i), make([]byte, 100<<10))
				return err
			})
		}
		inTime("a large put in "+name, func(ctx context.Context) error {
			_, err := ks.Put(ctx, "k", make([]byte, store.MaxValue))
			return err
		})
		for _, level := range levels {
			inTime(fmt.Sprintf("a %v get in %s", level, name), func(ctx context.Context) error {
				_, err := ks.Get(ctx, "k", client.At(level))
				return err
			})
			inTime(fmt.Sprintf("a %v page in %s", level, name), func(ctx context.Context) error {
				_, err := ks.Read(ctx, store.Query{Prefix: "page/", Limit: 10}, client.At(level), client.InGroup(0))
				return err
			})
		}
	}
}

// Earlier attempts leave time for the next one. The last one has nothing to leave it for.
func TestLastAttemptOfAPageMayUseAllTheTime(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		var left []time.Duration
		w.each(func(n *node) {
			n.read = func(ctx context.Context, _ store.Query) (store.Page, error) {
				at, _ := ctx.Deadline()
				left = append(left, time.Until(at))
				return store.Page{}, store.Unavailable
			}
		})
		_, err := w.keyspace().Read(t.Context(), store.Query{Prefix: "p", Limit: 10}, client.At(client.Eventual), client.WithTimeout(10*time.Second))
		wantCode(t, err, store.Unavailable)
		if len(left) != 4 || left[0] > time.Second || left[3] < 5*time.Second {
			t.Errorf("the nodes had %v", left)
		}
	})
}
