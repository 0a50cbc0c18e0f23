package main

import (
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// duringOutage runs test on three nodes with the cp keyspace orders, ten seconds after the command fault.
func duringOutage(t *testing.T, fault string, test func(*testing.T, localcluster.Cluster)) {
	linktest.Bubble(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the goroutines of closed connections
		c := inMemory(t, 3)
		piped(t, c, 0, "", fault)
		time.Sleep(10 * time.Second)
		test(t, c)
	})
}

// A node's deadline races that of kvctl, so a command may fail or have an unknown outcome.
func TestAdministrativeErrorNamesTheCommandAndTheOutage(t *testing.T) {
	linktest.Large(t)
	t.Chdir(t.TempDir())
	commands := map[string]string{
		"keyspace create carts":       "--mode ap",
		"keyspace delete orders":      "--yes",
		"keyspace alter orders":       "--groups 4 --yes",
		"keyspace alter other":        "--quota 1MiB",
		"node transfer-leader orders": "n1",
		"backup save all.backup":      "",
		"snapshot save orders":        "orders.snap",
	}
	const noLeader = "no node that responds knows a leader of the catalog"
	for _, outage := range []struct{ fault, why, try string }{
		{"node kill n2 n3", "n2 and n3 are not running, so the other nodes have no majority", "kvctl node start n2 n3"},
		{"net partition n1|n2|n3", noLeader, "kvctl doctor"},
		{"net delay * 1500ms", noLeader, "kvctl doctor"},
	} {
		duringOutage(t, outage.fault, func(t *testing.T, c localcluster.Cluster) {
			var all sync.WaitGroup
			for name, rest := range commands {
				a, _, stderr := quiet(nil)
				a.target.Demo = c
				want := regexp.MustCompile(`error: \w+: ` + name + ` (failed|was not confirmed): ` + outage.why + `[.;].*\ntry: ` + outage.try)
				all.Go(func() {
					a.execute(t.Context(), strings.Fields(name+" "+rest))
					if !want.MatchString(stderr.String()) {
						t.Errorf("after %s, %s says\n%s", outage.fault, name, stderr)
					}
				})
			}
			all.Wait()
		})
	}
}

func TestDataErrorNamesStoppedNodesOnlyIfTheCallNeedsThem(t *testing.T) {
	duringOutage(t, "node kill n2", func(t *testing.T, c localcluster.Cluster) {
		run := func(line, want string) { t.Helper(); expect(t, c, nil, line, want) }
		run("put orders/k v --at n2", `n2 is not running.* Nothing was written\.\ntry: kvctl node start n2, or the same without --at\n`)
		run("net isolate n1", `partition`)
		run("get orders/k --at n1", `n1 .*majority.*\ntry: another node`)
		run("node kill n3", `killed`)
		time.Sleep(10 * time.Second)
		run("put orders/k v", `n2 and n3 do not respond, and the call needs 2 of the 3 replicas\..*\ntry: kvctl node start n2 n3\n`)
	})
}

func TestAdvisedCommandEndsTheOutage(t *testing.T) {
	duringOutage(t, "node kill n2 n3", func(t *testing.T, c localcluster.Cluster) {
		const create = "keyspace create carts --mode ap"
		advised := expect(t, c, nil, create, `Nothing was changed\.\ntry: kvctl (.*)\n`)[1]
		piped(t, c, 0, "", advised)
		piped(t, c, 0, "", create) // would fail with AlreadyExists if something had changed
	})
}

func TestValueOverTheLimitHasNoFalseSize(t *testing.T) {
	c := inMemory(t, 1)
	piped(t, c, 0, strings.Repeat("v", store.MaxValue), "put orders/k --file - --timeout 1m")
	for _, size := range []int{store.MaxValue + 1, 5_000_000} {
		_, said := piped(t, c, 2, strings.Repeat("v", size), "put orders/k --file -")
		if !strings.Contains(said, "standard input is larger than the limit of 1 MiB") {
			t.Errorf("%d bytes: %s", size, said)
		}
	}
}
