// Package health judges the nodes of a cluster by how they answer a client. Each [Node] has a circuit
// breaker.
//
// Only silence counts against a node. A node that refuses is there, and the reason belongs to the
// call, or to one group.
package health

import (
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"github.com/dialkv/dialkv/store"
)

const (
	// SuspectFor is how long a node that did not answer comes last.
	SuspectFor = 5 * time.Second
	// soleRetry is how long an open circuit stays open for a call that no other node can serve.
	// A node that is back must not wait for as long as one that others stand in for.
	soleRetry = 250 * time.Millisecond
	// never is longer than any circuit is open.
	never = math.MaxInt64
	// handover is how long others may still name a leader that is gone. A node that they name
	// after that leads, and is silent only towards distant clients.
	handover = time.Second
)

// Breaker configures the circuit breaker of a node. client.Breaker describes the fields.
type Breaker struct {
	Rate      float64
	Calls     uint
	Window    time.Duration
	Open      time.Duration
	Probes    uint
	SlowStart time.Duration
	Off       bool
}

// Node is what a client knows of a node by how it answers. It is safe for concurrent use.
type Node struct {
	healthy   atomic.Bool  // Condition returns Healthy: a call needs to look at nothing else
	roundTrip atomic.Int64 // see RoundTrip

	mu          sync.Mutex
	circuit     circuit
	contact     contact
	silentSince time.Time // zero: it has answered since
	timedOut    bool      // it was silent for long enough to have answered
	answeredAt  time.Time // when it last answered a call
	readTimes   readTimes
	abandonedAt time.Time // when a caller first left without an answer; zero: one came since
	noQuorumAt  time.Time // when it last could not serve a cp group; zero: long ago
	probing     bool
}

// circuit is the circuit breaker of a node. All but version is guarded by the node's mu.
type circuit struct {
	config  Breaker
	notify  func(from, to circuitbreaker.State)
	breaker circuitbreaker.CircuitBreaker[any]
	events  []circuitbreaker.StateChangedEvent // for notify, once mu is free
	// version holds the state, and above stateBits how often it has changed: an answer to a call
	// that began in an earlier state says nothing about this one.
	version   atomic.Uint64
	openedAt  time.Time
	closedAt  time.Time // zero: long ago
	skipped   int       // calls that went elsewhere because the node had timed out
	skippedAt time.Time // the last of them
}

const stateBits = 2

// New returns a node of which nothing is known. notify is called when the state of its circuit has
// changed.
func New(b Breaker, notify func(from, to circuitbreaker.State)) *Node {
	n := &Node{circuit: circuit{config: b, notify: notify}}
	n.healthy.Store(true)
	n.circuit.breaker = circuitbreaker.NewBuilder[any]().
		WithFailureRateThreshold(b.Rate, b.Calls, b.Window).
		WithSuccessThresholdRatio(b.Probes/2+1, b.Probes).
		WithDelay(b.Open).
		WithJitterFactor(0.1). // clients do not come back all at once
		OnStateChanged(n.circuitChanged).Build()
	return n
}

// circuitChanged is called by the breaker, and so with mu held.
func (n *Node) circuitChanged(e circuitbreaker.StateChangedEvent) {
	c, now := &n.circuit, time.Now()
	c.version.Store((c.version.Load()>>stateBits+1)<<stateBits | uint64(e.NewState))
	switch e.NewState {
	case circuitbreaker.OpenState:
		c.openedAt, c.closedAt = now, time.Time{}
	case circuitbreaker.ClosedState:
		c.closedAt = now
	}
	n.updateHealthy()
	c.events = append(c.events, e)
}

func (c *circuit) state() circuitbreaker.State { return stateIn(c.version.Load()) }

func stateIn(version uint64) circuitbreaker.State {
	return circuitbreaker.State(version & (1<<stateBits - 1))
}

// updateHealthy must be called with mu held.
func (n *Node) updateHealthy() {
	n.healthy.Store(n.circuit.state() == circuitbreaker.ClosedState && n.silentSince.IsZero() && n.noQuorumAt.IsZero() && n.circuit.closedAt.IsZero())
}

// unlock frees mu and reports the events that occurred under it.
func (n *Node) unlock() {
	events := n.circuit.events
	n.circuit.events = nil
	n.mu.Unlock()
	for _, e := range events {
		n.circuit.notify(e.OldState, e.NewState)
	}
}

// Permit is the right to make one attempt, in one state of the circuit. The holder must call Done.
type Permit struct {
	Node    *Node // nil: nothing is noted
	version uint64
	Began   time.Time     // set by the holder
	Took    time.Duration // set by the holder for a read that was answered; zero if it says nothing about others
}

// Admit returns a permit, or false if the circuit is open.
func (n *Node) Admit() (Permit, bool) {
	version := n.circuit.version.Load()
	if stateIn(version) == circuitbreaker.ClosedState || n.circuit.config.Off {
		return Permit{Node: n, version: version}, true
	}
	return n.probe(soleRetry)
}

// probe returns one of the permits of a half-open circuit, once it was open for so long.
func (n *Node) probe(after time.Duration) (Permit, bool) {
	n.mu.Lock()
	defer n.unlock()
	if n.circuit.state() == circuitbreaker.OpenState {
		if time.Since(n.circuit.openedAt) < after {
			return Permit{}, false
		}
		n.circuit.breaker.HalfOpen()
	}
	if !n.circuit.breaker.TryAcquirePermit() {
		return Permit{}, false
	}
	return Permit{Node: n, version: n.circuit.version.Load()}, true
}

// IsProbe reports whether the attempt decides about a circuit.
func (p Permit) IsProbe() bool {
	return p.Node != nil && stateIn(p.version) == circuitbreaker.HalfOpenState
}

// Verdict is what an attempt says about its node.
type Verdict int

const (
	None          Verdict = iota
	CallerLeft            // its caller did not wait for the answer
	Answered              // it answered, whatever the answer was
	TimedOutEarly         // it did not answer in a time in which it need not have
	NoQuorum              // it answered that a cp group has no majority on its side
	TimedOut              // it did not answer
	Refused               // it answered that its ap replica does not serve
	Excused               // it failed a call that needs a majority, and had reported that it reaches none
)

// Done notes the result of the attempt. A probe that was given up has proved nothing, and counts
// as failed: its permit would be lost.
func (p Permit) Done(v Verdict) {
	n := p.Node
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.unlock()
	now := time.Now()
	n.contact.note(v, now)
	switch v {
	case CallerLeft:
		n.noteAbandoned(now)
	case Answered:
		if now.Sub(p.Began) <= MaxWait {
			n.contact.promptAt = now
		}
		if p.Took > 0 {
			n.readTimes.note(p.Took)
		}
		n.noteAnswer(now)
	case NoQuorum:
		n.noteAnswer(now)
		n.noQuorumAt = now
	case TimedOutEarly, Refused:
		n.silentSince, n.timedOut, n.circuit.skipped, n.readTimes = now, false, 0, readTimes{}
	case TimedOut:
		n.silentSince, n.timedOut, n.readTimes = now, true, readTimes{} // it may be slow from now on
	}
	if n.circuit.version.Load() == p.version && !n.circuit.config.Off {
		halfOpen := n.circuit.state() == circuitbreaker.HalfOpenState
		switch {
		case v == Answered || v == NoQuorum || v == Refused || v == Excused:
			n.circuit.breaker.RecordSuccess()
		case v == TimedOut || halfOpen:
			n.circuit.breaker.RecordFailure()
			n.circuit.countSkipped()
		}
	}
	if v != None {
		n.updateHealthy()
	}
}

// noteAnswer must be called with mu held.
func (n *Node) noteAnswer(now time.Time) {
	n.answeredAt, n.silentSince, n.timedOut, n.circuit.skipped, n.abandonedAt = now, time.Time{}, false, 0, time.Time{}
}

// noteAbandoned notes a caller that did not wait, for example because its hedge has won. One says
// nothing, but a node that has answered nobody since an earlier one left is silent. Else a hanging
// node would cost a hedge each time. It must be called with mu held.
func (n *Node) noteAbandoned(now time.Time) {
	switch {
	case n.abandonedAt.IsZero():
		n.abandonedAt = now
	case now.Sub(n.abandonedAt) >= MinWait:
		n.silentSince = now
	}
}

// countSkipped counts the skipped calls as failed, after the node was silent before and after
// them. Otherwise the answers from before it hung would hold the circuit closed for a whole
// Window, because its silence leaves too few calls to outweigh them.
func (c *circuit) countSkipped() {
	if time.Since(c.skippedAt) > c.config.Window {
		c.skipped = 0 // failures of that time count no more
	}
	for ; c.skipped > 0 && c.state() == circuitbreaker.ClosedState; c.skipped-- {
		c.breaker.RecordFailure()
	}
	c.skipped = 0
}

// NoteSkipped notes a call that goes elsewhere only because the node is silent.
func (n *Node) NoteSkipped() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.timedOut {
		n.circuit.skipped, n.circuit.skippedAt = n.circuit.skipped+1, time.Now()
	}
}

// Close closes the circuit of a node that has left the cluster: whoever counts open circuits
// would count it forever.
func (n *Node) Close() {
	n.mu.Lock()
	defer n.unlock()
	n.circuit.breaker.Close()
}

// Condition says how well a node serves. Calls try nodes in this order.
type Condition int

const (
	Healthy    Condition = iota
	Recovering           // its circuit was closed lately: it gets a growing share of its calls
	Suspect              // it was silent lately
	Open                 // its circuit is open: only if no other node can serve
)

// Healthy reports whether nothing is wrong with the node.
func (n *Node) Healthy() bool { return n.healthy.Load() }

// Silent reports whether the node has not answered since a call to it failed, or its circuit is not closed.
func (n *Node) Silent() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.silentSince.IsZero() || n.circuit.state() != circuitbreaker.ClosedState
}

// Condition returns how well the node serves calls of a mode: on the minority side of a partition it
// has no quorum for cp groups, and serves its ap groups. If it also returns true, the caller must call
// Probe or SkipProbe.
func (n *Node) Condition(mode store.Mode) (c Condition, due bool) {
	if n.healthy.Load() {
		return Healthy, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	if n.circuit.state() != circuitbreaker.ClosedState {
		return Open, n.probeDue(n.circuit.breaker.RemainingDelay() == 0)
	}
	if !n.silentSince.IsZero() {
		return Suspect, n.probeDue(now.Sub(n.silentSince) >= SuspectFor)
	}
	if now.Sub(n.noQuorumAt) >= SuspectFor {
		n.noQuorumAt = time.Time{}
	} else if mode == store.CP {
		return Suspect, false
	}
	if closedAt := n.circuit.closedAt; !closedAt.IsZero() {
		if share := float64(now.Sub(closedAt)) / float64(n.circuit.config.SlowStart); share >= 1 {
			n.circuit.closedAt = time.Time{}
		} else if rand.Float64() >= share {
			c = Recovering
		}
	}
	n.updateHealthy()
	return c, false
}

// probeDue begins a probe, if it is time for one and none is in progress. It must be called with mu
// held.
func (n *Node) probeDue(silentLong bool) bool {
	due := silentLong && !n.probing
	n.probing = n.probing || due
	return due
}

// SkipProbe ends a probe that was due and is not made.
func (n *Node) SkipProbe() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.probing = false
}

// Probe finds out whether a node that was silent, or whose circuit was open, is back. ask sends it a
// request that every node answers at once.
func (n *Node) Probe(ask func() Verdict) (back bool) {
	defer n.SkipProbe()
	if p := (Permit{Node: n, version: n.circuit.version.Load()}); stateIn(p.version) == circuitbreaker.ClosedState {
		v := ask()
		if v == Answered {
			n.endSilence()
		} else {
			p.Done(v)
		}
		return v == Answered
	}
	for p, ok := n.probe(0); ok && p.IsProbe(); p, ok = n.probe(never) {
		p.Done(ask())
	}
	return n.circuit.state() == circuitbreaker.ClosedState
}

// endSilence ends the silence of a node. Whether it serves only calls can tell.
func (n *Node) endSilence() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silentSince, n.abandonedAt = time.Time{}, time.Time{}
	n.updateHealthy()
}

// MayLead reports whether a node that others name as leader is worth a call.
func (n *Node) MayLead() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.contact.responded || time.Since(n.silentSince) > handover && n.circuit.state() == circuitbreaker.ClosedState
}

// AnsweredSince reports whether the node has answered any call since t.
func (n *Node) AnsweredSince(t time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.answeredAt.After(t)
}

// ReadLimit returns how long a read may take before it is late; zero if that is unknown.
func (n *Node) ReadLimit() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.readTimes.limit()
}

// minReadLimit is how long a node may always be silent: a collection of garbage or a slow disk is no
// reason to leave it.
const minReadLimit = 200 * time.Millisecond

// readTimes estimates how long reads take at a node: the mean and the mean deviation of those before
// (Jacobson, "Congestion Avoidance and Control", SIGCOMM 1988; RFC 6298).
type readTimes struct {
	mean, deviation time.Duration // zero: unknown
}

func (r *readTimes) note(took time.Duration) {
	if r.mean == 0 {
		r.mean, r.deviation = took, took/2
		return
	}
	r.deviation += ((took - r.mean).Abs() - r.deviation) / 4
	r.mean += (took - r.mean) / 8
}

func (r *readTimes) limit() time.Duration {
	if r.mean == 0 {
		return 0
	}
	return max(minReadLimit, r.mean+4*r.deviation)
}
