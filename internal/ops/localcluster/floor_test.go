package localcluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// putKeys writes the keys 0 to n-1 with a prefix, and returns the node that took each. The session is shortened
// beyond 24 groups.
func putKeys(t *testing.T, k *client.Keyspace, prefix string, n int, opts ...client.Option) map[string]string {
	t.Helper()
	nodes := make(map[string]string)
	for i := range n {
		key := fmt.Sprint(prefix, i)
		r, err := k.Put(token.ShortenEarly(within(t, 5*time.Second)), key, []byte("v"), opts...)
		if err != nil {
			t.Fatal(err)
		}
		nodes[key] = r.Proof.Node
	}
	return nodes
}

// A session of so many groups is shortened, and leaves its writes in the floor.
func TestLossIsReportedToASessionOfManyGroups(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Durability: "memory", Groups: 40})
		cl, err := c.Client(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		carts, named := cl.Keyspace("carts"), client.In(cl.NewSession())
		ofOwn, ofNamed := putKeys(t, carts, "own", 100), putKeys(t, carts, "named", 100, named)

		if err := c.RestartAll(within(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second) // the floor drops the lost writes

		for key := range ofOwn {
			if item, err := carts.Get(within(t, 5*time.Second), key); !errors.Is(err, store.WritesLost) {
				t.Fatalf("the client's own session reads %s as %+v, %v; want WritesLost", key, item, err)
			}
		}
		for key := range ofNamed {
			if item, err := carts.Get(within(t, 100*time.Millisecond), key, named); err == nil {
				t.Fatalf("the named session reads %s as %+v without an error", key, item)
			}
		}
	})
}

// The recovery loses the writes together with the records of the floor that name them.
func TestRecoveryIsReportedToASessionOfManyGroups(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Groups: 40})
		cl := s.client()
		carts, named := cl.Keyspace("carts"), cl.NewSession()
		s.must(nil, s.Kill(s.ctx(), "n3")) // nothing settles, so sessions and groups keep their marks
		time.Sleep(5 * time.Second)
		kept := putKeys(t, carts, "kept", 100, client.In(named))
		time.Sleep(time.Second)
		s.must(nil, errors.Join(s.Restart(s.ctx(), "n3"), s.Kill(s.ctx(), "n1")))
		time.Sleep(5 * time.Second)
		putKeys(t, carts, "own", 100)
		lost := putKeys(t, carts, "lost", 100, client.In(named))

		s.recoverFromN1()
		time.Sleep(5 * time.Second)

		for key := range lost {
			if item, err := carts.Get(s.ctx(), key, client.In(named)); !errors.Is(err, store.TokenMismatch) {
				t.Fatalf("the session reads %s as %+v, %v; want TokenMismatch", key, item, err)
			}
		}
		if _, err := carts.Get(s.ctx(), "own0"); !errors.Is(err, store.TokenMismatch) {
			t.Fatalf("the default session: %v; want TokenMismatch", err)
		}
		for key := range kept { // its successor inherits the marks of these writes
			if item, err := carts.Get(s.ctx(), key); !item.Found {
				t.Fatalf("the default session cannot read %s: %v", key, err)
			}
		}
		later := cl.NewSession()
		putKeys(t, carts, "later", 100, client.In(later))
		s.must(nil, later.Join(named.Token()))
		if _, err := carts.Get(s.ctx(), "lost0", client.In(later)); !errors.Is(err, store.TokenMismatch) {
			t.Errorf("a session with marks of both epochs: %v; want TokenMismatch", err)
		}
	})
}

// All sessions share the floor, so a mark also stands for the writes of others.
func TestLossInTheFloorStopsNoOtherHolderOfAMark(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Durability: "memory", Groups: 40})
		cl, err := c.Client(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		carts, author := cl.Keyspace("carts"), cl.NewSession()
		written := putKeys(t, carts, "k", 100, client.In(author))
		seen, errParse := token.Parse(author.Token())
		onlyMark := token.Token{Cluster: seen.Cluster, Epoch: seen.Epoch}
		onlyMark.Learn(store.GroupID{}, token.Deps{Mark: seen.Spilled().Mark})
		other, errResume := cl.ResumeSession(onlyMark.String())
		if err := errors.Join(errParse, errResume); err != nil || seen.Spilled().Mark.Empty() {
			t.Fatalf("the author has no mark: %v", err)
		}

		if err := c.RestartAll(within(t, time.Minute)); err != nil {
			t.Fatal(err)
		}

		for key := range written {
			if _, err := carts.Get(within(t, 5*time.Second), key, client.In(other)); err != nil {
				t.Fatalf("another session cannot read %s: %v", key, err)
			}
		}
	})
}

// The feed depends on writes to the cache, of which n1 loses some, and others are at n3 alone.
func TestLossAndADeadNodeStopNoNewSession(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Timing: calm})
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "cache", Mode: "ap", Durability: "memory", Groups: 40, Replicas: 1})
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "feed", Mode: "ap"})
		cl, err := c.Client(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		cache, feed, author := cl.Keyspace("cache"), cl.Keyspace("feed"), client.In(cl.NewSession())
		nodes := putKeys(t, cache, "k", 120, author)
		putKeys(t, feed, "news", 1, author)
		time.Sleep(3 * time.Second)

		if err := errors.Join(c.Restart(within(t, time.Minute), "n1"), c.Kill(t.Context(), "n3")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)

		for key, node := range nodes {
			if node != "n1" {
				continue
			}
			reader := client.In(cl.NewSession())
			_, errGet := feed.Get(t.Context(), "news0", reader)
			_, errPut := cache.Put(t.Context(), key, nil, reader)
			if err := errors.Join(errGet, errPut); err != nil {
				t.Fatalf("a new session cannot write %s: %v", key, err)
			}
		}
	})
}
