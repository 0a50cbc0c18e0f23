package cp_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// opensSnapshot is a disk that calls a function once, when a snapshot is opened.
type opensSnapshot struct {
	vfs.FS
	next *atomic.Pointer[func()]
}

func (d opensSnapshot) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, ".snap") {
		if do := d.next.Swap(nil); do != nil {
			(*do)()
		}
	}
	return d.FS.Open(name, opts...)
}

// needsSnapshot returns a cluster with a member that has just started and needs a snapshot, at the moment
// at which the leader begins to dial for that.
func needsSnapshot(t *testing.T, valueSize int) (c *cluster, leader, behind, other *member) {
	hooks := map[string]*atomic.Pointer[func()]{"n1": {}, "n2": {}, "n3": {}}
	c = newClusterOn(t, 3, frequent, func(name string, fs vfs.FS) vfs.FS { return opensSnapshot{fs, hooks[name]} })
	away := c.follower()
	disk := c.crash(away)
	for i := range 200 {
		c.put(fmt.Sprint("k", i%70), strings.Repeat("v", valueSize))
	}
	leader, other = c.leader(), c.follower()
	if err := leader.replica.Snapshot(within(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
	<-time.After(time.Millisecond) // the leader looks at its snapshots after each new one
	opened := make(chan struct{})
	tell := func() { close(opened) }
	hooks[leader.name].Store(&tell)
	behind = c.start(away.name, disk, c.names)
	<-opened
	<-time.After(time.Microsecond)
	return c, leader, behind, other
}

func (c *cluster) setRules(rules ...link.Rule) {
	if err := c.net.Rules().Set(rules); err != nil {
		c.t.Fatal(err)
	}
}

// The leader gives up on a snapshot after 2 s and sends it again. The first one arrives after 3 s, as TCP
// delivers what was written before a close. Nothing is duplicated or reordered within a connection.
func TestLateSnapshotTakesNoAcknowledgedEntries(t *testing.T) {
	for _, late := range []time.Duration{0, 3 * time.Second} {
		t.Run(late.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c, leader, behind, other := needsSnapshot(t, 1)
				began := time.Now()
				c.setRules(link.Rule{From: leader.name, To: behind.name, Kind: link.Raft, Delay: late})
				<-time.After(5 * time.Millisecond)
				c.heal()

				<-time.After(time.Until(began.Add(2500 * time.Millisecond)))
				c.cut(other.name + "|" + leader.name + "," + behind.name)
				if _, err := leader.replica.Write(within(t, 400*time.Millisecond), store.Command{Op: store.Put, Key: "order", Value: []byte("paid")}); err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Until(began.Add(2990 * time.Millisecond)))
				before := behind.replica.Status().Revision
				<-time.After(100 * time.Millisecond)
				if after := behind.replica.Status().Revision; after < before {
					t.Errorf("the state of %s has gone back from revision %d to %d", behind.name, before, after)
				}

				c.crash(leader)
				c.heal()
				got, err := c.leader(behind.name, other.name).get(within(t, 5*time.Second), "order", store.Strong)
				if err != nil || got != "paid" {
					t.Errorf("a strong read of the acknowledged write returns %q, %v", got, err)
				}
			})
		})
	}
}

// The leader falls silent while it sends a snapshot. The two others are a majority.
func TestLeaderThatFallsSilentDuringASnapshotIsReplaced(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c, leader, behind, other := needsSnapshot(t, 8<<10)
		narrow := link.Rule{From: leader.name, To: behind.name, Kind: link.Raft, Bandwidth: 256 << 10}
		c.setRules(narrow)
		<-time.After(time.Second)
		c.setRules(narrow, link.Rule{From: leader.name, To: link.Any, Action: link.Hole}, link.Rule{From: link.Any, To: leader.name, Action: link.Hole})
		defer c.heal()
		c.leader(behind.name, other.name)
	})
}

// failsToOpen is a disk on which the first snapshot that is opened after armed was set cannot be read.
type failsToOpen struct {
	vfs.FS
	armed *atomic.Bool
}

func (d failsToOpen) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, ".snap") && d.armed.Swap(false) {
		return nil, syscall.EIO
	}
	return d.FS.Open(name, opts...)
}

func TestSnapshotThatIsStoredAndNotRestoredEndsTheReplica(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		armed := map[string]*atomic.Bool{"n1": {}, "n2": {}, "n3": {}}
		c := newClusterOn(t, 3, frequent, func(name string, fs vfs.FS) vfs.FS { return failsToOpen{fs, armed[name]} })
		away := c.follower()
		disk := c.crash(away)
		for i := range 200 {
			c.put("k", fmt.Sprint(i))
		}
		if err := c.leader().replica.Snapshot(within(t, 5*time.Second)); err != nil {
			t.Fatal(err)
		}
		c.put("k", "last")
		behind := c.start(away.name, disk, c.names)
		armed[away.name].Store(true)
		<-time.After(20 * time.Second)
		if disk = c.crash(behind); behind.err == nil {
			t.Error("the replica goes on")
		}
		if got, err := c.start(away.name, disk, c.names).get(within(t, 30*time.Second), "k", store.Strong); err != nil || got != "last" {
			t.Errorf("after a restart it reads %q, %v", got, err)
		}
	})
}

// Two members lose an acknowledged write, as on disks that lie about syncs, and write others in its
// place. The third has applied it, and must not go on with a state that differs from theirs.
func TestReplicaStopsIfTheLeaderReplacesAppliedEntries(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.put("k", "first")
		<-time.After(time.Second)
		keeper := c.leader()
		old := map[string]*vfs.MemFS{}
		for _, m := range c.others(keeper) {
			old[m.name] = m.fs.CrashClone(vfs.CrashCloneCfg{})
		}
		c.put("k", "acknowledged")
		if err := keeper.engine.Sync(); err != nil {
			t.Fatal(err)
		}
		disk := c.crash(keeper)
		for name := range old {
			c.crash(c.nodes[name])
		}
		for name, disk := range old {
			c.start(name, disk, c.names)
		}
		c.put("k", "another")

		keeper = c.start(keeper.name, disk, c.names)
		<-time.After(10 * time.Second)
		if c.crash(keeper); !errors.Is(keeper.err, store.Corrupt) {
			t.Errorf("the replica ended with %v, want Corrupt", keeper.err)
		}
	})
}
