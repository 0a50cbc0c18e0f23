package localcluster_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// put writes one value with a client that knows the address of one node.
func put(t *testing.T, c localcluster.Cluster, seed, key, value string) error {
	t.Helper()
	cfg, err := c.Outside()
	if err != nil {
		t.Fatal(err)
	}
	cfg.Seeds = []string{seed}
	cl, err := client.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	_, err = cl.Keyspace("orders").Put(within(t, 5*time.Second), key, []byte(value))
	return err
}

// The disk of n1 is not mounted, so n1 starts a new cluster under its old name and address. Its
// vote and its acknowledgements must not count: n2 alone is no majority.
func TestNodeWithoutItsDiskIsNoMember(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
		if err := put(t, c, "n2", "a", "1"); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(c.Kill(t.Context(), "n1"), c.Unmount("n1"), c.StartAlone(t.Context(), "n1")); err != nil {
			t.Fatal(err)
		}
		eventually(t, "both sides tell the operator", func() bool {
			stray, member := statusOf(t, c, "n1"), statusOf(t, c, "n2")
			return !stray.GetReady() && strings.Contains(strings.Join(stray.GetReasons(), "\n"), "another cluster") &&
				member.GetReady() && strings.Contains(strings.Join(member.GetReasons(), "\n"), "not the member n1 of this one")
		})
		if err := c.Kill(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		if err := put(t, c, "n2", "b", "lost"); !errors.Is(err, store.Unavailable) {
			t.Errorf("a write without a majority: %v", err)
		}
		if err := c.Restart(within(t, 10*time.Second), "n3"); err != nil {
			t.Fatal(err)
		}
		// The new node is given the addresses of all three. It must not join the cluster of n1.
		if _, err := c.Add(within(t, 10*time.Second), "n4"); err != nil {
			t.Error(err)
		} else if cluster := statusOf(t, c, "n4").GetCluster(); cluster != statusOf(t, c, "n2").GetCluster() {
			t.Errorf("the new node joined cluster %s", cluster)
		}
		if err := errors.Join(c.Kill(t.Context(), "n1"), c.Mount("n1"), c.Restart(within(t, 10*time.Second), "n1")); err != nil {
			t.Fatal(err)
		}
		eventually(t, "all are members again", func() bool {
			for _, name := range c.Nodes() {
				if s := statusOf(t, c, name); !s.GetReady() || len(s.GetReasons()) > 0 {
					return false
				}
			}
			return true
		})
		checkValue(t, c, "a", "1")
	})
}

// checkValue reads the key with a new client, and checks its value.
func checkValue(t *testing.T, c localcluster.Cluster, key, want string) {
	t.Helper()
	cl, err := c.Client(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if item, err := cl.Keyspace("orders").Get(within(t, 5*time.Second), key, client.At(store.Strong)); err != nil || string(item.Value) != want {
		t.Errorf("%s holds %q, %v; want %q", key, item.Value, err, want)
	}
}

// A backup of n1 is restored that is older than the last start of n1. So the others know that n1
// has lost data, also after a restart of all nodes.
func TestNodeOnAnOldBackupIsRefused(t *testing.T) {
	for name, restarted := range map[string]bool{"beside the others": false, "in a restart of all": true} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c := memory(t, 3)
				create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
				if err := errors.Join(put(t, c, "n2", "a", "1"), c.Backup("n1"), c.Restart(within(t, 10*time.Second), "n1"), put(t, c, "n2", "a", "2")); err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(c.Kill(t.Context(), "n1"), c.MountBackup("n1")); err != nil {
					t.Fatal(err)
				}
				if restarted {
					for _, name := range []string{"n2", "n3"} {
						if err := c.Kill(t.Context(), name); err != nil {
							t.Fatal(err)
						}
					}
					if err := errors.Join(c.StartAlone(t.Context(), "n2"), c.StartAlone(t.Context(), "n3")); err != nil {
						t.Fatal(err)
					}
				}
				err := c.Restart(within(t, 10*time.Second), "n1")
				if e := store.AsError(err); e.Code != store.Denied || !strings.Contains(e.Msg, "old copy") || e.Try == "" {
					t.Errorf("on the backup it ended with %v", err)
				}
				_ = c.Kill(t.Context(), "n1")
				if err := errors.Join(c.Mount("n1"), c.Restart(within(t, 10*time.Second), "n1")); err != nil {
					t.Fatal(err)
				}
				checkValue(t, c, "a", "2")
			})
		})
	}
}

// The copy was made while the node ran, and the node has not been started since. A firewall blocks gossip.
func TestNodeOnACopyOfThisRunIsRefused(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
		if err := errors.Join(put(t, c, "n2", "a", "1"), c.Backup("n1"), c.SetFaults(t.Context(), noGossip)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		if err := errors.Join(put(t, c, "n2", "a", "2"), c.Kill(t.Context(), "n1"), c.MountBackup("n1")); err != nil {
			t.Fatal(err)
		}
		if err := c.Restart(within(t, 10*time.Second), "n1"); store.AsError(err).Code != store.Denied {
			t.Errorf("on the copy it ended with %v", err)
		}
		_ = c.Kill(t.Context(), "n1")
		if err := errors.Join(c.Mount("n1"), c.Restart(within(t, 10*time.Second), "n1")); err != nil {
			t.Fatal(err)
		}
		checkValue(t, c, "a", "2")
	})
}

var noGossip = []link.Rule{
	{From: link.Any, To: link.Any, Kind: link.Gossip, Action: link.Hole},
	{From: link.Any, To: link.Any, Kind: link.Packet, Action: link.Hole},
}

// withOldCopy returns a stopped cluster in which n3 has a copy of its directory from before its last stop.
func withOldCopy(t *testing.T) *localcluster.Memory {
	t.Helper()
	c := memory(t, 3)
	create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	err := errors.Join(put(t, c, "n2", "a", "1"), c.Backup("n3"), c.Kill(t.Context(), "n2"), put(t, c, "n1", "a", "2"))
	if err := errors.Join(err, c.Stop(t.Context(), "n3"), c.Kill(t.Context(), "n1"), c.MountBackup("n3")); err != nil {
		t.Fatal(err)
	}
	return c
}

func expectOldCopy(t *testing.T, c *localcluster.Memory, name string) {
	t.Helper()
	if err := c.Restart(within(t, time.Minute), name); !errors.Is(err, store.Denied) || !strings.Contains(err.Error(), "old copy") {
		t.Fatalf("%s starts with %v, want a refusal of the old copy", name, err)
	}
}

func TestOldCopyStaysRefusedWhenTheNodeThatKnowsItIsDown(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := withOldCopy(t)
		if err := c.StartAlone(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		expectOldCopy(t, c, "n3")
		if err := errors.Join(c.Kill(t.Context(), "n1"), c.StartAlone(t.Context(), "n2")); err != nil {
			t.Fatal(err)
		}
		expectOldCopy(t, c, "n3")

		if err := errors.Join(c.Kill(t.Context(), "n3"), c.Mount("n3"), c.Restart(within(t, 10*time.Second), "n3")); err != nil {
			t.Fatal(err)
		}
		checkValue(t, c, "a", "2")
	})
}

// n2 does not know that the directory is an old copy. It must not remember the refused start.
func TestLatestDirectoryStartsAfterAnOldCopyWasRefused(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := withOldCopy(t)
		if err := errors.Join(c.StartAlone(t.Context(), "n1"), c.Restart(within(t, 10*time.Second), "n2")); err != nil {
			t.Fatal(err)
		}
		expectOldCopy(t, c, "n3")
		_ = c.Kill(t.Context(), "n3")
		if err := errors.Join(c.Kill(t.Context(), "n1"), c.Mount("n3"), c.Restart(within(t, 10*time.Second), "n3")); err != nil {
			t.Fatal(err)
		}
		checkValue(t, c, "a", "2")
	})
}

func TestOldCopyIsRefusedAfterStartsThatNobodySaw(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := withOldCopy(t)
		for range 3 {
			err := c.StartAlone(t.Context(), "n3")
			time.Sleep(2 * time.Minute)
			if err := errors.Join(err, c.Stop(t.Context(), "n3")); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.StartAlone(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		expectOldCopy(t, c, "n3")
		_ = c.Kill(t.Context(), "n3")

		// A recovery must not count the copy as a part of a majority.
		if err := errors.Join(c.Kill(t.Context(), "n1"), c.Recover("n1", "n3"), c.StartAlone(t.Context(), "n1"), c.Restart(within(t, 20*time.Second), "n3")); err != nil {
			t.Fatal(err)
		}
		checkValue(t, c, "a", "2")
	})
}

// All directories are copied while no node runs, and all copies are started later.
func TestBackupOfAllNodesStarts(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
		if err := put(t, c, "n2", "a", "1"); err != nil {
			t.Fatal(err)
		}
		for _, name := range c.Nodes() {
			if err := errors.Join(c.Backup(name), c.Kill(t.Context(), name)); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range c.Nodes() { // they go on for a while
			if err := c.StartAlone(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		if err := put(t, c, "n2", "a", "2"); err != nil {
			t.Fatal(err)
		}
		for _, name := range c.Nodes() {
			if err := errors.Join(c.Kill(t.Context(), name), c.MountBackup(name)); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range c.Nodes() {
			if err := c.StartAlone(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		checkValue(t, c, "a", "1")
	})
}

// Two of the copies are tried beside the original nodes first.
func TestRejectedCopiesOfAllNodesStartTogether(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
		must := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
		}
		must(put(t, c, "n2", "a", "1"), c.Backup("n1"), c.Backup("n2"), c.Backup("n3"), c.RestartAll(t.Context()), put(t, c, "n2", "a", "2"))
		for _, name := range []string{"n1", "n2"} {
			must(c.Kill(t.Context(), name), c.MountBackup(name))
			expectOldCopy(t, c, name)
		}
		must(c.Kill(t.Context(), "n3"), c.MountBackup("n3"), c.RestartAll(within(t, time.Minute)))
		checkValue(t, c, "a", "1")
	})
}

// Only a backup of n1 is left, and the operator declares that the cluster continues from it. A node
// that comes back later knows of a start of n1 that the backup lacks. That must not end n1.
func TestRecoveredBackupIsNoOldCopy(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
		if err := errors.Join(put(t, c, "n2", "a", "1"), c.Backup("n1"), c.Restart(within(t, 10*time.Second), "n1"), put(t, c, "n2", "a", "2")); err != nil {
			t.Fatal(err)
		}
		for _, name := range c.Nodes() {
			if err := c.Kill(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.MountBackup("n1"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Damage("n1", func(fs vfs.FS, dir string) (string, error) {
			_, err := node.Recover(dir, fs, time.Now)
			return "", err
		}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(c.StartAlone(t.Context(), "n1"), c.StartAlone(t.Context(), "n2")); err != nil {
			t.Fatal(err)
		}
		<-time.After(10 * time.Second)
		if err := c.Ended("n1"); err != nil {
			t.Errorf("n1 ended: %v", err)
		}
		if err := c.Stop(t.Context(), "n2"); err == nil || !strings.Contains(err.Error(), "recovered from another node") {
			t.Errorf("n2, which the recovery has left behind, ended with %v", err)
		}
		if err := put(t, c, "n1", "b", "1"); err != nil {
			t.Error(err)
		}
	})
}
