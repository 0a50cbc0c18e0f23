package ap

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

func TestEndOfTheLogInMemoryIsThatOnDisk(t *testing.T) {
	linktest.Bulk(t)
	e, err := engine.Open(engine.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	s, err := load(e.Space(store.GroupID{Keyspace: 1}, 'a'), 1<<20, 0)
	if err != nil {
		t.Fatal(err)
	}
	const writes = 100
	value := bytes.Repeat([]byte("v"), 4*recentBytes/writes)
	for n := uint64(1); n <= writes; n++ {
		if n%7 == 1 {
			s.begin()
		}
		w := &entry{key: fmt.Sprint("key", n%5), Write: causal.Write{Dot: causal.Dot{Actor: 5, N: n}, Stamp: 1, Value: value}}
		w.encode()
		if err := s.apply(w); err != nil {
			t.Fatal(err)
		}
		if n%7 != 0 && n < writes {
			continue
		}
		if err := s.commit(false); err != nil {
			t.Fatal(err)
		}
	}
	inMemory := newView(s.space.View(), s)
	onDisk := *inMemory
	onDisk.recent = nil
	if n := len(inMemory.recent); n == 0 || n > writes/2 {
		t.Errorf("%d of %d writes are in memory", n, writes)
	}
	for from := uint64(1); from <= writes+1; from += 3 {
		if got, want := logFrom(t, inMemory, from), logFrom(t, &onDisk, from); !slices.EqualFunc(got, want, bytes.Equal) || len(want) != int(writes+1-from) {
			t.Errorf("from %d on the log has %d entries in memory and %d on disk", from, len(got), len(want))
		}
	}
	inMemory.snap.Close()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

func logFrom(t *testing.T, v *view, from uint64) (entries [][]byte) {
	var failed error
	for position, raw := range v.entries(from, &failed) {
		row, err := v.siblingsRow(position)
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, slices.Concat(raw, row))
	}
	if failed != nil {
		t.Fatal(failed)
	}
	return entries
}

func TestValueThatStaysIsReadBack(t *testing.T) {
	run(t, 2, Config{Policy: store.Siblings}, func(w *world) {
		w.put("n1", "key", "one")
		time.Sleep(time.Second)
		w.converged()
		w.write("n1", store.Command{Op: store.Put, Key: "key", Value: []byte("two"), Blind: true})
		time.Sleep(time.Second)
		w.converged()
		for _, node := range []string{"n1", "n2"} {
			got := w.get(node, "key")
			if slices.Sort(got); !slices.Equal(got, []string{"one", "two"}) {
				t.Errorf("%s shows %q", node, got)
			}
		}
	})
}
