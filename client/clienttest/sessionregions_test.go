package clienttest

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// An application in each region alternates between a cp and an ap keyspace, which together have more than 31 groups.
func TestSessionsCostNoRoundTripBetweenRegions(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		const roundTrip = 80 * time.Millisecond
		cluster := Start(t, Config{Nodes: 3})
		cluster.Create(Keyspace{Name: "cp", Mode: store.CP, Groups: 18})
		cluster.Create(Keyspace{Name: "ap", Mode: store.AP, Groups: 18})
		cluster.Slow("*", roundTrip/2)
		var all sync.WaitGroup
		for _, near := range cluster.Nodes() {
			var rules []link.Rule
			for _, node := range cluster.Nodes() {
				if node != near {
					rules = append(rules, link.Rule{From: link.Client, To: node, Delay: roundTrip / 2}, link.Rule{From: node, To: link.Client, Delay: roundTrip / 2})
				}
			}
			region := &site{partition: &partition{Cluster: cluster}}
			cluster.must(region.links.Set(rules))
			c := region.open()
			for worker := range 4 {
				all.Go(func() { alternate(t, c, worker, roundTrip) })
			}
		}
		all.Wait()
	})
}

// alternate writes to cp and ap in turn. Even workers use the client's own session, and odd workers resume a token.
func alternate(t *testing.T, c *client.Client, worker int, roundTrip time.Duration) {
	const warmUp = 60 // calls, which open the connections and write sessions
	limits, token := map[string]time.Duration{"cp": 2*roundTrip + roundTrip/4, "ap": roundTrip / 4}, ""
	for i := range 2 * warmUp {
		session, err := c.ResumeSession(token)
		if err != nil {
			t.Error(err)
			return
		}
		var in []client.Option
		if worker%2 == 1 {
			in = append(in, client.In(session))
		}
		mode, began := []string{"cp", "ap"}[i%2], time.Now()
		_, err = c.Keyspace(mode).Put(t.Context(), fmt.Sprint(worker, "/", i%warmUp), nil, in...)
		if took := time.Since(began); err != nil || i >= warmUp && took > limits[mode] {
			t.Errorf("%s put %d of worker %d took %v, want at most %v: %v", mode, i, worker, took, limits[mode], err)
		}
		token = session.Token()
	}
}
