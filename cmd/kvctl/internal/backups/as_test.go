package backups

import (
	"errors"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/store"
)

func TestRestoreAsReplacesAndMistakesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, nodes(3))
		live := c.create(orders)
		c.create(client.KeyspaceConfig{Name: "carts", Mode: store.AP})
		c.write(live, put("k", "saved"))
		file, _ := c.save()
		c.write(live, put("k", "live"))
		must(t, c.c.DeleteKeyspace(t.Context(), "carts"))
		for _, step := range []struct {
			flags string
			err   error
			says  string
		}{
			{"--as copy", store.Invalid, "--keyspace"},
			{"--keyspace orders,carts --as copy", store.Invalid, "--keyspace"},
			{"--keyspace orders --as copy --users", store.Invalid, "--users"},
			{"--keyspace orders --as=", store.Invalid, ""},
			{"--keyspace orders --as a/b", store.Invalid, ""},
			{"--keyspace orders --as " + backup.StagingName("orders"), store.Invalid, "another name"},
			{"--keyspace nosuch --as copy", store.NoSuchKeyspace, ""},
			{"--keyspace orders", store.AlreadyExists, "--keyspace orders --as NAME"},
			{"--keyspace orders --as orders", store.AlreadyExists, "not in use"},
			{"--keyspace orders --as copy --groups 3 --replicas 1", nil, "copy"},
			{"--keyspace orders --as copy", nil, "earlier"},
			{"--keyspace carts --as copy", store.AlreadyExists, "not in use"},
			{"--keyspace orders --as carts", nil, "carts"},
			{"--keyspace carts", store.AlreadyExists, ""},
		} {
			said, err := c.restore(file, strings.Fields(step.flags)...)
			if err != nil {
				said = store.AsError(err).Try
			}
			if !errors.Is(err, step.err) || !strings.Contains(said, step.says) {
				t.Errorf("%s: got %v and %q, want %v and %q", step.flags, err, said, step.err, step.says)
			}
		}
		for name, want := range map[string]string{"orders": "live", "copy": "saved", "carts": "saved"} {
			if item, err := c.at("n1", name).Get(t.Context(), "k"); err != nil || string(item.Value) != want {
				t.Errorf("%s has %q, %v, want %q", name, item.Value, err, want)
			}
		}
	})
}

func TestRestoreAsMovesNoGrants(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, secure)
		c.create(orders)
		c.create(client.KeyspaceConfig{Name: "carts", Mode: store.AP})
		alice, bob := c.addUser("alice", "orders", "read"), c.addUser("bob", "carts", "read")
		file, _ := c.save()
		must(t, c.c.DeleteKeyspace(t.Context(), "carts"))
		_, err := c.restore(file, "--keyspace", "orders", "--as", "carts")
		must(t, err)
		c.wantRead(alice, "carts", store.Denied)
		c.wantRead(bob, "carts", store.Denied)
		c.wantGrants("alice orders/ [read]")
	})
}
