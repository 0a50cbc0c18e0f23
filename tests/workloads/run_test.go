package workloads

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

var (
	seedFlag   = flag.Uint64("seed", 1, "the seed of the workload")
	resultFlag = flag.String("result", "", "write the result to this `file`, as JSON")
)

// result is the outcome of a workload, as compat reads it.
type result struct {
	Workload string
	Streams  []streamResult
}

// streamResult sums up the calls of a stream. Error is the error of the first call that failed.
type streamResult struct {
	Stream                  string
	Calls, Failed           int
	Error                   string
	Timeout, Total, Slowest time.Duration
}

func (r *streamResult) add(latency time.Duration, err error) {
	r.Calls++
	r.Total += latency
	r.Slowest = max(r.Slowest, latency)
	if err != nil {
		r.Failed++
		r.Error = cmp.Or(r.Error, err.Error())
	}
}

// TestWorkload runs the workload of a seed. It fails only if the cluster cannot be set up or a node exits, because
// whether a call may fail depends on the release that it is compared with.
func TestWorkload(t *testing.T) {
	var measured result
	clienttest.Bubble(t, func(t *testing.T) { measured = runWorkload(t, draw(*seedFlag)) })
	encoded, err := json.MarshalIndent(measured, "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", encoded)
	if *resultFlag == "" {
		return
	}
	if err := os.WriteFile(*resultFlag, encoded, 0o644); err != nil {
		t.Fatal(err)
	}
}

// settleTime is how long a cluster takes to balance its leaders and to adapt to its distances.
const settleTime = 15 * time.Second

// runner runs a workload.
type runner struct {
	workload
	t   *testing.T
	bed *testbed
	// entryNodes has the Config.At of each client, and handles has its handle of the keyspace.
	entryNodes []string
	handles    []*client.Keyspace
}

func runWorkload(t *testing.T, w workload) result {
	r := &runner{workload: w, t: t, bed: startTestbed(t, w)}
	r.storeValues()
	r.bed.applyDelays()
	if w.outage.kind == noMajority {
		r.bed.beginOutage(w.outage.kind) // The other groups lose a replica too, and need time to recover.
	}
	time.Sleep(settleTime)
	r.openClients()
	if w.incident.rehearsed {
		r.runStreams(1)
	}
	if w.incident.kind != "" {
		r.runIncident()
		time.Sleep(w.incident.rest)
	}
	if w.outage.kind != "" {
		wait := r.startOutageLoad()
		defer wait()
	}
	return result{Workload: w.String(), Streams: r.runStreams(allRounds)}
}

// storeValues stores the values that the streams read.
func (r *runner) storeValues() {
	stored := map[string]bool{}
	var puts []store.Command
	for _, s := range r.streams {
		if !s.op.readsStored() {
			continue
		}
		for _, tag := range r.bed.tagsOf(r.bed.healthy) {
			for _, size := range []int{s.sizes.usual, s.sizes.large} {
				for i := range storedValues(size) {
					key := storedKey(tag, size, i)
					if !stored[key] {
						puts = append(puts, store.Command{Op: store.Put, Key: key, Value: zeros[:size]})
					}
					stored[key] = true
				}
			}
		}
	}
	if len(puts) == 0 {
		return
	}
	if err := batch(r.t.Context(), r.bed.Client().Keyspace(keyspace), puts, client.WithTimeout(time.Minute)); err != nil {
		r.t.Fatalf("storing the values to read: %v", err)
	}
}

// openClients opens the clients. Unless they are to be cold, each then writes to and reads from every healthy group.
func (r *runner) openClients() {
	for _, route := range r.clients {
		node := r.bed.entryNode(route)
		handle := r.bed.At(node).Keyspace(keyspace)
		r.entryNodes = append(r.entryNodes, node)
		r.handles = append(r.handles, handle)
		if r.cold {
			continue
		}
		for _, tag := range r.bed.tagsOf(r.bed.healthy) {
			if _, err := handle.Put(r.t.Context(), tag+"first", nil, client.WithTimeout(time.Minute)); err != nil {
				r.t.Fatalf("the first put: %v", err)
			}
			if _, err := handle.Get(r.t.Context(), tag+"first", client.WithTimeout(time.Minute)); err != nil {
				r.t.Fatalf("the first get: %v", err)
			}
		}
	}
}

// allRounds is more than the rounds of any stream.
const allRounds = 100

// runStreams runs all streams at the same time, each for at most the given number of rounds.
func (r *runner) runStreams(rounds int) []streamResult {
	callers := make([]caller, len(r.streams))
	for i, s := range r.streams {
		tags := r.bed.tagsOf(r.bed.groupsFor(r.entryNodes[s.client]))
		callers[i] = caller{stream: s, id: i, handle: r.handles[s.client], tags: tags}
		callers[i].rounds = min(s.rounds, rounds)
	}
	results := make([]streamResult, len(r.streams))
	var streams sync.WaitGroup
	for i, c := range callers {
		streams.Go(func() {
			// If the streams started at the same instant, the order of goroutines would decide which one queues.
			time.Sleep(time.Duration(i) * r.cluster.commitTime() / 2)
			results[i] = c.run(r.t.Context(), rand.New(rand.NewPCG(r.seed, uint64(i+1))))
			results[i].Stream = r.describe(c.stream)
		})
	}
	streams.Wait()
	return results
}

// run makes the calls of the stream. Only this goroutine uses random, so the calls are the same in every run.
func (c caller) run(ctx context.Context, random *rand.Rand) streamResult {
	var mu sync.Mutex
	measured := streamResult{Timeout: cmp.Or(c.timeout, defaultTimeout)}
	number := 0
	for round := range c.rounds {
		if round > 0 {
			time.Sleep(c.gap)
		}
		var workers sync.WaitGroup
		for range c.workers {
			var calls []call
			for range c.callsPerWorker {
				calls = append(calls, c.drawCall(random, number))
				number++
			}
			workers.Go(func() {
				for _, next := range calls {
					began := time.Now()
					err := c.invoke(ctx, next)
					mu.Lock()
					measured.add(time.Since(began), err)
					mu.Unlock()
				}
			})
			time.Sleep(c.drawInterval(random))
		}
		workers.Wait()
	}
	return measured
}

// drawInterval returns the time until the next worker starts.
func (s stream) drawInterval(random *rand.Rand) time.Duration {
	if s.poisson {
		return time.Duration(random.ExpFloat64() * float64(s.interval))
	}
	return s.interval
}

// runIncident injects the fault of the incident, and makes its puts. It returns when both have ended.
func (r *runner) runIncident() {
	i := r.incident
	// A client with Config.At would find its node in another role if the leader failed.
	keepLeader := slices.ContainsFunc(r.clients, func(route route) bool { return route != direct })
	end := r.bed.beginIncident(i, keepLeader)
	var puts sync.WaitGroup
	for c, handle := range r.handles {
		for n := range i.puts {
			key := fmt.Sprintf("%sincident/%d/%d", r.bed.tags[n%len(r.bed.tags)], c, n)
			puts.Go(func() { _, _ = handle.Put(r.t.Context(), key, zeros[:i.size], timeoutOptions(i.timeout)...) })
		}
	}
	time.Sleep(i.length)
	end()
	puts.Wait()
}

// startOutageLoad makes puts to the affected groups for three seconds, and returns after the first of these seconds.
// The function that it returns waits for the puts.
func (r *runner) startOutageLoad() (wait func()) {
	o := r.outage
	if o.kind != noMajority {
		r.bed.beginOutage(o.kind)
	}
	tags := r.bed.tagsOf(r.bed.affected)
	var puts sync.WaitGroup
	for n := range o.puts {
		puts.Go(func() {
			time.Sleep(3 * time.Second * time.Duration(n) / time.Duration(o.puts))
			key := fmt.Sprintf("%soutage/%d", tags[n%len(tags)], n)
			_, _ = r.handles[n%len(r.handles)].Put(r.t.Context(), key, zeros[:o.size])
		})
	}
	time.Sleep(time.Second)
	return puts.Wait
}
