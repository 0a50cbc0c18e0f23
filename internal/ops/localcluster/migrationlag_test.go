package localcluster_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// laggingSite has the keyspace jobs, and a node without a replica of it that is the nearest to all clients.
type laggingSite struct {
	*site
	nearest string
	config  client.Config
}

func newLaggingSite(t *testing.T, layout client.KeyspaceConfig) *laggingSite {
	s := &laggingSite{site: &site{Memory: memoryOf(t, localcluster.MemoryConfig{Nodes: 4, Latency: time.Millisecond}), t: t}}
	layout.Name, layout.Replicas = "jobs", 3
	c := s.client()
	s.must(c.CreateKeyspace(s.ctx(), layout))
	topology, err := c.Topology(s.ctx())
	s.must(nil, err)
	jobs, _ := topology.Keyspace("jobs")
	var distant []link.Rule
	for _, node := range s.Nodes() {
		if slices.Contains(jobs.Members(0), node) {
			distant = append(distant, link.Rule{From: link.Client, To: node, Delay: 20 * time.Millisecond})
		} else {
			s.nearest = node
		}
	}
	links := new(link.Rules)
	s.must(nil, links.Set(distant))
	s.config, err = s.OutsideUnder(links)
	s.must(nil, err)
	return s
}

// open returns jobs in a new client.
func (s *laggingSite) open(at string) *client.Keyspace {
	cfg := s.config
	cfg.At = at
	c, err := client.Open(s.ctx(), cfg)
	s.must(nil, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c.Keyspace("jobs")
}

// isolateNearest freezes the topology that the nearest node gives to clients. It waits until the clients have
// measured their distances, and the other nodes place no group on that node.
func (s *laggingSite) isolateNearest() {
	s.isolate(s.nearest)
	time.Sleep(15 * time.Second)
}

func TestClientsContinueIfTheirNearestNodeMissesAMigration(t *testing.T) {
	for _, from := range []store.Mode{store.CP, store.AP} {
		for _, to := range []store.Mode{store.CP, store.AP} {
			t.Run(fmt.Sprint(from, " to ", to), func(t *testing.T) {
				if from != store.CP || to != store.CP {
					linktest.Large(t)
				}
				linktest.Bubble(t, func(t *testing.T) { probeBehindALaggingNode(t, from, to) })
			})
		}
	}
}

func probeBehindALaggingNode(t *testing.T, from, to store.Mode) {
	s := newLaggingSite(t, client.KeyspaceConfig{Mode: from})
	s.must(nil, putBatch(s.ctx(), s.jobs(), fixed.Prefix))
	s.must(s.jobs().Put(s.ctx(), "brief", nil, client.WithTTL(time.Hour)))
	probes := map[string]probe{}
	for _, at := range []string{"", "n1"} {
		s.addGoProbes(probes, at, s.open, from == store.CP && to == store.CP)
	}
	callAll := func(i int) {
		var all sync.WaitGroup
		for name, p := range probes {
			all.Go(func() {
				if err := p(i); err != nil {
					t.Errorf("%s, call %d: %v", name, i, err)
				}
			})
		}
		all.Wait()
	}
	callAll(0)
	s.isolateNearest()
	s.migrate(to.String(), 2)
	callAll(1)
}

func TestNewWatchStartsAgainIfTheSwitchFollowsItsFirstRead(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		t.Run(mode.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s := newLaggingSite(t, client.KeyspaceConfig{Mode: mode})
				var armed atomic.Bool
				s.config.Timeout = 30 * time.Second
				s.config.Observe.Attempt = func(client.AttemptEvent) {
					if armed.Swap(false) {
						s.migrate("", 2)
					}
				}
				k := s.open("")
				s.isolateNearest()
				armed.Store(true)
				w, err := k.Watch(t.Context(), store.WatchQuery{All: true})
				s.must(nil, err)
				defer w.Close()
				if armed.Load() {
					t.Fatal("the keyspace was not migrated while the watch started")
				}
				written, err := s.jobs().Put(s.ctx(), "k", nil)
				s.must(nil, err)
				change, err := w.Next(s.ctx())
				s.must(nil, expect(change.Group, written.Proof.Group, err))
			})
		})
	}
}
