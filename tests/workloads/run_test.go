package workloads

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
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
	repeatFlag = flag.Uint64("repeat", 0, "the number of this run of the workload, which selects the jitter of its links")
	resultFlag = flag.String("result", "", "write the result to this `file`, as JSON")
)

// jitterSeed returns the seed of the links' random delays, which differs for each run of a workload. A burst that fits
// into one message gets a single delay, and repeating that delay would not average it out.
func (w workload) jitterSeed() uint64 { return w.seed + *repeatFlag<<32 }

// result is the outcome of a workload, as compat reads it.
type result struct {
	Workload string
	// MustSucceed is set if the documented limits of a node require all calls to succeed, whatever a release does.
	MustSucceed bool
	Streams     []streamResult
	// Burst has the streams of an incident that is a burst.
	Burst []streamResult
}

// streamResult sums up the calls of a stream. Error is the error of the first call that failed. Rejected counts the
// rejections that the stream allows, which are not failures.
type streamResult struct {
	Stream                  string
	Calls, Failed, Rejected int
	Error                   string
	Timeout, Total, Slowest time.Duration
}

// promptly is the time within which a rejection must arrive.
const promptly = 2 * time.Second

// add counts a call of a stream in which the node may reject mayReject calls.
func (r *streamResult) add(latency time.Duration, err error, mayReject int) {
	r.Calls++
	r.Total += latency
	r.Slowest = max(r.Slowest, latency)
	switch {
	case errors.Is(err, errRejected) && latency <= promptly && r.Rejected < mayReject:
		r.Rejected++
	case err != nil:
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

// settleTime returns how long a cluster takes to balance its leaders and to adapt to its distances.
func (c cluster) settleTime() time.Duration {
	if c.memory > 0 {
		return 2 * time.Second // Such a cluster has one group and no distances.
	}
	return 15 * time.Second
}

// runner runs a workload.
type runner struct {
	workload
	t   *testing.T
	bed *testbed
	// entryNodes has the node at which the calls of each fleet enter, or "". fleets has its members.
	entryNodes []string
	fleets     [][]member
}

func runWorkload(t *testing.T, w workload) result {
	r := &runner{workload: w, t: t, bed: startTestbed(t, w)}
	r.storeValues()
	r.bed.applyDelays()
	if w.outage.kind == noMajority {
		r.bed.beginOutage(w.outage.kind) // The other groups lose a replica too, and need time to recover.
	}
	time.Sleep(w.cluster.settleTime())
	r.openClients()
	r.prime()
	if w.incident.rehearsed {
		r.runStreams(w.streams, 0, 1)
	}
	measured := result{Workload: w.String(), MustSucceed: w.seed >= firstBurstSeed}
	if w.incident.kind != "" {
		measured.Burst = r.runIncident()
		time.Sleep(w.incident.rest)
	}
	if w.outage.kind != "" {
		wait := r.startOutageLoad()
		defer wait()
	}
	measured.Streams = r.runStreams(w.streams, 0, allRounds)
	return measured
}

// storeValues stores the values that the streams read.
func (r *runner) storeValues() {
	stored := map[string]bool{}
	var puts []store.Command
	for _, s := range slices.Concat(r.streams, r.incident.burst) {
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

// prime runs the streams of priming. They belong to the set-up, so a failed call fails the test.
func (r *runner) prime() {
	for _, primed := range r.runStreams(r.priming, 0, allRounds) {
		if primed.Failed > 0 {
			r.t.Fatalf("%s: %s", primed.Stream, primed.Error)
		}
	}
}

// allRounds is more than the rounds of any stream.
const allRounds = 100

// runStreams runs streams at the same time, each for at most the given number of rounds. It numbers them from
// firstID, and streams with different numbers write different keys.
func (r *runner) runStreams(streams []stream, firstID, rounds int) []streamResult {
	callers := make([]caller, len(streams))
	for i, s := range streams {
		tags := r.bed.tagsOf(r.bed.groupsFor(r.entryNodes[s.client]))
		callers[i] = caller{stream: s, id: firstID + i, members: r.fleets[s.client], tags: tags}
		callers[i].rounds = min(s.rounds, rounds)
	}
	results := make([]streamResult, len(streams))
	var running sync.WaitGroup
	for i, c := range callers {
		running.Go(func() {
			// If the streams started at the same instant, the order of goroutines would decide which one queues.
			time.Sleep(time.Duration(i) * r.cluster.commitTime() / 2)
			results[i] = c.run(r.t.Context(), rand.New(rand.NewPCG(r.seed, uint64(c.id+1))))
			results[i].Stream = r.describe(c.stream)
		})
	}
	running.Wait()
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
		for worker := range c.workers {
			var calls []call
			for range c.callsPerWorker {
				calls = append(calls, c.drawCall(random, number))
				number++
			}
			workers.Go(func() {
				for _, next := range calls {
					began := time.Now()
					err := c.invoke(ctx, c.memberFor(worker), next)
					mu.Lock()
					measured.add(time.Since(began), err, c.mayReject)
					mu.Unlock()
				}
			})
			time.Sleep(c.drawInterval(random))
		}
		workers.Wait()
	}
	return measured
}

// leastInterval separates workers that start "at once". Work takes no virtual time, so at a single instant the order of
// goroutines would decide how many calls share a sync. A burst still starts before its first call can end.
const leastInterval = 10 * time.Nanosecond

// drawInterval returns the time until the next worker starts.
func (s stream) drawInterval(random *rand.Rand) time.Duration {
	interval := s.interval
	if s.poisson {
		interval = time.Duration(random.ExpFloat64() * float64(interval))
	}
	return max(interval, leastInterval)
}

// runIncident injects the fault of the incident, and makes its calls. It returns when both have ended. Only a burst
// has results.
func (r *runner) runIncident() []streamResult {
	i := r.incident
	if i.kind == overload {
		return r.runStreams(i.burst, len(r.streams), allRounds)
	}
	// A client with Config.At would find its node in another role if the leader failed.
	keepLeader := slices.ContainsFunc(r.clients, func(f fleet) bool { return f.route != direct })
	end := r.bed.beginIncident(i, keepLeader)
	var puts sync.WaitGroup
	for c, members := range r.fleets {
		handle := members[0].handle
		for n := range i.puts {
			key := fmt.Sprintf("%sincident/%d/%d", r.bed.tags[n%len(r.bed.tags)], c, n)
			puts.Go(func() { _, _ = handle.Put(r.t.Context(), key, zeros[:i.size], timeoutOptions(i.timeout)...) })
		}
	}
	time.Sleep(i.length)
	end()
	puts.Wait()
	return nil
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
			_, _ = r.fleets[n%len(r.fleets)][0].handle.Put(r.t.Context(), key, zeros[:o.size])
		})
	}
	time.Sleep(time.Second)
	return puts.Wait
}
