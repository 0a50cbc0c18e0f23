package workloads

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

func TestSeedDeterminesTheWorkload(t *testing.T) {
	for n := range uint64(200) {
		for _, seed := range []uint64{n, firstBurstSeed + n} {
			if !reflect.DeepEqual(draw(seed), draw(seed)) {
				t.Errorf("seed %d gives two different workloads", seed)
			}
		}
	}
}

// tools/compat/tradeoffs.go names some of these seeds.
func TestFirstThousandSeedsKeepTheirWorkloads(t *testing.T) {
	digest := sha256.New()
	for seed := range uint64(1000) {
		w := draw(seed + 1)
		fmt.Fprintln(digest, w)
		for _, s := range w.streams {
			fmt.Fprintln(digest, w.describe(s))
		}
	}
	if got, want := fmt.Sprintf("%.8x", digest.Sum(nil)), "1bc65606da45970a"; got != want {
		t.Errorf("the digest of the workloads is %s instead of %s", got, want)
	}
}

func TestStreamsStartAtLeastFiveSecondsAfterAnIncident(t *testing.T) {
	for n := range uint64(1000) {
		for _, seed := range []uint64{n, firstBurstSeed + n} {
			if i := draw(seed).incident; i.kind != "" && i.rest < 5*time.Second {
				t.Errorf("seed %d has a rest of %v", seed, i.rest)
			}
		}
	}
}

// Otherwise early calls could end before the last one starts, and a burst would not reach the node's limits.
func TestAllCallsOfABurstStartWithinOneTrip(t *testing.T) {
	for n := range uint64(1000) {
		for _, seed := range []uint64{n, firstBurstSeed + n} {
			w := draw(seed)
			for _, s := range slices.Concat(w.streams, w.incident.burst) {
				if span := time.Duration(s.workers) * leastInterval; s.interval == 0 && span > w.cluster.latency {
					t.Errorf("seed %d needs %v to start %s", seed, span, w.describe(s))
				}
			}
		}
	}
}

// These combinations have been harmed by admission control, so the seeds of the soak must keep drawing them.
func TestThousandSeedsCoverRiskyCombinations(t *testing.T) {
	isBurst := func(s stream) bool { return s.interval == 0 && s.callsPerWorker == 1 }
	for name, matches := range map[string]func(w workload, s stream) bool{
		"repeated large batches with a deadline": func(_ workload, s stream) bool {
			return s.op == opBatch && s.width*s.sizes.usual >= 400_000 && s.rounds > 1 && s.timeout > 0 && s.timeout < time.Second
		},
		"steady large puts across regions": func(w workload, s stream) bool {
			return s.op == opPut && s.sizes.usual >= 10_000 && s.interval > 0 && w.cluster.distance >= 30*ms
		},
		"bursts with the default timeout after short deadlines": func(w workload, s stream) bool {
			return w.incident.kind == shortDeadlines && s.op == opPut && isBurst(s) && s.timeout == 0
		},
		"a burst with a short deadline after slow disks": func(w workload, s stream) bool {
			return w.incident.kind == diskPause && s.op == opPut && isBurst(s) && s.workers >= 400 && s.timeout > 0 && s.timeout <= 200*ms
		},
		"large strong gets across regions": func(w workload, s stream) bool {
			strong := w.cluster.mode == store.CP && s.level != store.Eventual
			return s.op == opGet && strong && s.sizes.usual >= 20_000 && w.cluster.distance >= 30*ms
		},
		"ap puts while other groups have no majority": func(w workload, s stream) bool {
			return s.op == opPut && w.cluster.mode == store.AP && w.outage.kind == noMajority
		},
	} {
		found := 0
		for seed := range uint64(1000) {
			w := draw(seed + 1)
			for _, s := range w.streams {
				if matches(w, s) {
					found++
				}
			}
		}
		if found < 5 {
			t.Errorf("%s: only %d streams", name, found)
		}
		t.Logf("%s: %d streams", name, found)
	}
}

// drawnBurst is a workload with its burst, and the clients that make the burst.
type drawnBurst struct {
	workload
	burst stream
	fleet fleet
}

// soakBursts returns the bursts of the seeds that the soak runs.
func soakBursts() []drawnBurst {
	var drawn []drawnBurst
	for n := range uint64(500) {
		w := draw(firstBurstSeed + n)
		burst := w.streams[0]
		if w.incident.kind == overload {
			burst = w.incident.burst[0]
		}
		drawn = append(drawn, drawnBurst{w, burst, w.clients[crowd]})
	}
	return drawn
}

func (b drawnBurst) bytes() int       { return b.burst.workers * b.burst.sizes.usual }
func (b drawnBurst) isMeasured() bool { return b.incident.kind == "" }

// overfills reports whether the burst has calls of this kind and API, and exceeds the buffers.
func (b drawnBurst) overfills(kind op, a api) bool {
	return b.burst.op == kind && b.fleet.api == a && b.bytes() > b.cluster.buffers()
}

// riskyBursts has the combinations that the seeds of the soak must keep drawing.
var riskyBursts = map[string]func(b drawnBurst) bool{
	"the least memory":   func(b drawnBurst) bool { return b.cluster.memory == 128*mib },
	"plenty of memory":   func(b drawnBurst) bool { return b.cluster.memory >= 1024*mib },
	"50 programs":        func(b drawnBurst) bool { return b.overfills(opGet, goAPI) && b.fleet.count == 50 },
	"primed programs":    func(b drawnBurst) bool { return b.overfills(opGet, goAPI) && len(b.priming) > 0 },
	"gets via Config.At": func(b drawnBurst) bool { return b.overfills(opGet, goAPI) && b.fleet.route != direct },
	"a measured burst":   func(b drawnBurst) bool { return b.overfills(opGet, goAPI) && b.isMeasured() },
	"large Go puts":      func(b drawnBurst) bool { return b.overfills(opPut, goAPI) },
	"large gRPC gets":    func(b drawnBurst) bool { return b.overfills(opGet, grpcAPI) },
	"rejectable uploads": func(b drawnBurst) bool { return b.fleet.api.pooled() && b.burst.mayReject > 0 },
	"uploads that fit": func(b drawnBurst) bool {
		return b.fleet.api.pooled() && b.burst.op == opPut && b.burst.mayReject == 0
	},
	"large gets of an HTTP pool after its burst": func(b drawnBurst) bool {
		return b.overfills(opGet, httpAPI) && !b.isMeasured() && b.streams[0].sizes.usual >= 100_000
	},
	"large gets of a Redis pool after its burst": func(b drawnBurst) bool {
		return b.overfills(opGet, redisAPI) && !b.isMeasured() && b.streams[0].sizes.usual >= 100_000
	},
	"more gRPC calls on one connection than may be open": func(b drawnBurst) bool {
		return b.fleet.api == grpcAPI && b.fleet.count == 1 && b.burst.workers > b.cluster.openCalls()
	},
	"more watches via Config.At than calls may be open": func(b drawnBurst) bool {
		return b.burst.op == opHeldWatch && b.fleet.route != direct && b.burst.workers > b.cluster.openCalls()
	},
}

func TestBurstSeedsCoverRiskyCombinations(t *testing.T) {
	drawn := soakBursts()
	for name, matches := range riskyBursts {
		found := 0
		for _, b := range drawn {
			if matches(b) {
				found++
			}
		}
		if found < 5 {
			t.Errorf("%s: only %d workloads", name, found)
		}
		t.Logf("%s: %d workloads", name, found)
	}
}

func TestOnlyPlainCallsBeyondALimitMayBeRejected(t *testing.T) {
	for _, b := range soakBursts() {
		if b.burst.mayReject == 0 {
			continue
		}
		tooManyBytes := b.burst.op == opPut && b.bytes()+b.burst.workers*writeOverhead > b.cluster.uploadLimit()
		tooManyCalls := b.burst.workers > b.cluster.openCalls()
		if b.fleet.api == goAPI || b.isMeasured() || (!tooManyBytes && !tooManyCalls) {
			t.Errorf("seed %d allows rejections: %s", b.seed, b.workload)
		}
	}
}

func TestOnlyAllowedAndPromptRejectionsAreNotFailures(t *testing.T) {
	for name, c := range map[string]struct {
		latency               time.Duration
		err                   error
		mayReject, wantFailed int
	}{
		"both are allowed": {promptly, errRejected, 2, 0},
		"one is allowed":   {promptly, errRejected, 1, 1},
		"late":             {promptly + 1, errRejected, 2, 2},
		"another error":    {promptly, errors.New("closed"), 2, 2},
	} {
		var r streamResult
		r.add(c.latency, c.err, c.mayReject)
		r.add(c.latency, c.err, c.mayReject)
		if r.Failed != c.wantFailed || r.Rejected != 2-c.wantFailed {
			t.Errorf("%s: %d failed and %d were rejected, want %d failures", name, r.Failed, r.Rejected, c.wantFailed)
		}
	}
}
