package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// inMemory starts a cluster in this process, with a cp keyspace "orders" of two groups.
func inMemory(t *testing.T, nodes int) localcluster.Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := localcluster.NewMemory(ctx, target.MemoryConfig(nodes, 1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	if _, err := target.CreateKeyspace(ctx, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 2}); err != nil {
		t.Fatal(err)
	}
	return c
}

// kvctl runs a command line on the cluster, checks its exit status, and returns what it printed.
func kvctl(t *testing.T, c localcluster.Cluster, want int, words ...string) string {
	t.Helper()
	a, stdout, stderr := quiet(nil)
	a.target.Demo = c
	if status := a.execute(t.Context(), words); status != want {
		t.Fatalf("kvctl %s: status %d, want %d\n%s%s", strings.Join(words, " "), status, want, stdout, stderr)
	}
	return stdout.String() + stderr.String()
}

func TestStatusTellsANodeWithoutAQuorumFromOneThatStarts(t *testing.T) {
	linktest.Large(t)
	c := inMemory(t, 3)
	kvctl(t, c, 0, "net", "isolate", "n3")
	for state, end := "", time.Now().Add(time.Minute); state != clusterstate.NoQuorum; {
		if time.Now().After(end) {
			t.Fatalf("n3 is %q", state)
		}
		status, err := target.Survey(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		state = status.Nodes[2].State
		if state == "starting" {
			t.Fatal("n3 is shown as starting")
		}
	}
	if said := kvctl(t, c, 7, "doctor"); !strings.Contains(said, "n3 has lost its quorum") {
		t.Error(said)
	}
}

func TestErrorOfAForwardedRequestNamesTheNodeOfAt(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 2)
	kvctl(t, c, 0, "keyspace", "create", "single", "--mode", "cp", "--replicas", "1")
	forwarded := 0
	for _, node := range c.Nodes() {
		said := kvctl(t, c, 5, "cas", "single/k", "old", "new", "--at", node, "--timeout", "30s", "--explain")
		if !strings.Contains(said, "error: Conflict: cas single/k at "+node+" failed") {
			t.Errorf("--at %s: %s", node, said)
		}
		forwarded += 1 - strings.Count(said, "detail: Conflict cas at "+node)
	}
	if forwarded != 1 {
		t.Errorf("the details of %d errors name another node, want 1", forwarded)
	}
}

func TestDoctorDoesNotAdviseToRemoveTheLastCopy(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 3)
		kvctl(t, c, 0, "node", "kill", "n2")
		time.Sleep(10 * time.Second)
		kvctl(t, c, 0, "put", "orders/k", "only on n1 and n3")
		const advice = "kvctl cluster remove n2 --dead (the others have its data)"
		if said := kvctl(t, c, 7, "doctor"); !strings.Contains(said, advice) {
			t.Error(said)
		}
		if _, err := c.Remove(t.Context(), "n2", false, nil); err == nil || !strings.Contains(store.AsError(err).Try, advice) {
			t.Errorf("a removal without --dead: %#v", err)
		}
		kvctl(t, c, 0, "node", "kill", "n1", "n3")
		kvctl(t, c, 4, "node", "restart", "n2", "--timeout", "5s")
		said := kvctl(t, c, 7, "doctor")
		if strings.Contains(said, "--dead") || !strings.Contains(said, "keep the directory of n3: "+
			"it may have the last copy of acknowledged writes of the catalog, orders group 2/0 and orders group 2/1") {
			t.Error(said)
		}
	})
}
