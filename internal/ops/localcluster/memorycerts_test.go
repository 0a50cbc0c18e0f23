package localcluster_test

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestMemoryWithCertsHasUsers(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		ok := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{Nodes: 3, Latency: time.Millisecond, Certs: true})
		ok(err)
		outside, err := m.Outside()
		ok(err)
		defer func() {
			ok(m.Close())
			if _, err := os.Stat(outside.Certs); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the certificates remain after Close: %v", err)
			}
		}()
		admin, err := m.Admin("n1")
		ok(err)
		_, err = admin.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
		ok(err)
		_, err = admin.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})
		ok(err)
		_, err = admin.Grant(ctx, &kvpb.GrantRequest{Role: "alice", Range: &kvpb.KeyRange{Keyspace: "orders", Prefix: "eu/", Rights: []string{"write"}}})
		ok(err)
		token, err := admin.AddToken(ctx, &kvpb.AddTokenRequest{User: "alice"})
		ok(err)
		ok(m.Restart(ctx, "n2"))

		alice, err := m.ClientAs(ctx, "n2", token.GetSecret())
		ok(err)
		defer alice.Close()
		_, err = alice.Keyspace("orders").Put(ctx, "eu/1", nil)
		ok(err)
		if _, err = alice.Keyspace("orders").Put(ctx, "us/1", nil); !errors.Is(err, store.Denied) {
			t.Errorf("a put without the right: %v", err)
		}
	})
}
