package backups

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// fillGroups creates a cp keyspace and a keyspace of counters, with keys in most of their groups.
func (c *cluster) fillGroups(groups uint32) {
	orders := c.create(client.KeyspaceConfig{Name: "orders", Mode: store.CP, Groups: groups})
	likes := c.create(client.KeyspaceConfig{Name: "likes", Mode: store.AP, Policy: store.Counter, Groups: groups})
	for i := range 2 * groups {
		c.write(orders, put(fmt.Sprint("k", i), "v"))
		c.write(likes, store.Command{Op: store.Increment, Key: fmt.Sprint("k", i), Delta: int64(i)})
	}
}

// growing returns a progress function that adds nodes at its first call. It then slows the work, so that
// replicas move between its steps.
func (c *cluster) growing(added ...string) func(client.BackupProgress) {
	return func(client.BackupProgress) {
		for ; len(added) > 0; added = added[1:] {
			_, err := c.Add(c.t.Context(), added[0])
			must(c.t, err)
		}
		time.Sleep(400 * time.Millisecond)
	}
}

func (c *cluster) wantReplicasOn(node string) {
	c.t.Helper()
	if held, _ := c.Replicas(node); len(held) == 0 {
		c.t.Errorf("no replica has moved to %s", node)
	}
}

func TestReplicasMoveDuringASave(t *testing.T) {
	linktest.Long(t)
	bubble(t, func(t *testing.T) {
		old := start(t, nodes(2))
		old.fillGroups(8)
		var file bytes.Buffer
		saved, err := old.c.SaveBackup(t.Context(), &file, client.BackupConfig{Progress: old.growing("n3", "n4")})
		must(t, err)
		old.wantReplicasOn("n4")
		if lacks := saved.Keyspaces[0].Lacks; len(lacks) > 0 {
			t.Errorf("all nodes answer, and the backup lacks %v", lacks)
		}
		fresh := start(t, nodes(1))
		_, err = fresh.restore(file.Bytes())
		must(t, err)
		fresh.wantContents(old.contents())
	})
}

func TestReplicasMoveDuringARestore(t *testing.T) {
	linktest.Long(t)
	for _, keyspace := range []string{"orders", "likes"} {
		bubble(t, func(t *testing.T) {
			old, fresh := start(t, nodes(1)), start(t, nodes(2))
			old.fillGroups(12)
			file, _ := old.save()
			cfg := client.RestoreConfig{Keyspaces: []string{keyspace}, Replicas: 2, Progress: fresh.growing("n3", "n4")}
			_, err := fresh.c.RestoreBackup(t.Context(), bytes.NewReader(file), cfg)
			must(t, err)
			fresh.wantReplicasOn("n4")
			_, err = fresh.restore(file)
			must(t, err)
			fresh.awaitBalance() // moves that began under the staging name must end
			fresh.wantContents(old.contents())
		})
	}
}

func (c *cluster) awaitBalance() {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		plan, err := c.admin().BalancePlan(c.t.Context(), nil)
		if err == nil && len(plan.GetRunning())+len(plan.GetPlanned()) == 0 {
			return
		}
		if time.Since(began) > time.Minute {
			c.t.Fatalf("not balanced after a minute: %v, %v", plan, err)
		}
	}
}

func TestMostGroupsAreSavedAndRestored(t *testing.T) {
	linktest.Long(t)
	bubble(t, func(t *testing.T) {
		old, many, few := start(t, nodes(1)), start(t, nodes(1)), start(t, nodes(1))
		old.fillGroups(16)
		file, _ := old.save()
		_, err := many.restore(file, "--groups", "256")
		must(t, err)
		file, _ = many.save()
		_, err = few.restore(file, "--groups", "2")
		must(t, err)
		few.wantContents(old.contents())
	})
}
