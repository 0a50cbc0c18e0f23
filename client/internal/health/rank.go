package health

import (
	"time"

	"github.com/dialkv/dialkv/internal/sys/realtime"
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

// Class is a set of properties of a call.
type Class uint8

const (
	Majority Class = 1 << iota // the node must reach a majority of the group
	Binds                      // the call cannot move to another node once it was sent
	Large                      // the call binds, and its value may need a full packet
)

// Rank says how likely a node is to serve a call. Calls try nodes in this order.
type Rank int

const (
	Good    Rank = iota
	Suspect      // it responds, but its link may drop the large packets of an ap write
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
func rank(r *record, need *Need, now time.Time) Standing {
	leads, own := r.name == need.Leader, r.name == need.Own
	s := Standing{Rank: r.rankFor(need, now)}
	switch {
	case s.Rank == Silent:
		return Standing{Silent, within(evidenceFor, r.pingFailedAt, now), leads || own}
	case leads:
		return Standing{Good, true, true}
	case s.Rank == Unable:
		return Standing{Rank: Unable, Current: true}
	}
	majority, unable := need.Class&Majority != 0, r.reportedUnable(need)
	evidence := r.respondedAt
	if unable || majority || need.Reported {
		evidence = r.reportedAt
	}
	s.Current = isEvidence(evidence, need.Since, now)
	switch {
	case s.Current || own || r.isSafeGuess(need):
		s.Ready = true
	case unable || !need.MayGuess:
	case need.Class&Binds != 0 && !majority: // a wrong guess leaves the outcome of this write unknown
		overdue := !r.pingBegan.IsZero() && now.Sub(r.pingBegan) > r.roundTrip
		s.Ready = !overdue && within(presumedFor, r.reachedAt, now)
	}
	return s
}

// isSafeGuess reports whether the node is ready however old the evidence is, because the call can still move to another.
func (r *record) isSafeGuess(need *Need) bool {
	mayMove := need.MayGuess && need.Class&Binds == 0
	return mayMove && r.silentAt.IsZero() && !r.reportedUnable(need) && (r.near || !r.respondedAt.IsZero())
}

// rankFor returns the rank alone, which is all that the order of a call's nodes needs.
func (r *record) rankFor(need *Need, now time.Time) Rank {
	switch {
	case !r.silentAt.IsZero():
		return Silent
	case r.name == need.Leader: // however busy it is, the other members would only redirect to it
		return Good
	case r.reportedUnable(need) && within(evidenceFor, r.reportedAt, now):
		return Unable
	case need.Class&Binds != 0 && r.large.doubted:
		return Suspect
	}
	return Good
}

// goodForAll reports whether rankFor returns Good for every need, until the record changes.
func (r *record) goodForAll() bool {
	return r.silentAt.IsZero() && !r.large.doubted && len(r.report.NotServing)+len(r.report.NoMajority) == 0
}

// reportedUnable reports whether the node's last report, however old, says that it does not meet the need.
func (r *record) reportedUnable(need *Need) bool {
	if r.name == need.Own {
		return false
	}
	return r.report.NotServing[need.Group] || (need.Class&Majority != 0 && r.report.NoMajority[need.Group])
}

// isEvidence reports whether a response at a time still counts, for a call that needs one from since or later.
func isEvidence(at, since, now time.Time) bool {
	return within(evidenceFor, at, now) && (since.IsZero() || !at.Before(since))
}

// within reports whether less than d has passed since t, including any time in which the machine was suspended.
func within(d time.Duration, t, now time.Time) bool {
	return !t.IsZero() && realtime.Elapsed(t, now) < d
}
