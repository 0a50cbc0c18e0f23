//go:build unix

package system

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// A cluster without certificates gets them while clients write that know nothing of them. The change
// is interrupted while a node stops, and continued. No acknowledged write is lost.
func TestClusterIsSecuredWhileInUse(t *testing.T) {
	t.Parallel()
	p := startCluster(t, localcluster.StartConfig{Nodes: 3, Plain: true},
		&kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"}, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap"})
	c := connect(t, p)
	writers := []*writers{startWriters(t, c, "orders", 2), startWriters(t, c, "carts", 2)}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if err := p.Secure(ctx, func(string) { interrupt() }); err == nil {
		t.Fatal("it was not interrupted")
	}
	e, err := p.Entry()
	if err == nil {
		err = syscall.Kill(e.Nodes[2].PID, syscall.SIGTERM)
	}
	if err != nil {
		t.Fatal(err)
	}
	steps := 0
	if err := p.Secure(t.Context(), func(step string) {
		t.Log(step)
		steps++
		for _, w := range writers {
			w.awaitWrites(t, 20)
		}
	}); err != nil {
		t.Fatal(err)
	}
	if steps == 0 || steps > 5 {
		t.Errorf("%d steps were left after one of six", steps)
	}
	for _, w := range writers {
		w.stop()
		w.verify(t, w.keyspace)
	}

	for _, n := range e.Nodes {
		admin, err := p.Admin(n.ID)
		if err != nil {
			t.Fatal(err)
		}
		if s, err := admin.Status(t.Context(), new(kvpb.StatusRequest)); err != nil || !s.GetEncrypted() {
			t.Errorf("%s does not use TLS: %v", n.ID, err)
		}
	}
	if err := p.Secure(t.Context(), func(step string) { t.Errorf("a cluster with certificates is changed again: %s", step) }); err != nil {
		t.Error(err)
	}

	admin, err := p.Admin("n1")
	if err == nil {
		_, err = admin.SetUser(t.Context(), &kvpb.SetUserRequest{Name: "alice"})
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := connect(t, p).Keyspace("orders").Put(t.Context(), "k", nil); err != nil {
		t.Errorf("the cluster's user, who has all rights: %v", err)
	}
	if _, err := c.Keyspace("orders").Put(t.Context(), "k", nil, client.WithTimeout(10*time.Second)); !errors.Is(err, store.Unauthenticated) {
		t.Errorf("a client without a certificate, after the cluster has users: %v", err)
	}
}
