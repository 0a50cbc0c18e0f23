package scenario

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
)

const (
	beat       = 100 * time.Millisecond
	longestGap = time.Second // between two beats, from which a machine is too busy
	lostShare  = 10          // a machine is too busy if it loses more than one in so many seconds
)

// delays is how much later than asked for the timers of this process fired.
type delays struct{ longest, total, of time.Duration }

// measureDelays measures the delays of timers until the returned function is called, which returns
// them. In virtual time there are none.
func measureDelays() (stop func() delays) {
	end, result := make(chan struct{}), make(chan delays, 1)
	go func() {
		var d delays
		for {
			began := time.Now()
			select {
			case <-time.After(beat):
				d.add(time.Since(began))
			case <-end:
				result <- d
				return
			}
		}
	}()
	return func() delays { close(end); return <-result }
}

// add counts a beat that took so long.
func (d *delays) add(took time.Duration) {
	late := max(0, took-beat)
	d.longest, d.total, d.of = max(d.longest, late), d.total+late, d.of+took
}

// tooBusy returns why the machine was too busy for a verdict, or "".
func (d delays) tooBusy() string {
	if d.longest < longestGap && d.total*lostShare <= d.of {
		return ""
	}
	return fmt.Sprintf("the machine was too busy: its timers were late by up to %v, and by %v in %v",
		d.longest.Round(time.Millisecond), d.total.Round(time.Millisecond), d.of.Round(time.Second))
}

// blameMachine adds to the results of a run on a busy machine that this is why there is no verdict.
// An operation that was not served in time proves nothing there, so availability cannot fail. Neither
// does a restore that was noticed late, or a mirror that is behind.
func blameMachine(results []check.Result, why string) []check.Result {
	for i := range results {
		r := &results[i]
		timed := r.Name == "availability" || r.Name == "operator" || r.Stage == "time"
		if timed && r.Verdict == check.Fail {
			r.Verdict, r.Sentence = check.Unknown, why+"; otherwise this would be a violation: "+r.Sentence
		}
	}
	if v := check.Worst(results); v != check.Invalid && v != check.Unknown {
		return results
	}
	return append([]check.Result{result("machine", "the machine had time for the run", "", why)}, results...)
}
