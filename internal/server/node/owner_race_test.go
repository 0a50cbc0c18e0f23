package node_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// twoTenants returns a cluster in which alice has the rights to orders/eu/, and bob to orders/us/.
func twoTenants(t *testing.T) *secured {
	c := startSecured(t, "n1", "n2", "n3")
	root := c.admin("root")
	_, err := root.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	for user, prefix := range map[string]string{"alice": "eu/", "bob": "us/"} {
		_, err = root.SetUser(t.Context(), &kvpb.SetUserRequest{Name: user})
		must(t, err)
		c.grant(root, user, "orders", prefix, "read", "write")
	}
	return c
}

// repeat calls do from some goroutines until the returned function is called.
func repeat(t *testing.T, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for ctx.Err() == nil {
				do(ctx)
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

// nextRevision returns the ID of the next lease or session. Every user can learn it from an absent key.
func nextRevision(t *testing.T, k *client.Keyspace) uint64 {
	item, err := k.Get(t.Context(), "eu/absent")
	must(t, err)
	return item.Revision + 1
}

func TestLeaseThatIsBeingGrantedBelongsToItsUser(t *testing.T) {
	linktest.Large(t)
	c := twoTenants(t)
	ctx := t.Context()
	alice := c.client(client.Config{Certs: c.issue("alice", false)}).Keyspace("orders")
	bob := c.client(client.Config{Certs: c.issue("bob", false)}).Keyspace("orders")
	_, err := alice.Put(ctx, "eu/1", nil) // opens the write sessions
	must(t, err)
	_, err = bob.Put(ctx, "us/1", nil)
	must(t, err)

	const rounds = 20
	deleted := 0
	for i := range rounds {
		id, key := nextRevision(t, alice), fmt.Sprint("us/cart", i)
		stop := repeat(t, func(ctx context.Context) { _ = alice.Lease("", id).Revoke(ctx) })
		<-time.After(20 * time.Millisecond)
		_, err := bob.Put(ctx, key, []byte("bob's"), client.WithTTL(time.Hour))
		stop()
		must(t, err)
		item, err := bob.Get(ctx, key)
		must(t, err)
		if !item.Found {
			deleted++
		}
	}
	if deleted > 0 {
		t.Errorf("alice, who has no right to us/, has deleted %d of %d keys that bob put there with a TTL of an hour", deleted, rounds)
	}
}

func TestWriteSessionThatIsBeingOpenedBelongsToItsUser(t *testing.T) {
	linktest.Large(t)
	c := twoTenants(t)
	ctx := t.Context()
	alice := c.client(client.Config{Certs: c.issue("alice", false)}).Keyspace("orders")
	first, err := alice.Put(ctx, "eu/1", nil)
	must(t, err)
	atLeader := kvpb.NewKVClient(c.dial("alice", first.Proof.Node))
	bobCerts := c.issue("bob", false)

	const rounds = 20
	lost := 0
	var entered atomic.Int32
	for i := range rounds {
		bob, key := c.client(client.Config{Certs: bobCerts}).Keyspace("orders"), fmt.Sprint("us/", i)
		_, err := bob.Get(ctx, key) // connects
		must(t, err)
		id := nextRevision(t, alice)
		stop := repeat(t, func(ctx context.Context) {
			w, err := atLeader.Write(ctx, &kvpb.WriteRequest{Keyspace: "orders", Op: kvpb.Op_OP_PUT, Key: "eu/1", Session: id, Number: 1, Lowest: 1})
			if err == nil && w.GetError() == nil {
				entered.Add(1)
			}
		})
		<-time.After(20 * time.Millisecond)
		_, err = bob.Put(ctx, key, []byte("paid")) // the first write of a client opens its session
		stop()
		must(t, err)
		item, err := bob.Get(ctx, key, client.At(store.Strong))
		must(t, err)
		if !item.Found {
			lost++
		}
	}
	if lost > 0 || entered.Load() > 0 {
		t.Errorf("%d of %d acknowledged writes of bob are lost; %d requests of alice were served in his sessions", lost, rounds, entered.Load())
	}
}

func TestOneUserCannotTakeAllWriteSessions(t *testing.T) {
	linktest.Large(t)
	c := twoTenants(t)
	ctx := t.Context()
	first, err := c.client(client.Config{Certs: c.issue("alice", false)}).Keyspace("orders").Put(ctx, "eu/1", nil)
	must(t, err)
	atLeader := kvpb.NewKVClient(c.dial("alice", first.Proof.Node))
	var opened atomic.Int32
	var all sync.WaitGroup
	for range 256 {
		all.Go(func() {
			for opened.Load() < 70_000 {
				if w, err := atLeader.Write(ctx, &kvpb.WriteRequest{Keyspace: "orders", Op: kvpb.Op_OP_OPEN_SESSION}); err != nil || w.GetError() != nil {
					return
				}
				opened.Add(1)
			}
		})
	}
	all.Wait()
	if _, err := c.client(client.Config{Certs: c.issue("bob", false)}).Keyspace("orders").Put(ctx, "us/1", nil); err != nil {
		t.Errorf("after alice has opened %d sessions, bob cannot write: %v", opened.Load(), err)
	}
}
