package node_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

// reread is how long an operator waits until all programs have read changed files.
const reread = 3 * time.Second

// copyCA copies the trusted CAs to all nodes and to the client, and waits until they are used.
func (r *secured) copyCA() {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(r.ca, certs.CAFile))
	for _, dir := range append(slices.Collect(maps.Values(r.certs)), r.alice) {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, certs.CAFile), text, 0o600))
	}
	if err != nil {
		r.t.Fatal(err)
	}
	<-time.After(reread)
}

// restart drains a node and starts it again.
func (r *secured) restart(name string) {
	r.t.Helper()
	if err := r.call(name, r.alice, func(ctx context.Context, admin kvpb.AdminClient) error {
		_, err := admin.Drain(ctx, new(kvpb.DrainRequest))
		return err
	}); err != nil {
		r.t.Fatal(err)
	}
	r.stop(name)
	r.start(name)
}

// increment adds 1 to a key until ctx ends, and returns the last value.
func increment(ctx context.Context, k *client.Keyspace) (value int64, err error) {
	for ctx.Err() == nil && err == nil {
		value, _, err = k.Increment(context.WithoutCancel(ctx), "calls", 1, client.WithTimeout(time.Minute))
	}
	return value, err
}

func TestCAIsReplacedWhileAClientCalls(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	r := startSecured(t, "n1", "n2", "n3")
	if err := r.call("n1", r.alice, func(ctx context.Context, admin kvpb.AdminClient) error {
		_, err := admin.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: store.CP.String()})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	c, err := client.Open(t.Context(), client.Config{Seeds: []string{r.nodes["n1"].Addr()}, Certs: r.alice})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var calls int64
	ended := make(chan error, 1)
	go func() {
		var err error
		calls, err = increment(ctx, c.Keyspace("orders"))
		ended <- err
	}()

	old := r.issue("alice", false)
	if err := certs.RotateCA(r.ca); err != nil {
		t.Fatal(err)
	}
	r.copyCA()
	for name, dir := range r.certs {
		if err := certs.Create(r.ca, dir, certs.Issue{Name: name, Node: true, Life: certs.DefaultLife}); err != nil {
			t.Fatal(err)
		}
	}
	if err := certs.Create(r.ca, r.alice, certs.Issue{Name: "alice", Life: certs.DefaultLife}); err != nil {
		t.Fatal(err)
	}
	<-time.After(reread)
	if removed, err := certs.FinishCA(r.ca); err != nil || removed != 1 {
		t.Fatalf("%d CAs are removed, %v", removed, err)
	}
	r.copyCA()
	for _, name := range []string{"n3", "n2"} { // so that everybody connects with the new certificates
		r.restart(name)
	}
	r.find("n1", "n2", "n3")

	cancel()
	if err := <-ended; err != nil || calls == 0 {
		t.Errorf("after %d calls one fails: %v", calls, err)
	}
	if err := r.call("n1", old, func(ctx context.Context, admin kvpb.AdminClient) error {
		_, err := admin.Status(ctx, new(kvpb.StatusRequest))
		return err
	}); err == nil {
		t.Error("a certificate of the old CA is accepted")
	}
}
