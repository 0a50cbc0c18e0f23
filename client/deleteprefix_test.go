package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func putMany(t *testing.T, ks *client.Keyspace, prefix string, n int) {
	t.Helper()
	var puts []store.Command
	for i := range n {
		puts = append(puts, store.Command{Op: store.Put, Key: fmt.Sprintf("%s%04d", prefix, i), Value: []byte("v")})
	}
	done, err := ks.Batch(t.Context(), puts)
	must(t, err)
	for _, one := range done {
		must(t, one.Err)
	}
}

func TestDeletePrefixLeavesOtherKeysWithADeadNode(t *testing.T) {
	linktest.Large(t)
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		putMany(t, ks, "old/", 300)
		putText(t, ks, "older", "stays")
		c.Settle()
		c.Kill("n2")
		time.Sleep(10 * time.Second)
		r, err := ks.DeletePrefix(t.Context(), "old/")
		if err != nil || r != (client.PrefixResult{Deleted: 300}) {
			t.Fatalf("got %+v, %v", r, err)
		}
		if n, err := ks.Count(t.Context(), store.Query{}); err != nil || n != 1 {
			t.Errorf("%d keys are left, %v", n, err)
		}
		_, err = ks.DeletePrefix(t.Context(), "")
		wantCode(t, err, store.Invalid)
	}, plainCP, siblingsAP, shardedCP, shardedAP)
}

// onFirstDelete calls f once a key with the prefix was deleted. It returns a function that waits for f.
func onFirstDelete(t *testing.T, ks *client.Keyspace, prefix string, f func()) (wait func()) {
	t.Helper()
	w, err := ks.Watch(t.Context(), store.WatchQuery{Prefix: prefix})
	must(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer w.Close()
		if _, err := w.Next(t.Context()); err == nil {
			f()
		}
	}()
	return func() { <-done }
}

func TestDeletePrefixRepeatsTheCommandWhileKeysAreLeft(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		left := uint64(25)
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (r store.Result, _ error) {
				if c.Op == store.DeletePrefix {
					time.Sleep(5 * time.Second) // longer than the timeout of other calls
					r.Deleted = min(left, 10)
					left -= r.Deleted
				}
				r.Revision, r.Entry, r.More = 4, revision(4), left > 0
				return r, nil
			}
		})
		var reports []uint64
		r, err := w.keyspace().DeletePrefix(t.Context(), "old/", client.OnProgress(func(keys uint64) { reports = append(reports, keys) }))
		if err != nil || r.Deleted != 25 || !slices.Equal(reports, []uint64{10, 20, 25}) {
			t.Errorf("got %+v, %v, and the reports %v", r, err, reports)
		}
	})
}

func TestPrefixIsCountedInStepsAndDeletedAtAnyNode(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, direct *client.Keyspace) {
		for _, ks := range []*client.Keyspace{direct, c.At("n2").Keyspace(direct.Name())} {
			putMany(t, ks, "old/", 50)
			var reports []uint64
			n, err := ks.Count(t.Context(), store.Query{Prefix: "old/", CountStep: 5}, client.OnProgress(func(keys uint64) { reports = append(reports, keys) }))
			if err != nil || n != 50 || len(reports) < 10 || !slices.IsSorted(reports) || reports[len(reports)-1] != 50 {
				t.Errorf("counted %d, %v, with the reports %v", n, err, reports)
			}
			r, err := ks.DeletePrefix(t.Context(), "old/")
			must(t, err)
			if n, err := ks.Count(t.Context(), store.Query{}, client.At(store.ReadYourWrites)); r.Deleted != 50 || n != 0 || err != nil {
				t.Errorf("%d keys were deleted, and %d are left, %v", r.Deleted, n, err)
			}
		}
	}, shardedCP, shardedAP)
}

func TestFencedDeletePrefixHasOneRevision(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, direct *client.Keyspace) {
		lock, err := direct.Lock(t.Context(), "{u}", time.Minute)
		must(t, err)
		for _, ks := range []*client.Keyspace{direct, c.At("n2").Keyspace(direct.Name())} {
			putMany(t, ks, "{u}old/", 20)
			w, err := ks.Watch(t.Context(), store.WatchQuery{Prefix: "{u}old/", From: putText(t, ks, "{u}mark", "v").Revision})
			must(t, err)
			_, err = ks.DeletePrefix(t.Context(), "{u}old/", client.Fenced(lock.Fence()))
			must(t, err)
			if change, err := w.Next(t.Context()); err != nil || len(change.Events) != 20 {
				t.Errorf("the watch returns %d events, %v", len(change.Events), err)
			}
			w.Close()
		}
	}, shardedCP)
}

func TestFencedDeletePrefixFailsOnlyForKeysInOtherGroups(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		lock, err := ks.Lock(t.Context(), "{u}", time.Minute)
		must(t, err)
		putText(t, ks, "old/{u}", "v")
		if r, err := ks.DeletePrefix(t.Context(), "old/", client.Fenced(lock.Fence())); err != nil || r.Deleted != 1 {
			t.Errorf("with a key in the group of the fence: %+v, %v", r, err)
		}
		putMany(t, ks, "old/", 20)
		_, err = ks.DeletePrefix(t.Context(), "old/", client.Fenced(lock.Fence()))
		if err == nil || !strings.Contains(err.Error(), "not in the same group") {
			t.Errorf("with keys in all groups: %v", err)
		}
	}, shardedCP)
}

func TestDeletePrefixFindsTheGroupsOfALaterKeyspace(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		stale := c.At("").Keyspace(ks.Name())
		putText(t, stale, "k", "v")
		must(t, c.Client().DeleteKeyspace(t.Context(), ks.Name()))
		putMany(t, c.Create(clienttest.Keyspace{Name: ks.Name(), Mode: store.CP, Groups: 3}), "old/", 30)
		if r, err := stale.DeletePrefix(t.Context(), "old/"); err != nil || r.Deleted != 30 {
			t.Errorf("got %+v, %v", r, err)
		}
		_, err := c.Client().Keyspace(contract.CatalogName).DeletePrefix(t.Context(), "k")
		wantCode(t, err, store.Denied)
		_, err = stale.Get(t.Context(), "k", client.OnProgress(func(uint64) {}))
		wantCode(t, err, store.Invalid)
	}, plainCP)
}

func TestInterruptedDeletePrefixMayBeApplied(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		putMany(t, ks, "old/", 800)
		ctx, cancel := context.WithCancel(t.Context())
		defer onFirstDelete(t, ks, "old/0300", cancel)()
		r, err := ks.DeletePrefix(ctx, "old/")
		if store.OutcomeOf(err) != store.Unclear || errors.Is(err, store.Unavailable) || r.Deleted == 0 {
			t.Errorf("got %+v, %v", r, err)
		}
	}, siblingsAP)
}
