package admission

import (
	"cmp"
	"flag"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

var (
	firstSeed = flag.Int("first", 1, "the first seed of the random workloads")
	seeds     = flag.Int("seeds", 1000, "how many random workloads to run")
)

type random struct{ *rand.Rand }

// between is uniform on a logarithmic scale.
func (r random) between(least, most float64) float64 {
	return least * math.Pow(most/least, r.Float64())
}

func pick[T any](r random, choices ...T) T { return choices[r.IntN(len(choices))] }

// workload describes a bottleneck and its callers.
type workload struct {
	Seed       int
	Discipline discipline
	Rate       float64
	Latency    time.Duration
	// Sizes has the least and the largest size in bytes.
	Sizes    [2]float64
	Timeouts [2]time.Duration
	Soft     bool
	Clients  int
	// Arrivals is steady, random, bursts, mixed (random with bursts) or pool. Width is the size of a burst or a pool.
	Arrivals string
	Width    int
	// Load is the offered share of the rate.
	Load     float64
	Incident string
	// Continues is set if the calls begin before the incident, and not after it.
	Continues bool
}

func drawWorkload(r random, seed int) workload {
	w := workload{
		Seed: seed, Discipline: pick(r, sharing, ordered, batching), Rate: math.Round(r.between(32e3, 100e6)),
		Latency: seconds(r.between(0.001, 0.4)).Round(time.Millisecond), Soft: r.IntN(3) == 0, Clients: pick(r, 1, 1, 1, 4),
		Arrivals: pick(r, "steady", "random", "bursts", "mixed", "pool"), Width: int(r.between(2, 300)),
		Load: math.Round(r.between(2, 150)) / 100, Incident: pick(r, "none", "pause", "slowness", "overload", "haste"),
	}
	w.Continues = r.IntN(2) == 0
	size, other := math.Round(r.between(16, 1<<20)), math.Round(r.between(16, 1<<20))
	w.Sizes = pick(r, [2]float64{size, size}, [2]float64{min(size, other), max(size, other)})
	timeout := func() time.Duration { return seconds(r.between(0.05, 60)).Round(time.Millisecond) }
	w.Timeouts[0] = timeout()
	w.Timeouts[1] = pick(r, w.Timeouts[0], w.Timeouts[0], timeout())
	if w.Soft {
		w.Timeouts = [2]time.Duration{2 * time.Second, 2 * time.Second}
	}
	return w
}

// meanCost returns the bytes of an average call.
func (w workload) meanCost() float64 {
	least, most := w.Sizes[0], w.Sizes[1]
	if least == most {
		return callBytes + most
	}
	return callBytes + (most-least)/math.Log(most/least)
}

// lone returns how long the largest call takes on an idle path.
func (w workload) lone() time.Duration { return w.Latency + seconds((w.Sizes[1]+callBytes)/w.Rate) }

func (w workload) draw(r random) *request {
	return &request{size: int(r.between(w.Sizes[0], w.Sizes[1])), timeout: pick(r, w.Timeouts[:]...), soft: w.Soft, client: r.IntN(w.Clients)}
}

// worker returns a function that makes calls, one after the other.
func (w workload) worker(s *simulation, r random, calls int) (start func()) {
	for range calls {
		call := w.draw(r)
		call.then = start
		start = func() { s.start(call) }
	}
	return start
}

// offer schedules at most so many calls between two times, and returns the time of the last one.
func (w workload) offer(s *simulation, r random, from, to time.Duration, calls int) time.Duration {
	if w.Arrivals == "pool" {
		rounds := max(2, min(calls, int((to-from).Seconds()*w.Rate/w.meanCost()))/w.Width)
		for range w.Width {
			s.after(from, w.worker(s, r, rounds))
		}
		return from
	}
	at := from
	for calls > 0 && at < to {
		together := 1
		if w.Arrivals == "bursts" || (w.Arrivals == "mixed" && r.IntN(w.Width) == 0) {
			together = w.Width
		}
		gap := w.meanCost() * float64(together) / w.Rate / w.Load
		switch w.Arrivals {
		case "random":
			gap *= r.ExpFloat64()
		case "mixed": // a step has about two calls on average
			gap = 2 * w.meanCost() / w.Rate / w.Load * r.ExpFloat64()
		}
		for range together {
			call := w.draw(r)
			s.after(at, func() { s.start(call) })
		}
		calls -= together
		at += seconds(gap)
	}
	return min(at, to)
}

// An incident lasts from incidentStart to incidentEnd. Calls count again after the recovery time.
const incidentStart, incidentEnd, recovery = 2 * time.Second, 5 * time.Second, 5 * time.Second

// scheduleIncident adds the trouble of the workload's incident, with calls that suffer from it.
func (w workload) scheduleIncident(s *simulation, r random) {
	trouble := w
	trouble.Arrivals = "random"
	switch w.Incident {
	case "none":
		return
	case "pause":
		s.after(incidentStart, func() { s.path.set(0, w.Latency) })
	case "slowness":
		s.after(incidentStart, func() { s.path.set(w.Rate/10, 3*w.Latency) })
	case "overload":
		trouble.Load = 5
	case "haste":
		trouble.Soft = false
		trouble.Timeouts = [2]time.Duration{w.Latency, w.Latency * 3 / 2}
	}
	trouble.offer(s, r, incidentStart, incidentEnd, 300)
	s.after(incidentEnd, func() { s.path.set(w.Rate, w.Latency) })
}

// runOrdinary returns all calls. The workload continues throughout the incident, or starts after it. It is repeated
// after an idle time.
func (w workload) runOrdinary(gated bool) []*request {
	s, r := newSimulation(w.Discipline, w.Rate, w.Latency, gated), random{rand.New(rand.NewPCG(uint64(w.Seed), 2))}
	w.scheduleIncident(s, r)
	const after = incidentEnd + recovery
	if w.Continues {
		thinned := w
		thinned.Load = min(w.Load, 200*w.meanCost()/w.Rate)
		thinned.offer(s, r, 0, after+10*time.Second, 3000)
	} else {
		w.offer(s, r, after, after+10*time.Second, 500)
	}
	again := after + 10*time.Second + seconds(r.between(0.1, 120))
	w.offer(s, r, again, again+10*time.Second, 500)
	s.runAll()
	return s.requests
}

// recoveredAt returns the time from which on calls count: five seconds after the calls of the incident have ended.
func (w workload) recoveredAt(calls []*request) time.Duration {
	if w.Incident == "none" {
		return 0
	}
	end := incidentEnd
	for _, r := range calls {
		if r.began < incidentEnd {
			end = max(end, r.ended)
		}
	}
	return end + recovery
}

// summarize returns the failures among the calls that began from a time on, their mean latency, and the largest share
// of its timeout that one of them took.
func summarize(calls []*request, from time.Duration) (failed int, mean time.Duration, peak float64) {
	calls = slices.DeleteFunc(slices.Clone(calls), func(r *request) bool { return r.began < from })
	for _, r := range calls {
		if r.err != nil {
			failed++
		}
		mean += r.took() / time.Duration(len(calls))
		peak = max(peak, float64(r.took())/float64(r.timeout))
	}
	return failed, mean, peak
}

// Goal 1 of ADR 0019: each workload runs with and without gates.
func TestGatesDoNoHarm(t *testing.T) {
	linktest.Large(t)
	ordinary := 0
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		r := random{rand.New(rand.NewPCG(uint64(seed), 1))}
		w := drawWorkload(r, seed)
		for w.lone() >= min(w.Timeouts[0], w.Timeouts[1], 10*time.Second)/2 {
			w = drawWorkload(r, seed)
		}
		free, gated := w.runOrdinary(false), w.runOrdinary(true)
		from := max(w.recoveredAt(free), w.recoveredAt(gated))
		failed, without, peak := summarize(free, from)
		if failed > 0 || peak >= 0.5 {
			continue
		}
		ordinary++
		if failed, with, _ := summarize(gated, from); failed > 0 || with > without*5/4 {
			t.Errorf("%+v: %d calls fail, and the mean is %v instead of %v", w, failed, with, without)
		}
	}
	if ordinary < *seeds/2 {
		t.Errorf("only %d of %d workloads need under half of their timeouts", ordinary, *seeds)
	}
}

// Goal 2 of ADR 0019, which excludes the onset. A timeout of 0 is the default one.
func TestLinkStaysFullAtAnyLoad(t *testing.T) {
	const onset, length = 3 * time.Second, 40 * time.Second
	for _, c := range []struct {
		rate, size       float64
		latency, timeout time.Duration
	}{
		{32_000, 1000, 0, 0}, {32_000, 1000, 0, 2 * time.Second}, {32_000, 100_000, 0, 0},
		{1e6, 20_000, 0, 200 * time.Millisecond}, {1e6, 20_000, 300 * time.Millisecond, 2 * time.Second},
		{1e6, 500_000, 0, 2 * time.Second}, {1e6, 1 << 20, 0, 2 * time.Second}, {1e6, 1 << 20, 0, 0},
		{50e6, 1 << 20, 80 * time.Millisecond, time.Second}, {1e6, 100_000, 0, 10 * time.Second},
	} {
		for _, load := range []float64{0.9, 2, 10} {
			timeout := cmp.Or(c.timeout, 2*time.Second)
			w := workload{
				Rate: c.rate, Sizes: [2]float64{c.size, c.size}, Timeouts: [2]time.Duration{timeout, timeout}, Soft: c.timeout == 0,
				Clients: 1, Arrivals: "steady", Load: load,
			}
			w.Discipline = sharing
			if c.size <= 64<<10 { // such messages share one stream
				w.Discipline = ordered
			}
			s := newSimulation(w.Discipline, c.rate, c.latency, true)
			w.offer(s, random{rand.New(rand.NewPCG(1, 1))}, 0, onset+length, math.MaxInt)
			s.runAll()

			var carried, rejected, failed float64
			for _, call := range s.requests {
				switch {
				case call.err == nil && call.ended >= onset:
					carried += w.meanCost() / c.rate / length.Seconds()
				case call.err == nil || call.began < onset:
				case call.rejected():
					rejected++
				default:
					failed++
				}
			}
			if carried < 0.8 || failed*19 > rejected || (load < 1 && rejected > 0) {
				t.Errorf("%+v at %v times its rate: %.0f%% succeed, %v calls are rejected, %v fail", c, load, 100*carried, rejected, failed)
			}
		}
	}
}

func TestBatchesAndWorkersFinishOnASlowLink(t *testing.T) {
	for _, c := range []struct {
		workers, rounds int
		sizes           [2]float64
	}{
		{40, 1, [2]float64{1 << 20, 1 << 20}}, {3, 4, [2]float64{1 << 20, 1 << 20}}, {16, 4, [2]float64{100_000, 100_000}},
		{500, 4, [2]float64{3000, 3000}}, {40, 10, [2]float64{100, 50_000}},
	} {
		s, r := newSimulation(sharing, 100_000, 0, true), random{rand.New(rand.NewPCG(1, 1))}
		w := workload{Sizes: c.sizes, Timeouts: [2]time.Duration{2 * time.Second, 2 * time.Second}, Soft: true, Clients: 1}
		for i := range c.workers {
			s.after(time.Second/2*time.Duration(i)/time.Duration(c.workers), w.worker(s, r, c.rounds))
		}
		s.runAll()
		if failed, _, _ := summarize(s.requests, 0); failed > 0 {
			t.Errorf("%+v: %d calls fail", c, failed)
		}
	}
}
