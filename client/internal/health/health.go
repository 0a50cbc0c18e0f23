// Package health ranks the nodes of a cluster by how they respond to a client. Each [Node] has one record of
// observations, from which a pure function computes its [Standing] for a call, and a circuit breaker.
package health

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"github.com/dialkv/dialkv/store"
)

// handover is how long others may still name a leader that is gone. A node that they name
// after that leads, and is silent only towards distant clients.
const handover = time.Second

// Node is what a client knows of a node by how it responds. It is safe for concurrent use.
type Node struct {
	notify func(from, to circuitbreaker.State)

	// healthy is set while Assess would return the same for every call: Good, not diverted, and no ping. Assess sets it,
	// and every event clears it, except for a call that the node has served.
	healthy atomic.Bool

	mu sync.Mutex
	record
	circuit    circuit
	pingPermit Permit
	// largePing is closed at the end of the large ping in progress. It is nil without one.
	largePing chan struct{}
}

// New returns a node of which nothing is known. notify is called when the state of its circuit has changed.
func New(name string, near bool, b Breaker, notify func(from, to circuitbreaker.State)) *Node {
	n := &Node{notify: notify, record: record{name: name, near: near}}
	n.circuit.init(b)
	return n
}

// unlock frees mu after a change, and reports the events that occurred under it.
func (n *Node) unlock() {
	n.healthy.Store(false)
	events := n.circuit.events
	n.circuit.events = nil
	n.mu.Unlock()
	for _, e := range events {
		n.notify(e.OldState, e.NewState)
	}
}

// Standing ranks the node for a call, by the evidence that is still valid at the given time.
func (n *Node) Standing(need *Need, at time.Time) Standing {
	n.mu.Lock()
	defer n.mu.Unlock()
	return rank(&n.record, need, at)
}

// Ready returns the field Ready of the node's Standing. It is cheaper, because it usually need not rank the node.
func (n *Node) Ready(need *Need, at time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isSafeGuess(need) || rank(&n.record, need, at).Ready
}

// Assess returns the rank of the node, whether its circuit diverts the call, and whether it is time for a ping that
// finds out if the node is back. It ranks the node only after a failure or a report.
func (n *Node) Assess(need *Need, now time.Time) (r Rank, diverted, pingDue bool) {
	if n.healthy.Load() {
		return Good, false, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.healthy.Store(n.goodForAll() && n.circuit.settled(now))
	r = n.rankFor(need, now)
	return r, n.circuit.diverts(now), n.mayBeBack(now) || (r == Suspect && !now.Before(n.large.retryAt))
}

// mayBeBack reports whether an open circuit or a silent node was left alone for long enough. mu must be held.
func (n *Node) mayBeBack(now time.Time) bool {
	if !n.circuit.closed() {
		return n.circuit.breaker.RemainingDelay() == 0
	}
	return n.recheckDue(now)
}

// Permit is the right to make one attempt, in one state of the circuit. The holder must call Served or Done.
type Permit struct {
	Node    *Node // nil: nothing is noted
	Probe   bool  // the attempt decides about a half-open circuit
	version uint64

	// The holder sets these.
	Class Class
	Began time.Time
}

// Admit returns a permit, or false if the circuit is open.
func (n *Node) Admit() (Permit, bool) {
	n.mu.Lock()
	c := &n.circuit
	if c.closed() {
		defer n.mu.Unlock()
		return n.permit()
	}
	defer n.unlock()
	if c.state == circuitbreaker.OpenState && time.Since(c.changedAt) >= soleRetry {
		c.breaker.HalfOpen()
	}
	return n.permit()
}

// permit must be called with mu held.
func (n *Node) permit() (Permit, bool) {
	if !n.circuit.closed() && !n.circuit.breaker.TryAcquirePermit() {
		return Permit{}, false
	}
	return Permit{Node: n, Probe: !n.circuit.closed(), version: n.circuit.version}, true
}

// Done notes the result of an attempt that has just ended without success.
func (p *Permit) Done(v Verdict) {
	n := p.Node
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.unlock()
	n.circuit.note(n.note(v, p.Class, p.Began, time.Now()), p.version)
}

// Served notes an attempt that has succeeded now, and how long it took. That corrects a round trip which was measured at
// a busy moment.
func (p *Permit) Served(now time.Time, took time.Duration) {
	n := p.Node
	n.mu.Lock()
	n.roundTrip = min(n.roundTrip, took)
	n.circuit.note(n.note(Answered, p.Class, p.Began, now), p.version)
	if len(n.circuit.events) > 0 { // a success may complete the number of calls from which failures count
		n.unlock()
	} else {
		n.mu.Unlock()
	}
}

// BeginPing returns when the ping in progress began. If mine is set, it is a new one, which the caller must send and
// end with EndPing.
func (n *Node) BeginPing() (began time.Time, mine bool) {
	n.mu.Lock()
	defer n.unlock()
	mine = n.pingBegan.IsZero()
	if mine {
		n.pingBegan = time.Now()
		n.pingMet = false
		n.pingPermit = Permit{}
		// Calls may ask for many pings of a silent node. The circuit counts the first, and then one in each period.
		if n.mayBeBack(n.pingBegan) || (n.circuit.closed() && n.silentAt.IsZero()) {
			n.pingPermit, _ = n.permit()
		}
	}
	return n.pingBegan, mine
}

// EndPing ends a ping, which has failed unless the node has responded to any request during it. v is TimedOut if
// such a failure counts for the circuit. EndPing reports whether the circuit needs another probe.
func (n *Node) EndPing(v Verdict) (again bool) {
	n.mu.Lock()
	defer n.unlock()
	p, now := n.pingPermit, time.Now()
	if n.pingMet {
		v = Excused
	} else {
		n.noteLostPing(now)
	}
	if p.Probe || (p.Node != nil && v == TimedOut) {
		n.circuit.note(v, p.version)
	}
	n.pingBegan = time.Time{}
	return p.Probe && n.circuit.version == p.version
}

// NoteReport records the response to a topology request. took is negative if it says nothing about the round trip.
func (n *Node) NoteReport(r Report, began time.Time, took time.Duration) {
	n.mu.Lock()
	defer n.unlock()
	n.report, n.reportedAt = r, time.Now()
	n.noteResponse(began, n.reportedAt)
	if took >= 0 {
		n.roundTrip = max(took, 1)
	}
}

// NoteSkipped notes a call that goes elsewhere only because of the node's rank.
func (n *Node) NoteSkipped() {
	n.mu.Lock()
	defer n.unlock()
	if n.circuit.timedOut {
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

// MayLead reports whether a node that others name as leader is worth a call.
func (n *Node) MayLead() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.silentAt.IsZero() || (time.Since(n.silentAt) > handover && n.circuit.closed())
}

// Responsive reports whether the node has responded recently and not before since, and has missed no request after that.
func (n *Node) Responsive(since, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.silentAt.IsZero() && isEvidence(n.respondedAt, since, now)
}

// AnsweredSince reports whether the node has responded to any call since t.
func (n *Node) AnsweredSince(t time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.answeredAt.After(t)
}

// PresentSince reports whether the node has sent the topology since t.
func (n *Node) PresentSince(t time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.reportedAt.After(t)
}

// ReportedNoMajority reports whether the node's last report, however old, says that it reaches no majority of the group.
func (n *Node) ReportedNoMajority(group store.GroupID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.report.NoMajority[group]
}

// RoundTrip returns the duration of the node's last topology request, or of a faster call since then. It returns
// zero before the first such request.
func (n *Node) RoundTrip() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.roundTrip
}

// LimitRoundTrip records the duration of a call, which corrects a measurement from a busy moment.
func (n *Node) LimitRoundTrip(took time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.roundTrip = min(n.roundTrip, max(took, 1))
}
