package engine

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// flushed flushes the engine and returns the first keys of the new tables.
func flushed(t *testing.T, s *Space) (firsts []string) {
	t.Helper()
	if err := s.e.db.Flush(); err != nil {
		t.Fatal(err)
	}
	levels, err := s.e.db.SSTables()
	if err != nil {
		t.Fatal(err)
	}
	tables := levels[0]
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return cmp.Compare(a.FileNum, b.FileNum) })
	for _, table := range tables {
		firsts = append(firsts, string(table.Smallest.UserKey[len(s.prefix):]))
	}
	return firsts
}

func TestOnlyBusyQueuesHaveTablesOfTheirOwn(t *testing.T) {
	for _, c := range []struct {
		busy, cut bool
		firsts    []string
	}{
		{firsts: []string{"a"}},
		{busy: true, firsts: []string{"a", "q8", "z"}},
		{busy: true, cut: true, firsts: []string{"a", "q1", "q8", "z"}},
	} {
		t.Run(fmt.Sprintf("busy=%v,cut=%v", c.busy, c.cut), func(t *testing.T) {
			s := inMemory(t, vfs.NewMem()).Space(store.GroupID{}, 1)
			s.Appended([]byte("q"), 10)
			if c.busy {
				s.Appended([]byte("q"), s.e.queues.busy)
			}
			b := s.Batch()
			for _, key := range []string{"a", "q8", "q9", "z"} {
				b.Set([]byte(key), nil)
			}
			if c.cut {
				b.DeleteRange([]byte("q1"), []byte("q3"))
			}
			v := s.View() // keeps Pebble from compacting the deletion away
			defer v.Close()
			commit(t, b)
			want(t, "the tables begin at", flushed(t, s), c.firsts...)
		})
	}
}

func TestIdleQueueIsForgotten(t *testing.T) {
	qs := queues{busy: 100, all: map[string]*queue{"q": {weight: 1000}}}
	for range 10 {
		qs.updateBounds()
	}
	if len(qs.all) > 0 || len(qs.bounds) > 0 {
		t.Errorf("left are the queues %v and the bounds %q", qs.all, qs.bounds)
	}
}

func TestQueueThatIsCutTakesBoundedSpace(t *testing.T) {
	linktest.Large(t)
	if testing.Short() {
		t.Skip("writes 200 MB, which is slow under the race detector")
	}
	const row, kept, rows = 8 << 10, 64, 12_000
	for name, c := range map[string]struct {
		fromPrefix bool
		limit      int64
	}{"from the prefix": {true, 4 << 20}, "piece by piece": {false, 32 << 20}} {
		linktest.Bubble(t, func(t *testing.T) {
			e, err := Open(Config{Dir: "data", FS: vfs.NewMem(), MemTable: 256 << 10})
			if err != nil {
				t.Fatal(err)
			}
			defer closed(t, e)
			s, value := e.Space(store.GroupID{}, 1), make([]byte, row)
			_, _ = rand.Read(value)
			key := func(n int) []byte { return fmt.Appendf(nil, "q%08d", max(n, 0)) }
			var peak int64
			for n := range rows {
				b := s.Batch()
				b.Set(key(n), value)
				s.Appended([]byte("q"), row)
				if n > kept && n%16 == 0 {
					from := key(n - kept - 16)
					if c.fromPrefix {
						from = []byte("q")
					}
					b.DeleteRange(from, key(n-kept))
					synctest.Wait()
					peak = max(peak, e.db.Metrics().Total().TablesSize)
				}
				commit(t, b)
			}
			if peak > c.limit {
				t.Errorf("%s: tables of %d KiB hold a queue of %d KiB", name, peak>>10, kept*row>>10)
			}
		})
	}
}
