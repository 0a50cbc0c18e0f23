package clienttest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// gracePeriod is the time after a network change from which each call must succeed.
const gracePeriod = 5 * time.Second

// callKind is a call with default settings.
type callKind struct {
	mode  store.Mode
	w     store.W     // of a put
	level store.Level // of a get; zero for a put
}

var callKinds = []callKind{
	{mode: store.AP, w: store.WLocal},
	{mode: store.AP, w: store.WMajority},
	{mode: store.AP, level: store.Eventual},
	{mode: store.AP, level: store.Quorum},
	{mode: store.CP},
	{mode: store.CP, level: store.Eventual},
	{mode: store.CP, level: store.Strong},
}

func (k callKind) String() string { return fmt.Sprintf("%v w=%v level=%v", k.mode, k.w, k.level) }

func (k callKind) call(ctx context.Context, c *client.Client) (err error) {
	ks, key := c.Keyspace(k.mode.String()), fmt.Sprint(rand.Uint64())
	switch {
	case k.level != 0:
		_, err = ks.Get(ctx, key, client.At(k.level))
	case k.mode == store.AP:
		_, err = ks.Put(ctx, key, nil, client.WithW(k.w))
	default:
		_, err = ks.Put(ctx, key, nil)
	}
	return err
}

// nodeFaults say which links between n nodes drop everything. Node 0 leads before the fault.
var nodeFaults = map[string]func(from, to, n int) bool{
	"none":              func(_, _, _ int) bool { return false },
	"isolated leader":   func(from, to, _ int) bool { return from == 0 || to == 0 },
	"deaf leader":       func(_, to, _ int) bool { return to == 0 },
	"mute leader":       func(from, _, _ int) bool { return from == 0 },
	"minority":          func(from, to, n int) bool { return (from > n/2) != (to > n/2) },
	"bridge":            func(from, to, n int) bool { return min(from, to) < n/2 && max(from, to) > n/2 },
	"no links are left": func(_, _, _ int) bool { return true },
}

// The test tries each fault between nodes, with each set of nodes that a client reaches, each kind of call, and
// clients that are new, idle or busy with all kinds.
func TestCallSucceedsIfAReachableNodeCanServeIt(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		for name, drops := range nodeFaults {
			t.Run(fmt.Sprint(nodes, " nodes/", name), func(t *testing.T) {
				if nodes > 3 || name != "isolated leader" {
					linktest.Long(t)
				}
				linktest.Bubble(t, func(t *testing.T) { newPartition(t, nodes, drops).run() })
			})
		}
	}
}

// partition is a cluster with one of nodeFaults.
type partition struct {
	*Cluster
	names  []string // the first one leads before the fault
	drops  func(from, to, n int) bool
	leader string // after the grace period

	begun, settled, ended chan struct{} // closed at the fault, after the grace period, and at the end
}

func newPartition(t *testing.T, nodes int, drops func(from, to, n int) bool) *partition {
	c := Start(t, Config{Nodes: nodes})
	c.Create(Keyspace{Name: "ap", Mode: store.AP})
	c.Create(Keyspace{Name: "cp", Mode: store.CP})
	names := c.Nodes()
	first := slices.Index(names, c.Leader("cp", ""))
	return &partition{
		Cluster: c, names: slices.Concat(names[first:], names[:first]), drops: drops,
		begun: make(chan struct{}), settled: make(chan struct{}), ended: make(chan struct{}),
	}
}

func (p *partition) run() {
	var clients sync.WaitGroup
	for reached := 1; reached < 1<<len(p.names); reached++ {
		s := p.newSite(reached)
		clients.Go(func() { <-p.begun; s.setLinks(reached) })
		clients.Go(s.busyClient)
		for _, kind := range callKinds {
			clients.Go(func() { s.idleClient(kind) })
			clients.Go(func() { <-p.settled; s.check("new", s.open(), kind) })
		}
	}
	time.Sleep(3 * time.Second)
	for from := range p.names {
		for to := range p.names {
			if from != to && p.drops(from, to, len(p.names)) {
				p.cuts = append(p.cuts, link.Rule{From: p.names[from], To: p.names[to], Action: link.Hole})
			}
		}
	}
	p.setRules()
	close(p.begun)
	time.Sleep(gracePeriod)
	if p.hasMajority(len(p.names) / 2) {
		p.leader = p.Leader("cp", "")
	}
	close(p.settled)
	time.Sleep(time.Duration(linktest.Repeats(10)) * time.Second)
	close(p.ended)
	clients.Wait()
}

// hasMajority reports whether a node has working links to a majority.
func (p *partition) hasMajority(node int) bool {
	n, peers := len(p.names), 0
	for peer := range n {
		if peer != node && !p.drops(node, peer, n) && !p.drops(peer, node, n) {
			peers++
		}
	}
	return peers >= n/2
}

// site is a place of clients. One node is near, and the round trip to the others takes 150 ms.
type site struct {
	*partition
	reached int // during the fault; a bit for each node
	near    int
	links   link.Rules
}

// newSite returns a site whose near node is, if possible, reachable but without a majority, or else unreachable.
func (p *partition) newSite(reached int) *site {
	s := &site{partition: p, reached: reached}
	for node := range p.names {
		if reached>>node&1 == 0 {
			s.near = node
		} else if !p.hasMajority(node) {
			s.near = node
			break
		}
	}
	s.setLinks(-1)
	return s
}

// setLinks makes the links to all but the reached nodes drop requests, responses or both.
func (s *site) setLinks(reached int) {
	var rules []link.Rule
	for node, name := range s.names {
		for direction, r := range []link.Rule{{From: link.Client, To: name}, {From: name, To: link.Client}} {
			if node != s.near {
				r.Delay = 75 * time.Millisecond
			}
			if reached>>node&1 == 0 && (reached+node)%3 != direction {
				r.Action = link.Hole
			}
			rules = append(rules, r)
		}
	}
	s.must(s.links.Set(rules))
}

func (s *site) open() *client.Client {
	cfg, err := s.nodes.OutsideUnder(&s.links)
	s.must(err)
	c, err := client.Open(s.t.Context(), cfg)
	s.must(err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// canServe reports whether a node that the site reaches can serve a kind of call.
func (s *site) canServe(k callKind) bool {
	for node, name := range s.names {
		serves := k.w == store.WLocal || k.level == store.Eventual || name == s.leader || k.mode == store.AP && s.hasMajority(node)
		if serves && s.reached>>node&1 == 1 {
			return true
		}
	}
	return false
}

func (s *site) check(age string, c *client.Client, k callKind) {
	if err := k.call(s.t.Context(), c); err != nil && s.canServe(k) {
		s.t.Errorf("%s client, %v, reaches %05b of %v (lowest bit first), leader %s: %v", age, k, s.reached, s.names, s.leader, err)
	}
}

func (s *site) idleClient(k callKind) {
	c := s.open()
	s.must(k.call(s.t.Context(), c))
	<-s.settled
	s.check("idle", c, k)
}

// busyClient makes calls of all kinds, including those that cannot succeed and so use up its retry budget.
func (s *site) busyClient() {
	var calls sync.WaitGroup
	defer calls.Wait()
	for c := s.open(); !wake.Closed(s.ended); time.Sleep(rand.N(200 * time.Millisecond)) {
		if k := callKinds[rand.N(len(callKinds))]; wake.Closed(s.settled) {
			calls.Go(func() { s.check("busy", c, k) })
		} else {
			calls.Go(func() { _ = k.call(s.t.Context(), c) })
		}
	}
}

// Each node in turn is isolated with a write of the session. Only it can take the next ap write, and no leader can
// take a cp write.
func TestWriteFindsTheSideOfItsSession(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 5, nodeFaults["none"])
		for _, node := range p.names {
			p.Heal()
			p.Isolate(node)
			c := p.newSite(-1).open()
			p.must(callKind{mode: store.CP, level: store.Eventual}.call(t.Context(), c))
			time.Sleep(gracePeriod)
			session := client.In(new(client.Session))
			_, err := p.At(node).Keyspace("ap").Put(t.Context(), "first", nil, session)
			p.must(err)
			if _, err := c.Keyspace("ap").Put(t.Context(), "second", nil, session); err != nil {
				t.Errorf("ap write after one at %s: %v", node, err)
			}
			if _, err := c.Keyspace("cp").Put(t.Context(), "third", nil, session); !errors.Is(err, store.SessionUnreachable) || store.AsError(err).MaybeApplied() {
				t.Errorf("cp write after one at %s: got %v, want SessionUnreachable", node, err)
			}
		}
	})
}

// After a restart in isolation, the near node responds but keeps its replicas closed. Other calls fail meanwhile: they
// use up the retry budget, search for a leader, and give the other member a bad record too.
func TestReadsAvoidAReplicaThatDoesNotServe(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		t.Run(mode.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c := Start(t, Config{Nodes: 5})
				c.Create(Keyspace{Name: "k", Mode: mode, Replicas: 2})
				c.Create(Keyspace{Name: "memory", Mode: store.AP, Durability: store.Memory})
				c.Settle()
				topology, err := c.Client().Topology(t.Context())
				c.must(err)
				k, _ := topology.Keyspace("k")
				cfg := c.Config()
				cfg.Near, cfg.Resilience.Budget = k.Members(0)[0], 0.001
				app, err := client.Open(t.Context(), cfg)
				c.must(err)
				defer app.Close()
				read := func() error {
					_, err := app.Keyspace("k").Get(t.Context(), "key", client.At(store.Eventual))
					return err
				}
				c.must(read())

				c.Isolate(cfg.Near)
				for _, node := range c.Nodes() {
					c.Kill(node)
				}
				brief, cancel := context.WithTimeout(t.Context(), 2*gracePeriod)
				defer cancel()
				_ = c.nodes.RestartAll(brief) // the keyspace in memory waits for the isolated node
				var others sync.WaitGroup
				defer others.Wait()
				for i := range 100 {
					others.Go(func() { _, _ = app.Keyspace("k").Get(t.Context(), "key", client.At(store.Quorum)) })
					_, _ = app.Keyspace("memory").Get(t.Context(), "key")
					if err := read(); err != nil {
						t.Fatalf("read %d: %v", i, err)
					}
					time.Sleep(100 * time.Millisecond)
				}
			})
		})
	}
}

func TestFarNodeRejectsTheSessionOfAReadInTime(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		p.Isolate(p.names[0])
		session := client.In(new(client.Session))
		_, err := p.At(p.names[0]).Keyspace("ap").Put(t.Context(), "k", nil, session)
		p.must(err)
		far := p.newSite(0b110)
		far.setLinks(0b110)
		if _, err := far.open().Keyspace("ap").Get(t.Context(), "k", session); !errors.Is(err, store.SessionUnreachable) {
			t.Errorf("got %v, want SessionUnreachable", err)
		}
	})
}

func TestPinnedClientStaysAtAnIsolatedNode(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := Start(t, Config{})
		c.Create(Keyspace{Name: "ap", Mode: store.AP, W: store.WMajority})
		c.Isolate("n3")
		time.Sleep(gracePeriod)
		ks := c.At("n3").Keyspace("ap")
		for range 3 {
			if _, err := ks.Put(t.Context(), "k", nil); !errors.Is(err, store.NotReplicated) {
				t.Errorf("got %v, want NotReplicated", err)
			}
		}
	})
}

// The silent node was the leader, and has the only copy of the client's last ap write.
func TestWriteGivesUpTheOrderAfterAnUnansweredAttempt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		s := p.siteAt(0, 40, 40)
		c := s.open()
		time.Sleep(8 * time.Second) // until it knows the distances
		p.must(callKind{mode: store.CP}.call(t.Context(), c))
		p.Isolate(p.names[0])
		p.must(callKind{mode: store.AP, w: store.WLocal}.call(t.Context(), c))
		s.setRoundTrips(unreachable, 40, 40)
		result, err := c.Keyspace("cp").Put(t.Context(), "k", nil, client.WithTimeout(10*time.Second))
		if err != nil || !result.Proof.Unordered {
			t.Errorf("unordered: %t, %v", result.Proof.Unordered, err)
		}
	})
}
