package localcluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// Each put depends on the one before, which another node has led. Its node must know that commit without asking.
func TestPutsToManyGroupsTakeTwoRoundTrips(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const latency, puts = 500 * time.Microsecond, 100 // memoryOf sets the latency
		cfg, err := memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Timing: calm}).Outside()
		if err != nil {
			t.Fatal(err)
		}
		c, err := client.Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ks, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "many", Mode: store.CP, Groups: 6})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second) // the leaders are spread
		putAll := func() time.Duration {
			began := time.Now()
			for i := range puts {
				_, err := ks.Put(t.Context(), fmt.Sprint(i), nil)
				if err != nil {
					t.Fatal(err)
				}
			}
			return time.Since(began) / puts
		}
		putAll() // opens the sessions

		if took := putAll(); took > 4*latency+latency/2 {
			t.Errorf("a put takes %v, and a round trip %v", took, 2*latency)
		}
	})
}
