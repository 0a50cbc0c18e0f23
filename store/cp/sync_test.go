package cp_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// counted counts the syncs of write-ahead logs.
type counted struct {
	vfs.FS
	syncs *atomic.Int64
}

func (c counted) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := c.FS.Create(name, category)
	return c.watch(name, f), err
}

func (c counted) ReuseForWrite(old, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := c.FS.ReuseForWrite(old, name, category)
	return c.watch(name, f), err
}

func (c counted) watch(name string, f vfs.File) vfs.File {
	if f == nil || filepath.Ext(name) != ".log" {
		return f
	}
	return countedFile{f, c.syncs}
}

type countedFile struct {
	vfs.File
	syncs *atomic.Int64
}

func (f countedFile) Sync() error     { f.syncs.Add(1); return f.File.Sync() }
func (f countedFile) SyncData() error { f.syncs.Add(1); return f.File.SyncData() }

func TestAWriteCostsTwoSyncs(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		syncs := map[string]*atomic.Int64{}
		wrapped := func(name string, fs vfs.FS) vfs.FS {
			syncs[name] = new(atomic.Int64)
			return counted{fs, syncs[name]}
		}
		c := newClusterOn(t, 3, nil, wrapped)
		c.put("k", "v")
		<-time.After(time.Second) // what the election wrote is written
		before := map[string]int64{}
		for name, n := range syncs {
			before[name] = n.Load()
		}
		const writes = 200
		for i := range writes {
			c.put("k", fmt.Sprint(i))
		}
		<-time.After(time.Second)
		var costs []int64
		for name, n := range syncs {
			costs = append(costs, n.Load()-before[name])
		}
		// The follower that the majority does not need gets several entries with one sync.
		if slices.Sort(costs); costs[2] < writes || costs[2] > writes+5 || costs[0]+costs[1] < writes || costs[0]+costs[1] > writes*3/2 {
			t.Errorf("the nodes have %v syncs for %d writes, one after the other", costs, writes)
		}
	})
}

// Whichever follower is cut off, and whenever, the other one completes the majority after at most one pause.
func TestWritesWaitBrieflyForASpareFollower(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		for round := range 10 {
			followers := slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return name == leader.name })
			for range 20 + round {
				c.put("k", "v")
			}
			c.cut(followers[round%2] + "|" + leader.name + "," + followers[1-round%2])
			began := time.Now()
			c.put("k", "first")
			first := time.Since(began)
			c.put("k", "second")
			if second := time.Since(began) - first; first > 15*time.Millisecond || second > 5*time.Millisecond { // a pause is 10 ms
				t.Errorf("round %d: the writes after the cut take %v and %v", round, first, second)
			}
			c.heal()
			<-time.After(3 * time.Second)
		}
	})
}
