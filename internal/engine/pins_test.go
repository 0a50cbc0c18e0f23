package engine

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// held is a view that counts who holds it.
type held struct{ holders int }

func (h *held) Retain() bool { h.holders++; return true }
func (h *held) Close()       { h.holders-- }

// Views that nobody comes back for are given up in time, however many scans end meanwhile.
func TestViewsAreGivenUpWhileOthersFinish(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := NewPins[*held]()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go p.Run(ctx)
		p.Keep(new(held), false)
		for range 2 * PinIdle / time.Second {
			p.Finish(p.Keep(new(held), false))
			time.Sleep(time.Second)
		}
		if n, most := p.Len(), int(finishedIdle/time.Second); n > most {
			t.Errorf("%d views are kept, want %d at most", n, most)
		}
	})
}
