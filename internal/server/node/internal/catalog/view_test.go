package catalog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/testing/alloctest"
	"github.com/dialkv/dialkv/store"
)

func encoded(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestAppliedChangesEqualAFullRead(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	h, c := newHistory(t)
	for range 300 {
		for range 1 + random.IntN(3) {
			name, id := fmt.Sprint("n", random.IntN(3)), 2+random.Uint64N(3)
			change := []store.Command{
				{Key: userPrefix + name, Value: encoded(t, &logpb.CatalogUser{Name: name, Roles: []string{fmt.Sprint(id)}})},
				{Key: rolePrefix + name, Value: encoded(t, &logpb.CatalogRole{Name: name, Grants: []*logpb.CatalogGrant{{Keyspace: id, Rights: 1}}})},
				{Key: keyspacePrefix + name, Value: encoded(t, &logpb.CatalogKeyspace{Id: id, Name: name, Mode: "cp", ReadOnly: id == 2})},
				{Key: restoredPrefix + name, Value: []byte(originRecord("backup", id))},
				{Key: pausedKey, Value: []byte{1}},
			}[random.IntN(5)]
			change.Op = []store.Op{store.Put, store.Put, store.Delete}[random.IntN(3)]
			if _, err := h.Write(t.Context(), change); err != nil {
				t.Fatal(err)
			}
		}
		reads := h.reads
		catchUp(t, c, nil)
		if h.reads != reads {
			t.Fatal("the catalog was read again")
		}
		got := c.view.Load()
		want, err := load(t.Context(), h.Read, store.Query{})
		if err != nil || !reflect.DeepEqual(got.layout, want.layout) {
			t.Fatalf("the layout is %+v, want %+v; %v", got.layout, want.layout, err)
		}
		if fmt.Sprint(got.access.Users, got.access.Roles) != fmt.Sprint(want.access.Users, want.access.Roles) {
			t.Fatalf("the users and roles are %+v, want %+v", got.access, want.access)
		}
	}
}

// withUsers returns a catalog whose users have 100 tokens each, and share a role with 1000 grants.
func withUsers(t *testing.T, count int) *Catalog {
	t.Helper()
	h, c := newHistory(t)
	record, err := encodeRole(auth.Role{Name: "staff", Grants: slices.Repeat([]auth.Grant{{Name: auth.Everything, Rights: auth.All}}, maxGrants)})
	catchUp(t, c, errors.Join(err, h.Put(t.Context(), rolePrefix+"staff", record, store.Condition{})))
	for i := range count {
		u := auth.User{Name: fmt.Sprint("u", i), Roles: []string{"staff"}, Tokens: make([]auth.Token, maxTokens)}
		if err := h.Put(t.Context(), userPrefix+u.Name, encoded(t, userRecord(u)), store.Condition{}); err != nil {
			t.Fatal(err)
		}
	}
	catchUp(t, c, nil)
	return c
}

func TestChangeLeavesOtherUsersAlone(t *testing.T) {
	c := withUsers(t, 1000)
	for name, change := range map[string]func() error{
		"user":  func() error { return c.SetUser(t.Context(), "new", []string{"staff"}) },
		"grant": func() error { return c.Grant(t.Context(), "other", auth.Everything, "", auth.Read) },
	} {
		if got := alloctest.Bytes(func() { catchUp(t, c, change()) }); got > 1<<20 {
			t.Errorf("a new %s took %d bytes", name, got)
		}
	}
}

func TestManifestStopsAtItsLimit(t *testing.T) {
	c := withUsers(t, 1000)
	whole, err := c.Manifest(1 << 30)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Manifest(proto.Size(whole)); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if got := alloctest.Bytes(func() { _, err = c.Manifest(64 << 10) }); !errors.Is(err, store.TooLarge) || got > 1<<20 {
		t.Errorf("beyond the limit: %d bytes and %v", got, err)
	}
}

func TestRolesAreLimited(t *testing.T) {
	h, c := newHistory(t)
	var names []string
	var failed error
	for i := range maxRoles - 1 {
		names = append(names, fmt.Sprint("r", i))
		failed = errors.Join(failed, h.Put(t.Context(), rolePrefix+names[i], encoded(t, &logpb.CatalogRole{Name: names[i]}), store.Condition{}))
	}
	catchUp(t, c, failed)

	catchUp(t, c, c.Grant(t.Context(), "last", auth.Everything, "", auth.Read))
	if err := c.Grant(t.Context(), "more", auth.Everything, "", auth.Read); !errors.Is(err, store.TooLarge) {
		t.Errorf("one more role in the cluster: %v", err)
	}
	h.values = map[string][]byte{rolePrefix + "last": h.items[rolePrefix+"last"].Values[0]} // for Get
	catchUp(t, c, c.Grant(t.Context(), "last", auth.Everything, "", auth.Write))
	catchUp(t, c, c.SetUser(t.Context(), "alice", names[:maxUserRoles]))
	if err := c.SetUser(t.Context(), "alice", names[:maxUserRoles+1]); !errors.Is(err, store.TooLarge) {
		t.Errorf("one more role of a user: %v", err)
	}
}
