package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// countingClient is a client near n1 that counts its calls by operation.
type countingClient struct {
	*client.Client
	streams, scans atomic.Int64
}

func openCounting(t *testing.T, c *clienttest.Cluster) *countingClient {
	counting, cfg := new(countingClient), c.Config()
	cfg.Near = "n1"
	cfg.Observe.Call = func(e client.CallEvent) {
		switch e.Op {
		case "watch":
			counting.streams.Add(1)
		case "scan":
			counting.scans.Add(1)
		}
	}
	var err error
	counting.Client, err = client.Open(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() { _ = counting.Close() })
	return counting
}

func openWatch(t *testing.T, ks *client.Keyspace, q store.WatchQuery, opts ...client.Option) *client.Watch {
	t.Helper()
	w, err := ks.Watch(t.Context(), q, opts...)
	must(t, err)
	t.Cleanup(w.Close)
	return w
}

// wantEvents checks the next change, given as KEY=VALUE for each event.
func wantEvents(t *testing.T, w *client.Watch, want string) client.Change {
	t.Helper()
	change, err := w.Next(within(t, 5*time.Second))
	var got []string
	for _, e := range change.Events {
		got = append(got, fmt.Sprintf("%s=%s", e.Key, e.Value))
	}
	if strings.Join(got, " ") != want || err != nil {
		t.Fatalf("the watch shows %.100q and %v, want %.100q", got, err, want)
	}
	return change
}

func TestWatchesShareAStreamAndMoveTogether(t *testing.T) {
	linktest.Large(t)
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		app := openCounting(t, c)
		watches := make([]*client.Watch, 300)
		for i := range watches {
			watches[i] = openWatch(t, app.Keyspace("ks"), store.WatchQuery{Key: fmt.Sprint("k", i)})
			putText(t, ks, fmt.Sprint("k", i), "before")
		}
		c.Settle()
		c.Kill("n1")
		time.Sleep(4 * time.Second)
		ks = app.Keyspace("ks")
		for i, w := range watches {
			putText(t, ks, fmt.Sprint("k", i), "after")
			wantEvents(t, w, fmt.Sprintf("k%d=before", i))
			wantEvents(t, w, fmt.Sprintf("k%d=after", i))
		}
		if n := app.streams.Load(); n > 4 {
			t.Errorf("%d watches have made %d calls for streams", len(watches), n)
		}
	}, plainCP, plainAP)
}

func TestEachWatchGetsItsOwnPartOfAChange(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		all, prefix := openWatch(t, ks, store.WatchQuery{All: true}), openWatch(t, ks, store.WatchQuery{Prefix: "a"})
		key := openWatch(t, ks, store.WatchQuery{Key: "a2"})
		put := func(key string) store.Step { return client.PutStep(key, []byte("v")) }
		must(t, errOf(ks.Txn(t.Context(), store.Txn{Then: []store.Step{put("a1"), put("b"), put("a2")}})))
		for _, e := range wantEvents(t, all, "a1=v b=v a2=v").Events {
			e.Value[0] = 'x' // the caller owns it
		}
		wantEvents(t, prefix, "a1=v a2=v")
		wantEvents(t, key, "a2=v")
	}, plainCP)
}

func TestSlowWatchDelaysNoOtherAndJoinsAgain(t *testing.T) {
	linktest.Large(t)
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		app := openCounting(t, c)
		slow := openWatch(t, app.Keyspace("ks"), store.WatchQuery{All: true})
		fast := openWatch(t, app.Keyspace("ks"), store.WatchQuery{All: true})
		value := string(bytes.Repeat([]byte("v"), 100<<10))
		for i := range 50 {
			putText(t, ks, fmt.Sprint(i), value)
			wantEvents(t, fast, fmt.Sprintf("%d=%s", i, value))
		}
		for i := range 50 {
			wantEvents(t, slow, fmt.Sprintf("%d=%s", i, value))
		}
		if n := app.streams.Load(); n != 2 {
			t.Errorf("%d streams were opened, want the feed and one for the slow watch", n)
		}

		time.Sleep(5 * time.Second)
		c.Kill("n1")
		time.Sleep(5 * time.Second)
		putText(t, app.Keyspace("ks"), "last", "v")
		wantEvents(t, slow, "last=v")
		if n := app.streams.Load(); n != 3 {
			t.Errorf("%d streams were opened, want one more for both watches", n)
		}
	}, plainCP, plainAP)
}

func TestLargeDeleteEndsOnlyTheWatchesOfItsPrefix(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		for i := range 5 {
			var steps []store.Step
			for n := range 1000 {
				steps = append(steps, client.PutStep(fmt.Sprint("old/", i, "/", n), nil))
			}
			must(t, errOf(ks.Txn(t.Context(), store.Txn{Then: steps})))
		}
		inside, outside := openWatch(t, ks, store.WatchQuery{Key: "old/k"}), openWatch(t, ks, store.WatchQuery{Key: "new"})
		putText(t, ks, "old/k", "v")
		must(t, errOf(ks.DeletePrefix(t.Context(), "old/")))
		putText(t, ks, "new", "v")
		wantEvents(t, inside, "old/k=v")
		wantCode(t, errOf(inside.Next(within(t, 5*time.Second))), store.Compacted)
		wantEvents(t, outside, "new=v")
	}, plainCP)
}

// The node tells a dependency once, with the first change of the feed that follows it.
func TestEachWatchLearnsTheDependenciesOfItsChanges(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		c.Create(clienttest.Keyspace{Name: "causes", Mode: store.AP})
		app, writer := c.At("n2"), c.Client().NewSession()
		var watches []*client.Watch
		sessions := []*client.Session{app.NewSession(), app.NewSession()}
		for i, s := range sessions {
			watches = append(watches, openWatch(t, app.Keyspace("ks"), store.WatchQuery{Key: fmt.Sprint(i)}, client.In(s)))
		}
		c.Isolate("n3")
		time.Sleep(5 * time.Second)
		putText(t, c.At("n1").Keyspace("causes"), "cause", "v", client.In(writer))
		for i, w := range watches {
			putText(t, c.At("n1").Keyspace(ks.Name()), fmt.Sprint(i), "v", client.In(writer))
			wantEvents(t, w, fmt.Sprintf("%d=v", i))
			item, err := c.At("n3").Keyspace("causes").Get(t.Context(), "cause", client.In(sessions[i]))
			if !errors.Is(err, store.SessionUnreachable) {
				t.Errorf("after watch %d, a replica without the cause answers %+v, %v", i, item, err)
			}
		}
	}, plainCP, plainAP)
}
