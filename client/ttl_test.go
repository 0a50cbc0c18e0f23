package client_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestTTLIsSetReadAndRemovedWithAFence(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		ctx := t.Context()
		wantTTL := func(want time.Duration) {
			t.Helper()
			got, err := ks.GetMulti(ctx, []string{"{u}n"})
			must(t, err)
			if left := got[0].TTL(); left > want || left < want-time.Second {
				t.Errorf("%v are left, want %v", left, want)
			}
		}
		lock, err := ks.Lock(ctx, "{u}", time.Minute)
		must(t, err)
		fenced := client.Fenced(lock.Fence())
		for _, ttl := range []time.Duration{time.Hour, 2 * time.Hour} {
			_, r, err := ks.Increment(ctx, "{u}n", 1, client.WithTTL(ttl), client.KeepTTL(), fenced)
			if must(t, err); (r.Lease != 0) != (ttl == time.Hour) {
				t.Errorf("the increment with a TTL of %v has made lease %d", ttl, r.Lease)
			}
		}
		wantTTL(time.Hour)
		set, err := ks.SetTTL(ctx, "{u}n", 3*time.Hour, fenced)
		must(t, err)
		wantTTL(3 * time.Hour)

		must(t, lock.Unlock(ctx))
		_, err = ks.RemoveTTL(ctx, "{u}n", fenced)
		wantCode(t, err, store.Conflict)
		_, err = ks.RemoveTTL(ctx, "{u}n", client.IfRevision(set.Revision))
		must(t, err)
		wantTTL(0)
		wantText(t, ks, "{u}n", "2")
	}, shardedCP)
}

// Programs compare the dumps of replicas, so these must not have a time that each replica counts by itself.
func TestDumpOfACPReplicaHasNoRemainingTime(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		written, err := ks.Put(t.Context(), "k", value, client.WithTTL(time.Hour))
		must(t, err)
		admin, err := m.Admin(written.Proof.Node)
		must(t, err)
		dump, err := admin.Dump(t.Context(), &kvpb.DumpRequest{KeyspaceId: written.Proof.Group.Keyspace})
		must(t, err)
		if items := dump.GetItems(); len(items) != 1 || items[0].GetLease() != written.Lease || items[0].GetRemainingNs() != nil {
			t.Errorf("the dump has %v, want one key with lease %d and no remaining time", items, written.Lease)
		}
	})
}
