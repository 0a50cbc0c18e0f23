package watch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

func TestSlowWatcherHoldsNothingUp(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		changes, err := Open(Config{
			Views: a.Views, Tracker: a.Tracker, Annotate: func(_ string, err error) error { return err },
			Show: func(_ string, s []causal.Sibling, _ bool) store.Item { return store.Item{Values: [][]byte{s[0].Value}} },
		}, store.WatchQuery{All: true}, codec.Need{}, false)
		if err != nil {
			t.Fatal(err)
		}
		big := strings.Repeat("v", 50<<10)
		for i := range 100 {
			put(t, a, fmt.Sprint("k", i), big)
		}
		for range 700 {
			put(t, a, "small", "v")
		}
		for n := range 800 {
			if _, err := changes.Next(t.Context()); err != nil {
				t.Fatal(err)
			}
			size := 0
			for _, c := range changes.queue {
				size += len(c.Events[0].Value)
			}
			if len(changes.queue) >= watchBatch || size > watchBytes+len(big) {
				t.Fatalf("at %d, %d changes of %d bytes wait", n, len(changes.queue), size)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := changes.Next(ctx); !errors.Is(err, store.Unavailable) {
			t.Errorf("the error is %v, want %s", err, store.Unavailable)
		}
	})
}

// start runs the applier of a node until the test ends. The test must be in a bubble.
func start(t *testing.T, node string, members ...string) *state.Applier {
	e, err := engine.Open(engine.Config{Dir: "data", FS: vfs.NewMem(), MemTable: 256 << 10, Cache: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	a, err := state.Open(state.Config{
		Node: node, Placement: tracker.Placement{Members: members}, Policy: store.LWW, Durability: store.OS, LogBytes: 64 << 20,
		Engine: e, Clock: time.Now, Ready: func() {}, Committed: func(int, int, time.Duration) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- a.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := errors.Join(<-ended, e.Close()); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return a
}

// put writes a value.
func put(t *testing.T, a *state.Applier, key, value string) {
	t.Helper()
	_, err := a.Write(t.Context(), &state.Write{Cmd: store.Command{Op: store.Put, Key: key, Value: []byte(value)}})
	if err != nil {
		t.Fatal(err)
	}
}
