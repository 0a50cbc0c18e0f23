package operatortest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

var (
	firstSeed = flag.Uint64("first", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 0, "the number of seeds (default 4, and 100 among the long tests)")
	onlyEvent = flag.String("event", "", "draw only this command or accident, such as migrate")
	nodeLogs  = flag.Bool("logs", false, "show the logs of the nodes")
)

func TestOperator(t *testing.T) {
	linktest.Bulk(t)
	count := *seeds
	if count == 0 {
		count = 4
		if linktest.IsLong() {
			count = 100
		}
	}
	var failed atomic.Bool
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if failed.Load() && mutant.Name() != "" {
				t.Skip("the planted bug was caught")
			}
			t.Cleanup(func() { failed.CompareAndSwap(false, t.Failed()) })
			skipped := false // a bubble does not pass that on
			linktest.Bubble(t, func(t *testing.T) {
				defer func() { skipped = t.Skipped() }()
				play(t, seed)
			})
			if skipped {
				t.SkipNow()
			}
		})
	}
}

// play runs one seed.
func play(t *testing.T, seed uint64) {
	choices := eventChoices(t)
	r := rand.New(rand.NewPCG(seed, 0))
	w := newWorld(t, seed, r)
	stopLoad := w.startLoad()
	defer stopLoad()
	for range 2 + r.IntN(3) {
		time.Sleep(time.Second + between(r, 0, 5*time.Second))
		w.round(r, choices)
		time.Sleep(between(r, 0, 3*time.Second))
		w.checkDoctorSeesOutages()
		if r.IntN(3) == 0 {
			w.followAdvice(r)
		}
	}
	w.followAdvice(r)
	w.late.Wait()
	w.followAdvice(r)
	w.checkDoctorSeesOutages()
	stopLoad()
	w.checkWrites()
	w.checkDisks()
}

// round runs up to three events at about the same time.
func (w *world) round(r *rand.Rand, choices []event) {
	var running sync.WaitGroup
	defer running.Wait()
	for range 1 + r.IntN(3) {
		e, own := pick(r, choices), rand.New(rand.NewPCG(r.Uint64(), 0))
		running.Go(func() {
			time.Sleep(moment(own))
			e(w, own)
		})
	}
}

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}

// moment returns a delay of up to two seconds. Short ones are more likely, because they find races.
func moment(r *rand.Rand) time.Duration { return between(r, 0, 2*time.Second>>r.IntN(10)) }

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }
