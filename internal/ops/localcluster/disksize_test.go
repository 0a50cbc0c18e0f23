package localcluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

const (
	fileSize  = 16 << 10
	smallDisk = 3 << 20
	largeDisk = 1 << 30
)

// diskTest is a cluster of two nodes with the keyspace "files", which has two replicas.
type diskTest struct {
	*localcluster.Memory
	t      *testing.T
	files  *client.Keyspace
	stored int
}

// forEachCopy runs a test for both modes, with copies that replay the log and with copies of snapshots.
func forEachCopy(t *testing.T, groups uint32, test func(*testing.T, *diskTest)) {
	for _, mode := range []string{"cp", "ap"} {
		for source, logBytes := range map[string]uint64{"log": 0, "snapshot": 64 << 10} {
			t.Run(mode+" "+source, func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) { test(t, newDiskTest(t, mode, groups, logBytes)) })
			})
		}
	}
}

func newDiskTest(t *testing.T, mode string, groups uint32, logBytes uint64) *diskTest {
	storage := node.Storage{MemTable: 128 << 10, CausalLog: logBytes, Compaction: cp.Compaction{Bytes: logBytes}}
	c := memoryOf(t, localcluster.MemoryConfig{Nodes: 2, Timing: calm, Storage: storage})
	create(t, c, &kvpb.CreateKeyspaceRequest{Name: "files", Mode: mode, Groups: groups, Replicas: 2})
	cl, err := c.Client(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	return &diskTest{Memory: c, t: t, files: cl.Keyspace("files")}
}

// file returns a value that cannot be compressed.
func file(i int) []byte {
	value := make([]byte, fileSize)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value) // never fails
	return value
}

// store adds so many bytes to the keyspace.
func (d *diskTest) store(bytes int) {
	d.t.Helper()
	for range bytes / fileSize {
		if _, err := d.files.Put(within(d.t, 10*time.Second), fmt.Sprint(d.stored), file(d.stored)); err != nil {
			d.t.Fatal(err)
		}
		d.stored++
	}
}

// checkFiles checks that all stored files can be read.
func (d *diskTest) checkFiles() {
	d.t.Helper()
	for i := range d.stored {
		item, err := d.files.Get(within(d.t, 10*time.Second), fmt.Sprint(i))
		if err != nil || !bytes.Equal(item.Value, file(i)) {
			d.t.Fatalf("file %d has %d bytes: %v", i, len(item.Value), err)
		}
	}
}

func (d *diskTest) addSmall(size uint64) {
	d.t.Helper()
	d.SetDiskSize("n3", size)
	add(d.t, d, "n3")
}

// held returns the number of replicas of the third node.
func (d *diskTest) held() int {
	list, _ := d.Replicas("n3")
	return len(list)
}

// awaitShortage waits until the catalog's leader reports that replicas wait for space, and returns the report.
func (d *diskTest) awaitShortage() (found *kvpb.SpaceShortage) {
	d.t.Helper()
	eventually(d.t, "replicas wait for space", func() bool {
		for _, n := range stateOf(d.t, d).Nodes {
			if list := n.Status.GetBalancing().GetShortages(); len(list) > 0 {
				found = list[0]
			}
		}
		return found != nil
	})
	return found
}

// checkAtRest checks that the cluster counts as balanced, that nothing moves for a while, and that the
// third node has never found its disk full.
func (d *diskTest) checkAtRest() {
	d.t.Helper()
	time.Sleep(30 * time.Second) // until the space of deleted copies is free, and has been used
	balanced(d.t, d)
	before := d.epochs()
	time.Sleep(30 * time.Second)
	if after := d.epochs(); !maps.Equal(before, after) {
		d.t.Errorf("the groups go on changing: %v, then %v", before, after)
	}
	if n := d.DiskOverflows("n3"); n > 0 || !statusOf(d.t, d, "n3").GetReady() {
		d.t.Errorf("%d writes of n3 found its disk full, or it is not ready", n)
	}
}

// epochs returns numbers of each replica that grow when the members of its idle group change.
func (d *diskTest) epochs() map[string]uint64 {
	all := make(map[string]uint64)
	for _, name := range d.Nodes() {
		list, _ := d.Replicas(name)
		for _, r := range list {
			all[name+" "+r.GetGroup()] = r.GetEpoch() + r.GetApplied()
		}
	}
	return all
}

// await returns within a millisecond after the condition has become true.
func (d *diskTest) await(what string, holds func() bool) {
	d.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			d.t.Fatalf("never: %s", what)
		}
	}
}

func TestSmallNodeTakesOnlyWhatFits(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		d := newDiskTest(t, "cp", 6, 0)
		d.store(2 << 20)
		d.addSmall(smallDisk)
		d.checkAtRest()
		shortage := d.awaitShortage()
		if held := d.held(); held == 0 || held >= 4 || shortage.GetNode() != "n3" || int(shortage.GetReplicas()) != 4-held {
			t.Errorf("n3 has %d replicas of its share of 4, and the shortage is %v", held, shortage)
		}
		d.SetDiskSize("n3", largeDisk)
		eventually(t, "n3 has its share", func() bool { return d.held() == 4 })
		balanced(t, d)
		d.checkFiles()
	})
}

func TestCopiesOfGrowingGroupsAreCalledOff(t *testing.T) {
	linktest.Long(t)
	forEachCopy(t, 3, func(t *testing.T, d *diskTest) {
		d.addSmall(smallDisk)
		d.await("a copy begins", func() bool { return d.held() > 0 })
		if err := d.Kill(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		d.store(3 * smallDisk)
		if err := d.Restart(within(t, 20*time.Second), "n3"); err != nil {
			t.Fatal(err)
		}
		d.checkAtRest()
		if disk := statusOf(t, d, "n3").GetDisk(); d.held() > 0 || disk.GetFree() < smallDisk/2 {
			t.Errorf("n3 keeps %d replicas, and its disk is %v", d.held(), disk)
		}
		d.checkFiles()
	})
}

func TestNodeStartsOnADiskThatIsFullOfCopies(t *testing.T) {
	linktest.Large(t)
	forEachCopy(t, 3, func(t *testing.T, d *diskTest) {
		d.store(6 << 20)
		d.addSmall(largeDisk)
		var used uint64
		d.await("a part of the copies has arrived", func() bool {
			disk := statusOf(t, d, "n3").GetDisk()
			used = disk.GetSize() - disk.GetFree()
			return used > 3<<19
		})
		d.SetDiskSize("n3", used)     // another program takes the rest
		_ = d.Stop(t.Context(), "n3") // the node may have ended for lack of space
		if err := d.Restart(within(t, 20*time.Second), "n3"); err != nil {
			t.Fatal(err)
		}
		balanced(t, d)
		eventually(t, "n3 has deleted its copies", func() bool {
			return d.held() == 0 && statusOf(t, d, "n3").GetDisk().GetFree() > used/3
		})
		d.checkFiles()
	})
}

func TestRemovalWaitsForSpace(t *testing.T) {
	linktest.Large(t)
	for _, mode := range []string{"cp", "ap"} {
		t.Run(mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				d := newDiskTest(t, mode, 1, 0)
				d.store(smallDisk)
				d.addSmall(smallDisk)
				if _, err := remove(t, d, "n2", false); !errors.Is(err, store.Unknown) {
					t.Fatalf("the removal ends with %v, want it to go on", err)
				}
				kept, _ := d.Replicas("n2")
				if shortage := d.awaitShortage(); shortage.GetLeaving() != "n2" || len(kept) != 1 || d.held() > 0 {
					t.Errorf("n2 has %d replicas, n3 has %d, and the shortage is %v", len(kept), d.held(), shortage)
				}
				d.SetDiskSize("n3", smallDisk+2*d.awaitShortage().GetBytes())
				mustRemove(t, d, "n2", false)
				if d.held() != 1 || d.DiskOverflows("n3") > 0 {
					t.Errorf("n3 has %d replicas, and %d writes found its disk full", d.held(), d.DiskOverflows("n3"))
				}
				d.checkFiles()
			})
		})
	}
}

func TestFurtherReplicasWaitForSpace(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		d := newDiskTest(t, "cp", 1, 0)
		d.store(smallDisk)
		d.addSmall(smallDisk)
		alter := &kvpb.AlterKeyspaceRequest{Name: "files", Replicas: 3}
		if _, err := clusterstate.Call(t.Context(), d, "n1", 5*time.Second, kvpb.AdminClient.AlterKeyspace, alter); err == nil {
			t.Fatal("the keyspace has got a third replica")
		}
		if shortage := d.awaitShortage(); shortage.GetKeyspace() != "files" || d.held() > 0 {
			t.Errorf("n3 has %d replicas, and the shortage is %v", d.held(), shortage)
		}
		d.SetDiskSize("n3", largeDisk)
		everyGroup(t, d, "files", 3, "")
	})
}

func TestNewKeyspaceAvoidsANodeWithoutRoom(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		d := newDiskTest(t, "cp", 1, 0)
		d.addSmall(1 << 20)
		create(t, d, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 3, Replicas: 2})
		everyGroup(t, d, "orders", 2, "n3")
	})
}

func TestWritesBeyondTheDiskSizeEndTheNode(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		d := newDiskTest(t, "ap", 1, 0)
		d.SetDiskSize("n2", 1<<20)
		pinned, err := d.Client(t.Context(), "n1")
		if err != nil {
			t.Fatal(err)
		}
		defer pinned.Close()
		d.files = pinned.Keyspace("files")
		d.store(2 << 20)
		eventually(t, "a write of n2 fails", func() bool { return d.DiskOverflows("n2") > 0 })
		if err := d.Stop(t.Context(), "n2"); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("n2 has ended with %v", err)
		}
	})
}
