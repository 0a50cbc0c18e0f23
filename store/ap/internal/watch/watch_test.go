package watch

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

func TestSlowCursorReadsInBatches(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		cursor, err := Latest(Config{
			Views: a.Views, Tracker: a.Tracker,
			Show: func(_ string, s []causal.Sibling, _ bool) store.Item { return store.Item{Values: [][]byte{s[0].Value}} },
		})
		if err != nil {
			t.Fatal(err)
		}
		big := strings.Repeat("v", 50<<10)
		for i := range 100 {
			put(t, a, "small", "v")
			put(t, a, fmt.Sprint("k", i), big)
		}
		for range 600 {
			put(t, a, "small", "v")
		}
		for read := 0; read < 800; {
			changes, next, err := cursor.Read(keyindex.Range{Prefix: true}, math.MaxUint64)
			if err != nil {
				t.Fatal(err)
			}
			size := 0
			for _, c := range changes {
				size += len(c.Events[0].Value)
			}
			read += len(changes)
			if len(changes) > feed.BatchChanges || (size > feed.ChangeBytes && len(changes) > 1) || (next == feed.More) != (read < 800) {
				t.Fatalf("up to %d, a batch has %d changes of %d bytes; more follow: %v", read, len(changes), size, next == feed.More)
			}
		}
	})
}

func TestLimitEndsAReadBeforeALargeChange(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		shown := 0
		cursor, err := Latest(Config{
			Views: a.Views, Tracker: a.Tracker,
			Show: func(string, []causal.Sibling, bool) store.Item { shown++; return store.Item{} },
		})
		if err != nil {
			t.Fatal(err)
		}
		put(t, a, "small", "v")
		put(t, a, "large", strings.Repeat("v", 70_000))
		for i, c := range []struct {
			allow          bool
			changes, shown int
		}{{false, 1, 1}, {false, 0, 1}, {true, 1, 2}} {
			cursor.Limit(func(int) bool { return c.allow })
			changes, next, err := cursor.Read(keyindex.Range{Prefix: true}, math.MaxUint64)
			if err != nil || len(changes) != c.changes || shown != c.shown || (next == feed.More) == c.allow {
				t.Errorf("read %d returned %d changes and %v, after %d were read", i, len(changes), err, shown)
			}
		}
	})
}

func TestOnlyACursorThatIsFarBehindWaitsForATurn(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		var cursors []*Cursor // the first is behind by one more entry
		for i := range feed.FarBehind + 1 {
			if i < 2 {
				cursor, err := Latest(Config{Views: a.Views, Tracker: a.Tracker})
				if err != nil {
					t.Fatal(err)
				}
				cursors = append(cursors, cursor)
			}
			put(t, a, "k", "v")
		}
		v, _, err := a.Views.Acquire()
		if err != nil {
			t.Fatal(err)
		}
		defer a.Views.Release(v)
		free, read := make(chan struct{}), make(chan int, len(cursors))
		for range 2 { // all turns of the engine
			go func() {
				_ = v.Read(t.Context(), func(r state.Reader) error {
					defer func() { <-free }()
					return r.TakeTurn()
				})
			}()
		}
		synctest.Wait()
		for i, cursor := range cursors {
			go func() {
				if _, _, err := cursor.Read(keyindex.Range{Text: "other"}, math.MaxUint64); err != nil {
					t.Error(err)
				}
				read <- i
			}()
		}
		synctest.Wait()
		if len(read) != 1 || <-read != 1 {
			t.Fatal("only the second cursor should read without a turn")
		}
		close(free)
		<-read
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
