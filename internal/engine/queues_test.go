package engine

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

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
