package client_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	server "github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// ledBy runs f with a cluster whose keyspace ks has the given leader, and with a client that enters at n1.
func ledBy(t *testing.T, leader string, heartbeat time.Duration, f func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace)) {
	linktest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{
			Nodes: 3, Latency: 500 * time.Microsecond, Timing: server.Timing{Raft: cp.Timing{Heartbeat: heartbeat}},
		})
		must(t, err)
		defer func() { must(t, m.Close()) }()
		c := join(t, m, "n1")
		must(t, errorOf(c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "ks", Mode: store.CP})))
		for _, name := range m.Nodes() {
			admin, err := m.Admin(name)
			must(t, err)
			_, err = admin.TransferLeader(ctx, &kvpb.TransferLeaderRequest{Keyspace: "ks", To: leader})
			if err != nil {
				wantCode(t, protocol.FromStatus(err), store.NotLeader)
			}
		}
		putKeys(t, c.Keyspace("ks"), 1, nil)
		f(t, m, c.Keyspace("ks"))
	})
}

// The longer its heartbeat timeout, the later an isolated node notices that it has no majority.
func TestStrongReadAtAnIsolatedNodeNamesTheSilentNodes(t *testing.T) {
	for _, leader := range []string{"n1", "n2"} {
		for _, heartbeat := range []time.Duration{300 * time.Millisecond, time.Second, 3 * time.Second} {
			t.Run(fmt.Sprint(leader, " ", heartbeat), func(t *testing.T) {
				ledBy(t, leader, heartbeat, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
					isolate(t, m, "n1")
					defer func() { must(t, m.SetFaults(t.Context(), nil)) }()
					_, err := ks.Get(t.Context(), "0", client.At(client.Strong))
					if !strings.Contains(fmt.Sprint(err), "n1 cannot reach a majority (n2 and n3 do not respond)") {
						t.Error(err)
					}
				})
			})
		}
	}
}

func TestErrorNamesNoSilentNodesIfOnlyDisksAreSlow(t *testing.T) {
	ledBy(t, "n2", 300*time.Millisecond, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		for _, name := range m.Nodes() {
			must(t, m.SlowDisk(t.Context(), name, 3*time.Second))
			defer func() { must(t, m.SlowDisk(t.Context(), name, 0)) }()
		}
		_, err := ks.Put(within(t, 2*time.Second), "0", nil)
		wantCode(t, err, store.Unknown)
		if strings.Contains(err.Error(), "cannot reach") {
			t.Error(err)
		}
	})
}
