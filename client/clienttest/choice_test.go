package clienttest

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// webApp is an application with one default client, whose requests arrive independently.
type webApp struct {
	*Cluster
	t      *testing.T
	near   string // on cp a follower of the key "k"
	others []string
	client *client.Client
	pinned *client.Client // has Config.At, in tests that need one

	attempts atomic.Int64
	mu       sync.Mutex
	events   []string // the attempts that have failed or taken over a second
}

func (a *webApp) noteAttempt(e client.AttemptEvent) {
	a.attempts.Add(1)
	if e.Failure != "" || e.Took > time.Second {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.events = append(a.events, fmt.Sprintf("%s %+v", time.Now().Add(-e.Took).Format("04:05.000"), e))
	}
}

// logAttempts shows how the last calls of a failed test went wrong.
func (a *webApp) logAttempts() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.t.Failed() {
		a.t.Logf("the last failed or slow attempts:\n%s", strings.Join(a.events[max(len(a.events)-30, 0):], "\n"))
	}
}

// kvnodeElection is the default election timeout of kvnode. Its followers learn of a commit later than those of Start.
const kvnodeElection = 300 * time.Millisecond

// withWebApp runs a test with three nodes, which are roundTrip apart. The application is next to one of them.
func withWebApp(t *testing.T, ks Keyspace, roundTrip time.Duration, test func(*webApp)) {
	linktest.Bubble(t, func(t *testing.T) {
		a := &webApp{Cluster: start(t, Config{Nodes: 3}, kvnodeElection), t: t}
		ks.Name = "app"
		a.Create(ks)
		nodes := a.Nodes()
		if ks.Mode == store.CP && a.Leader("app", "k") == nodes[0] {
			slices.Reverse(nodes)
		}
		a.near, a.others = nodes[0], nodes[1:]
		var delays []link.Rule
		if roundTrip > 0 {
			a.Slow("*", roundTrip/2)
			for _, node := range a.others {
				delays = append(delays, link.Rule{From: link.Client, To: node, Delay: roundTrip / 2}, link.Rule{From: node, To: link.Client, Delay: roundTrip / 2})
			}
		}
		time.Sleep(2 * time.Second) // until the replicas of a new ap group report their majority
		links := new(link.Rules)
		a.must(links.Set(delays))
		cfg, err := a.nodes.OutsideUnder(links)
		a.must(err)
		cfg.Near = a.near
		cfg.Observe.Attempt = a.noteAttempt
		a.client, err = client.Open(t.Context(), cfg)
		a.must(err)
		defer a.client.Close()
		defer a.logAttempts()
		test(a)
	})
}

func (a *webApp) isolateNear()  { a.Isolate(a.near) }
func (a *webApp) slowNearDisk() { a.SlowDisk(a.near, 400*time.Millisecond) }

func (a *webApp) slowNearLinks() {
	for _, other := range a.others {
		a.Slow(a.near+"<->"+other, 300*time.Millisecond)
	}
}

func (a *webApp) slowAllDisks() {
	for _, node := range a.Nodes() {
		a.SlowDisk(node, 300*time.Millisecond)
	}
}

// user returns the keyspace in the session with this token.
func (a *webApp) user(token string) *client.Keyspace {
	session, err := a.client.ResumeSession(token)
	a.must(err)
	return a.client.Keyspace("app").With(client.In(session))
}

// writeAt returns the token of a session that has written at a node.
func (a *webApp) writeAt(node string) string {
	c := a.At(node)
	session := c.NewSession()
	_, err := c.Keyspace("app").Put(a.t.Context(), node, nil, client.In(session))
	a.must(err)
	return session.Token()
}

// callResult describes one call. Calls that need the leader are left out, because they have no choice.
type callResult struct {
	node string
	took time.Duration
	err  error
}

type callResults []callResult

func (r callResults) count(match func(callResult) bool) (n int) {
	for _, c := range r {
		if match(c) {
			n++
		}
	}
	return n
}

// request is what a user does. It returns the results of its calls.
type request func(ctx context.Context) callResults

func timedGet(ctx context.Context, ks *client.Keyspace, key string, level client.Option) callResults {
	began := time.Now()
	item, err := ks.Get(ctx, key, level)
	return callResults{{item.Proof.Node, time.Since(began), err}}
}

// visit returns a request in which a user reads a key, and with the given probability writes it first.
func (a *webApp) visit(user func() *client.Keyspace, writes float64, level client.Option) request {
	return func(ctx context.Context) (results callResults) {
		ks, key := user(), fmt.Sprint(rand.N(1000))
		if rand.Float64() < writes {
			began := time.Now()
			r, err := ks.Put(ctx, key, []byte("v"))
			if err != nil || r.Revision == 0 || r.Proof.Vector != "" {
				results = append(results, callResult{r.Proof.Node, time.Since(began), err})
			}
		}
		return append(results, timedGet(ctx, ks, key, level)...)
	}
}

func (a *webApp) newUser() *client.Keyspace    { return a.user("") }
func (a *webApp) ownSession() *client.Keyspace { return a.client.Keyspace("app") }

// serve makes requests with exponential gaps. It returns the calls of those that begin after warmUp and within span.
func (a *webApp) serve(perSecond float64, warmUp, span time.Duration, do request) (results callResults) {
	var running sync.WaitGroup
	var mu sync.Mutex
	for began := time.Now(); time.Since(began) < warmUp+span; time.Sleep(time.Duration(rand.ExpFloat64() / perSecond * float64(time.Second))) {
		counts := time.Since(began) >= warmUp
		running.Go(func() {
			calls := do(a.t.Context())
			mu.Lock()
			defer mu.Unlock()
			if counts {
				results = append(results, calls...)
			}
		})
	}
	running.Wait()
	return results
}

// wantServed requires that no call has failed, and that 98 % have taken at most limit.
func (a *webApp) wantServed(results callResults, limit time.Duration) {
	a.t.Helper()
	if i := slices.IndexFunc(results, func(c callResult) bool { return c.err != nil }); i >= 0 {
		a.t.Errorf("%d of %d calls failed: %v", results.count(func(c callResult) bool { return c.err != nil }), len(results), results[i].err)
	}
	if slow := results.count(func(c callResult) bool { return c.took > limit }); slow*50 > len(results) {
		slowest := slices.MaxFunc(results, func(a, b callResult) int { return cmp.Compare(a.took, b.took) })
		a.t.Errorf("%d of %d calls took over %v; the slowest took %v at %s", slow, len(results), limit, slowest.took, slowest.node)
	}
}

// wantLocal requires that other nodes than the nearest have served at most this share of the calls.
func (a *webApp) wantLocal(results callResults, share float64) {
	a.t.Helper()
	if away := results.count(func(c callResult) bool { return c.node != a.near }); float64(away) > share*float64(len(results)) {
		a.t.Errorf("other nodes served %d of %d calls", away, len(results))
	}
}

var (
	cpApp       = Keyspace{Mode: store.CP}
	apApp       = Keyspace{Mode: store.AP}
	majorityApp = Keyspace{Mode: store.AP, W: store.WMajority}
	causal      = client.At(client.Causal)
)

func TestCallsLeaveAFaultyNodeAndReturn(t *testing.T) {
	isolated, slowDisk, slowLinks := (*webApp).isolateNear, (*webApp).slowNearDisk, (*webApp).slowNearLinks
	for i, c := range []struct {
		name     string
		keyspace Keyspace
		fault    func(*webApp)
		level    client.Option
		writes   float64
		own      bool
	}{
		{"cp isolated", cpApp, isolated, causal, 1, false},
		{"ap slow disk", apApp, slowDisk, causal, 1, false},
		{"cp slow disk", cpApp, slowDisk, client.At(client.ReadYourWrites), 1, false},
		{"cp slow links", cpApp, slowLinks, causal, 1, false},
		{"cp slow disk, few writes", cpApp, slowDisk, causal, 0.2, false},
		{"cp slow disk, own session", cpApp, slowDisk, causal, 0.2, true},
		{"cp bounded, isolated", cpApp, isolated, client.Bounded(2 * time.Second), 0.2, false},
		{"cp bounded, slow links", cpApp, slowLinks, client.Bounded(time.Second), 0.2, false},
		{"ap slow disk, own session", apApp, slowDisk, causal, 1, true},
		{"ap slow disk, 32 groups", Keyspace{Mode: store.AP, Groups: 32}, slowDisk, causal, 1, false},
		{"ap majority, slow links", majorityApp, slowLinks, client.At(client.Quorum), 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if i >= 2 {
				linktest.Large(t)
			}
			withWebApp(t, c.keyspace, 0, func(a *webApp) {
				user := a.newUser
				if c.own {
					user = a.ownSession
				}
				visit := a.visit(user, c.writes, c.level)
				a.serve(20, 2*time.Second, 0, visit)
				c.fault(a)
				a.wantServed(a.serve(60, gracePeriod, 10*time.Second, visit), commitWait+10*time.Millisecond)
				a.Heal()
				healed := a.serve(10, 10*time.Second, 3*time.Second, visit)
				a.wantServed(healed, time.Second)
				a.wantLocal(healed, 0)
			})
		})
	}
}

// An ap write cannot be repeated at another node. So one that tests a slow disk must not wait for it, and its rejection
// must not make the node look better. A replica with a hung disk reports after half a minute that it has no majority.
func TestWritesThatTestASlowDiskAreNotDelayed(t *testing.T) {
	linktest.Large(t)
	for _, c := range []struct{ near, others, limit time.Duration }{
		{400 * time.Millisecond, 0, commitWait},
		{time.Hour, 0, commitWait},
		{time.Hour, 300 * time.Millisecond, 1900 * time.Millisecond},
	} {
		t.Run(fmt.Sprint(c.near, "/", c.others), func(t *testing.T) {
			withWebApp(t, apApp, 0, func(a *webApp) {
				visit := a.visit(a.newUser, 1, causal)
				a.serve(20, 2*time.Second, 0, visit)
				if c.others > 0 {
					a.slowAllDisks()
				}
				a.SlowDisk(a.near, c.near)
				results := a.serve(5, 2*gracePeriod, time.Minute, visit)
				if n := results.count(func(r callResult) bool { return r.err != nil || r.took > c.limit }); n > 0 {
					t.Errorf("%d of %d calls failed or were slow", n, len(results))
				}
				a.Heal()
			})
		})
	}
}

// The first put of each user leaves the nearest node. The second call has no time to be rejected there, or is sent there.
func TestSessionContinuesAfterItsWriteHasMoved(t *testing.T) {
	linktest.Large(t)
	type secondCall func(context.Context, *webApp, *client.Session) error
	get := func(c func(*webApp) *client.Client, opts ...client.Option) secondCall {
		return func(ctx context.Context, a *webApp, s *client.Session) error {
			_, err := c(a).Keyspace("app").With(client.In(s)).Get(ctx, "k", opts...)
			return err
		}
	}
	put := func(c func(*webApp) *client.Client, opts ...client.Option) secondCall {
		return func(ctx context.Context, a *webApp, s *client.Session) error {
			_, err := c(a).Keyspace("app").With(client.In(s)).Put(ctx, fmt.Sprint(rand.Uint64()), nil, opts...)
			return err
		}
	}
	handOver := func(call secondCall) secondCall {
		return func(ctx context.Context, a *webApp, s *client.Session) error {
			resumed, err := a.pinned.ResumeSession(s.Token())
			if err != nil {
				return err
			}
			return call(ctx, a, resumed)
		}
	}
	same, pinned := func(a *webApp) *client.Client { return a.client }, func(a *webApp) *client.Client { return a.pinned }
	for name, c := range map[string]struct {
		fault     func(*webApp)
		roundTrip time.Duration
		w         store.W
		second    secondCall
	}{
		"a short get":       {(*webApp).slowNearDisk, 80 * time.Millisecond, store.WLocal, get(same, client.WithTimeout(150*time.Millisecond))},
		"a short put":       {(*webApp).slowNearLinks, 0, store.WMajority, put(same, client.WithTimeout(250*time.Millisecond))},
		"a get at the node": {(*webApp).slowNearDisk, 0, store.WLocal, handOver(get(pinned))},
		"a put at the node": {(*webApp).slowNearDisk, 0, store.WLocal, handOver(put(pinned))},
	} {
		t.Run(name, func(t *testing.T) {
			withWebApp(t, apApp, c.roundTrip, func(a *webApp) {
				a.pinned = a.At(a.near)
				visit := func(ctx context.Context) callResults {
					s := a.client.NewSession()
					_, err := a.client.Keyspace("app").Write(ctx, store.Command{Op: store.Put, Key: fmt.Sprint(rand.Uint64()), W: c.w}, client.In(s))
					return callResults{{err: cmp.Or(err, c.second(ctx, a, s))}}
				}
				a.serve(20, 2*time.Second, 0, visit)
				c.fault(a)
				a.wantServed(a.serve(20, gracePeriod, 10*time.Second, visit), time.Second)
			})
		})
	}
}

// The nearest replica has the session's write at once, but needs 600 ms for a quorum. The others get the write in 300 ms.
func TestReadWaitsInsteadOfMovingToASlowerReplica(t *testing.T) {
	linktest.Large(t)
	withWebApp(t, apApp, 0, func(a *webApp) {
		visit := a.visit(a.newUser, 0.2, client.At(client.Quorum))
		a.serve(20, 2*time.Second, 0, visit)
		a.slowNearLinks()
		a.wantServed(a.serve(60, gracePeriod, 10*time.Second, visit), 400*time.Millisecond)
	})
}

// The partition leaves the client with old reports, in which no node reaches a majority.
func TestCallsLeaveASlowNodeAfterAPartition(t *testing.T) {
	linktest.Large(t)
	withWebApp(t, apApp, 0, func(a *webApp) {
		visit := a.visit(a.newUser, 1, causal)
		a.serve(20, 2*time.Second, 0, visit)
		a.Cut("n1|n2|n3")
		a.serve(5, 3*time.Second, 0, a.visit(a.newUser, 0, client.At(client.Quorum)))
		a.Heal()
		time.Sleep(gracePeriod)
		a.slowNearDisk()
		a.wantServed(a.serve(60, gracePeriod, 10*time.Second, visit), 100*time.Millisecond)
	})
}

// commitWait is how long a healthy follower may have to wait for the next heartbeat.
const commitWait = 100 * time.Millisecond

func TestCallsStayAtAHealthyNearestNode(t *testing.T) {
	linktest.Large(t)
	for name, c := range map[string]struct {
		keyspace Keyspace
		level    client.Option
	}{
		"cp causal":    {cpApp, causal},
		"cp bounded":   {cpApp, client.Bounded(500 * time.Millisecond)},
		"cp, 8 groups": {Keyspace{Mode: store.CP, Groups: 8}, causal},
		"ap causal":    {apApp, causal},
		"ap quorum":    {majorityApp, client.At(client.Quorum)},
	} {
		for _, roundTrip := range []time.Duration{0, 80 * time.Millisecond} {
			t.Run(fmt.Sprint(name, "/", roundTrip), func(t *testing.T) {
				withWebApp(t, c.keyspace, roundTrip, func(a *webApp) {
					visit := a.visit(a.newUser, 1, c.level)
					a.wantLocal(slices.Concat(a.serve(30, 0, 3*time.Second, visit), a.serve(2, 0, 15*time.Second, visit)), 0)
				})
			})
		}
	}
}

func TestCallsStayIfAllNodesAreSlow(t *testing.T) {
	linktest.Large(t)
	for _, own := range []bool{false, true} {
		withWebApp(t, apApp, 0, func(a *webApp) {
			user := a.newUser
			if own {
				user = a.ownSession
			}
			a.slowAllDisks()
			results := a.serve(20, gracePeriod, 40*time.Second, a.visit(user, 1, causal))
			a.wantServed(results, 700*time.Millisecond)
			a.wantLocal(results, 0.05)
		})
	}
}

func TestCallsReturnSoonAfterABriefStall(t *testing.T) {
	withWebApp(t, apApp, 80*time.Millisecond, func(a *webApp) {
		time.AfterFunc(2*time.Second, func() {
			a.SlowDisk(a.near, time.Second)
			time.Sleep(time.Second)
			a.must(a.nodes.SlowDisk(a.t.Context(), a.near, 0))
		})
		a.wantLocal(a.serve(30, 6*time.Second, time.Second, a.visit(a.newUser, 1, causal)), 0)
	})
}

// A session that had used both sides of the partition would be unavailable on either.
func TestSlowDiskMovesNoSessionAcrossAPartition(t *testing.T) {
	withWebApp(t, Keyspace{Mode: store.AP, Groups: 4}, 0, func(a *webApp) {
		a.serve(5, 2*time.Second, 0, a.visit(a.newUser, 1, causal))
		a.isolateNear()
		a.SlowDisk(a.near, 100*time.Millisecond)
		results := a.serve(20, 0, 5*time.Second, func(ctx context.Context) callResults {
			user := a.newUser()
			visit := a.visit(func() *client.Keyspace { return user }, 1, causal)
			return slices.Concat(visit(ctx), visit(ctx))
		})
		a.wantServed(results, time.Second)
		a.wantLocal(results, 0)
	})
}

// The quick round leaves the client's own session the time to give up its order.
func TestOwnSessionGivesUpItsOrderInTime(t *testing.T) {
	withWebApp(t, apApp, 80*time.Millisecond, func(a *webApp) {
		a.serve(5, 2*time.Second, 0, a.visit(a.ownSession, 1, causal))
		a.isolateNear()
		a.wantLocal(a.visit(a.ownSession, 1, causal)(a.t.Context()), 0)
		a.Kill(a.near)
		time.Sleep(gracePeriod)
		if r, err := a.ownSession().Put(a.t.Context(), "other", nil, client.WithTimeout(time.Second)); err != nil || !r.Proof.Unordered {
			t.Errorf("the put returned %+v, %v", r.Proof, err)
		}
	})
}

// The sessions of both sides of a partition use one client, and a third kind has writes that no node can reach. The
// visitor's replica can serve a quarter of the calls that the nearest one rejects, so it must stay promising.
func TestEachAPSessionIsServedWhereItsWritesAre(t *testing.T) {
	withWebApp(t, apApp, 0, func(a *webApp) {
		a.Cut("n1|n2|n3")
		local, visitor, lost := a.writeAt(a.near), a.writeAt(a.others[0]), a.writeAt(a.others[1])
		a.Kill(a.others[1])
		tokens := []string{local, visitor, lost, lost, local, lost}
		var calls atomic.Int64
		results := a.serve(40, gracePeriod, 5*time.Second, func(ctx context.Context) callResults {
			switch token := tokens[int(calls.Add(1))%len(tokens)]; token {
			case lost:
				timedGet(ctx, a.user(token), "k", causal)
				return nil
			default:
				return timedGet(ctx, a.user(token), "k", causal)
			}
		})
		a.wantServed(results, 100*time.Millisecond)
	})
}

// After a session that neither replica can serve, no replica is promising. A write must still ask both, whoever routes it.
func TestAPWriteAsksEachReplicaForItsSession(t *testing.T) {
	withWebApp(t, Keyspace{Mode: store.AP, Replicas: 2}, 20*time.Millisecond, func(a *webApp) {
		app, _ := a.nodes.Topology(a.near).Keyspace("app")
		members := app.Members(0)
		outsider := shard.Without(a.Nodes(), members)[0]
		a.Cut(members[0] + "->" + members[1])
		a.Cut(members[1] + "->" + members[0])
		tokens := []string{a.writeAt(members[0]), a.writeAt(members[1])}
		time.Sleep(gracePeriod)

		for router, c := range map[string]*client.Client{"the application": a.client, "a node without a replica": a.At(outsider)} {
			put := func(tokens ...string) (client.Result, error) {
				session := c.NewSession()
				for _, token := range tokens {
					a.must(session.Join(token))
				}
				return c.Keyspace("app").Put(a.t.Context(), "k", nil, client.In(session))
			}
			for i, member := range members {
				for range 5 {
					if _, err := put(tokens...); store.AsError(err).Code != store.SessionUnreachable {
						a.t.Errorf("routed by %s, the write of a session of both sides returned %v", router, err)
					}
				}
				if r, err := put(tokens[i]); err != nil || r.Proof.Node != member {
					a.t.Errorf("routed by %s, the write of a session of %s was served by %q: %v", router, member, r.Proof.Node, err)
				}
			}
		}
	})
}

// A node that has left a replica to ask the others must return in time, because the session's write may just be late.
func TestForwardedAPWriteWaitsForALateWrite(t *testing.T) {
	const late = 700 * time.Millisecond
	linktest.Bubble(t, func(t *testing.T) {
		c := start(t, Config{Nodes: 4}, kvnodeElection)
		c.Create(Keyspace{Name: "app", Mode: store.AP, Replicas: 3})
		app, _ := c.nodes.Topology("n1").Keyspace("app")
		members := app.Members(0)
		outsider := shard.Without(c.Nodes(), members)[0]
		c.Slow(members[0]+"->"+members[1], late)
		c.Slow(members[0]+"->"+members[2], late)
		c.Cut(outsider + "->" + members[0])
		author, entry := c.At(members[0]).Keyspace("app"), c.At(outsider).Keyspace("app")

		tryEachTimeout := func(reachable string) {
			time.Sleep(gracePeriod)
			for timeout := time.Second; timeout <= 2*time.Second; timeout += 100 * time.Millisecond {
				session := client.In(c.Client().NewSession())
				_, err := author.Put(t.Context(), "k", nil, session)
				c.must(err)
				if _, err := entry.Put(t.Context(), "k", nil, session, client.WithTimeout(timeout)); err != nil {
					t.Errorf("with %s reachable and a timeout of %v: %v", reachable, timeout, err)
				}
			}
		}
		tryEachTimeout("two replicas")
		c.Cut(outsider + "->" + members[2])
		tryEachTimeout("one replica")
	})
}

func TestUnservableSessionMakesNoNodeSilent(t *testing.T) {
	withWebApp(t, apApp, 80*time.Millisecond, func(a *webApp) {
		a.Isolate(a.others[1])
		lost := a.writeAt(a.others[1])
		a.Kill(a.others[1])
		for range 5 {
			a.wantLocal(timedGet(a.t.Context(), a.newUser(), "k", causal), 0)
			if err := timedGet(a.t.Context(), a.user(lost), "k", causal)[0].err; store.AsError(err).Code != store.SessionUnreachable {
				t.Errorf("the read of a lost write returned %v", err)
			}
		}
	})
}

func TestRejectionsOfAllReplicasAreAmplifiedByAFifthAtMost(t *testing.T) {
	linktest.Large(t)
	for _, c := range []struct {
		keyspace  Keyspace
		perSecond float64
	}{{cpApp, 50}, {cpApp, 10}, {apApp, 50}} {
		withWebApp(t, c.keyspace, 0, func(a *webApp) {
			read := a.visit(a.newUser, 0, client.Bounded(100*time.Millisecond))
			a.serve(50, time.Second, 0, read)
			a.Cut("n1|n2|n3")
			before := a.attempts.Load()
			results := a.serve(c.perSecond, 0, 30*time.Second, func(ctx context.Context) callResults {
				_, err := a.newUser().Get(ctx, fmt.Sprint(rand.Uint64()), client.Bounded(100*time.Millisecond))
				return callResults{{err: err}}
			})
			if attempts := a.attempts.Load() - before; float64(attempts) > 1.2*float64(len(results)) {
				t.Errorf("%v: %d calls made %d attempts", c.keyspace.Mode, len(results), attempts)
			}
		})
	}
}

// The quick round must not cost a session its wait: only the nearest node gets its write, and late.
func TestReadWaitsIfNoReplicaCanServeItNow(t *testing.T) {
	withWebApp(t, apApp, 0, func(a *webApp) {
		author, isolated := a.others[0], a.others[1]
		a.Isolate(isolated)
		a.Slow(author+"->"+a.near, 500*time.Millisecond)
		time.Sleep(gracePeriod)
		token := a.writeAt(author)
		links := new(link.Rules)
		a.must(links.Set([]link.Rule{{From: link.Client, To: author, Action: link.Reset}}))
		cfg, err := a.nodes.OutsideUnder(links)
		a.must(err)
		cfg.Near = a.near
		a.client, err = client.Open(a.t.Context(), cfg)
		a.must(err)
		defer a.client.Close()
		results := timedGet(a.t.Context(), a.user(token), "k", causal)
		a.wantServed(results, time.Second)
		a.wantLocal(results, 0)
	})
}

func TestEntryNodePassesOnOnlyWhatItCannotServe(t *testing.T) {
	withWebApp(t, cpApp, 0, func(a *webApp) {
		leader := a.Leader("app", "k")
		a.Cut(a.near + "->" + leader)
		a.Cut(leader + "->" + a.near)
		time.Sleep(2 * time.Second)
		token := a.writeAt(leader)
		time.Sleep(commitWait)
		a.client = a.At(a.near)
		for _, level := range []client.Option{causal, client.Bounded(time.Second)} {
			a.wantServed(timedGet(a.t.Context(), a.user(token), leader, level), commitWait+20*time.Millisecond)
		}
		a.wantLocal(timedGet(a.t.Context(), a.newUser(), leader, causal), 0)
	})
	withWebApp(t, apApp, 0, func(a *webApp) {
		a.slowNearDisk()
		a.client = a.At(a.near)
		a.wantLocal(a.serve(10, 0, 3*time.Second, a.visit(a.newUser, 1, causal)), 0)
	})
}

// A follower whose syncs take 1.5 s is up to 3 s behind.
func TestWatchesLeaveAFollowerThatLags(t *testing.T) {
	linktest.Large(t)
	for _, entry := range []bool{false, true} {
		withWebApp(t, cpApp, 0, func(a *webApp) {
			ks := a.ownSession()
			if entry {
				ks = a.At(a.near).Keyspace("app")
			}
			watch, err := ks.Watch(a.t.Context(), store.WatchQuery{Key: "k"})
			a.must(err)
			defer watch.Close()
			mirror, err := ks.Mirror(a.t.Context(), client.MirrorConfig{})
			a.must(err)
			defer mirror.Close()
			a.SlowDisk(a.near, 1500*time.Millisecond)
			a.wantServed(a.followWrites(watch, mirror, 8*time.Second), commitWait+10*time.Millisecond)
		})
	}
}

// followWrites writes ten times a second, and returns how long the writes after warmUp take to reach the watch and the
// mirror. The watch must deliver each write once.
func (a *webApp) followWrites(watch *client.Watch, mirror *client.Mirror, warmUp time.Duration) (results callResults) {
	const every = 100 * time.Millisecond
	ctx, writes := a.t.Context(), int(warmUp/every)+50
	type write struct {
		client.Result
		at time.Time
	}
	written := make(chan write, writes)
	go func() {
		defer close(written)
		for range writes {
			r, err := a.newUser().Put(ctx, "k", nil)
			if err != nil {
				a.t.Error(err)
				return
			}
			written <- write{r, time.Now()}
			time.Sleep(every)
		}
	}()
	for w := range written {
		change, err := watch.Next(ctx)
		if err == nil && change.Revision != w.Revision {
			a.t.Fatalf("the watch returned revision %d, want %d", change.Revision, w.Revision)
		}
		patient, cancel := context.WithTimeout(ctx, time.Minute)
		err = cmp.Or(err, mirror.Await(patient, w.Result))
		cancel()
		results = append(results, callResult{took: time.Since(w.at), err: err})
	}
	return results[max(len(results)-50, 0):]
}
