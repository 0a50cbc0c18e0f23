package node_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/store"
)

// upgrading is a cluster in virtual time that n1 has started. Its nodes lose unsynced data when they end.
type upgrading struct {
	t         *testing.T
	oldFormat bool
	network   *link.Network
	endpoints map[string]*link.Endpoint
	disks     map[string]*vfs.MemFS
	nodes     map[string]*node.Node
	stops     map[string]func() error
}

func withUpgrading(t *testing.T, oldFormat bool, names []string, test func(*testing.T, *upgrading)) {
	linktest.Bubble(t, func(t *testing.T) {
		c := &upgrading{
			t: t, oldFormat: oldFormat, network: link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond}),
			endpoints: map[string]*link.Endpoint{}, disks: map[string]*vfs.MemFS{},
			nodes: map[string]*node.Node{}, stops: map[string]func() error{},
		}
		defer func() {
			for name := range c.nodes {
				c.crash(name)
			}
		}()
		for _, name := range names {
			c.start(name)
		}
		time.Sleep(3 * time.Second) // until all of them vote
		test(t, c)
	})
}

func (c *upgrading) config(name string) node.Config {
	endpoint, err := c.network.Endpoint(name)
	if err != nil {
		c.t.Fatal(err)
	}
	c.endpoints[name] = endpoint
	if c.disks[name] == nil {
		c.disks[name] = vfs.NewCrashableMem()
	}
	cfg := node.Config{
		Node: name, Data: "/" + name, OldFormat: c.oldFormat, Timing: node.Classroom,
		Network: node.Network{Endpoint: endpoint, DialSeed: c.network.DialClient},
		Storage: node.Storage{FS: c.disks[name], MemTable: 256 << 10, Cache: 1 << 20},
	}
	if name != "n1" {
		cfg.Join = []string{"n1"}
	}
	return cfg
}

func (c *upgrading) start(name string) {
	c.t.Helper()
	c.nodes[name], c.stops[name] = run(c.t, c.config(name))
	select {
	case <-c.nodes[name].Ready():
	case <-time.After(time.Minute):
		c.t.Fatalf("%s is not ready: %q", name, c.nodes[name].Health().Reasons)
	}
}

func (c *upgrading) crash(name string) {
	c.endpoints[name].Kill()
	c.disks[name] = c.disks[name].CrashClone(vfs.CrashCloneCfg{})
	if err := c.stops[name](); err != nil && !errors.Is(err, net.ErrClosed) {
		c.t.Errorf("%s: %v", name, err)
	}
	delete(c.nodes, name)
}

// finish calls FinishUpgrade at n1, after a pause in which the catalog elects a leader if it needs one.
func (c *upgrading) finish(dryRun bool) *kvpb.FinishUpgradeResponse {
	c.t.Helper()
	time.Sleep(3 * time.Second)
	resp, err := c.nodes["n1"].Admin().FinishUpgrade(c.t.Context(), &kvpb.FinishUpgradeRequest{DryRun: dryRun})
	if err != nil {
		c.t.Fatal(err)
	}
	return resp
}

// expect checks the step that the directories have durably, and that running nodes use its version.
func (c *upgrading) expect(want clusterversion.Step, names ...string) {
	c.t.Helper()
	for _, name := range names {
		id, err := datadir.ReadIdentity(c.disks[name].CrashClone(vfs.CrashCloneCfg{}), "/"+name)
		if err != nil || id.Step() != want || id.Version != want.Required() {
			c.t.Errorf("%s has the identity %+v (%v), want step %d", name, id, err, want)
		}
		if n := c.nodes[name]; n != nil && n.ClusterVersion() != want.Version() {
			c.t.Errorf("%s uses version %d at step %d", name, n.ClusterVersion(), want)
		}
	}
}

// joinAs asks n1 to admit the node "earlier", which never runs. Its release knows the given version.
func (c *upgrading) joinAs(newest clusterversion.Version) error {
	r := &kvpb.JoinRequest{Node: &kvpb.Node{Name: "earlier", Addr: "earlier", Disk: 1}, NewestVersion: uint32(newest)}
	_, err := c.nodes["n1"].Admin().Join(c.t.Context(), r)
	return err
}

// setStep rewrites the step in the directory of a stopped node.
func (c *upgrading) setStep(name string, step clusterversion.Step) {
	c.t.Helper()
	e, id, err := datadir.OpenAny(engine.Config{Dir: "/" + name, FS: c.disks[name], MemTable: 256 << 10})
	if err != nil {
		c.t.Fatal(err)
	}
	id.Version, id.Upgraded = clusterversion.First, false
	id.RaiseStep(step)
	if err := errors.Join(id.Save(e), e.Close()); err != nil {
		c.t.Fatal(err)
	}
}

var oldest, newest = clusterversion.Oldest.Step(), clusterversion.Newest.Step()

var threeNodes = []string{"n1", "n2", "n3"}

func TestNewClusterHasTheNewestVersion(t *testing.T) {
	withUpgrading(t, false, threeNodes, func(t *testing.T, c *upgrading) {
		c.expect(newest, threeNodes...)
		refused(t, c.joinAs(clusterversion.Newest-1), store.Denied, "older release")
		if resp := c.finish(true); !resp.Finished || len(resp.Nodes) != 3 {
			t.Errorf("got %v, want three finished nodes", resp)
		}
	})
}

func TestFounderThatEndedEarlyRecordsItsVersion(t *testing.T) {
	withUpgrading(t, false, nil, func(t *testing.T, c *upgrading) {
		n, err := node.Open(c.config("n1"))
		if err != nil {
			t.Fatal(err)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := n.Run(ended); err != nil {
			t.Fatal(err)
		}
		c.oldFormat = true // only the directory knows the version now
		c.start("n1")
		if resp := c.finish(true); !resp.Finished {
			t.Errorf("got %v, want it finished", resp)
		}
	})
}

func TestOldClusterKeepsItsVersionUntilTheUpgradeIsFinished(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.oldFormat = false
		c.crash("n1")
		c.start("n1")
		c.start("n4")
		if resp := c.finish(true); resp.Finished || resp.Format != kvpb.Format_FORMAT_OLD {
			t.Errorf("a dry run returns %v", resp)
		}
		c.expect(oldest, "n1", "n2", "n3", "n4")

		for range 2 {
			if resp := c.finish(false); !resp.Finished {
				t.Errorf("got %v, want it finished", resp)
			}
			c.expect(newest, "n1", "n2", "n3", "n4")
		}
		c.start("n5")
		time.Sleep(time.Minute) // each node writes its identity again
		c.expect(newest, "n1", "n2", "n3", "n4", "n5")
	})
}

func TestUpgradeChangesNothingWhileANodeIsAway(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.crash("n3")
		if resp := c.finish(false); resp.Format != kvpb.Format_FORMAT_OLD || resp.Nodes[2].Answers {
			t.Errorf("got %v, want the old format and no answer of n3", resp)
		}
		c.expect(oldest, threeNodes...)
		if _, err := c.nodes["n1"].Admin().RemoveNode(t.Context(), &kvpb.RemoveNodeRequest{Node: "n3", Dead: true}); err != nil {
			t.Fatal(err)
		}
		if resp := c.finish(false); !resp.Finished {
			t.Errorf("without n3: %v", resp)
		}
	})
}

// n3 ends between the check and the first step. It could come back with an earlier release.
func TestNoNodeUsesAVersionBeforeAllArePrepared(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		prepared := newest - 1
		c.crash("n3")
		time.Sleep(3 * time.Second)
		c.nodes["n1"].RaiseStep(t, prepared)
		if resp := c.finish(false); resp.Finished || resp.ClusterVersion != uint32(clusterversion.Oldest) {
			t.Errorf("without n3: %v", resp)
		}
		refused(t, c.joinAs(clusterversion.Oldest), store.Denied, "older release")
		c.crash("n2")
		c.start("n2")
		c.start("n4")
		c.expect(prepared, "n1", "n2", "n4")
		c.expect(prepared-1, "n3")

		c.start("n3")
		if resp := c.finish(false); !resp.Finished {
			t.Errorf("with n3: %v", resp)
		}
		c.expect(newest, "n1", "n2", "n3", "n4")
	})
}

func TestUpgradeWaitsForAnEarlierReleaseThatHasJustJoined(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		if err := c.joinAs(clusterversion.Oldest); err != nil {
			t.Fatal(err)
		}
		c.nodes["n1"].RaiseStep(t, newest-1)
		if resp := c.finish(false); resp.Finished {
			t.Errorf("got %v, want it to wait", resp)
		}
		c.expect(newest-1, threeNodes...)
	})
}

func TestNodeThatMissedTheLastStepTakesItByItself(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.nodes["n1"].RaiseStep(t, newest-1)
		time.Sleep(time.Second)
		c.crash("n3")
		time.Sleep(3 * time.Second)
		c.nodes["n1"].RaiseStep(t, newest)
		c.expect(newest-1, "n3")
		c.start("n3")
		time.Sleep(time.Second)
		c.expect(newest, threeNodes...)
	})
}

// Callers of FinishUpgrade ask for confirmation if the format is old, and wait until it is new.
func TestFormatTellsTheProgressToTheNewestVersion(t *testing.T) {
	withUpgrading(t, true, []string{"n1"}, func(t *testing.T, c *upgrading) {
		last := map[clusterversion.Step]kvpb.Format{newest - 1: kvpb.Format_FORMAT_PREPARED, newest: kvpb.Format_FORMAT_NEW}
		for step := oldest; step <= newest; step++ {
			c.nodes["n1"].RaiseStep(t, step)
			resp, want := c.finish(true), cmp.Or(last[step], kvpb.Format_FORMAT_OLD)
			if resp.Format != want || resp.Nodes[0].Format != want || resp.Finished != (step == newest) {
				t.Errorf("step %d: got %v, want %v", step, resp, want)
			}
		}
	})
}

// n3 never returns. The step of n2 is that of a node that has finished an upgrade which n1 has not.
func TestOutdatedDirectoryIsRaisedAndTheClusterFollows(t *testing.T) {
	for _, steps := range [][2]clusterversion.Step{{1, 1}, {oldest - 2, oldest - 1}, {oldest - 1, oldest}} {
		withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
			for _, name := range threeNodes {
				c.crash(name)
			}
			for i, name := range threeNodes[:2] {
				c.setStep(name, steps[i])
			}
			c.nodes["n1"], c.stops["n1"] = run(t, c.config("n1"))
			time.Sleep(5 * time.Second)
			c.expect(newest, "n1")
			c.start("n2")
			if resp := c.finish(true); resp.Format != kvpb.Format_FORMAT_NEW {
				t.Errorf("from the steps %v, the catalog has %v", steps, resp)
			}
			c.expect(newest, "n1", "n2")
		})
	}
}

func TestRecoveryRaisesOnlyAnOutdatedDirectory(t *testing.T) {
	for step, want := range map[clusterversion.Step]clusterversion.Step{1: newest, oldest - 1: newest, oldest: oldest} {
		withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
			for _, name := range threeNodes {
				c.crash(name)
			}
			c.setStep("n1", step)
			if _, err := node.Inspect("/n1", c.disks["n1"]); err != nil {
				t.Fatal(err)
			}
			c.expect(step, "n1")
			if _, err := node.Recover("/n1", c.disks["n1"], time.Now); err != nil {
				t.Fatal(err)
			}
			c.expect(want, "n1")
		})
	}
}

func TestRecoveredClusterKeepsItsVersion(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.finish(false)
		for _, name := range threeNodes {
			c.crash(name)
		}
		if _, err := node.Recover("/n1", c.disks["n1"], time.Now); err != nil {
			t.Fatal(err)
		}
		c.start("n1")
		c.expect(newest, "n1")
		if resp := c.finish(true); resp.Format != kvpb.Format_FORMAT_NEW {
			t.Errorf("the catalog has %v", resp)
		}
	})
}

func TestDirectoryOfALaterReleaseIsRefusedAndNotTouched(t *testing.T) {
	withUpgrading(t, false, nil, func(t *testing.T, c *upgrading) {
		cfg := c.config("n1")
		cfg.Data = "/"
		f, err := cfg.Storage.FS.Create("/identity.json", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(fmt.Appendf(nil, `{"version": %d, "node": "n1"}`, clusterversion.Newest+1)); err != nil {
			t.Fatal(err)
		}
		_, err = node.Open(cfg)
		refused(t, err, store.Corrupt, fmt.Sprint("version ", clusterversion.Newest+1))
		if names, err := cfg.Storage.FS.List("/"); err != nil || len(names) != 1 {
			t.Errorf("the directory has %q, %v", names, err)
		}
	})
}
