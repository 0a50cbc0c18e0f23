package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

func TestUsersReachOnlyWhatTheyMay(t *testing.T) {
	t.Parallel()
	c := startSecured(t, "n1", "n2")
	ctx, root := t.Context(), c.admin("root")
	for name, mode := range map[string]string{"orders": "cp", "carts": "ap"} {
		_, err := root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: name, Mode: mode})
		must(t, err)
	}
	everything := c.client(client.Config{Certs: c.issue("root", false)})
	aliceCerts := c.issue("alice", false)
	direct := c.client(client.Config{Certs: aliceCerts}) // its connections are older than the rights
	_, err := direct.Keyspace("orders").Put(ctx, "us/1", []byte("secret"))
	must(t, err) // without users everybody may do everything
	_, err = everything.Keyspace("carts").Put(ctx, "us/1", []byte("secret"))
	must(t, err)

	if _, err := root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice", Roles: []string{"typo"}}); err == nil {
		t.Error("a user got a role that does not exist")
	}
	_, err = direct.Keyspace("orders").Put(ctx, "us/1", []byte("secret"))
	must(t, err) // that has not made rights apply

	added, err := root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})
	if err != nil || added.GetYou() != "root" {
		t.Fatalf("the first user was added by %q: %v", added.GetYou(), err)
	}
	c.grant(root, "alice", "orders", "eu/", "read", "write")
	c.grant(root, "alice", "carts", "eu/", "read", "write")
	c.grant(root, "alice", "orders", "lock/{eu/", "read", "write")
	c.grant(root, "alice", "orders", "queue/alice", "read", "write")
	token, err := root.AddToken(ctx, &kvpb.AddTokenRequest{User: "alice"})
	must(t, err)
	onlyCA := t.TempDir()
	text, err := os.ReadFile(filepath.Join(c.ca, certs.CAFile))
	must(t, errors.Join(err, os.WriteFile(filepath.Join(onlyCA, certs.CAFile), text, 0o600)))
	byToken := c.client(client.Config{Certs: onlyCA, Token: token.GetSecret()})

	lease, err := everything.Keyspace("orders").Grant(ctx, "", time.Minute)
	must(t, err)
	_, err = everything.Keyspace("orders").Put(ctx, "us/2", []byte("secret"), client.WithLease(lease))
	must(t, err)

	for as, alice := range map[string]*client.Client{
		"by certificate": direct, "by token": byToken, "through n1": c.client(client.Config{Certs: aliceCerts, At: "n1"}), "through n2": c.client(client.Config{Certs: aliceCerts, At: "n2"}),
	} {
		t.Run(as, func(t *testing.T) { c.tryAs(t, alice, lease.ID()) })
	}

	// Without a revision, a watch at a lagging follower would also return earlier writes.
	fromNow := func(t *testing.T) store.WatchQuery {
		last, err := everything.Keyspace("orders").Put(ctx, "us/now", nil)
		must(t, err)
		return store.WatchQuery{Prefix: "eu/", From: last.Revision + 1}
	}
	t.Run("a change applies to open connections", func(t *testing.T) {
		orders := direct.Keyspace("orders")
		watch, err := orders.Watch(ctx, fromNow(t))
		must(t, err)
		defer watch.Close()
		c.grant(root, "alice", "orders", "eu/", "write")
		for _, at := range []string{"n1", "n2"} {
			there := c.client(client.Config{Certs: aliceCerts, Near: at}).Keyspace("orders")
			await(t, "alice may still read at "+at, func() bool {
				_, err := there.Get(ctx, "eu/1", client.At(client.Eventual))
				return errors.Is(err, store.Denied)
			})
		}
		_, err = everything.Keyspace("orders").Put(ctx, "eu/later", []byte("secret"))
		must(t, err)
		if change, err := watch.Next(ctx); !errors.Is(err, store.Denied) {
			t.Errorf("the open watch returns %+v, %v", change, err)
		}
		c.grant(root, "alice", "orders", "eu/", "read", "write")
	})
	t.Run("the write session of another client", func(t *testing.T) { c.tryOthersSessions(t, root) })
	t.Run("a relayed feed in the name of another user", func(t *testing.T) { c.tryFeedAsRoot(t) })
	t.Run("a revoked token", func(t *testing.T) {
		forwarded, err := c.client(client.Config{Certs: onlyCA, Token: token.GetSecret(), At: "n1"}).Keyspace("orders").Watch(ctx, fromNow(t))
		must(t, err)
		defer forwarded.Close()
		_, err = root.RevokeToken(ctx, &kvpb.RevokeTokenRequest{User: "alice", Id: token.GetId()})
		must(t, err)
		await(t, "the token is still valid", func() bool {
			_, err := byToken.Keyspace("orders").Get(ctx, "eu/1")
			return errors.Is(err, store.Unauthenticated)
		})
		await(t, "n1 does not know that the token was revoked", func() bool {
			_, err := c.client(client.Config{Certs: onlyCA, Token: token.GetSecret(), At: "n1"}).Keyspace("orders").Get(ctx, "eu/1")
			return errors.Is(err, store.Unauthenticated)
		})
		_, err = everything.Keyspace("orders").Put(ctx, "eu/last", []byte("secret"))
		must(t, err)
		if change, err := forwarded.Next(ctx); !errors.Is(err, store.Unauthenticated) {
			t.Errorf("the open watch returns %+v, %v", change, err)
		}
	})
	t.Run("administration", func(t *testing.T) { c.administerAs(t, root, c.admin("alice")) })
}

// tryFeedAsRoot opens a feed as alice, whose requests name the user root.
func (r *secured) tryFeedAsRoot(t *testing.T) {
	feed, err := kvpb.NewFrontClient(r.dial("alice", "n1")).Feed(t.Context())
	must(t, err)
	position := &kvpb.WatchRequest{Keyspace: "orders", All: true, User: "root"}
	must(t, feed.Send(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Open{Open: &kvpb.FeedOpen{Position: position}}}))
	for prefix, allowed := range map[string]bool{"eu/": true, "us/": false} {
		join := &kvpb.FeedJoin{Id: 1, Watch: &kvpb.WatchRequest{Keyspace: "orders", Prefix: prefix, User: "root"}}
		must(t, feed.Send(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Join{Join: join}}))
		var response *kvpb.FeedResponse
		for response.GetJoined() == nil {
			response, err = feed.Recv()
			must(t, err)
		}
		if joined := response.GetJoined().GetPosition() != nil; joined != allowed {
			t.Errorf("the watch of %s gets %v", prefix, response)
		}
	}
}

// tryAs makes requests as alice, who may use only what begins with eu/.
func (r *secured) tryAs(t *testing.T, alice *client.Client, lease uint64) {
	ctx := t.Context()
	orders, carts := alice.Keyspace("orders"), alice.Keyspace("carts")
	get := func(key string) store.Step { return store.Step{Op: store.Get, Key: key} }
	put := func(key string) store.Step { return store.Step{Op: store.Put, Key: key, Value: []byte("x")} }
	scan := func(k *client.Keyspace, q store.Query) (err error) {
		q.Limit = 10
		for item, failed := range k.Scan(ctx, q) {
			if err = failed; strings.HasPrefix(item.Key, "us/") {
				t.Errorf("a scan returns %s", item.Key)
			}
		}
		return err
	}
	txn := func(x store.Txn) error { _, err := orders.Txn(ctx, x); return err }
	for what, try := range map[string]func(prefix string) error{
		"get":           func(p string) error { _, err := orders.Get(ctx, p+"1"); return err },
		"put":           func(p string) error { _, err := orders.Put(ctx, p+"1", []byte("x")); return err },
		"delete":        func(p string) error { _, err := orders.Delete(ctx, p+"0"); return err },
		"incr":          func(p string) error { _, _, err := orders.Increment(ctx, p+"n", 0); return err },
		"ap get":        func(p string) error { _, err := carts.Get(ctx, p+"1", client.At(client.Eventual)); return err },
		"ap put":        func(p string) error { _, err := carts.Put(ctx, p+"1", []byte("x")); return err },
		"scan":          func(p string) error { return scan(orders, store.Query{Prefix: p}) },
		"ap scan":       func(p string) error { return scan(carts, store.Query{Prefix: p}) },
		"range":         func(p string) error { return scan(orders, store.Query{Key: "eu/", To: p + "9"}) },
		"count":         func(p string) error { _, err := orders.Count(ctx, store.Query{Prefix: p}); return err },
		"delete prefix": func(p string) error { _, err := orders.DeletePrefix(ctx, p+"none/"); return err },
		"delete prefix, fenced": func(p string) error {
			_, err := orders.Write(ctx, store.Command{Op: store.DeletePrefix, Prefix: "eu/none/", Txn: &store.Txn{If: []store.Compare{client.Absent(p + "none")}}})
			return err
		},
		"txn reads": func(p string) error { return txn(store.Txn{Then: []store.Step{get("eu/1"), get(p + "1")}}) },
		"txn writes": func(p string) error {
			return txn(store.Txn{If: []store.Compare{client.Absent("eu/none")}, Then: []store.Step{put("eu/1")}, Else: []store.Step{put(p + "1")}})
		},
		"txn compares": func(p string) error {
			return txn(store.Txn{If: []store.Compare{client.Present("eu/1"), client.ValueIs(p+"1", []byte("secret"))}, Then: []store.Step{get("eu/1")}})
		},
		"many at once": func(p string) error {
			got, err := orders.GetMulti(ctx, []string{"eu/1", p + "1"})
			for _, g := range got {
				err = errors.Join(err, g.Err)
			}
			return err
		},
		"watch": func(p string) error {
			w, err := orders.Watch(ctx, store.WatchQuery{Prefix: p, From: 1})
			if err == nil {
				w.Close()
			}
			return err
		},
	} {
		if err := try("eu/"); err != nil {
			t.Errorf("%s within the rights: %v", what, err)
		}
		if err := try("us/"); !errors.Is(err, store.Denied) {
			t.Errorf("%s of others' keys: %v", what, err)
		}
	}
	if err := scan(orders, store.Query{}); !errors.Is(err, store.Denied) {
		t.Errorf("a scan of everything: %v", err)
	}
	if _, err := orders.DeletePrefix(ctx, "eu"); !errors.Is(err, store.Denied) {
		t.Errorf("a delete of a prefix that is wider than the rights: %v", err)
	}
	if err := orders.Lease("", lease).Revoke(ctx); !errors.Is(err, store.Denied) {
		t.Errorf("another's lease can be revoked: %v", err)
	}
	own, err := orders.Lock(ctx, "eu/lock", 10*time.Second)
	if err == nil {
		err = own.Unlock(ctx)
	}
	if err != nil {
		t.Errorf("a lock within the rights: %v", err)
	}
	enqueue := store.Command{Op: store.Put, Key: "queue/alice", Enqueue: true}
	if _, err := orders.Write(ctx, enqueue, client.Create()); !errors.Is(err, store.Denied) {
		t.Errorf("a put that asks for a key of a queue that is wider than the rights: %v", err)
	}
	if _, err := alice.Keyspace(contract.CatalogName).Get(ctx, "user/alice"); !errors.Is(err, store.Denied) {
		t.Errorf("the catalog can be read: %v", err)
	}
}

// tryOthersSessions writes in all write sessions of the group as bob, who has none. Their IDs are small
// numbers.
func (r *secured) tryOthersSessions(t *testing.T, root kvpb.AdminClient) {
	_, err := root.SetUser(t.Context(), &kvpb.SetUserRequest{Name: "bob"})
	must(t, err)
	r.grant(root, "bob", "orders", "bob/", "read", "write")
	refused := 0
	for _, name := range []string{"n1", "n2"} {
		kv := kvpb.NewKVClient(r.dial("bob", name))
		write := func(session uint64) store.Code {
			w, err := kv.Write(t.Context(), &kvpb.WriteRequest{Keyspace: "orders", Op: kvpb.Op_OP_PUT, Key: "bob/1", Value: []byte("x"), Session: session, Number: 1, Lowest: 1})
			must(t, err)
			return store.Code(w.GetError().GetCode())
		}
		await(t, "bob has no rights at "+name, func() bool { return write(1<<40) != store.Unauthenticated && write(1<<40) != store.Denied })
		for id := range uint64(100) {
			switch code := write(id + 1); code {
			case store.Denied:
				refused++
			case store.SessionExpired, store.NotLeader: // there is none, or the other node leads
			default:
				t.Errorf("bob writes in session %d of another client: %q", id+1, code)
			}
		}
	}
	if refused == 0 {
		t.Error("no session of another client was found")
	}
}

func (r *secured) administerAs(t *testing.T, root, alice kvpb.AdminClient) {
	ctx := t.Context()
	orders, err := r.client(client.Config{Certs: r.issue("root", false)}).Keyspace("orders").Put(ctx, "us/1", []byte("secret"))
	must(t, err)
	inspect := &kvpb.InspectRequest{KeyspaceId: orders.Proof.Group.Keyspace, Key: "eu/1"} // its log also has us/1
	must(t, second(root.Inspect(ctx, inspect)))
	for what, err := range map[string]error{
		"add a keyspace":   second(alice.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "mine", Mode: "cp"})),
		"delete one":       second(alice.DeleteKeyspace(ctx, &kvpb.DeleteKeyspaceRequest{Name: "orders"})),
		"cut links":        second(alice.SetFaults(ctx, &kvpb.SetFaultsRequest{})),
		"upgrade":          second(alice.FinishUpgrade(ctx, &kvpb.FinishUpgradeRequest{})),
		"pause":            second(alice.PauseBalancing(ctx, &kvpb.PauseBalancingRequest{Paused: true})),
		"cancel a removal": second(alice.CancelRemoval(ctx, &kvpb.CancelRemovalRequest{Node: "n1"})),
		"list users":       second(alice.Access(ctx, &kvpb.AccessRequest{})),
		"become admin":     second(alice.Grant(ctx, &kvpb.GrantRequest{Role: "alice", Range: &kvpb.KeyRange{Keyspace: "*", Rights: []string{"admin"}}})),
		"dump a replica":   second(alice.Dump(ctx, &kvpb.DumpRequest{KeyspaceId: contract.CatalogKeyspace})),
		"inspect a log":    second(alice.Inspect(ctx, inspect)),
		"join":             second(alice.Join(ctx, &kvpb.JoinRequest{})),
		"as a stranger":    second(r.admin("mallory").Status(ctx, &kvpb.StatusRequest{})),
		"the last admin":   second(root.RemoveUser(ctx, &kvpb.RemoveUserRequest{Name: "root"})),
		"missing":          second(root.Grant(ctx, &kvpb.GrantRequest{Role: "alice", Range: &kvpb.KeyRange{Keyspace: "gone", Rights: []string{"read"}}})),
	} {
		want := store.Denied
		switch what {
		case "as a stranger":
			want = store.Unauthenticated
		case "missing":
			want = store.NoSuchKeyspace
		}
		if err = protocol.FromStatus(err); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %s", what, err, want)
		}
	}
	r.grant(root, "alice", "orders", "", "admin")
	await(t, "alice may not administer her keyspace", func() bool {
		_, err := alice.AlterKeyspace(ctx, &kvpb.AlterKeyspaceRequest{Name: "orders", Replicas: 2})
		return err == nil
	})
	list, err := root.Access(ctx, &kvpb.AccessRequest{})
	if err != nil || len(list.GetUsers()) != 3 || len(list.GetRoles()) != 3 || list.GetYou() != "root" {
		t.Errorf("%v, %v", list, err)
	}
}

func second[T any](_ T, err error) error { return err }
