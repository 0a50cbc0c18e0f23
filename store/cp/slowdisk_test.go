package cp_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// throttled is a disk that writes so many bytes of tables and blob files a second; at 0 it does not answer
// until the rate is another. Logs are written at once.
type throttled struct {
	vfs.FS
	rate *atomic.Int64
}

type throttledFile struct {
	vfs.File
	rate *atomic.Int64
}

func (d throttled) Unwrap() vfs.FS { return d.FS }

func (d throttled) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	if f != nil && (strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")) {
		return throttledFile{f, d.rate}, err
	}
	return f, err
}

func (f throttledFile) Write(b []byte) (int, error) {
	for f.rate.Load() == 0 {
		<-time.After(time.Second)
	}
	<-time.After(time.Duration(len(b)) * time.Second / time.Duration(f.rate.Load()))
	return f.File.Write(b)
}

const (
	fast = 1 << 30 // bytes a second
	slow = 20 << 10
)

// noise is 48 KiB that cannot be compressed.
func noise() []byte {
	b := make([]byte, 48<<10)
	_, _ = rand.Read(b)
	return b
}

// fill writes n values, one begun every 100 ms, and returns how often one was refused, and how
// long the slowest took.
func fill(t *testing.T, m *member, n int) (refused int64, slowest time.Duration) {
	t.Helper()
	var writes sync.WaitGroup
	var no, most atomic.Int64
	for i := range n {
		<-time.After(100 * time.Millisecond)
		writes.Go(func() {
			began, value := time.Now(), noise()
			for {
				_, err := m.replica.Write(within(t, 5*time.Minute), store.Command{Op: store.Put, Key: fmt.Sprint(i), Value: value})
				if err == nil {
					break
				}
				e := store.AsError(err)
				if e.Code != store.Overloaded || e.RetryAfter <= 0 {
					t.Errorf("write %d after %v: %v", i, time.Since(began), err)
					return
				}
				no.Add(1)
				<-time.After(e.RetryAfter)
			}
			most.Store(max(most.Load(), int64(time.Since(began))))
		})
	}
	writes.Wait()
	return no.Load(), time.Duration(most.Load())
}

// A memtable of the test takes 13 seconds to flush, and the watchdog waits for ten.
func TestSlowDiskEndsNoReplica(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		rate := new(atomic.Int64)
		rate.Store(slow)
		c := newClusterOn(t, 1, nil, func(_ string, fs vfs.FS) vfs.FS { return throttled{fs, rate} })
		refused, slowest := fill(t, c.leader(), 100)
		if refused == 0 || slowest < 10*time.Second {
			t.Errorf("%d writes were refused, the slowest took %v: the disk was not behind", refused, slowest)
		}
		rate.Store(fast)
		for i := range 100 {
			if got, err := c.leader().get(within(t, time.Second), fmt.Sprint(i), store.Strong); err != nil || len(got) == 0 {
				t.Fatalf("%d: %d bytes, %v", i, len(got), err)
			}
		}
	})
}

func TestSlowDiskThatStopsEndsTheReplica(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		rate := new(atomic.Int64)
		rate.Store(slow)
		c := newClusterOn(t, 1, nil, func(_ string, fs vfs.FS) vfs.FS { return throttled{fs, rate} })
		m := c.leader()
		fill(t, m, 50)
		rate.Store(0)
		go func() {
			for m.replica.Status().Detail != "the replica has stopped" {
				_, _ = m.replica.Write(within(t, time.Second), store.Command{Op: store.Put, Key: "k", Value: noise()})
				<-time.After(100 * time.Millisecond)
			}
			m.stop()
		}()
		if err := c.ended(m); !errors.Is(err, cp.ErrStuck) {
			t.Errorf("Run: %v", err)
		}
		rate.Store(fast)
		<-time.After(time.Minute)
		if err := errors.Join(m.ep.Close(), m.engine.Close()); err != nil {
			t.Error(err)
		}
	})
}

// Followers whose disks are behind hear their leader all the same.
func TestSlowDisksChangeNoLeader(t *testing.T) {
	linktest.Large(t)
	for _, n := range []int{2, 3} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				rates := map[string]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}}
				for _, rate := range rates {
					rate.Store(fast)
				}
				c := newClusterOn(t, 3, nil, func(name string, fs vfs.FS) vfs.FS { return throttled{fs, rates[name]} })
				leader := c.leader()
				for _, m := range append(c.others(leader), leader)[:n] {
					rates[m.name].Store(slow)
				}
				term := leader.replica.Status().Term
				if _, slowest := fill(t, leader, 50); slowest < 5*time.Second {
					t.Errorf("the slowest write took %v: the disks were not behind", slowest)
				}
				if s := leader.replica.Status(); s.Term != term || s.Role != "leader" {
					t.Errorf("it is %s in term %d, after %d", s.Role, s.Term, term)
				}
				for _, rate := range rates {
					rate.Store(fast)
				}
			})
		})
	}
}
