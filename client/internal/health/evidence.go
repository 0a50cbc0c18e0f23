package health

import (
	"time"

	"github.com/dialkv/dialkv/store"
)

// EvidenceFor is how long a response or a failed ping counts as evidence.
const EvidenceFor = time.Second

// presumedFor is how long a node is presumed reachable after a prompt response. Together with MaxWait, which
// limits the request, it must stay below the grace period of 5 s in docs/concepts.md. A write after the grace period
// then never relies on a request from before the fault.
const presumedFor = 4 * time.Second

// Need is what a call needs of a node. The zero value needs only a reachable node.
type Need struct {
	Majority bool // the node must reach a majority of Group
	Reported bool // only a report counts, and no other response
	Group    store.GroupID
	Since    time.Time // earlier responses do not count
}

// Evidence says whether a node meets a Need.
type Evidence int

const (
	Unknown     Evidence = iota // nothing recent is known, and the last news, if any, was bad
	WasAble                     // nothing recent is known, and the last news was good
	Able                        // it meets the need
	Unable                      // it is reachable, and has reported that it does not meet the need
	Unreachable                 // a ping has failed
)

// Expired reports whether only a ping can tell if the node meets the need.
func (e Evidence) Expired() bool { return e == Unknown || e == WasAble }

// Report has the groups that a node cannot fully serve, as its topology response lists them.
type Report struct {
	NotServing, NoMajority map[store.GroupID]bool
}

// contact is the last news of a node. It is guarded by the node's mu.
type contact struct {
	at         time.Time // of the last response or failed ping; zero after a timeout of a call
	responded  bool
	promptAt   time.Time // of the last response that took at most MaxWait
	reportedAt time.Time
	report     Report
	pingBegan  time.Time // zero: no ping is in progress
}

// note records the verdict of an attempt. A timeout does not prove that the node is unreachable, because the
// request may have had to wait.
func (c *contact) note(v Verdict, now time.Time) {
	switch v {
	case Answered, NoQuorum, Refused:
		c.at, c.responded = now, true
	case TimedOut, TimedOutEarly:
		if c.responded {
			c.at, c.responded = time.Time{}, false
		}
	}
}

// Evidence returns whether the node meets the need, by the evidence that is still valid at the given time.
func (n *Node) Evidence(need Need, at time.Time) Evidence {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := &n.contact
	news, unable := c.at, c.report.NotServing[need.Group] || need.Majority && c.report.NoMajority[need.Group]
	if c.responded && (unable || need.Majority || need.Reported) {
		news = c.reportedAt
	}
	recent := store.Elapsed(news, at) < EvidenceFor
	switch {
	case recent && !c.responded:
		return Unreachable
	case recent && unable:
		return Unable
	case unable || !c.responded:
		return Unknown
	case recent && !news.Before(need.Since):
		return Able
	}
	return WasAble
}

// PresumedReachable reports whether the node has responded promptly within presumedFor, no request has timed out
// since, and no ping is overdue.
func (n *Node) PresumedReachable(now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := &n.contact
	overdue := !c.pingBegan.IsZero() && now.Sub(c.pingBegan) > n.RoundTrip()
	return c.responded && !overdue && store.Elapsed(c.promptAt, now) < presumedFor
}

// PresumeAble makes a new node count as one whose last news was good.
func (n *Node) PresumeAble() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.contact.responded = true
}

// NoteReport records a topology response.
func (n *Node) NoteReport(r Report) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c, now := &n.contact, time.Now()
	c.at, c.responded, c.promptAt, c.reportedAt, c.report = now, true, now, now, r
}

// BeginPing returns when the ping in progress began. If it returns true, that is a new one, which the caller must
// send and end with EndPing.
func (n *Node) BeginPing() (began time.Time, mine bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if mine = n.contact.pingBegan.IsZero(); mine {
		n.contact.pingBegan = time.Now()
	}
	return n.contact.pingBegan, mine
}

// EndPing ends a ping. The node is unreachable unless NoteReport was called during it. If silent is set, the
// failure also counts for the circuit, unless the node was silent already.
func (n *Node) EndPing(silent bool) {
	if p := (Permit{Node: n, version: n.circuit.version.Load()}); silent && !n.Silent() {
		p.Done(TimedOut)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	c := &n.contact
	if c.reportedAt.Before(c.pingBegan) || !c.responded {
		c.at, c.responded = time.Now(), false
	}
	c.pingBegan = time.Time{}
}

// PresentSince reports whether the node has sent the topology since t.
func (n *Node) PresentSince(t time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.contact.reportedAt.After(t)
}
