package backups

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/backup/archive"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

var orders = client.KeyspaceConfig{Name: "orders", Mode: store.CP, Groups: 1}

// grant replaces the rights of a role to KEYSPACE or KEYSPACE/PREFIX.
func (c *cluster) grant(role, keys string, rights ...string) {
	c.t.Helper()
	keyspace, prefix, _ := strings.Cut(keys, "/")
	granted := &kvpb.KeyRange{Keyspace: keyspace, Prefix: prefix, Rights: rights}
	_, err := c.admin().Grant(c.t.Context(), &kvpb.GrantRequest{Role: role, Range: granted})
	must(c.t, err)
}

func (c *cluster) removeUser(name string) {
	c.t.Helper()
	_, err := c.admin().RemoveUser(c.t.Context(), &kvpb.RemoveUserRequest{Name: name})
	must(c.t, err)
}

// wantGrants checks what kvctl role list shows, except for the role of the first user.
func (c *cluster) wantGrants(want string) {
	c.t.Helper()
	access, err := c.admin().Access(c.t.Context(), new(kvpb.AccessRequest))
	must(c.t, err)
	var listed []string
	for _, role := range access.GetRoles() {
		for _, g := range role.GetGrants() {
			if role.GetName() != "admin" {
				listed = append(listed, fmt.Sprint(role.GetName(), " ", g.GetKeyspace(), "/", g.GetPrefix(), " ", g.GetRights()))
			}
		}
	}
	if got := strings.Join(listed, ", "); got != want {
		c.t.Errorf("the grants are %q, want %q", got, want)
	}
}

// deleteAndRestore deletes the keyspace orders and restores it. It returns all that kvctl prints.
func (c *cluster) deleteAndRestore(file []byte, flags ...string) string {
	c.t.Helper()
	must(c.t, c.c.DeleteKeyspace(c.t.Context(), "orders"))
	said, err := c.restore(file, append(flags, "--keyspace", "orders")...)
	must(c.t, err)
	return said
}

func withAndWithoutUsers(t *testing.T, test func(t *testing.T, flag string)) {
	for _, flag := range []string{"--users=false", "--users"} {
		t.Run(flag, func(t *testing.T) { bubble(t, func(t *testing.T) { test(t, flag) }) })
	}
}

func TestDeletedKeyspaceGetsItsGrantsBack(t *testing.T) {
	withAndWithoutUsers(t, func(t *testing.T, flag string) {
		c := start(t, secure)
		c.create(orders)
		c.create(client.KeyspaceConfig{Name: "carts", Mode: store.AP})
		alice := c.addUser("alice", "orders", "read")
		c.grant("alice", "carts", "read")
		file, _ := c.save()
		c.grant("alice", "carts/a", "write")
		bob := c.addUser("bob", "orders", "read")

		for range 2 {
			c.deleteAndRestore(file, flag)
			c.wantRead(alice, "orders", nil)
			c.wantRead(alice, "carts", nil)
			c.wantRead(bob, "orders", nil)
			c.wantGrants("alice orders/ [read], alice carts/ [read], alice carts/a [write], bob orders/ [read]")
		}
		must(t, c.c.DeleteKeyspace(t.Context(), "orders"))
		c.wantGrants("alice carts/ [read], alice carts/a [write]")
	})
}

// reshard gives the keyspace orders that many groups.
func (c *cluster) reshard(groups uint32) {
	c.t.Helper()
	progress, err := c.admin().Migrate(c.t.Context(), &kvpb.MigrateRequest{Name: "orders", Groups: groups})
	for err == nil {
		_, err = progress.Recv()
	}
	if err != io.EOF {
		c.t.Fatal(err)
	}
}

func TestReshardedKeyspaceGetsItsGrantsBack(t *testing.T) {
	withAndWithoutUsers(t, func(t *testing.T, flag string) {
		c := start(t, secure)
		c.create(orders)
		c.addUser("alice", "orders", "read")
		c.reshard(2)
		file, _ := c.save()
		c.addUser("bob", "orders", "read")

		for _, groups := range []uint32{3, 1} { // the second time, a restored keyspace is resharded
			c.reshard(groups)
			c.deleteAndRestore(file, flag)
			c.wantGrants("alice orders/ [read], bob orders/ [read]")
		}
	})
}

func TestUsersAreRestoredAfterTheKeyspaceWasResharded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		old := start(t, secure)
		old.create(orders)
		old.addUser("alice", "orders", "read")
		file, _ := old.save()
		c := start(t, secure)
		_, err := c.restore(file, "--users=false")
		must(t, err)
		c.reshard(2)

		_, err = c.restore(file, "--users")
		must(t, err)
		c.wantGrants("alice orders/ [read]")
	})
}

func TestRestoreBringsBackNothingThatWasRevoked(t *testing.T) {
	withAndWithoutUsers(t, func(t *testing.T, flag string) {
		c := start(t, secure)
		c.create(orders)
		c.addUser("narrowed", "orders", "read", "write")
		revoked, removed := c.addUser("revoked", "orders", "read"), c.addUser("removed", "*", "read", "admin")
		c.addUser("namesake", "orders", "read")
		file, _ := c.save()
		c.grant("narrowed", "orders", "read")
		c.grant("revoked", "orders")
		c.removeUser("removed")
		c.removeUser("namesake")
		namesake := c.addUser("namesake", "orders")

		said := c.deleteAndRestore(file, flag)
		if strings.Contains(said, "users and permissions are kept") != (flag == "--users") || !strings.Contains(said, "0 users") {
			t.Error(said)
		}
		c.wantGrants("narrowed orders/ [read]")
		c.wantRead(revoked, "orders", store.Denied)
		c.wantRead(namesake, "orders", store.Denied)
		c.wantRead(removed, "orders", store.Unauthenticated)
	})
}

func TestGrantsOnALaterKeyspaceReturnOnlyIfTheSavedOneHadThem(t *testing.T) {
	withAndWithoutUsers(t, func(t *testing.T, flag string) {
		c := start(t, secure)
		c.create(orders)
		alice := c.addUser("alice", "orders", "read")
		file, _ := c.save()
		must(t, c.c.DeleteKeyspace(t.Context(), "orders"))
		c.create(orders)
		c.wantGrants("")
		c.grant("alice", "orders", "read", "write")
		bob := c.addUser("bob", "orders", "read")

		c.deleteAndRestore(file, flag)
		c.wantGrants("alice orders/ [read]")
		c.wantRead(alice, "orders", nil)
		c.wantRead(bob, "orders", store.Denied)
	})
}

// Both clusters have the same names, and give their first keyspace the same ID.
func TestKeyspaceOfAnotherClusterGetsNoGrantsOfThisOne(t *testing.T) {
	bubble(t, func(t *testing.T) {
		other, c := start(t, secure), start(t, secure)
		other.create(orders)
		other.addUser("alice", "orders", "read")
		file, _ := other.save()
		c.create(orders)
		alice := c.addUser("alice", "orders", "read")

		c.deleteAndRestore(file)
		c.wantGrants("")
		c.wantRead(alice, "orders", store.Denied)
		if _, err := c.restore(file, "--users"); !errors.Is(err, store.AlreadyExists) {
			t.Errorf("with the other alice: %v", err)
		}
	})
}

func TestRebuiltClusterGetsGrantsKeyspaceByKeyspace(t *testing.T) {
	withAndWithoutUsers(t, func(t *testing.T, flag string) {
		c := start(t, secure)
		c.create(orders)
		c.create(client.KeyspaceConfig{Name: "carts", Mode: store.AP})
		alice := c.addUser("alice", "orders", "read")
		c.grant("alice", "carts", "read")
		file, _ := c.save()
		must(t, c.Kill(t.Context(), "n1"))
		must(t, c.Unmount("n1"))
		must(t, c.Restart(t.Context(), "n1"))

		for _, name := range []string{"orders", "carts"} {
			_, err := c.restore(file, "--users", "--keyspace", name)
			must(t, err)
			c.wantRead(alice, name, nil)
		}
		c.c = c.as("")
		c.deleteAndRestore(file, flag)
		c.wantRead(alice, "orders", nil)
		c.wantGrants("alice orders/ [read], alice carts/ [read]")
	})
}

// withoutOrigin returns a backup of one group as release 0.3.0 writes it.
func withoutOrigin(t *testing.T, file []byte) []byte {
	m, _, err := archive.Verify(bytes.NewReader(file))
	must(t, err)
	m.Access.Origin = ""
	var end bytes.Buffer
	w := archive.NewWriter(&end)
	end.Reset() // file has the header
	must(t, w.Finish(m))
	group := m.Keyspaces[0].Saved[0]
	return slices.Concat(file[:group.Offset+group.Bytes], end.Bytes())
}

// A restore of release 0.3.0 has stored a keyspace without its grants.
func TestUsersFlagReturnsGrantsThatAnEarlierRestoreLeftOut(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, secure)
		c.create(orders)
		alice := c.addUser("alice", "orders", "read")
		file, _ := c.save()
		c.deleteAndRestore(withoutOrigin(t, file)) // which is taken for a backup of another epoch
		c.wantRead(alice, "orders", store.Denied)

		_, err := c.restore(file)
		must(t, err)
		c.wantRead(alice, "orders", nil)
	})
}

func TestAdministratorOfAKeyspaceMayNotRestoreIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, secure)
		c.create(orders)
		alice := c.addUser("alice", "orders", "read", "admin")
		file, _ := c.save()
		must(t, c.as(alice).DeleteKeyspace(t.Context(), "orders"))

		_, err := c.as(alice).RestoreBackup(t.Context(), bytes.NewReader(file), client.RestoreConfig{SkipUsers: true})
		if !errors.Is(err, store.Denied) {
			t.Errorf("got %v, want Denied", err)
		}
		c.wantGrants("")
	})
}
