//go:build js && wasm

package main

import (
	"sync/atomic"
	"syscall/js"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// clock lets the time of the nodes pass.
//
// The goroutine that runs serve receives functions from a channel that was made outside of the bubble.
// While it waits for one, virtual time stands still. It passes while a function sleeps.
type clock struct {
	inside  chan func() // for serve
	outside chan func() // for judge, which needs real time
	judged  chan struct{}
	speed   atomic.Int64 // how many times as fast as real time
}

const (
	tick    = 10 * time.Millisecond
	maxTick = 100 * time.Millisecond // the real time that counts at once; on a slow machine the rest is left out
)

// newClock returns a clock. It must be called outside of the bubble.
func newClock() *clock {
	c := &clock{inside: make(chan func(), 1024), outside: make(chan func()), judged: make(chan struct{})}
	c.speed.Store(1)
	go c.advance()
	go func() {
		for f := range c.outside {
			f()
			c.judged <- struct{}{}
		}
	}()
	return c
}

// set moves the time of the nodes, which begins in the year 2000, to the time of the browser.
func (c *clock) set() {
	time.Sleep(time.UnixMilli(int64(js.Global().Get("Date").Call("now").Float())).Sub(time.Now()))
}

// serve calls the functions that it receives, and never returns.
func (c *clock) serve() {
	for f := range c.inside {
		f()
	}
}

// advance lets virtual time pass while real time does. Twice a second it tells the page the time of the
// nodes.
func (c *clock) advance() {
	passed := make(chan struct{})
	for n, last := 0, time.Now(); ; n++ {
		time.Sleep(tick) // the browser delivers messages to the worker only while all goroutines wait
		now := time.Now()
		d := min(now.Sub(last), maxTick) * time.Duration(c.speed.Load())
		last = now
		c.inside <- func() {
			time.Sleep(d)
			if n%50 == 0 {
				post(map[string]any{"now": time.Now().UnixMilli()})
			}
			passed <- struct{}{}
		}
		<-passed
	}
}

// judge calls the checkers outside of the bubble, because the limits of their searches are in real time.
// The time of the nodes stands still meanwhile.
type judge struct{ clock *clock }

var _ webui.Judge = judge{}

func (j judge) Judge(h *history.History) (out webui.Judgement) {
	j.clock.do(func() { out = checkers.Judge{}.Judge(h) })
	return out
}

// do calls f outside of the bubble, one function at a time.
func (c *clock) do(f func()) {
	c.outside <- f
	<-c.judged
}
