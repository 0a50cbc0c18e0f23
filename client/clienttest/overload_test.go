package clienttest

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// bottleneck is the slow part of a cluster. Its links carry 1 MB/s.
type bottleneck struct {
	nodes, clients []link.Rule
	sync           time.Duration
}

var bottlenecks = map[string]bottleneck{
	"links":       {nodes: []link.Rule{{From: link.Any, To: link.Any, Bandwidth: 1e6}}},
	"node-uplink": {nodes: []link.Rule{{From: link.Any, To: link.Any, Uplink: 1e6}}},
	"uplink":      {clients: []link.Rule{{From: link.Client, To: link.Any, Uplink: 1e6}}},
	"downlink":    {clients: []link.Rule{{From: link.Any, To: link.Client, Uplink: 1e6}}},
	"disk":        {sync: 200 * time.Millisecond},
}

// loadCase is a kind of call at a bottleneck. capacity is how many of them pass it in a second. On a slow disk,
// it is measured, and depends on the client's limit of concurrent writes.
type loadCase struct {
	call, bottleneck        string
	size, clients, capacity int

	mode   store.Mode
	w      store.W
	groups uint32
	at     string
	// quick is the one factor of overload that is tried outside long runs, or 0.
	quick int
}

var loadCases = []loadCase{
	{call: "put", bottleneck: "links", size: 4000, clients: 20, capacity: 250, quick: 2},
	{call: "put", bottleneck: "links", size: 200_000, clients: 10, capacity: 5, quick: 5},
	{call: "put", bottleneck: "disk", size: 16, clients: 1, capacity: 3300, quick: 2},
	{call: "put", bottleneck: "uplink", size: 100_000, clients: 1, capacity: 10},
	{call: "put", bottleneck: "uplink", size: 2000, clients: 1, capacity: 480},
	{call: "put", bottleneck: "uplink", size: 100_000, clients: 1, capacity: 10, groups: 6, quick: 10},
	{call: "put", bottleneck: "uplink", size: 100_000, clients: 1, capacity: 10, at: "n2"},
	{call: "put", bottleneck: "links", size: 100_000, clients: 10, capacity: 10, at: "n2", quick: 5},
	{call: "put", bottleneck: "node-uplink", size: 50_000, clients: 3, capacity: 30, groups: 6},
	{call: "txn", bottleneck: "links", size: 100_000, clients: 3, capacity: 10},
	{call: "get", bottleneck: "downlink", size: 200_000, clients: 1, capacity: 5, quick: 5},
	{call: "get", bottleneck: "downlink", size: 100_000, clients: 5, capacity: 10},
	{call: "get", bottleneck: "downlink", size: 4000, clients: 1, capacity: 240},
	{call: "get", bottleneck: "downlink", size: 100_000, clients: 1, capacity: 10, at: "n2"},
	{call: "txn-get", bottleneck: "downlink", size: 100_000, clients: 1, capacity: 10},
	{call: "scan", bottleneck: "downlink", size: 10_000, clients: 1, capacity: 10},
	{call: "put", bottleneck: "uplink", size: 100_000, clients: 1, capacity: 10, mode: store.AP},
	{call: "put", bottleneck: "disk", size: 16, clients: 1, capacity: 1700, mode: store.AP},
	{call: "put", bottleneck: "links", size: 100_000, clients: 1, capacity: 10, mode: store.AP, w: store.WMajority, quick: 2},
	{call: "put", bottleneck: "links", size: 4000, clients: 10, capacity: 240, mode: store.AP, w: store.WMajority, at: "n2"},
	{call: "put", bottleneck: "disk", size: 16, clients: 1, capacity: 240, mode: store.AP, w: store.WMajority},
	{call: "get", bottleneck: "downlink", size: 100_000, clients: 1, capacity: 10, mode: store.AP},
}

func (c loadCase) String() string {
	return fmt.Sprintf("%v-%s,%s,size=%d,clients=%d,w=%v,groups=%d,at=%s", cmp.Or(c.mode, store.CP), c.call, c.bottleneck, c.size, c.clients, c.w, c.groups, c.at)
}

// The goal of ADR 0019 holds for each kind of call and bottleneck, both with the default timeout and with a fixed one.
func TestOverloadKeepsThroughputAtCapacity(t *testing.T) {
	linktest.Large(t)
	for i, c := range loadCases {
		for _, factor := range []int{2, 5, 10} {
			for k, timeout := range []time.Duration{0, 2 * time.Second} {
				t.Run(fmt.Sprintf("%v/%dx/%v", c, factor, timeout), func(t *testing.T) {
					if factor != c.quick || k != i%2 {
						linktest.Long(t)
					}
					linktest.Bubble(t, func(t *testing.T) { startLoaded(t, c, timeout).checkOverload(factor) })
				})
			}
		}
	}
}

func TestLoadBelowCapacityIsNotRejected(t *testing.T) {
	linktest.Large(t)
	for i, c := range loadCases {
		t.Run(c.String(), func(t *testing.T) {
			if i != 1 && i != 2 { // one link and one disk
				linktest.Long(t)
			}
			linktest.Bubble(t, func(t *testing.T) {
				l := startLoaded(t, c, 0)
				got := l.offer(0.9, 20*time.Second)
				if l.calls.Wait(); got.ok*100 <= got.calls*99 {
					t.Errorf("%d of %d calls succeeded: %v", got.ok, got.calls, got.failed)
				}
			})
		})
	}
}

// Writes that moved between nodes would change the capacity, and their gate could notice the overload too late.
func TestLargeWritesOnFullLinksStayAtTheirNode(t *testing.T) {
	linktest.Large(t)
	for _, w := range []store.W{store.WLocal, store.WMajority, store.WAll} {
		t.Run(w.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				l := startLoaded(t, loadCase{call: "put", bottleneck: "links", size: 100_000, clients: 1, capacity: 10, mode: store.AP, w: w}, 0)
				l.asked.Clear()
				l.offer(1.3, 4*time.Second)
				l.calls.Wait()
				var nodes []any
				for node := range l.asked.Range {
					nodes = append(nodes, node)
				}
				if len(nodes) != 1 {
					t.Errorf("the writes went to %v", nodes)
				}
			})
		})
	}
}

func TestLoadNearCapacityRecoversFromAnOutage(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := startLoaded(t, loadCase{call: "put", bottleneck: "uplink", size: 100_000, clients: 1, capacity: 10}, 0)
		for _, rules := range [][]link.Rule{{{From: link.Any, To: link.Any, Action: link.Hole}}, nil} {
			if err := l.nodes.SetFaults(t.Context(), rules); err != nil {
				t.Fatal(err)
			}
			l.offer(0.9, 5*time.Second)
		}
		got := l.offer(0.9, 5*time.Second)
		if l.calls.Wait(); got.ok < got.calls {
			t.Errorf("failures after the outage: %v", got.failed)
		}
	})
}

// The queue lasts longer than the TTL of the locks.
func TestWritesWithLongTimeoutsQueueAndCostNoLock(t *testing.T) {
	linktest.Large(t)
	for _, at := range []string{"", "n2"} {
		linktest.Bubble(t, func(t *testing.T) {
			l := startLoaded(t, loadCase{call: "put", bottleneck: "links", size: 4000, clients: 1, capacity: 250, at: at}, time.Minute)
			got := l.offer(7, time.Second)
			if l.calls.Wait(); got.ok < got.calls || got.slowest < 5*time.Second {
				t.Errorf("At %q: the slowest put took %v; failures: %v", at, got.slowest, got.failed)
			}
			l.checkLocks()
		})
	}
}

// The renewals outnumber the writes that a client may have in progress.
func TestKeepAlivesDoNotQueue(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPartition(t, 3, nodeFaults["none"])
		ks := p.siteAt(300, 300, 300).open().Keyspace("cp")
		lease, err := ks.Grant(t.Context(), "k", time.Minute, client.WithTimeout(time.Minute))
		p.must(err)
		var renewals sync.WaitGroup
		var failed atomic.Int64
		for range 1000 {
			renewals.Go(func() {
				if lease.KeepAlive(t.Context(), client.WithTimeout(time.Second)) != nil {
					failed.Add(1)
				}
			})
		}
		if renewals.Wait(); failed.Load() > 0 {
			t.Errorf("%d keep-alives failed", failed.Load())
		}
	})
}

// loaded is a cluster with the bottleneck and the clients of a loadCase.
type loaded struct {
	loadCase
	t       *testing.T
	nodes   *localcluster.Memory
	loaders []*client.Keyspace
	locks   []*client.Lock
	keys    []string
	value   []byte

	calls               sync.WaitGroup
	attempts, succeeded atomic.Int64
	asked               sync.Map // its keys are the nodes of the attempts
}

const loadKeys = 24

// evenKeys returns keys that take turns among the groups. Otherwise one leader would get more than its share of the load.
func evenKeys(groups uint32) (keys []string) {
	for i := 0; len(keys) < loadKeys; i++ {
		if key := strconv.Itoa(i); (&shard.Keyspace{Groups: groups}).Shard(key) == uint32(len(keys))%max(groups, 1) {
			keys = append(keys, key)
		}
	}
	return keys
}

func startLoaded(t *testing.T, c loadCase, timeout time.Duration) *loaded {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	ctx := context.WithoutCancel(t.Context())
	nodes, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{
		Nodes: 3, Latency: 500 * time.Microsecond, Storage: node.Storage{MemTable: 32 << 20},
		Timing: node.Timing{Raft: cp.Timing{Heartbeat: 300 * time.Millisecond}},
	})
	must(err)
	t.Cleanup(func() { must(nodes.Close()) })
	l, rules := &loaded{loadCase: c, t: t, nodes: nodes, keys: evenKeys(c.groups), value: make([]byte, c.size)}, new(link.Rules)
	other, err := nodes.Client(ctx, "")
	must(err)
	t.Cleanup(func() { must(other.Close()) })
	busy, err := other.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "busy", Mode: cmp.Or(c.mode, store.CP), W: c.w, Groups: c.groups})
	must(err)
	locks := "busy"
	if c.mode == store.AP {
		locks = "locks"
		_, err = other.CreateKeyspace(ctx, client.KeyspaceConfig{Name: locks, Mode: store.CP})
		must(err)
	}
	for _, key := range l.keys {
		_, err := busy.Put(ctx, key, l.value)
		must(err)
	}
	time.Sleep(10 * time.Second) // until the leaders are balanced
	holders := []*client.Client{other}
	for range c.clients {
		cfg, err := nodes.OutsideUnder(rules)
		must(err)
		cfg.At, cfg.Timeout = c.at, timeout
		cfg.Observe.Attempt = func(e client.AttemptEvent) {
			if e.Op != store.KeepAlive.String() {
				l.attempts.Add(1)
				l.asked.Store(e.Node, true)
			}
		}
		loader, err := client.Open(ctx, cfg)
		must(err)
		t.Cleanup(func() { must(loader.Close()) })
		holders, l.loaders = append(holders, loader), append(l.loaders, loader.Keyspace("busy"))
		must(l.do(loader.Keyspace("busy"), l.keys[0]))
	}
	for i, holder := range holders[:2] {
		lock, err := holder.Keyspace(locks).Lock(ctx, fmt.Sprint("lock", i), 5*time.Second)
		must(err)
		l.locks = append(l.locks, lock)
	}
	slow := func(b bottleneck) {
		must(nodes.SetFaults(ctx, b.nodes))
		must(rules.Set(b.clients))
		for _, name := range nodes.Nodes() {
			must(nodes.SlowDisk(ctx, name, b.sync))
		}
	}
	slow(bottlenecks[c.bottleneck])
	t.Cleanup(func() { slow(bottleneck{}) })
	time.Sleep(3 * time.Second)
	return l
}

func (l *loaded) do(ks *client.Keyspace, key string) (err error) {
	switch ctx := l.t.Context(); l.call {
	case "put":
		_, err = ks.Put(ctx, key, l.value)
	case "txn":
		_, err = ks.Write(ctx, store.Command{Op: store.Transact, Txn: &store.Txn{Then: []store.Step{client.PutStep(key, l.value)}}})
	case "txn-get":
		_, err = ks.Txn(ctx, store.Txn{Then: []store.Step{client.GetStep(key)}})
	case "get":
		_, err = ks.Get(ctx, key)
	case "scan":
		_, err = ks.Read(ctx, store.Query{Limit: 10})
	}
	return err
}

// outcomes counts the calls that began in one phase of a load.
type outcomes struct {
	mu        sync.Mutex
	calls, ok int
	slowest   time.Duration
	failed    map[store.Code]int
	unclear   error // a failure other than Overloaded
}

func (o *outcomes) add(took time.Duration, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.slowest = max(o.slowest, took); err == nil {
		o.ok++
		return
	}
	code := store.AsError(err).Code
	if o.failed[code]++; code != store.Overloaded {
		o.unclear = err
	}
}

// offer starts calls at a multiple of the capacity, from random clients, and does not wait for them.
func (l *loaded) offer(factor float64, d time.Duration) *outcomes {
	o, random := &outcomes{failed: map[store.Code]int{}}, rand.New(rand.NewPCG(1, 1))
	for began := time.Now(); time.Since(began) < d; time.Sleep(10 * time.Millisecond) {
		for ; o.calls < int(time.Since(began).Seconds()*factor*float64(l.capacity)); o.calls++ {
			ks, key := l.loaders[random.IntN(len(l.loaders))], l.keys[o.calls%loadKeys]
			l.calls.Go(func() {
				began := time.Now()
				err := l.do(ks, key)
				if o.add(time.Since(began), err); err == nil {
					l.succeeded.Add(1)
				}
			})
		}
	}
	return o
}

func (l *loaded) terms() (sum uint64) {
	replicas, running := l.nodes.Replicas("n1")
	if !running {
		l.t.Fatal("n1 has stopped")
	}
	for _, r := range replicas {
		sum += r.GetTerm()
	}
	return sum
}

func (l *loaded) checkOverload(factor int) {
	const onset, seconds = 3 * time.Second, 10 // the goal excludes the onset
	t, terms := l.t, l.terms()
	before := l.offer(0.4, 3*time.Second)
	l.offer(float64(factor), onset)
	l.attempts.Store(0)
	l.succeeded.Store(0)
	during := l.offer(float64(factor), seconds*time.Second)
	rate, attempts := float64(l.succeeded.Load())/seconds, float64(l.attempts.Load())/float64(during.calls)
	l.offer(0.4, 5*time.Second)
	after := l.offer(0.4, 2*time.Second)
	l.calls.Wait()

	t.Logf("%.1f of %d calls a second succeed, with %.2f attempts for each; slowest %v; failures: %v", rate, l.capacity, attempts, during.slowest, during.failed)
	if rate < 0.8*float64(l.capacity) || attempts > 1.2 {
		t.Error("want 80% of the capacity, and at most 1.2 attempts")
	}
	if during.failed[store.Overloaded]*100 < (during.calls-during.ok)*95 {
		t.Errorf("over 5%% of the failures are not Overloaded, such as %v", during.unclear)
	}
	if after.ok < after.calls || after.slowest > 2*before.slowest+50*time.Millisecond {
		t.Errorf("5 s later, calls take up to %v instead of %v; failures: %v", after.slowest, before.slowest, after.failed)
	}
	if l.terms() != terms {
		t.Error("a leader was lost")
	}
	l.checkLocks()
}

func (l *loaded) checkLocks() {
	for i, lock := range l.locks {
		select {
		case <-lock.Lost():
			l.t.Errorf("lock %d was lost", i)
		default:
		}
	}
}
