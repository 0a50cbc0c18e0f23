package backups

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

var secure = localcluster.MemoryConfig{Nodes: 1, Certs: true}

// addUser adds a user with rights to a keyspace, and returns a token.
func (c *cluster) addUser(name, keyspace string, rights ...string) string {
	c.t.Helper()
	_, err := c.admin().SetUser(c.t.Context(), &kvpb.SetUserRequest{Name: name})
	must(c.t, err)
	_, err = c.admin().Grant(c.t.Context(), &kvpb.GrantRequest{Role: name, Range: &kvpb.KeyRange{Keyspace: keyspace, Rights: rights}})
	must(c.t, err)
	token, err := c.admin().AddToken(c.t.Context(), &kvpb.AddTokenRequest{User: name})
	must(c.t, err)
	return token.GetSecret()
}

func (c *cluster) as(token string) *client.Client {
	c.t.Helper()
	cl, err := c.ClientAs(c.t.Context(), "", token)
	must(c.t, err)
	c.t.Cleanup(func() { _ = cl.Close() })
	return cl
}

func (c *cluster) wantRead(token, keyspace string, want error) {
	c.t.Helper()
	if _, err := c.as(token).Keyspace(keyspace).Get(c.t.Context(), "k"); !errors.Is(err, want) {
		c.t.Errorf("a read of %s by %.6s: got %v, want %v", keyspace, token, err, want)
	}
}

func TestUsersKeepTheirTokensAndRights(t *testing.T) {
	bubble(t, func(t *testing.T) {
		old, fresh := start(t, secure), start(t, secure)
		old.create(client.KeyspaceConfig{Name: "reused", Mode: store.CP})
		old.create(client.KeyspaceConfig{Name: "orders", Mode: store.CP})
		alice, bob := old.addUser("alice", "orders", "read"), old.addUser("bob", "reused", "read")
		admin := old.addUser("admin", "orders", "read")
		must(t, old.c.DeleteKeyspace(t.Context(), "reused"))
		old.create(client.KeyspaceConfig{Name: "reused", Mode: store.AP})
		file, _ := old.save()

		fresh.create(client.KeyspaceConfig{Name: "own", Mode: store.CP}) // it gets the ID that reused had
		for range 2 {
			if said, err := fresh.restore(file); err != nil || !strings.Contains(said, "3 users") {
				t.Fatal(said, err)
			}
		}
		fresh.wantRead(alice, "orders", nil)
		fresh.wantRead(alice, "reused", store.Denied)
		fresh.wantRead(bob, "reused", store.Denied)
		fresh.wantRead(bob, "own", store.Denied)
		fresh.wantRead(admin, "own", nil)

		if _, err := fresh.as(alice).SaveBackup(t.Context(), new(bytes.Buffer), client.BackupConfig{}); !errors.Is(err, store.Denied) {
			t.Errorf("a save by a reader: %v", err)
		}
		if _, err := fresh.as(alice).RestoreBackup(t.Context(), bytes.NewReader(file), client.RestoreConfig{}); !errors.Is(err, store.Denied) {
			t.Errorf("a restore by a reader: %v", err)
		}
	})
}

func TestUsersAreNeitherDroppedNorMixed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		old := start(t, secure)
		old.create(client.KeyspaceConfig{Name: "orders", Mode: store.CP})
		alice := old.addUser("alice", "orders", "read")
		file, _ := old.save()

		plain := start(t, nodes(1))
		if _, err := plain.restore(file); !errors.Is(err, store.Unsupported) {
			t.Errorf("without certificates: %v", err)
		}
		plain.wantContents("")
		if said, err := plain.restore(file, "--users=false"); err != nil || !strings.Contains(said, "were left out") {
			t.Error(said, err)
		}

		used := start(t, secure)
		other := used.addUser("alice", "*", "admin")
		if _, err := used.restore(file); !errors.Is(err, store.AlreadyExists) {
			t.Errorf("with another alice: %v", err)
		}
		if _, err := used.as(other).RestoreBackup(t.Context(), bytes.NewReader(file), client.RestoreConfig{}); !errors.Is(err, store.Denied) {
			t.Errorf("by an administrator with the name of a saved reader: %v", err)
		}
		used.wantContents("")
		_, err := used.restore(file, "--keyspace", "orders")
		must(t, err)
		used.wantRead(alice, "orders", store.Unauthenticated)
	})
}

func TestOperatorWhoIsNotInTheBackupKeepsItsRights(t *testing.T) {
	bubble(t, func(t *testing.T) {
		old, fresh := start(t, secure), start(t, secure)
		old.create(client.KeyspaceConfig{Name: "orders", Mode: store.CP})
		root := old.addUser("root", "*", "read", "admin")
		_, err := old.admin().RemoveUser(t.Context(), &kvpb.RemoveUserRequest{Name: "admin"})
		must(t, err)
		var file bytes.Buffer
		_, err = old.as(root).SaveBackup(t.Context(), &file, client.BackupConfig{})
		must(t, err)

		_, err = fresh.restore(file.Bytes())
		must(t, err)
		fresh.wantRead(root, "orders", nil)
		fresh.addUser("carol", "orders", "read")
	})
}
