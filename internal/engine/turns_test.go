package engine

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// rowKinds store a row of about a size under the key "entry".
var rowKinds = map[string]func(t *testing.T, s *Space, index uint64, size int){
	"linked": func(t *testing.T, s *Space, index uint64, size int) {
		appendEntry(t, s, index, field(1, make([]byte, size)))
	},
	"whole": func(t *testing.T, s *Space, _ uint64, size int) {
		b := s.Batch()
		b.Set([]byte("entry"), field(1, make([]byte, size)))
		commit(t, b)
	},
}

func decodeEntry(_ context.Context, v *View) error {
	_, err := v.Decode([]byte("entry"), func([]byte) error { return nil })
	return err
}

func scanAll(ctx context.Context, v *View) error {
	return v.Read(ctx, func(r *Reader) (failed error) {
		for _, row := range r.Scan(nil, nil, false, &failed) {
			if _, err := r.Expand(row); err != nil {
				return err
			}
		}
		return failed
	})
}

// takeTurns takes all turns of readers, and returns a function that frees them.
func takeTurns(e *Engine) (free func()) {
	for range cap(e.largeReads) {
		e.largeReads <- struct{}{}
	}
	return func() {
		for range cap(e.largeReads) {
			<-e.largeReads
		}
	}
}

func TestOnlyLargeReadsNeedATurn(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		e := inMemory(t, vfs.NewMem())
		defer takeTurns(e)()
		for kind, put := range rowKinds {
			for _, c := range []struct {
				group store.GroupID
				size  int
				waits bool
			}{
				{store.GroupID{Keyspace: 7}, LargeRow + 1, true},
				{store.GroupID{Keyspace: 7}, LargeRow - 200, false},
				{contract.CatalogGroup, LargeRow + 1, false},
			} {
				s := e.Space(c.group, 1)
				put(t, s, uint64(c.size), c.size)
				v := s.View()
				for range 2 { // the second get knows that the space has large rows
					if err := decodeEntry(t.Context(), v); errors.Is(err, store.Overloaded) != c.waits {
						t.Errorf("%s, %+v: the get returned %v", kind, c, err)
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if err := scanAll(ctx, v); errors.Is(err, store.Unavailable) != c.waits {
					t.Errorf("%s, %+v: the scan returned %v", kind, c, err)
				}
				cancel()
				v.Close()
			}
		}
	})
}

func TestOnlySoManyGetsWaitForTheirTurn(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		e := inMemory(t, vfs.NewMem())
		s := e.Space(store.GroupID{Keyspace: 7}, 1)
		rowKinds["linked"](t, s, 1, 100_000)
		v := s.View()
		defer v.Close()
		const excess = 10
		free, waiters, results := takeTurns(e), cap(e.largeReads)*waitersPerTurn, make(chan error, 1000)
		for range waiters + excess {
			go func() { results <- decodeEntry(t.Context(), v) }()
		}
		synctest.Wait()
		for range excess {
			if err := <-results; !errors.Is(err, store.Overloaded) {
				t.Errorf("an excess read returned %v", err)
			}
		}
		free()
		for range waiters {
			if err := <-results; err != nil {
				t.Errorf("a waiting read returned %v", err)
			}
		}
		if n := len(e.largeReads); n > 0 {
			t.Errorf("%d turns remain taken", n)
		}
	})
}

func TestReadsThatWaitForTheirTurnHoldNoMemtables(t *testing.T) {
	for kind, put := range rowKinds {
		for name, read := range map[string]func(context.Context, *View) error{"scan": scanAll, "get": decodeEntry} {
			linktest.Bubble(t, func(t *testing.T) {
				e := inMemory(t, vfs.NewMem())
				s := e.Space(store.GroupID{Keyspace: 7}, 1)
				free := takeTurns(e)
				var readers sync.WaitGroup
				for index := range uint64(10) {
					put(t, s, index+1, 100_000)
					v := s.View()
					readers.Go(func() {
						defer v.Close()
						if err := read(t.Context(), v); err != nil {
							t.Error(err)
						}
					})
					synctest.Wait()
					if err := e.db.Flush(); err != nil {
						t.Error(err)
					}
				}
				synctest.Wait()
				if n := e.db.Metrics().MemTable.ZombieCount; n > 1 { // Pebble keeps one for reuse
					t.Errorf("%s of %s rows: %d flushed memtables are still in memory", name, kind, n)
				}
				free()
				readers.Wait()
			})
		}
	}
}

func TestTurnOfABatchEndsWithIt(t *testing.T) {
	e := inMemory(t, vfs.NewMem())
	s := e.Space(store.GroupID{Keyspace: 7}, 1)
	committed, closed, third, fourth := s.Batch(), s.Batch(), s.Batch(), s.Batch()
	defer third.Close()
	defer fourth.Close()
	if !committed.TryTurn() || !closed.TryTurn() || !closed.TryTurn() || third.TryTurn() {
		t.Fatal("two batches should get a turn")
	}
	commit(t, committed)
	closed.Close()
	closed.Close()
	if !third.TryTurn() || !fourth.TryTurn() {
		t.Error("the turns were not freed")
	}
}
