package client_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestNestedNamesAreDifferentLocks(t *testing.T) {
	whole(t, 2, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		for _, name := range []string{"{a}/b/c", "{a}/0000000000000001", "{a}/", "a}/b", "{a}/b", "a"} {
			must(t, errOf(ks.TryLock(t.Context(), name, time.Minute)))
			wantCode(t, errOf(ks.TryLock(t.Context(), name, time.Minute)), store.Conflict)
			wantCode(t, errOf(ks.Lock(t.Context(), name, time.Minute, client.WithTimeout(time.Second))), store.Unavailable)
		}
		must(t, errOf(ks.Lock(t.Context(), "{x}/y", time.Minute)))
		must(t, errOf(ks.Lock(within(t, time.Second), "{x}", time.Minute)))
	})
}

func TestNestedNamesAreDifferentElections(t *testing.T) {
	whole(t, 1, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		must(t, errOf(ks.Campaign(t.Context(), "{eu}/mail/early", []byte("nested"), time.Minute)))
		var seen []string
		for l, err := range ks.Observe(within(t, time.Minute), "{eu}/mail") {
			must(t, err)
			if seen = append(seen, string(l.Value)); len(seen) == 2 {
				break
			}
			must(t, errOf(ks.Campaign(t.Context(), "{eu}/mail/late", []byte("nested"), time.Minute)))
			must(t, errOf(ks.Campaign(within(t, time.Second), "{eu}/mail", []byte("own"), time.Minute)))
		}
		if got := fmt.Sprintf("%q", seen); got != `["" "own"]` {
			t.Errorf("the leaders were %s", got)
		}
	})
}

// Released clients put PREFIX + the lease's ID in 16 hex digits, and wait for every older key with PREFIX.
func TestLockExcludesReleasedClients(t *testing.T) {
	whole(t, 2, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		for name, prefix := range map[string]string{"job": "lock/{job}/", "a/b": "lock/{a/b}/", "{u42}/cart": "lock/{u42}/cart/"} {
			lease, err := ks.Grant(t.Context(), prefix, time.Minute)
			must(t, err)
			must(t, errOf(ks.Put(t.Context(), fmt.Sprintf("%s%016x", prefix, lease.ID()), nil, client.WithLease(lease))))
			wantCode(t, errOf(ks.TryLock(t.Context(), name, time.Minute)), store.Conflict)
			wantCode(t, errOf(ks.Lock(within(t, time.Second), name, time.Minute)), store.Unavailable)

			must(t, lease.Revoke(t.Context()))
			lock, err := ks.Lock(within(t, time.Second), name, time.Minute)
			must(t, err)
			item, err := ks.Get(t.Context(), lock.Fence().Key)
			if want := fmt.Sprintf("%s%016x", prefix, item.Lease); err != nil || item.Key != want {
				t.Errorf("the key is %q, want %q: %v", item.Key, want, err)
			}
		}
	})
}

func TestObserveWaitsThroughAnOutage(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.feed()
		ctx, began := within(t, time.Minute), time.Now()
		for _, err := range w.keyspace().Observe(ctx, "e") {
			if err == nil {
				w.each(func(n *node) { n.unreachable(refused) })
			} else if wantCode(t, err, store.Unavailable); time.Since(began) < time.Minute {
				t.Errorf("it ended before its deadline: %v", err)
			}
		}
	})
}
