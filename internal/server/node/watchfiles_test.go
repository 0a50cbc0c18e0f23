package node_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/testing/dirdamage"
	"github.com/dialkv/dialkv/store"
)

// withRunningNode calls test with the only node of a cluster, which has just acknowledged writes.
func withRunningNode(t *testing.T, u *usedCluster, test func(t *testing.T, c *diskCluster, dir string)) {
	root := t.TempDir()
	linktest.Bubble(t, func(t *testing.T) {
		c := restoreCluster(t, u, root, u.final["stopped"])
		c.start("n1")
		time.Sleep(30 * time.Second) // for the snapshots and compactions that follow a start
		c.write("d", 2)
		synctest.Wait()
		test(t, c, c.dir("n1"))
	})
}

func expectEnd(t *testing.T, p *nodeProcess, says string) {
	t.Helper()
	if !p.ends() {
		t.Fatal("the node goes on")
	}
	refused(t, p.err, store.Corrupt, says)
}

func TestNodeEndsIfAFileIsDeleted(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	t.Parallel()
	u := useCluster(t, []string{"n1"}, node.RaftLogBolt)
	// Names change from run to run, so a path stands for its kind: its folder and its name without digits.
	digits := regexp.MustCompile(`[0-9]`)
	kindOf := func(path string) string { return digits.ReplaceAllString(path, "") }
	kinds := map[string]bool{}
	for path := range u.final["killed"]["n1"] {
		kinds[kindOf(path)] = true
	}
	delete(kinds, "/ballast") // it only reserves space
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		t.Run(strings.ReplaceAll(kind, "/", ":"), func(t *testing.T) {
			withRunningNode(t, u, func(t *testing.T, c *diskCluster, dir string) {
				for path := range readImage(t, dir) {
					if kindOf(path) == kind {
						writeImage(t, dirdamage.Image{}, dir, path)
					}
				}
				expectEnd(t, c.nodes["n1"], "was deleted while the node ran")
			})
		})
	}
	t.Run("directory copied back", func(t *testing.T) {
		withRunningNode(t, u, func(t *testing.T, c *diskCluster, dir string) {
			writeImage(t, readImage(t, dir), dir, "/")
			expectEnd(t, c.nodes["n1"], "was replaced while the node ran")
		})
	})
}

func TestNodeSavesTheWritesOfLogsThatAreRotatedAway(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	u := useCluster(t, []string{"n1"}, "")
	for harm, rotate := range map[string]func(string) error{
		"deleted":   os.Remove,
		"shortened": func(path string) error { return os.Truncate(path, 0) },
	} {
		t.Run(harm, func(t *testing.T) {
			withRunningNode(t, u, func(t *testing.T, c *diskCluster, dir string) {
				time.Sleep(3 * time.Second)
				logs, err := filepath.Glob(filepath.Join(dir, "*", "*.log"))
				for _, log := range logs {
					err = errors.Join(err, rotate(log))
				}
				if err != nil {
					t.Fatal(err)
				}
				// A write gives an emptied log its size again. It fails if the node has noticed already.
				_ = c.withClient("n1", func(ctx context.Context, cl *client.Client) error {
					_, err := cl.Keyspace("cp").Put(ctx, "late", []byte("v"))
					return err
				})
				expectEnd(t, c.nodes["n1"], ".log was "+harm)
				c.start("n1")
				c.mustReadAll("n1")
			})
		})
	}
}

func TestNodeIgnoresFilesThatHoldNoData(t *testing.T) {
	root := t.TempDir()
	linktest.Bubble(t, func(t *testing.T) {
		c := newDiskCluster(t, root, node.RaftLogBolt)
		writeImage(t, dirdamage.Image{"/": nil, "/node.log": nil, "/snapshots/": nil, "/pebble/": nil, "/pebble/000001.log.1": nil}, c.dir("n1"), "/")
		c.start("n1")
		c.createKeyspaces()
		c.write("a", 12)
		for _, path := range []string{"/node.log", "/pebble/000001.log.1", "/ballast"} {
			writeImage(t, dirdamage.Image{}, c.dir("n1"), path)
		}
		if _, err := c.nodes["n1"].Admin().DeleteKeyspace(t.Context(), &kvpb.DeleteKeyspaceRequest{Name: "cp"}); err != nil {
			t.Fatal(err)
		}
		if p := c.nodes["n1"]; p.ends() {
			t.Errorf("the node has ended with %v", p.err)
		}
	})
}
