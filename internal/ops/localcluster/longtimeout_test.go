package localcluster_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

func TestLongElectionTimeoutDoesNotDelayTheStart(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		check := func(_ any, err error) {
			if t.Helper(); err != nil {
				t.Fatal("set-up:", err)
			}
		}
		m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{
			Nodes: 3, Latency: time.Millisecond / 2, Timing: node.Timing{Raft: cp.Timing{Heartbeat: 3 * time.Second, Fixed: true}},
		})
		check(m, err)
		defer m.Close()
		c, err := m.Client(ctx, "")
		check(c, err)
		defer c.Close()
		check(c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "orders", Mode: store.CP, Groups: 24}))
		time.Sleep(10 * time.Second)
		check(nil, m.Stop(ctx, "n2"))
		began := time.Now()
		check(nil, m.Restart(ctx, "n2"))
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("a node with 24 cp replicas is ready after %v", took)
		}
	})
}
