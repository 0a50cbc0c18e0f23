package clustertest

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	kv "github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestConnectionReportsLostWritesOnceAndGoesOn(t *testing.T) {
	t.Run("a later write", func(t *testing.T) { loseWrite(t, false) })
	// In memory no other replica has heard of the node's actor, so none answers WritesLost.
	t.Run("the first write of a node", func(t *testing.T) { loseWrite(t, true) })
}

func loseWrite(t *testing.T, first bool) {
	t.Helper()
	linktest.Bubble(t, func(t *testing.T) {
		must := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		m, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 3, Seed: 1, Latency: 500 * time.Microsecond})
		must(err)
		defer func() { must(m.Close()) }()
		admin, err := m.Admin("n1")
		must(err)
		carts := &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap"}
		if first {
			carts.Durability = "memory"
		}
		_, err = admin.CreateKeyspace(t.Context(), carts)
		must(err)
		cfg, err := m.Outside()
		must(err)
		cfg.Near = "n1"
		own, err := kv.Open(t.Context(), cfg)
		must(err)
		defer own.Close()
		server := redis.NewServer(redis.Config{
			Node: "n2", Keyspace: "carts", Logger: slog.New(slog.DiscardHandler), Client: func() *kv.Client { return own },
			Act: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) { return ctx, nil },
		})
		var served sync.WaitGroup
		defer served.Wait()
		here, there := net.Pipe()
		defer here.Close()
		served.Go(func() { server.ServeConn(t.Context(), there) })
		c := newClient(t, here)
		must(c.SetDeadline(time.Time{}))
		wantError := func(code string) {
			t.Helper()
			if got := c.Do("GET kept"); !strings.Contains(got, code) {
				t.Fatalf("got %s, want %s", got, code)
			}
		}
		kept := "nil"
		if !first {
			kept = "v"
			c.check([2]string{"SET kept v", "+OK"})
		}
		time.Sleep(time.Second)
		must(m.SetFaults(t.Context(), link.Isolate("n1", m.Nodes())))
		c.check([2]string{"SET stranded v", "+OK"})
		must(m.Kill(t.Context(), "n1"))
		must(m.SetFaults(t.Context(), nil))
		time.Sleep(5 * time.Second)
		wantError("SessionUnreachable")
		wantError("SessionUnreachable")                                                            // the write may still come back
		for _, command := range []string{"SELECT carts:causal", "AUTH default@carts x", "RESET"} { // they keep the session
			c.check([2]string{command, "+…"})
			wantError("SessionUnreachable")
		}

		_, err = m.Remove(t.Context(), "n1", true, func(string) {})
		must(err)
		time.Sleep(30 * time.Second)

		wantError("WritesLost")
		c.check([2]string{"GET kept", kept}, [2]string{"GET stranded", "nil"}, [2]string{"SET other v", "+OK"})
	})
}
