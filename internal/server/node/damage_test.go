package node_test

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/testing/dirdamage"
	"github.com/dialkv/dialkv/store"
)

// The names of earlier versions of a directory.
const (
	ofEarlierRun  = "replaced from an earlier run"
	ofEarlierDate = "replaced from minutes before"
	ofLastDate    = "replaced from before the last writes"
)

func readImage(t *testing.T, dir string) dirdamage.Image {
	t.Helper()
	image, err := dirdamage.Read(vfs.Default, dir)
	if err != nil {
		t.Fatal(err)
	}
	return image
}

func writeImage(t *testing.T, image dirdamage.Image, dir, path string) {
	t.Helper()
	if err := image.Replace(vfs.Default, dir, path); err != nil {
		t.Fatal(err)
	}
}

// usedCluster holds the directories that a cluster has left behind. In a cluster of three, only n1 and the victim
// have the last writes.
type usedCluster struct {
	victim, raftLog string
	acknowledged    map[string]string
	newest          string
	ended           time.Time

	earlier map[string]dirdamage.Image            // versions of the victim's directory
	final   map[string]map[string]dirdamage.Image // by "killed" or "stopped", and by node
}

func useCluster(t *testing.T, names []string, raftLog string) *usedCluster {
	u := &usedCluster{victim: names[len(names)-1], raftLog: raftLog, earlier: map[string]dirdamage.Image{}, final: map[string]map[string]dirdamage.Image{}}
	root := t.TempDir()
	linktest.Bubble(t, func(t *testing.T) {
		c := newDiskCluster(t, root, raftLog)
		// While all goroutines wait, the directory is what a kill would leave.
		copyOf := func(name string) dirdamage.Image { synctest.Wait(); return readImage(t, c.dir(name)) }
		copyAll := func(end string) {
			u.final[end] = map[string]dirdamage.Image{}
			for _, name := range names {
				u.final[end][name] = copyOf(name)
			}
		}
		c.start(names...)
		c.createKeyspaces()
		c.write("a", 12)
		time.Sleep(3 * time.Second)
		c.stop(u.victim)
		u.earlier[ofEarlierRun] = copyOf(u.victim)
		c.start(u.victim)
		c.write("b", 12)
		u.earlier[ofEarlierDate] = copyOf(u.victim)
		time.Sleep(90 * time.Second)
		if len(names) > 1 {
			c.stop("n2")
			time.Sleep(3 * time.Second)
		}
		u.earlier[ofLastDate] = copyOf(u.victim)
		c.write("c", 3)
		copyAll("killed")
		c.stop(u.victim, "n1")
		copyAll("stopped")
		u.acknowledged, u.newest, u.ended = c.acknowledged, c.newest, time.Now()
	})
	return u
}

// undetectable reports whether a damage is one that DESIGN.md lists as such.
func (u *usedCluster) undetectable(d dirdamage.Damage) bool {
	return d.Path == "/" && (d.Kind == ofLastDate || u.victim == "n1" && d.Kind != "cut")
}

// Ganesan and others, "Redundancy Does Not Imply Fault Tolerance", FAST 2017, damage one block of one node
// at a time, and find that most stores then lose data or serve it wrongly, although other replicas have it.
func TestDamagedNodeServesAllOrRefuses(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	const sample = 23 // a short run tries one damage in so many
	for _, names := range [][]string{{"n1"}, {"n1", "n2", "n3"}} {
		for kind, raftLog := range map[string]string{"default logs": "", "boltdb logs": node.RaftLogBolt} {
			t.Run(fmt.Sprintf("%d nodes with %s", len(names), kind), func(t *testing.T) {
				t.Parallel()
				u := useCluster(t, names, raftLog)
				for end, images := range u.final {
					damages := dirdamage.All(images[u.victim], u.earlier, u.newest)
					expectAllKindsOfFiles(t, images[u.victim])
					for i, d := range damages {
						if u.undetectable(d) || !linktest.IsLong() && i%sample != len(end) {
							continue
						}
						t.Run(fmt.Sprintf("%s, %s %s", end, strings.ReplaceAll(d.Path, "/", ":"), d.Kind), func(t *testing.T) {
							root := t.TempDir()
							linktest.Bubble(t, func(t *testing.T) { tryDamage(t, u, root, images, d) })
						})
					}
				}
			})
		}
	}
}

// expectAllKindsOfFiles checks that the workload has been long enough.
func expectAllKindsOfFiles(t *testing.T, image dirdamage.Image) {
	t.Helper()
	missing := map[string]bool{".log": true, ".sst": true, ".blob": true, ".snap": true, ".db": true}
	for path := range image {
		delete(missing, filepath.Ext(path))
	}
	if len(missing) > 0 {
		t.Errorf("the directory has no files %v", missing)
	}
}

// restoreCluster returns a cluster that is not started, on the given directories.
func restoreCluster(t *testing.T, u *usedCluster, root string, images map[string]dirdamage.Image) *diskCluster {
	time.Sleep(time.Until(u.ended.Add(time.Second)))
	c := newDiskCluster(t, root, u.raftLog)
	c.acknowledged = maps.Clone(u.acknowledged)
	for name, image := range images {
		writeImage(t, image, c.dir(name), "/")
	}
	return c
}

// tryDamage starts the victim twice on its damaged directory, while n1 is down. If it refuses, it follows the advice.
func tryDamage(t *testing.T, u *usedCluster, root string, images map[string]dirdamage.Image, d dirdamage.Damage) {
	c := restoreCluster(t, u, root, images)
	writeImage(t, d.Result, c.dir(u.victim), d.Path)
	if len(images) > 1 {
		c.launch("n2")
	}
	var refusal error
	for range 2 {
		p := c.launch(u.victim)
		ready := p.becomesReady()
		switch {
		case ready && refusal != nil:
			t.Fatalf("the second start serves, and the first one has ended with: %v", refusal)
		case ready:
			if err := c.readAll(u.victim); err != nil && !p.ends() {
				t.Fatalf("the node runs and does not serve: %v", err)
			}
		case !p.ends() && len(d.Result) <= 1 && d.Path == "/":
			c.launch("n1") // an empty node asks to join, which needs a majority
			p.ends()
		}
		if refusal = p.stop(); refusal != nil {
			expectRefusal(t, refusal, c.dir(u.victim), d)
		} else if !ready {
			t.Fatal("the node neither serves nor ends")
		}
		time.Sleep(time.Second) // a process would have ended, and a failed Open may still hold the lock
	}
	t.Log("refusal:", refusal)
	switch {
	case refusal == nil:
	case len(images) == 1:
		writeImage(t, images[u.victim].Part(d.Path), c.dir(u.victim), d.Path)
		c.start(u.victim)
		c.mustReadAll(u.victim)
	default:
		replaceNode(c, u.victim)
	}
}

// expectRefusal checks that an error names the damaged file, or the folder of a missing one, and has advice.
func expectRefusal(t *testing.T, err error, dir string, d dirdamage.Damage) {
	t.Helper()
	e, ok := errors.AsType[*store.Error](err)
	if !ok || e.Try == "" {
		t.Fatalf("the node ends without advice: %v", err)
	}
	if d.Path == "/" {
		return
	}
	path := filepath.Join(dir, d.Path)
	named := strings.Contains(err.Error(), path) || len(d.Result) == 0 && filepath.Dir(path) != dir && strings.Contains(err.Error(), filepath.Dir(path)+" ")
	if e.Code != store.Corrupt || !named {
		t.Errorf("got %v, want Corrupt that names %s", err, path)
	}
}

// replaceNode starts n1, and replaces a node that has refused by n4, which must get all writes.
func replaceNode(c *diskCluster, name string) {
	c.t.Helper()
	if c.nodes["n1"] == nil {
		c.launch("n1")
	}
	c.awaitReady("n1", "n2")
	if _, err := c.nodes["n1"].Admin().RemoveNode(c.t.Context(), &kvpb.RemoveNodeRequest{Node: name, Dead: true}); err != nil {
		c.t.Fatal(err)
	}
	delete(c.nodes, name)
	c.start("n4")
	for deadline := time.Now().Add(time.Minute); len(c.nodes["n4"].Replicas()) < 2 || !c.nodes["n4"].Health().Ready; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("n4 has not caught up: %v", c.nodes["n4"].Health())
		}
	}
	time.Sleep(3 * time.Second) // for the ap writes that n2 has missed
	for name, p := range c.nodes {
		if c.mustReadAll(name); !p.Health().Ready {
			c.t.Errorf("%s is not healthy: %v", name, p.Health().Reasons)
		}
	}
}
