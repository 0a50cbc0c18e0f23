package clienttest_test

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// mtuGrace is the grace period of the manual for links that drop large packets.
const mtuGrace = 15 * time.Second

// mtuCluster has four nodes, and an ap group on three of them. The replica near is the first choice of the node entry,
// which has no replica, and of the applications.
type mtuCluster struct {
	*localcluster.Memory
	t           *testing.T
	entry, near string
	distances   []link.Rule
	// clientLinks are the links of the applications.
	clientLinks link.Rules
}

func withMTUCluster(t *testing.T, test func(*mtuCluster)) {
	clienttest.Bubble(t, func(t *testing.T) {
		m := &mtuCluster{t: t}
		var err error
		m.Memory, err = localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 4, Latency: time.Millisecond})
		m.must(err)
		defer m.Close()
		defer m.setRules()
		admin, err := m.Client(t.Context(), "")
		m.must(err)
		defer admin.Close()
		_, err = admin.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "carts", Mode: store.AP, Groups: 1, Replicas: 3})
		m.must(err)
		time.Sleep(time.Second)
		carts, _ := m.Topology("n1").Keyspace("carts")
		members := carts.Members(0)
		m.entry, m.near = shard.Without(m.Nodes(), members)[0], members[0]
		for _, far := range members[1:] {
			for _, from := range []string{m.entry, link.Client} {
				m.distances = append(m.distances, link.Rule{From: from, To: far, Delay: 30 * time.Millisecond})
			}
		}
		m.setRules()
		time.Sleep(2 * time.Minute) // until the nodes have measured their distances
		test(m)
	})
}

func (m *mtuCluster) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mtuCluster) setRules(rules ...link.Rule) {
	rules = append(rules, m.distances...)
	m.must(m.SetFaults(m.t.Context(), rules))
	m.must(m.clientLinks.Set(rules))
}

// open returns the keyspace of an application that calls the node at, or all nodes if at is empty.
func (m *mtuCluster) open(at string) (_ *client.Keyspace, closeClient func()) {
	cfg, err := m.OutsideUnder(&m.clientLinks)
	m.must(err)
	cfg.At = at
	c, err := client.Open(m.t.Context(), cfg)
	m.must(err)
	return c.Keyspace("carts"), func() { m.must(c.Close()) }
}

// putFor starts five puts per second, every second one of 4 KB. It returns how many have failed, and how many the
// replica near has served.
func (m *mtuCluster) putFor(carts *client.Keyspace, d time.Duration) (failed, atNear int64) {
	var failures, near atomic.Int64
	var puts sync.WaitGroup
	for i := range int(d / (time.Second / 5)) {
		puts.Go(func() {
			result, err := carts.Put(m.t.Context(), strconv.Itoa(i), make([]byte, i%2*4000))
			if err != nil {
				m.t.Log(err)
				failures.Add(1)
			} else if result.Proof.Node == m.near {
				near.Add(1)
			}
		})
		time.Sleep(time.Second / 5)
	}
	puts.Wait()
	return failures.Load(), near.Load()
}

// wantReturn heals the links, and checks that writes return to the nearest replica.
func (m *mtuCluster) wantReturn(carts *client.Keyspace) {
	m.t.Helper()
	m.setRules()
	m.putFor(carts, 20*time.Second)
	if failed, atNear := m.putFor(carts, 2*time.Second); failed > 0 || atNear < 10 {
		m.t.Errorf("after the heal, %d of 10 puts have failed, and the nearest replica has served %d", failed, atNear)
	}
}

func TestForwardedWritesAvoidALinkWithAWrongMTU(t *testing.T) {
	linktest.Large(t)
	for _, toReplica := range []bool{true, false} {
		t.Run(fmt.Sprint("to the replica: ", toReplica), func(t *testing.T) {
			withMTUCluster(t, func(m *mtuCluster) {
				carts, closeClient := m.open(m.entry)
				defer closeClient()
				m.wantReturn(carts)
				rule := link.Rule{From: m.entry, To: m.near, MTU: 1400}
				if !toReplica {
					rule.From, rule.To = rule.To, rule.From
				}
				m.setRules(rule)
				time.Sleep(mtuGrace) // no write reveals the fault in this time

				if failed, atNear := m.putFor(carts, 2*time.Minute); failed > 0 || atNear > 0 {
					m.t.Errorf("%d of 600 puts have failed, and %d have used the link", failed, atNear)
				}
				m.wantReturn(carts)
			})
		})
	}
}

func TestNodeThatFailedALargeWriteGetsPingsInsteadOfWrites(t *testing.T) {
	withMTUCluster(t, func(m *mtuCluster) {
		carts, closeClient := m.open("")
		defer closeClient()
		m.wantReturn(carts)
		m.setRules(link.Rule{From: link.Client, To: m.near, MTU: 1400})
		if failed, _ := m.putFor(carts, 5*time.Second); failed == 0 {
			m.t.Fatal("the fault has no effect")
		}

		if failed, _ := m.putFor(carts, 2*time.Minute); failed > 0 {
			m.t.Errorf("%d of 600 later puts have failed", failed)
		}
		m.wantReturn(carts)
	})
}

func TestOnlyReachableReplicaBehindAWrongMTUServesSmallWrites(t *testing.T) {
	withMTUCluster(t, func(m *mtuCluster) {
		carts, closeClient := m.open(m.entry)
		defer closeClient()
		rules := []link.Rule{{From: m.entry, To: m.near, MTU: 1400}}
		for _, far := range shard.Without(m.Nodes(), []string{m.entry, m.near}) {
			rules = append(rules, link.Rule{From: m.entry, To: far, Action: link.Hole})
		}
		m.setRules(rules...)
		m.putFor(carts, mtuGrace)

		for range 20 {
			if _, err := carts.Put(m.t.Context(), "large", make([]byte, 4000)); store.OutcomeOf(err) != store.Failed {
				m.t.Fatalf("a large put returns %v; want a definite failure", err)
			}
			_, err := carts.Put(m.t.Context(), "small", nil)
			m.must(err)
		}
	})
}

// Only the replica near has the last write of the default session. A small write would reach it over a wrong MTU, unless
// the large message of another caller stalls the connection. So a write of another key rather gives up the order.
func TestDefaultSessionUsesAWrongMTUOnlyForTheSameKey(t *testing.T) {
	linktest.Large(t)
	for key, wantAtNear := range map[string]bool{"last": true, "other": false} {
		for _, through := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s key, through a node: %t", key, through), func(t *testing.T) {
				withMTUCluster(t, func(m *mtuCluster) {
					at, from := "", link.Client
					if through {
						at, from = m.entry, m.entry
					}
					app, closeApp := m.open(at)
					defer closeApp()
					m.putFor(app, 5*time.Second)

					others := shard.Without(m.Nodes(), []string{m.entry, m.near})
					rules := []link.Rule{{From: m.near, To: others[0], Action: link.Hole}, {From: m.near, To: others[1], Action: link.Hole}}
					m.setRules(rules...)
					_, err := app.Put(m.t.Context(), "last", nil)
					m.must(err)
					m.setRules(append(rules, link.Rule{From: from, To: m.near, MTU: 1400})...)
					for end := time.Now().Add(mtuGrace); time.Now().Before(end); time.Sleep(time.Second) {
						// The first of these fail, and reveal the link. They leave the default session as it is.
						_, err = app.Put(m.t.Context(), "large", make([]byte, 4000), client.In(new(client.Session)))
					}
					m.must(err)

					for _, timeout := range []time.Duration{time.Second, 2 * time.Second} {
						r, err := app.Put(m.t.Context(), key, nil, client.WithTimeout(timeout))
						if err != nil || (r.Proof.Node == m.near) != wantAtNear {
							m.t.Errorf("with a timeout of %v, %q served the put: %v; near is %s", timeout, r.Proof.Node, err, m.near)
						}
					}
				})
			})
		}
	}
}

func TestLargePingsDelayNoWriteOnHealthyLinks(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	withMTUCluster(t, func(m *mtuCluster) {
		t := m.t
		m.distances = nil
		for _, far := range shard.Without(m.Nodes(), []string{m.entry}) {
			m.distances = append(m.distances, link.Rule{From: m.entry, To: far, Delay: roundTrip})
		}
		m.setRules()
		carts, closeClient := m.open(m.entry)
		defer closeClient()
		put := func(timeout time.Duration) time.Duration {
			began := time.Now()
			_, err := carts.Put(t.Context(), "k", nil, client.WithTimeout(timeout))
			m.must(err)
			return time.Since(began)
		}
		for i := range 30 {
			time.Sleep(time.Second)
			if took := put(5 * time.Second); i >= 5 && took > roundTrip*3/2 {
				t.Errorf("the steady put %d took %v", i, took)
			}
		}
		for range 3 { // reads keep the node ready, but the proof expires
			for range 12 {
				time.Sleep(time.Second)
				_, err := carts.Get(t.Context(), "k")
				m.must(err)
			}
			put(roundTrip * 18 / 10)
		}
	})
}
