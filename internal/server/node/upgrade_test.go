package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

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
	disks     map[string]*vfs.MemFS
	nodes     map[string]*node.Node
	stops     map[string]func() error
}

func withUpgrading(t *testing.T, oldFormat bool, names []string, test func(*testing.T, *upgrading)) {
	linktest.Bubble(t, func(t *testing.T) {
		c := &upgrading{
			t: t, oldFormat: oldFormat, network: link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond}),
			disks: map[string]*vfs.MemFS{}, nodes: map[string]*node.Node{}, stops: map[string]func() error{},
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
	c.disks[name] = c.disks[name].CrashClone(vfs.CrashCloneCfg{})
	if err := c.stops[name](); err != nil {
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

// expect checks the format that the directories have durably, and that the engines of running nodes agree.
func (c *upgrading) expect(want datadir.Format, names ...string) {
	c.t.Helper()
	for _, name := range names {
		id, err := datadir.ReadIdentity(c.disks[name].CrashClone(vfs.CrashCloneCfg{}), "/"+name)
		if err != nil || id.Format() != want || (id.Version == 1) != (want == datadir.OldFormat) {
			c.t.Errorf("%s has the identity %+v (%v), want format %d", name, id, err, want)
		}
		if n := c.nodes[name]; n != nil && n.Legacy() != (want < datadir.NewFormat) {
			c.t.Errorf("the engine of %s has Legacy %v in format %d", name, n.Legacy(), want)
		}
	}
}

// joinAsEarlierRelease asks n1 to admit the node "earlier", which never runs.
func (c *upgrading) joinAsEarlierRelease() error {
	_, err := c.nodes["n1"].Admin().Join(c.t.Context(), &kvpb.JoinRequest{Node: &kvpb.Node{Name: "earlier", Addr: "earlier", Disk: 1}, Rights: true})
	return err
}

var threeNodes = []string{"n1", "n2", "n3"}

func TestNewClusterHasTheNewFormat(t *testing.T) {
	withUpgrading(t, false, threeNodes, func(t *testing.T, c *upgrading) {
		c.expect(datadir.NewFormat, threeNodes...)
		refused(t, c.joinAsEarlierRelease(), store.Denied, "earlier release")
		if resp := c.finish(true); !resp.Finished || len(resp.Nodes) != 3 {
			t.Errorf("got %v, want three finished nodes", resp)
		}
	})
}

func TestFounderThatEndedEarlyRecordsTheNewFormat(t *testing.T) {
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
		c.oldFormat = true // only the directory knows the format now
		c.start("n1")
		if resp := c.finish(true); !resp.Finished {
			t.Errorf("got %v, want it finished", resp)
		}
	})
}

func TestOldClusterKeepsItsFormatUntilTheUpgradeIsFinished(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.oldFormat = false
		c.crash("n1")
		c.start("n1")
		c.start("n4")
		if resp := c.finish(true); resp.Finished || resp.Format != kvpb.Format_FORMAT_OLD {
			t.Errorf("a dry run returns %v", resp)
		}
		c.expect(datadir.OldFormat, "n1", "n2", "n3", "n4")

		for range 2 {
			if resp := c.finish(false); !resp.Finished {
				t.Errorf("got %v, want it finished", resp)
			}
			c.expect(datadir.NewFormat, "n1", "n2", "n3", "n4")
		}
		c.start("n5")
		time.Sleep(time.Minute) // each node writes its identity again
		c.expect(datadir.NewFormat, "n1", "n2", "n3", "n4", "n5")
	})
}

func TestUpgradeChangesNothingWhileANodeIsAway(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.crash("n3")
		if resp := c.finish(false); resp.Format != kvpb.Format_FORMAT_OLD || resp.Nodes[2].Answers {
			t.Errorf("got %v, want the old format and no answer of n3", resp)
		}
		c.expect(datadir.OldFormat, threeNodes...)
		if _, err := c.nodes["n1"].Admin().RemoveNode(t.Context(), &kvpb.RemoveNodeRequest{Node: "n3", Dead: true}); err != nil {
			t.Fatal(err)
		}
		if resp := c.finish(false); !resp.Finished {
			t.Errorf("without n3: %v", resp)
		}
	})
}

// n3 ends between the check and the first step. It could come back with an earlier release.
func TestNoNodeUsesTheNewFormatBeforeAllArePrepared(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.crash("n3")
		c.nodes["n1"].RaiseFormat(t, datadir.Prepared)
		if resp := c.finish(false); resp.Format != kvpb.Format_FORMAT_PREPARED {
			t.Errorf("without n3: %v", resp)
		}
		refused(t, c.joinAsEarlierRelease(), store.Denied, "earlier release")
		c.crash("n2")
		c.start("n2")
		c.start("n4")
		c.expect(datadir.Prepared, "n1", "n2", "n4")
		c.expect(datadir.OldFormat, "n3")

		c.start("n3")
		if resp := c.finish(false); !resp.Finished {
			t.Errorf("with n3: %v", resp)
		}
		c.expect(datadir.NewFormat, "n1", "n2", "n3", "n4")
	})
}

func TestUpgradeWaitsForAnEarlierReleaseThatHasJustJoined(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		if err := c.joinAsEarlierRelease(); err != nil {
			t.Fatal(err)
		}
		c.nodes["n1"].RaiseFormat(t, datadir.Prepared)
		if resp := c.finish(false); resp.Format != kvpb.Format_FORMAT_PREPARED {
			t.Errorf("got %v, want it to wait", resp)
		}
		c.expect(datadir.Prepared, threeNodes...)
	})
}

func TestNodeThatMissedTheLastStepTakesItByItself(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.nodes["n1"].RaiseFormat(t, datadir.Prepared)
		time.Sleep(time.Second)
		c.crash("n3")
		c.nodes["n1"].RaiseFormat(t, datadir.NewFormat)
		c.expect(datadir.Prepared, "n3")
		c.start("n3")
		time.Sleep(time.Second)
		c.expect(datadir.NewFormat, threeNodes...)
	})
}

func TestRecoveredClusterKeepsTheNewFormat(t *testing.T) {
	withUpgrading(t, true, threeNodes, func(t *testing.T, c *upgrading) {
		c.finish(false)
		for _, name := range threeNodes {
			c.crash(name)
		}
		if _, err := node.Recover("/n1", c.disks["n1"]); err != nil {
			t.Fatal(err)
		}
		c.start("n1")
		c.expect(datadir.NewFormat, "n1")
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
		if _, err := f.Write([]byte(`{"version": 3, "node": "n1"}`)); err != nil {
			t.Fatal(err)
		}
		_, err = node.Open(cfg)
		refused(t, err, store.Corrupt, "version 3")
		if names, err := cfg.Storage.FS.List("/"); err != nil || len(names) != 1 {
			t.Errorf("the directory has %q, %v", names, err)
		}
	})
}

func TestManyGroupsNeedAFinishedUpgrade(t *testing.T) {
	withUpgrading(t, true, []string{"n1"}, func(t *testing.T, c *upgrading) {
		create := func() error {
			_, err := c.nodes["n1"].Admin().CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "wide", Mode: "ap", Groups: 17})
			return err
		}
		refused(t, create(), store.Unsupported, "the limit is 16 until the upgrade")
		c.finish(false)
		if err := create(); err != nil {
			t.Error(err)
		}
	})
}
