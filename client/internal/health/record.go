package health

import (
	"time"

	"github.com/dialkv/dialkv/store"
)

// A node is suspect for SuspectFor after a failure, and for up to longestPenalty if it fails whenever calls return to it.
const (
	SuspectFor     = 5 * time.Second
	longestPenalty = time.Minute
)

// Report has the groups that a node cannot fully serve, as its topology response lists them.
type Report struct {
	NotServing, NoMajority map[store.GroupID]bool
}

// record is all that the client has observed of a node.
type record struct {
	name      string
	near      bool // it is Config.Near, so the first read goes there without a ping
	roundTrip time.Duration
	readTimes readTimes
	report    Report

	// These are the times of the last response of any kind, the last one to a call, and the last report.
	respondedAt, answeredAt, reportedAt time.Time
	// reachedAt is the latest start of a request that got a response.
	reachedAt time.Time
	// silentAt and pingFailedAt are when the node last missed any request, and a ping. A response clears them.
	silentAt, pingFailedAt time.Time
	// abandonedAt is when a caller first left without a response. A response to a call clears it.
	abandonedAt time.Time
	// pingBegan is zero unless a ping is in progress. pingMet is set by any response since then.
	pingBegan time.Time
	pingMet   bool

	// A missed request counts against all calls, and a failed call only against those of its class.
	missed penalty
	failed [classes]penalty

	large largePackets
}

// penalty is the time for which a node is suspect. A call that it serves ends the penalty, but a ping does not.
type penalty struct {
	until, servedAt time.Time
	// length is that of the last full penalty, which lasted until lapsedAt.
	length   time.Duration
	lapsedAt time.Time
}

// impose starts or prolongs the penalty. If grows is set, a failure soon after the last penalty doubles its length.
func (p *penalty) impose(now time.Time, grows bool) {
	if grows && !now.Before(p.lapsedAt) {
		p.length = min(2*p.length, longestPenalty)
		if !within(longestPenalty, p.lapsedAt, now) {
			p.length = SuspectFor
		}
		p.lapsedAt = now.Add(p.length)
	}
	p.until = later(p.lapsedAt, now.Add(SuspectFor))
}

// penaltyEnd returns the time from which any response shows that the node is no longer suspect for the class.
func (r *record) penaltyEnd(class Class) time.Time {
	return later(r.missed.until, r.failed[class].until)
}

// penalized reports whether the node has not responded since the end of its penalties for the class.
func (r *record) penalized(class Class) bool {
	if r.missed.until.IsZero() && r.failed[class].until.IsZero() {
		return false
	}
	return r.respondedAt.Before(r.penaltyEnd(class))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Verdict is what an attempt says about its node.
type Verdict int

const (
	None          Verdict = iota
	CallerLeft            // its caller did not wait for the response
	TimedOutEarly         // it did not respond in a time in which it need not have
	TimedOut              // it did not respond
	Answered              // it served the call, or rejected it for a reason that is no fault of the node, such as overload
	Failed                // it responded that it could not serve the call
	Excused               // the circuit counts a success, and the record stays as it is
)

// note records the result of an attempt, and returns the verdict for the circuit.
func (r *record) note(v Verdict, class Class, began, now time.Time) Verdict {
	failed := &r.failed[class]
	busy := (v == TimedOut || v == TimedOutEarly) && r.answeredAt.After(began) && within(MaxWait, r.answeredAt, now)
	if (busy || v == Failed) && !failed.servedAt.After(began) {
		failed.impose(now, class&Binds != 0)
	}
	if class&Large != 0 && (v == TimedOut || v == TimedOutEarly) {
		r.large.doubt(now)
	}
	switch {
	case busy:
		return Excused
	case v == Answered:
		failed.until, failed.servedAt = time.Time{}, now
		fallthrough
	case v == Failed:
		r.noteResponse(began, now)
		r.answeredAt = now
		r.abandonedAt, r.missed.until = time.Time{}, time.Time{}
	case v == CallerLeft && r.abandonedAt.IsZero():
		r.abandonedAt = now
	case v == TimedOut, v == TimedOutEarly, v == CallerLeft && now.Sub(r.abandonedAt) >= MinWait:
		// The penalty grows only if the node was back since the last one began.
		r.missed.impose(now, v == TimedOut && r.respondedAt.After(r.missed.lapsedAt.Add(-r.missed.length)))
		r.silentAt, r.abandonedAt = now, time.Time{}
		r.readTimes = readTimes{} // it may be slow from now on
	}
	return v
}

// noteLostPing makes the node silent. Further pings during its penalty do not prolong that.
func (r *record) noteLostPing(now time.Time) {
	r.pingFailedAt = now
	if r.silentAt.IsZero() || !now.Before(r.missed.until) {
		r.silentAt = now
		r.missed.impose(now, false)
	}
}

func (r *record) noteResponse(began, now time.Time) {
	r.respondedAt = later(r.respondedAt, now) // callers read the clock before they get the lock
	r.reachedAt = later(r.reachedAt, began)
	r.pingMet = true
	r.silentAt, r.pingFailedAt = time.Time{}, time.Time{}
}
