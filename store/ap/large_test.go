package ap

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/testing/alloctest"
	"github.com/dialkv/dialkv/store"
)

// storedValues returns how many large values have rows of their own at a node.
func (w *world) storedValues(node string) (n int) {
	m := w.member[node]
	view := m.engine.Space(m.replica.cfg.Group, 'V').View()
	defer view.Close()
	var failed error
	for range view.Keys(nil, nil, &failed) {
		n++
	}
	if failed != nil {
		w.t.Fatal(failed)
	}
	return n
}

func largeValue(n int) string { return fmt.Sprintf("%0*d", 2*engine.LargeValue, n) }

// Partitions make siblings and merges, and crashes empty the caches.
func TestLargeValuesAreNeitherLostNorLeaked(t *testing.T) {
	linktest.Large(t)
	cfg, merged := shortLog(Config{Policy: store.LWW})
	run(t, 3, cfg, func(w *world) {
		const keys = 8
		rng := rand.New(rand.NewPCG(1, 1))
		for round := range 6 {
			apart, others := w.names[:1], w.names[1:]
			w.cut(apart, others)
			for i := range 90 {
				node, key := w.names[rng.IntN(3)], fmt.Sprint("k", rng.IntN(keys))
				if value := largeValue(round*100 + i); rng.IntN(5) == 0 {
					w.delete(node, key)
				} else {
					w.put(node, key, value)
					w.expect(node, key, value)
				}
				<-time.After(100 * time.Millisecond)
			}
			w.crash(w.names[round%3])
			w.start(w.names[round%3])
			w.heal(apart, others)
			<-time.After(10 * time.Second)
			w.converged()
		}
		for i := range keys {
			w.put("n1", fmt.Sprint("k", i), largeValue(i))
		}
		w.delete("n1", "k0")
		w.fill("n1", "small", int(cfg.LogBytes/100)) // pushes all large values out of the log
		<-time.After(30 * time.Second)
		for _, name := range w.names {
			if n := w.storedValues(name); n != keys-1 {
				t.Errorf("%s stores %d values for %d keys", name, n, keys-1)
			}
			w.expect(name, "k1", largeValue(1))
		}
		if merged.installed.Load() == 0 {
			t.Error("no state was merged")
		}
	})
}

func TestWatchReadsReplacedLargeValuesFromTheLog(t *testing.T) {
	run(t, 1, Config{Policy: store.LWW}, func(w *world) {
		from := w.put("n1", "first", "small").Entry
		for i := range 3 {
			w.put("n1", "k", largeValue(i))
		}
		w.crash("n1")
		w.start("n1")
		for i, c := range w.changesOf(w.watch("n1", store.WatchQuery{Key: "k", Since: from}), 3) {
			if got := c.Events[0].Values; len(got) != 1 || string(got[0]) != largeValue(i) {
				t.Errorf("change %d has %.20q", i, got)
			}
		}
	})
}

// putLargest adds n concurrent values of the largest size to the key k, and returns the result of the last put.
func (w *world) putLargest(node string, n int) (last store.Result) {
	w.t.Helper()
	for range n {
		last = w.write(node, blind(put("k", strings.Repeat("v", store.MaxValue))))
	}
	return last
}

func TestSiblingsAreLimitedTo5MiB(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	for _, policy := range []store.Policy{store.Siblings, store.LWW} {
		run(t, 1, Config{Policy: policy}, func(w *world) {
			last := w.putLargest("n1", 5)
			_, err := w.writeErr("n1", blind(put("k", "v")))
			w.fails(err, store.TooManySiblings)
			w.write("n1", with(put("k", strings.Repeat("w", store.MaxValue)), last.Context)) // replaces one of them
			w.write("n1", with(put("k", "merged"), w.context("n1", "k")))
			w.expect("n1", "k", "merged")
		})
	}
}

// allocated returns the bytes that f allocates. The test must be in a bubble.
func allocated(f func()) uint64 {
	synctest.Wait()
	return uint64(alloctest.Bytes(f))
}

func TestPageOfLargeKeysReadsOnlyWhatItShows(t *testing.T) {
	linktest.Bulk(t)
	const keys, size = 20, 600_000
	run(t, 1, Config{Policy: store.Map}, func(w *world) {
		for i := range keys {
			w.write("n1", store.Command{Op: store.Put, Key: fmt.Sprint("k", i), Field: "f", Value: make([]byte, size)})
		}
		for _, c := range []struct {
			q     store.Query
			items int
			most  uint64
		}{
			{store.Query{Limit: store.MaxPage, KeysOnly: true}, keys, size},
			{store.Query{Limit: store.MaxPage, KeysOnly: true, Reverse: true}, keys, size},
			{store.Query{Count: true}, 0, size},
			{store.Query{Limit: store.MaxPage}, 1, 8 * size},
			{store.Query{Limit: store.MaxPage, KeysOnly: true, Siblings: true}, 1, 8 * size},
		} {
			var page store.Page
			if n := allocated(func() { page = w.read("n1", c.q) }); n > c.most || len(page.Items) != c.items {
				t.Errorf("%+v has %d items, and allocates %d bytes; want %d, and at most %d", c.q, len(page.Items), n, c.items, c.most)
			}
		}
	})
}

func TestQuorumReadGetsLargeValuesFromTheStream(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	run(t, 2, Config{Policy: store.LWW}, func(w *world) {
		w.late(200 * time.Millisecond)
		w.putLargest("n1", 5) // with their names, they exceed a message
		w.write("n1", blind(put("k", "")))
		page := w.read("n2", store.Query{Key: "k", Level: store.Quorum, Siblings: true})
		if len(page.Items) != 1 || len(page.Items[0].Values[0]) != 0 || len(page.Items[0].Siblings) != 6 {
			t.Fatalf("the read shows %.20q", valuesOf(page))
		}
		for _, s := range page.Items[0].Siblings[:5] {
			if len(s.Value) != store.MaxValue {
				t.Errorf("the sibling %s has %d bytes", s.Dot, len(s.Value))
			}
		}
	})
}

func TestFullSetsOfAllSidesAreMergedAndDeleted(t *testing.T) {
	linktest.Long(t)
	cfg, _ := shortLog(Config{Policy: store.Set})
	run(t, 7, cfg, func(w *world) {
		w.cut(w.names, w.names)
		for _, name := range w.names {
			for i := range store.MaxFields {
				w.write(name, putField("k", fmt.Sprint(name, "-", i), ""))
			}
		}
		w.heal(w.names, w.names)
		time.Sleep(30 * time.Second)
		w.converged()
		if n := len(w.get("n1", "k")); n != 7*store.MaxFields {
			t.Errorf("the set has %d members", n)
		}
		_, err := w.writeErr("n1", putField("k", "more", ""))
		w.fails(err, store.TooLarge)
		w.delete("n1", "k")
		time.Sleep(time.Second)
		for _, name := range w.names {
			w.expect(name, "k")
		}
	})
}
