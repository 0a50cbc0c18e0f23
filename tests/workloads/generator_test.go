package workloads

import (
	"reflect"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

func TestSeedDeterminesTheWorkload(t *testing.T) {
	for seed := range uint64(200) {
		if !reflect.DeepEqual(draw(seed), draw(seed)) {
			t.Errorf("seed %d gives two different workloads", seed)
		}
	}
}

func TestStreamsStartAtLeastFiveSecondsAfterAnIncident(t *testing.T) {
	for seed := range uint64(1000) {
		if i := draw(seed).incident; i.kind != "" && i.rest < 5*time.Second {
			t.Errorf("seed %d has a rest of %v", seed, i.rest)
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
