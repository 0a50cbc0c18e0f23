package engine

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// waitingDB is a database with compactions to run, each of which takes a second.
type waitingDB struct {
	mu      sync.Mutex
	allowed int
	left    int
	asked   int
	began   []time.Duration
	start   time.Time
}

func (db *waitingDB) GetAllowedWithoutPermission() int {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.asked++
	return db.allowed
}

func (db *waitingDB) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.left > 0, pebble.WaitingCompaction{}
}

func (db *waitingDB) Schedule(grant pebble.CompactionGrantHandle) bool {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.left == 0 {
		return false
	}
	db.left--
	db.began = append(db.began, time.Since(db.start))
	go func() {
		<-time.After(time.Second)
		grant.Done()
	}()
	return true
}

func (db *waitingDB) allow(n int) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.allowed = n
}

// seen returns when compactions began, and how often the database was asked how many may run.
func (db *waitingDB) seen() (began []time.Duration, asked int) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return slices.Clone(db.began), db.asked
}

func TestWaitingCompactionsRunAsSoonAsTheyMay(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		db := &waitingDB{left: 4, start: time.Now()}
		c := newCompactions()
		c.Register(1, db)
		if ok, _ := c.TrySchedule(); ok {
			t.Fatal("runs without permission")
		}
		<-time.After(time.Second + grantEvery/2)
		db.allow(1) // nobody says so
		<-time.After(1500 * time.Millisecond)
		db.allow(2)
		c.UpdateGetAllowedWithoutPermission()
		<-time.After(5 * time.Second)
		want := []time.Duration{1100 * time.Millisecond, 2100 * time.Millisecond, 2550 * time.Millisecond, 3100 * time.Millisecond}
		began, before := db.seen()
		if !slices.Equal(began, want) {
			t.Errorf("began at %v, want %v", began, want)
		}
		<-time.After(time.Hour)
		if _, after := db.seen(); after != before {
			t.Errorf("asked %d times while none waited", after-before)
		}
		if ok, _ := c.TrySchedule(); !ok {
			t.Error("refused, though none runs")
		}
		c.Unregister()
		if ok, _ := c.TrySchedule(); ok {
			t.Error("runs after the database was closed")
		}
	})
}

func TestDatabaseIsCompacted(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		e := inMemory(t, vfs.NewMem())
		s := e.Space(store.GroupID{Keyspace: 7}, 1)
		for n := range 20_000 {
			b := s.Batch()
			b.Set(fmt.Appendf(nil, "%d", n%5_000), make([]byte, 1000))
			if err := b.Commit(false); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(time.Minute)
		if m := e.db.Metrics(); m.Compact.Count == 0 || m.Levels[0].Sublevels >= maxSublevels/2 || m.Compact.NumInProgress > 0 {
			t.Errorf("%d compactions, %d run, %d levels wait", m.Compact.Count, m.Compact.NumInProgress, m.Levels[0].Sublevels)
		}
	})
}
