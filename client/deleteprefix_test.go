package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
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

func TestDeletePrefixKeepsAKeyThatIsWrittenMeanwhile(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		putMany(t, ks, "old/", 800)
		wait := onFirstDelete(t, ks, "old/", func() { _, _ = ks.Put(t.Context(), "old/0799", []byte("new")) })
		r, err := ks.DeletePrefix(t.Context(), "old/")
		wait()
		if err != nil || r != (client.PrefixResult{Deleted: 799, Changed: 1}) {
			t.Errorf("got %+v, %v", r, err)
		}
		wantText(t, ks, "old/0799", "new")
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
	}, plainCP)
}
