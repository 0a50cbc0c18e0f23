package stall

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// Each case is a history of some work, which then falls silent.
func TestSlowOrDead(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	type step struct {
		after time.Duration
		do    func(p *Progress, began time.Time)
	}
	idle := func(d time.Duration) step { return step{d, func(*Progress, time.Time) {}} }
	note := func(d time.Duration) step { return step{d, func(p *Progress, _ time.Time) { p.Note() }} }
	report := func(d, interval time.Duration) step {
		return step{d, func(p *Progress, began time.Time) { p.Continue(began, interval) }}
	}
	pause := func(d time.Duration) step { return report(d, 0) }
	pauseElsewhere := func(d time.Duration) step { return step{0, func(p *Progress, _ time.Time) { p.NotePause(d) }} }

	for name, c := range map[string]struct {
		// The work begins between earlier and steps.
		earlier, steps []step
		left           time.Duration
		advancing      bool
	}{
		"no progress":                       {left: Timeout},
		"almost stalled":                    {steps: []step{note(s), idle(Timeout - 1)}, left: 1, advancing: true},
		"stalled":                           {steps: []step{note(s), idle(Timeout)}},
		"progress before the work":          {earlier: []step{note(s), idle(s)}, left: Timeout},
		"progress in the first moments":     {steps: []step{note(Slow - 1)}, left: Timeout},
		"progress of slow work":             {steps: []step{note(Slow)}, left: Timeout, advancing: true},
		"a gap outside a transfer":          {steps: []step{note(s), note(2 * s)}, left: Timeout, advancing: true},
		"reports on time":                   {steps: []step{report(s, s), report(s/2, s)}, left: Timeout, advancing: true},
		"a late report":                     {steps: []step{report(s+250*ms, s)}, left: Timeout + 2*s, advancing: true},
		"a pause":                           {steps: []step{pause(s)}, left: Timeout + 8*s, advancing: true},
		"almost stalled after a pause":      {steps: []step{pause(s), idle(Timeout + 8*s - 1)}, left: 1, advancing: true},
		"stalled after a pause":             {steps: []step{pause(s), idle(Timeout + 8*s)}},
		"equal pauses do not add up":        {steps: []step{pause(s), pause(s)}, left: Timeout + 8*s, advancing: true},
		"a longer pause":                    {steps: []step{pause(s / 2), pause(s)}, left: Timeout + 8*s, advancing: true},
		"a shorter pause":                   {steps: []step{pause(s), pause(s / 2)}, left: Timeout + 7500*ms, advancing: true},
		"a shorter pause much later":        {steps: []step{pause(s), note(6 * s), pause(s / 2)}, left: Timeout + 4*s, advancing: true},
		"a very long pause":                 {steps: []step{pause(time.Hour)}, left: Timeout + MaxGrace, advancing: true},
		"the grace shrinks during progress": {steps: []step{pause(s), note(5 * s)}, left: Timeout + 3*s, advancing: true},
		"the grace expires during progress": {steps: []step{pause(s), note(9 * s)}, left: Timeout, advancing: true},
		"the grace shrinks without work":    {earlier: []step{pause(s), idle(5 * s)}, left: Timeout + 3*s},
		"the grace expires without work":    {earlier: []step{pause(time.Hour), idle(MaxGrace)}, left: Timeout},
		"a pause is no progress":            {steps: []step{idle(2 * s), pauseElsewhere(s)}, left: Timeout - 2*s + 8*s},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				var p Progress
				var began time.Time
				for _, steps := range [][]step{c.earlier, c.steps} {
					began = time.Now()
					for _, next := range steps {
						time.Sleep(next.after)
						next.do(&p, began)
					}
				}

				if left, advancing := p.Left(began, Timeout), p.Advancing(began, Timeout); left != c.left || advancing != c.advancing {
					t.Errorf("%v is left, and advancing is %v; want %v and %v", left, advancing, c.left, c.advancing)
				}
			})
		})
	}
}

func TestTimerWaitsForTheGrace(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var p Progress
		began, fired := time.Now(), make(chan time.Duration, 1)
		p.AfterFunc(Timeout, func() { fired <- time.Since(began) })
		time.Sleep(time.Second)
		p.Continue(began, 0)
		if at := <-fired; at != 12*time.Second {
			t.Errorf("fired after %v, want 12s", at)
		}
	})
}

func TestTimerCountsFromTheLastProgress(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var p Progress
		began, fired := time.Now(), make(chan time.Duration, 1)
		timer := p.AfterFunc(time.Second, func() { fired <- time.Since(began) })
		for range 10 {
			time.Sleep(900 * time.Millisecond)
			p.Note()
		}
		if at := <-fired; at != 10*time.Second {
			t.Errorf("fired after %v, want 10s", at)
		}
		timer.Reset()
		timer.Stop()
		time.Sleep(5 * time.Second)
		timer.Reset()
		if at := <-fired; at != 16*time.Second {
			t.Errorf("fired again after %v, want 16s", at)
		}
	})
}

func TestTransferFailsOnlyIfItStalls(t *testing.T) {
	for name, c := range map[string]struct {
		pause  time.Duration // before each piece
		rate   int
		stalls bool
	}{
		"slow":           {pause: 2 * time.Second},
		"silent":         {pause: 4 * time.Second, stalls: true},
		"above the rate": {pause: 2 * time.Second, rate: Large / 2},
		"below the rate": {pause: 2 * time.Second, rate: Large, stalls: true},
	} {
		limit, message := Limit{Silence: 3 * time.Second, Rate: c.rate}, make([]byte, 64*Large)
		try := func(direction string, transfer func(net.Conn) (int, error), peer func(net.Conn, []byte) (int, error)) {
			linktest.Bubble(t, func(t *testing.T) {
				near, far := net.Pipe()
				go func() {
					defer near.Close()
					if _, err := transfer(near); errors.Is(err, os.ErrDeadlineExceeded) != c.stalls {
						t.Errorf("%s %s: got %v", name, direction, err)
					}
				}()
				for err := error(nil); err == nil; _, err = peer(far, make([]byte, Large)) {
					time.Sleep(c.pause)
				}
			})
		}
		try("read", func(c net.Conn) (int, error) {
			return io.ReadFull(&Reader{From: c, SetDeadline: c.SetReadDeadline, Limit: limit}, message)
		}, net.Conn.Write)
		try("write", func(c net.Conn) (int, error) {
			return (&Writer{To: c, SetDeadline: c.SetWriteDeadline, Limit: limit}).Write(message)
		}, net.Conn.Read)
	}
}

func TestBatchFollowsTheLink(t *testing.T) {
	const limit = 1 << 20
	var b Batch
	for _, rate := range []int{100 << 20, 64 << 10, 1 << 10, 256 << 10, 100 << 20} {
		for range 8 {
			n := b.Size(limit)
			b.Done(n, time.Duration(n)*time.Second/time.Duration(rate))
		}
		if got, want := b.Size(limit), min(max(rate, Large), limit); got != want {
			t.Errorf("at %d bytes a second: batches of %d bytes, want %d", rate, got, want)
		}
	}
	b.Failed()
	if b.Size(limit) != Large {
		t.Errorf("after a failure: batches of %d bytes", b.Size(limit))
	}
}
