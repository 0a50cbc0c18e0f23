package admission

import (
	"container/heap"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// This file runs the rules of a gate before a simulated bottleneck. It needs no goroutines, so a seed always gives the
// same result.

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

type event struct {
	at     time.Duration
	number int
	run    func()
}

type events []event

func (e events) Len() int      { return len(e) }
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }

func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || (e[i].at == e[j].at && e[i].number < e[j].number)
}

func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

// clock runs functions in the order of their times.
type clock struct {
	elapsed time.Duration
	pending events
	count   int
}

func (c *clock) now() instant { return epoch.Add(c.elapsed) }

func (c *clock) after(d time.Duration, run func()) {
	c.count++
	heap.Push(&c.pending, event{c.elapsed + max(d, 0), c.count, run})
}

func (c *clock) runAll() {
	for len(c.pending) > 0 {
		next := heap.Pop(&c.pending).(event)
		c.elapsed = next.at
		next.run()
	}
}

// discipline is the way in which a bottleneck serves its calls.
type discipline string

const (
	// sharing is a link whose calls get equal shares. A call that times out stops sending.
	sharing discipline = "sharing"
	// ordered is a pipelined log. It also carries the writes whose callers have left.
	ordered discipline = "ordered"
	// batching is a log with group commit. A batch starts when the previous one is acknowledged.
	batching discipline = "batching"
)

// maxBatch is the size in bytes from which on a batch takes no more calls.
const maxBatch = 4 << 20

// request is one simulated call.
type request struct {
	size    int
	timeout time.Duration
	soft    bool
	client  int
	then    func()

	began, ended time.Duration
	done         bool
	err          error
	unsent       float64
	release      func(ending)
}

// bottleneck carries bytes at a rate, which is 0 during a pause, and responds after a latency.
type bottleneck struct {
	*simulation
	discipline discipline
	rate       float64
	latency    time.Duration

	requests []*request
	// batch is how many of the requests are being sent together. It is -1 while their acknowledgement is under way.
	batch     int
	updatedAt time.Duration
	version   int
}

// sending returns the requests that share the rate.
func (b *bottleneck) sending() []*request {
	switch b.discipline {
	case ordered:
		return b.requests[:min(len(b.requests), 1)]
	case batching:
		return b.requests[:max(b.batch, 0)]
	}
	return b.requests
}

// change brings the progress up to date, calls f, and schedules the next completion.
func (b *bottleneck) change(f func()) {
	sending := b.sending()
	for _, r := range sending {
		r.unsent -= (b.elapsed - b.updatedAt).Seconds() * b.rate / float64(len(sending))
	}
	b.updatedAt = b.elapsed
	f()
	b.complete()
	b.version++
	version, least := b.version, 0.0
	sending = b.sending()
	for _, r := range sending {
		if least == 0 || r.unsent < least {
			least = r.unsent
		}
	}
	if len(sending) == 0 || b.rate == 0 {
		return
	}
	b.after(seconds(least*float64(len(sending))/b.rate)+1, func() {
		if version == b.version {
			b.change(func() {})
		}
	})
}

// complete responds to the requests that were sent, and starts the next batch.
func (b *bottleneck) complete() {
	sent := func(r *request) bool { return r.unsent < 0.5 }
	if b.discipline == batching && b.batch > 0 && !sent(b.requests[0]) {
		return
	}
	count := len(b.requests)
	b.requests = slices.DeleteFunc(b.requests, func(r *request) bool {
		if sent(r) {
			b.after(b.latency, func() { b.end(r, nil) })
		}
		return sent(r)
	})
	switch {
	case b.discipline != batching:
	case len(b.requests) < count:
		b.batch = -1
		b.after(b.latency, func() { b.change(func() { b.batch = 0 }) })
	case b.batch == 0:
		bytes := 0.0
		for ; b.batch < len(b.requests) && bytes < maxBatch; b.batch++ {
			bytes += b.requests[b.batch].unsent
		}
		for _, r := range b.sending() {
			r.unsent = bytes / float64(b.batch)
		}
	}
}

func (b *bottleneck) set(rate float64, latency time.Duration) {
	b.change(func() { b.rate, b.latency = rate, latency })
}

// simulation has clients whose calls pass one bottleneck.
type simulation struct {
	clock
	path *bottleneck
	// gates is nil for a run without admission control.
	gates    map[simulatedLane]*simulatedGate
	requests []*request
}

type simulatedLane struct {
	client int
	large  bool
}

type simulatedGate struct {
	queue
	sweeping bool
}

func newSimulation(d discipline, rate float64, latency time.Duration, gated bool) *simulation {
	s := new(simulation)
	s.path = &bottleneck{simulation: s, discipline: d, rate: rate, latency: latency}
	if gated {
		s.gates = make(map[simulatedLane]*simulatedGate)
	}
	return s
}

var errTimeout = errors.New("timed out at the bottleneck")

// start makes a call now.
func (s *simulation) start(r *request) {
	r.began = s.elapsed
	s.requests = append(s.requests, r)
	c := call{size: r.size, timeout: r.timeout, end: s.now().Add(r.timeout), soft: r.soft}
	if s.gates == nil {
		s.send(r, c, nil)
		return
	}
	lane := simulatedLane{r.client, r.size > Small}
	g := s.gates[lane]
	if g == nil {
		g = &simulatedGate{queue: newQueue(Limits{})}
		s.gates[lane] = g
	}
	if g.arrive(&c, s.now()) {
		s.send(r, c, g)
	} else {
		s.wait(r, c, g)
	}
}

// wait does for a waiting call what Gate does with its context and its timer.
func (s *simulation) wait(r *request, c call, g *simulatedGate) {
	var w *waiter
	w = g.enqueue(c, s.now(), func() {
		s.after(0, func() {
			if w.err != nil {
				s.end(r, w.err)
			} else {
				s.send(r, w.call, g)
			}
		})
	})
	var check func()
	check = func() {
		switch {
		case w.left:
		case r.soft && !g.stalled(s.now()):
			s.after(time.Second, check)
		default:
			g.timeOut(w, s.now())
			g.dispatch(s.now())
		}
	}
	s.after(r.timeout, check)
	var sweep func()
	sweep = func() {
		g.sweep(s.present(r.client), s.now())
		g.sweeping = len(g.waiting) > 0
		if g.sweeping {
			s.after(sweepInterval, sweep)
		}
	}
	if !g.sweeping {
		g.sweeping = true
		s.after(sweepInterval, sweep)
	}
}

// present returns the number of calls at the gates of a client.
func (s *simulation) present(client int) (calls int) {
	for lane, g := range s.gates {
		if lane.client == client {
			calls += g.calls + len(g.waiting)
		}
	}
	return calls
}

// send passes an admitted call to the bottleneck. Its soft deadline extends while bytes move.
func (s *simulation) send(r *request, c call, g *simulatedGate) {
	end := c.end.Sub(epoch)
	if r.soft {
		end = s.elapsed + r.timeout
	}
	if g != nil {
		r.release = func(how ending) { g.finish(&c, how, r.size, s.now()) }
	}
	r.unsent = float64(r.size + callBytes)
	s.path.change(func() { s.path.requests = append(s.path.requests, r) })
	var poll func()
	poll = func() {
		if r.done {
			return
		}
		moving := s.path.rate > 0 && len(s.path.requests) > 0
		if moving && g != nil {
			g.advance(s.now())
		}
		if moving && r.soft {
			end = max(end, s.elapsed+time.Second)
		}
		if s.elapsed < end {
			s.after(min(deadline.Poll, end-s.elapsed), poll)
			return
		}
		if s.path.discipline == sharing {
			s.path.change(func() { s.path.requests = slices.DeleteFunc(s.path.requests, func(o *request) bool { return o == r }) })
		}
		s.end(r, errTimeout)
	}
	s.after(min(deadline.Poll, end-s.elapsed), poll)
}

func (s *simulation) end(r *request, err error) {
	if r.done {
		return
	}
	r.done = true
	r.ended = s.elapsed
	r.err = err
	switch {
	case r.release == nil:
	case err == nil:
		r.release(served)
	default:
		r.release(abandoned)
	}
	if r.then != nil {
		r.then()
	}
}

func (r *request) took() time.Duration { return r.ended - r.began }

func (r *request) rejected() bool { return errors.Is(r.err, store.Overloaded) }
