package node_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// powerCut is what a loss of power at one moment leaves of a cluster.
type powerCut struct {
	before       string // the change of a disk that did not happen
	at           time.Time
	disks        map[string]vfs.FS
	acknowledged map[string]string
}

// A sound node never refuses: the power fails before each change of its disk in turn, from its first start
// to its last stop. None, half or all of what was not synced survives.
func TestNoPowerCutMakesANodeRefuse(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	const stride = 40 // one run of the cluster collects one cut in so many, which limits the memory
	offsets := 1
	if linktest.IsLong() {
		offsets = stride
	}
	for _, victim := range []string{"n1", "n3"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			for offset := range offsets {
				for _, cut := range collectPowerCuts(t, victim, stride, offset) {
					t.Run(cut.before, func(t *testing.T) { linktest.Bubble(t, func(t *testing.T) { restartAfter(t, cut) }) })
				}
			}
		})
	}
}

func restartAfter(t *testing.T, cut powerCut) {
	time.Sleep(time.Until(cut.at.Add(time.Second)))
	c := newDiskCluster(t, "/", "")
	c.disks, c.acknowledged = cut.disks, cut.acknowledged
	c.start("n1", "n2", "n3")
	time.Sleep(3 * time.Second) // for ap writes that a member has missed
	for name := range c.nodes {
		c.mustReadAll(name)
	}
	c.stop("n1", "n2", "n3")
}

// collectPowerCuts runs a cluster, and copies its disks before every stride-th change of the victim's disk.
func collectPowerCuts(t *testing.T, victim string, stride, offset int) (cuts []powerCut) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newDiskCluster(t, "/", "")
		disks := map[string]*vfs.MemFS{"n1": vfs.NewCrashableMem(), "n2": vfs.NewCrashableMem(), "n3": vfs.NewCrashableMem()}
		var mu sync.Mutex // keeps all nodes from changing their disks while these are copied
		var acknowledged map[string]string
		changes, rng := 0, rand.New(rand.NewPCG(uint64(offset), 0))
		for name, disk := range disks {
			c.disks[name] = errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				if name != victim || op.Kind.ReadOrWrite() == errorfs.OpIsRead {
					return nil
				}
				if changes++; changes%stride == offset {
					before := fmt.Sprintf("change %d, of %s", changes, strings.ReplaceAll(op.Path, "/", ":"))
					cuts = append(cuts, powerCut{before, time.Now(), cutPower(disks, rng), acknowledged})
				}
				return nil
			}))
		}
		write := func(round string) {
			c.write(round, 7)
			mu.Lock()
			defer mu.Unlock()
			acknowledged = maps.Clone(c.acknowledged)
			maps.DeleteFunc(acknowledged, func(key, _ string) bool { return strings.HasSuffix(key, "/last") }) // the next round overwrites it
		}
		c.start("n1", "n2", "n3")
		c.createKeyspaces()
		write("a")
		c.stop(victim)
		c.start(victim)
		c.createAndDeleteKeyspace()
		write("b")
		time.Sleep(70 * time.Second) // for a date
		c.stop("n1", "n2", "n3")
	})
	return cuts
}

// cutPower returns what the disks keep if the power fails now.
func cutPower(disks map[string]*vfs.MemFS, rng *rand.Rand) map[string]vfs.FS {
	copies := map[string]vfs.FS{}
	for name, disk := range disks {
		copies[name] = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng})
	}
	return copies
}

func (c *diskCluster) createAndDeleteKeyspace() {
	admin := c.nodes["n1"].Admin()
	_, err := admin.CreateKeyspace(c.t.Context(), &kvpb.CreateKeyspaceRequest{Name: "gone", Mode: "cp"})
	if err == nil {
		_, err = admin.DeleteKeyspace(c.t.Context(), &kvpb.DeleteKeyspaceRequest{Name: "gone"})
	}
	if err != nil {
		c.t.Fatal(err)
	}
}
