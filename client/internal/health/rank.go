package health

import (
	"time"

	"github.com/dialkv/dialkv/store"
)

const (
	// evidenceFor is how long a response or a failed ping counts as evidence.
	evidenceFor = time.Second
	// presumedFor is how long a node is presumed reachable after the start of a request that it has responded to. It
	// is below the grace period of 5 s in docs/guarantees.md, so a later write relies on no request from before the fault.
	presumedFor = 4*time.Second + MaxWait
)

// Need is what a call needs of a node. The zero value needs only a reachable node.
type Need struct {
	Group    store.GroupID
	Class    Class
	Reported bool      // only a report counts as evidence, and no other response
	Since    time.Time // earlier responses are no evidence
	// MayGuess allows an attempt without evidence, which saves a round trip while nothing is wrong.
	MayGuess bool
	// Leader is the known leader if the call prefers it, and Own is the node in whose process the client runs.
	Leader, Own string
}

// Class is a set of properties of a call. A node that fails the calls of one class may still serve the others.
type Class uint8

const (
	CP       Class = 1 << iota // the keyspace is cp
	Majority                   // the node must reach a majority of the group
	Binds                      // the call cannot move to another node once it was sent
	Large                      // the call binds, and its value may need a full packet
	classes
)

// Rank says how likely a node is to serve a call. Calls try nodes in this order.
type Rank int

const (
	Good    Rank = iota
	Suspect      // it responds, but has recently failed such a call or missed a request
	Unable       // it has just reported that it does not meet the need
	Silent       // it has not responded since it missed a request
)

// Standing is the rank of a node for a call, and how far the call can rely on it.
type Standing struct {
	Rank    Rank
	Current bool // the rank rests on recent evidence, so a ping would add nothing
	Ready   bool // an attempt need not wait for a ping
}

// Able reports whether the node has recently shown that it meets the need.
func (s Standing) Able() bool { return s.Current && s.Rank < Unable }

// rank is the one rule by which the client compares the health of nodes. It reads no clock and changes nothing.
func rank(r *record, need Need, now time.Time) Standing {
	leads, own := r.name == need.Leader, r.name == need.Own
	if !r.silentAt.IsZero() {
		return Standing{Silent, within(evidenceFor, r.pingFailedAt, now), leads || own}
	}
	if leads { // however busy it is, the other members would only redirect to it
		return Standing{Good, true, true}
	}
	majority, evidence := need.Class&Majority != 0, r.respondedAt
	unable := !own && (r.report.NotServing[need.Group] || majority && r.report.NoMajority[need.Group])
	if unable || majority || need.Reported {
		evidence = r.reportedAt
	}
	recent := within(evidenceFor, evidence, now)
	if recent && unable {
		return Standing{Rank: Unable, Current: true}
	}
	s := Standing{Current: recent && !evidence.Before(need.Since)}
	if r.respondedAt.Before(r.penaltyEnd(need.Class)) || (need.Class&Binds != 0 && r.large.doubted) {
		s.Rank = Suspect
	}
	switch {
	case s.Current || own:
		s.Ready = true
	case unable || !need.MayGuess:
	case need.Class&Binds == 0:
		s.Ready = r.near || !r.respondedAt.IsZero()
	case !majority: // a wrong guess leaves the outcome of this write unknown
		overdue := !r.pingBegan.IsZero() && now.Sub(r.pingBegan) > r.roundTrip
		s.Ready = !overdue && within(presumedFor, r.reachedAt, now)
	}
	return s
}

// within reports whether less than d has passed since t, including any time in which the machine was suspended.
func within(d time.Duration, t, now time.Time) bool { return !t.IsZero() && store.Elapsed(t, now) < d }
