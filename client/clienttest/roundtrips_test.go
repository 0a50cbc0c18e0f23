package clienttest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// unreachable stands for the round trip to a node whose link drops everything.
const unreachable = -1

// siteAt returns a site with these round trips to the nodes, in milliseconds. The first node is the leader.
func (p *partition) siteAt(roundTrips ...int) *site {
	s := &site{partition: p}
	s.setRoundTrips(roundTrips...)
	return s
}

func (s *site) setRoundTrips(roundTrips ...int) {
	var rules []link.Rule
	for node, name := range s.names {
		for _, r := range []link.Rule{{From: link.Client, To: name}, {From: name, To: link.Client}} {
			if r.Delay = time.Duration(roundTrips[node]) * time.Millisecond / 2; roundTrips[node] == unreachable {
				r.Delay, r.Action = 0, link.Hole
			}
			rules = append(rules, r)
		}
	}
	s.must(s.links.Set(rules))
}

func TestClientAddsNoRoundTrip(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		expect := func(what string, c *client.Client, k callKind, want int) {
			began := time.Now()
			err := k.call(t.Context(), c)
			if took := time.Since(began); err != nil || int(took/(80*time.Millisecond)) != want {
				t.Errorf("%s took %v, want %d round trips of 80 ms: %v", what, took, want, err)
			}
		}
		for range 15 { // each client begins with a random seed
			c := p.siteAt(80, 0, 80).open()
			expect("the first ap get", c, callKind{mode: store.AP, level: store.Causal}, 0)
			p.must(c.Close())
		}
		for kind, pauses := range map[callKind][]time.Duration{
			{mode: store.CP}:                  {23 * time.Second, 40 * time.Second},
			{mode: store.AP, w: store.WLocal}: {1100 * time.Millisecond, 3 * time.Second, 3 * time.Second, 3 * time.Second},
		} {
			c := p.siteAt(80, 150, 150).open()
			time.Sleep(8 * time.Second) // until it knows the distances
			p.must(kind.call(t.Context(), c))
			for _, pause := range pauses {
				time.Sleep(pause)
				expect(fmt.Sprint(kind, " after ", pause), c, kind, 1)
			}
		}
	})
}

// The pause begins at each moment between two refreshes of the topology.
func TestWriteAfterAShortPauseWaitsForNoPing(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		put := callKind{mode: store.AP, w: store.WLocal}
		var all sync.WaitGroup
		for i := range time.Duration(10) {
			all.Go(func() {
				c := p.siteAt(80, 150, 150).open()
				time.Sleep(8*time.Second + i*gracePeriod/10)
				p.must(put.call(t.Context(), c))
				time.Sleep(3800 * time.Millisecond)
				began := time.Now()
				if err := put.call(t.Context(), c); err != nil || time.Since(began) >= 160*time.Millisecond {
					t.Errorf("the put took %v, want one round trip of 80 ms: %v", time.Since(began), err)
				}
			})
		}
		all.Wait()
	})
}

// The nodes wait for a session until their deadline. The test tries each way in which a deadline reaches a node, with
// each distance and timeout.
func TestRejectionArrivesBeforeTheDeadline(t *testing.T) {
	type call func(context.Context, *client.Keyspace, client.Option) error
	put := func(size int) call {
		return func(ctx context.Context, ks *client.Keyspace, in client.Option) error {
			_, err := ks.Put(ctx, "k", make([]byte, size), in)
			return err
		}
	}
	read := func(q store.Query) call {
		return func(ctx context.Context, ks *client.Keyspace, in client.Option) error {
			_, err := ks.Read(ctx, q, in)
			return err
		}
	}
	calls := map[string]call{
		"put": put(1), "large put": put(65 << 10), "get": read(store.Query{Key: "k"}), "scan": read(store.Query{Prefix: "k", Limit: 10}),
	}
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		p.Isolate(p.names[2])
		session := client.In(new(client.Session))
		_, err := p.At(p.names[2]).Keyspace("ap").Put(t.Context(), "k", nil, session)
		p.must(err)
		try := func(name string, roundTrip int, at string) {
			cfg, err := p.nodes.OutsideUnder(&p.siteAt(roundTrip, roundTrip, unreachable).links)
			p.must(err)
			if cfg.At = at; at != "" {
				cfg.Seeds = []string{at}
			}
			c, err := client.Open(t.Context(), cfg)
			p.must(err)
			defer c.Close()
			time.Sleep(10 * time.Second) // until it is connected
			for _, spare := range []time.Duration{100 * time.Millisecond, 700 * time.Millisecond, 2 * time.Second, 5 * time.Second} {
				_, err := c.Keyspace("ap").Get(t.Context(), "other", client.WithTimeout(time.Minute)) // so that a put needs no ping
				p.must(err)
				timeout := time.Duration(roundTrip)*time.Millisecond + spare
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				if err := calls[name](ctx, c.Keyspace("ap"), session); !errors.Is(err, store.SessionUnreachable) || store.AsError(err).MaybeApplied() {
					t.Errorf("%s, At %q, round trip %d ms, timeout %v: %v", name, at, roundTrip, timeout, err)
				}
				cancel()
			}
		}
		var all sync.WaitGroup
		for name := range calls {
			for _, roundTrip := range []int{0, 80, 150, 400} {
				all.Go(func() { try(name, roundTrip, "") })
				all.Go(func() { try(name, roundTrip, p.names[0]) })
			}
		}
		all.Wait()
	})
}

// A read round takes longer than an attempt, and the reads outnumber the retry budget.
func TestSlowLinksFailNoStrongRead(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		clients := map[string]*client.Client{
			"beside the leader": p.siteAt(0, 400, 400).open(), "far from all": p.siteAt(400, 400, 400).open(),
			"beside a follower": p.siteAt(400, 0, 400).open(), "only a follower": p.siteAt(unreachable, 0, unreachable).open(),
			"At the leader": p.At(p.names[0]), "At a follower": p.At(p.names[1]),
		}
		for delay := range time.Duration(8) { // in steps, so that the election timeout follows
			p.Heal()
			p.Slow("*", (delay+1)*40*time.Millisecond)
			time.Sleep(4 * time.Second)
		}
		var all sync.WaitGroup
		for range 40 {
			for name, c := range clients {
				all.Go(func() {
					if _, err := c.Keyspace("cp").Get(t.Context(), "k", client.WithTimeout(10*time.Second)); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				})
			}
			time.Sleep(100 * time.Millisecond)
		}
		all.Wait()
	})
}

// The near node goes silent at each moment between two refreshes of the topology.
func TestIdleWriterLeavesASilentNodeWithinTheGracePeriod(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		var all sync.WaitGroup
		for i := range time.Duration(20) {
			all.Go(func() {
				s := p.siteAt(0, 150, 150)
				c := s.open()
				time.Sleep(8*time.Second + i*gracePeriod/20)
				s.setRoundTrips(unreachable, 150, 150)
				time.Sleep(gracePeriod)
				if _, err := c.Keyspace("ap").Put(t.Context(), "k", nil); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}

// A replica that waits for the session looks silent at first. The read must return to it, and not go to a node that is
// known to be unreachable.
func TestReadReturnsToTheOnlyReachableReplica(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		p.Isolate(p.names[2])
		session := client.In(new(client.Session))
		_, err := p.At(p.names[2]).Keyspace("ap").Put(t.Context(), "k", nil, session)
		p.must(err)
		cfg, err := p.nodes.OutsideUnder(&p.siteAt(2, unreachable, unreachable).links)
		p.must(err)
		cfg.Observe.Attempt = func(e client.AttemptEvent) {
			if e.Node != p.names[0] {
				t.Errorf("an attempt went to %s", e.Node)
			}
		}
		c, err := client.Open(t.Context(), cfg)
		p.must(err)
		defer c.Close()
		for range 6 {
			_, err := c.Keyspace("ap").Get(t.Context(), "k", client.At(store.Eventual))
			p.must(err)
			if _, err := c.Keyspace("ap").Get(t.Context(), "k", session); !errors.Is(err, store.SessionUnreachable) {
				t.Error(err)
			}
		}
	})
}
