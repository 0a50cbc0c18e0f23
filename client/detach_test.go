package client_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

func TestDetachedLockIsHeldUntilItsLeaseEnds(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		ks := clienttest.Start(t, clienttest.Config{Nodes: 1}).Create(clienttest.Keyspace{Name: "ks", Mode: store.CP})
		lock, err := ks.Lock(ctx, "a", time.Second)
		must(t, err)
		must(t, ks.Lease(lock.Fence().Key, lock.Detach().ID()).KeepAlive(ctx))
		wantCode(t, errOf(ks.TryLock(ctx, "a", time.Second)), store.Conflict)
		time.Sleep(3 * time.Second)
		must(t, errOf(ks.TryLock(ctx, "a", time.Second)))
	})
}

func TestIfUnchangedFailsInAKeyspaceThatWasCreatedAgain(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), clienttest.Start(t, clienttest.Config{Nodes: 1})
		create := func() (*client.Keyspace, client.Item) {
			ks := c.Create(clienttest.Keyspace{Name: "ks", Mode: store.CP})
			must(t, errOf(ks.Put(ctx, "k", []byte("v"))))
			item, err := ks.Get(ctx, "k")
			must(t, err)
			return ks, item
		}
		_, old := create()
		must(t, c.Client().DeleteKeyspace(ctx, "ks"))
		ks, item := create()
		old.Revision = item.Revision // so that only the keyspace differs
		wantCode(t, errOf(ks.Put(ctx, "k", nil, client.IfUnchanged(old))), store.Conflict)
		must(t, errOf(ks.Put(ctx, "k", nil, client.IfUnchanged(item))))
		wantCode(t, errOf(ks.Put(ctx, "k", nil, client.IfUnchanged(item))), store.Conflict)
	})
}
