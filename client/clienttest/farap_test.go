package clienttest_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// The simulated link carries 4 MiB in a round trip.
func TestAPReplicationFillsALongLink(t *testing.T) {
	linktest.Large(t)
	const roundTrip, size, keys = 400 * time.Millisecond, 256 << 10, 128
	for name, c := range map[string]struct {
		windows int64
		// The second half of the values arrives with so many MiB in a round trip.
		least, most float64
	}{
		"default":       {least: 0.8 * 4, most: 5},
		"little memory": {windows: 1, least: 0.8, most: 1.3},
	} {
		t.Run(name, func(t *testing.T) {
			clienttest.Bubble(t, func(t *testing.T) {
				a := &apCluster{t: t}
				var err error
				a.Memory, err = localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{
					Nodes: 2, Latency: 500 * time.Microsecond, Storage: node.Storage{MemTable: 16 << 20, Windows: c.windows},
				})
				a.must(err)
				defer a.Close()
				defer a.faults()
				a.c, err = a.Client(t.Context(), "n1")
				a.must(err)
				defer a.c.Close()
				a.carts, err = a.c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "carts", Mode: store.AP, Replicas: 2})
				a.must(err)
				a.faults(link.Rule{From: link.Any, To: link.Any, Delay: roundTrip / 2})
				time.Sleep(3 * time.Second)

				for key := range keys {
					a.must(a.put(key, size))
				}

				half := a.arrival("n2", keys/2-1)
				roundTrips := float64(a.arrival("n2", keys-1).Sub(half)) / float64(roundTrip)
				if rate := (keys / 2 * size >> 20) / roundTrips; rate < c.least || rate > c.most {
					t.Errorf("%.2f MiB in a round trip, want %.1f to %.1f", rate, c.least, c.most)
				}
			})
		})
	}
}

// arrival waits until a node has a key, and returns the time.
func (a *apCluster) arrival(name string, key int) time.Time {
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(20 * time.Millisecond) {
		if items, _ := a.Peek(name, "carts", strconv.Itoa(key)); len(items) == 1 && len(items[0].Values) == 1 {
			return time.Now()
		}
	}
	a.t.Fatalf("%s has not received key %d", name, key)
	return time.Time{}
}
