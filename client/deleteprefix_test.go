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
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/storetest"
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

// modelled serves the cp keyspace from a model with 800 keys, as nodes that count all at once would.
// intercept may refuse a write, and may use the model.
func modelled(t *testing.T, w *cluster, intercept func(model contract.Replica, c store.Command) error) contract.Replica {
	t.Helper()
	model := storetest.NewModel(store.CP, 0)
	for i := range 800 {
		_, err := model.Write(t.Context(), store.Command{Op: store.Put, Key: fmt.Sprintf("old/%04d", i)})
		must(t, err)
	}
	w.each(func(n *node) {
		n.write = func(ctx context.Context, c store.Command) (store.Result, error) {
			if err := intercept(model, c); err != nil {
				return store.Result{}, err
			}
			c.After = nil // the model has its own format of entries
			r, err := model.Write(ctx, c)
			r.Entry = revision(r.Revision)
			return r, err
		}
		n.read = func(ctx context.Context, q store.Query) (store.Page, error) {
			if q.After = nil; q.Count {
				return store.Page{}, &store.Error{Code: store.Unavailable, Msg: "the deadline came while waiting for the count, which had come to 7"}
			}
			page, err := model.Read(ctx, q)
			if next, err := token.ParsePage(page.Next); err == nil {
				next.Node = n.name
				page.Next = next.Encode()
			}
			page.Entry = revision(page.Revision)
			return page, err
		}
	})
	return model
}

// At version 1 the leader is of an earlier release. At version 2 it has not yet taken the last step.
func TestDeletePrefixGoesKeyByKeyUntilTheUpgradeIsFinished(t *testing.T) {
	linktest.Large(t)
	for version, refusal := range map[clusterversion.Version]store.Code{1: store.Invalid, 2: store.Unsupported} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			w.setVersion(version, 0)
			model := modelled(t, w, func(model contract.Replica, c store.Command) (err error) {
				if c.Op == store.DeletePrefix {
					return refusal
				}
				if c.Key == "old/0000" { // a key that is written meanwhile stays
					_, err = model.Write(t.Context(), store.Command{Op: store.Put, Key: "old/0799", Value: []byte("new")})
				}
				return err
			})
			var reports []uint64
			r, err := w.keyspace().DeletePrefix(t.Context(), "old/", client.OnProgress(func(keys uint64) { reports = append(reports, keys) }))
			if err != nil || r != (client.PrefixResult{Deleted: 799, Changed: 1}) || !slices.Equal(reports, []uint64{256, 512, 768, 799}) {
				t.Errorf("after %s: got %+v, %v, and the reports %v", refusal, r, err, reports)
			}
			if page, _ := model.Read(t.Context(), store.Query{Limit: 10}); len(page.Items) != 1 || string(page.Items[0].Values[0]) != "new" {
				t.Errorf("after %s: %+v are left", refusal, page.Items)
			}
		})
	}
}

func TestCountListsTheKeysIfANodeCannotCountThemInTime(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		modelled(t, w, func(contract.Replica, store.Command) error { return nil })
		if n, err := w.keyspace().Count(t.Context(), store.Query{Prefix: "old/"}); n != 800 || err != nil {
			t.Errorf("got %d, %v", n, err)
		}
	})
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
