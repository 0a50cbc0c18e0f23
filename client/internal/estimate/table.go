package estimate

import "time"

const (
	// lifetime is the age at which an estimate expires.
	lifetime = time.Minute
	// weight is the number of calls over which an estimate averages, as in RFC 6298.
	weight = 8

	// A node earns creditPerCall with each call that it serves, up to mostCredit, and loses one with each that it does not.
	creditPerCall = 4
	mostCredit    = 16
)

// Table has the estimates for one kind of call. It is not safe for concurrent use.
type Table struct {
	records []record
	calls   uint64
	usedAt  time.Time
}

// NewTable returns a table without estimates.
func NewTable(now time.Time) *Table { return &Table{usedAt: now} }

// record is what a Table knows about one node.
type record struct {
	node       string
	took       time.Duration
	measuredAt time.Time
	slowSince  time.Time // since when took exceeds Slack, if it does

	// servedIn is the time of the last call that the node has served, at servedAt. Unlike took, it includes no failures.
	servedIn time.Duration
	servedAt time.Time

	credit   int
	failedAt time.Time // when it last did not serve a call
	failing  bool      // the last measurement is that of a failure

	tests, losses int
	improved      bool // see Candidate
	testedAt      time.Time
	// triedAt and triedCall are the time and the value of Table.calls at the last test or measurement.
	triedAt   time.Time
	triedCall uint64
}

func (t *Table) of(node string) *record {
	for i := range t.records {
		if t.records[i].node == node {
			return &t.records[i]
		}
	}
	t.records = append(t.records, record{node: node})
	return &t.records[len(t.records)-1]
}

// Last returns the estimate of a node even if it has expired, or zero.
func (t *Table) Last(node string) time.Duration { return t.of(node).took }

// ServedIn returns the time of the last call that a node has served, or zero if that has expired.
func (t *Table) ServedIn(node string, now time.Time) time.Duration {
	r := t.of(node)
	if now.Sub(r.servedAt) >= lifetime {
		return 0
	}
	return r.servedIn
}

// SlowestServed returns the longest ServedIn of all nodes.
func (t *Table) SlowestServed(now time.Time) (slowest time.Duration) {
	for _, r := range t.records {
		slowest = max(slowest, t.ServedIn(r.node, now))
	}
	return slowest
}

// SlowSince returns since when the estimate of a node has exceeded Slack. It must do so now.
func (t *Table) SlowSince(node string) time.Time { return t.of(node).slowSince }

// Candidate describes a node for Choose. The caller adds RoundTrip and NodeIdle, which all tables share.
func (t *Table) Candidate(node string, now time.Time) Candidate {
	r := t.of(node)
	if r.took > 0 && now.Sub(r.measuredAt) >= lifetime {
		r.took, r.failing, r.improved = 0, false, false
		r.tests, r.losses = 0, 0
	}
	return Candidate{
		Took: r.took, Failing: r.failing, Improved: r.improved,
		Tests: r.tests, Losses: r.losses, Idle: now.Sub(r.triedAt), Passed: t.calls - r.triedCall,
	}
}

// Promising reports whether a node is worth asking for a call that another one has rejected. It is not if it has
// recently served less than a fifth of such calls. So calls stop moving when that rarely helps.
func (t *Table) Promising(node string, now time.Time) bool {
	r := t.of(node)
	return r.credit > 0 || now.Sub(r.failedAt) >= lifetime
}

// Expired reports whether no call has used the table for the lifetime of its estimates.
func (t *Table) Expired(now time.Time) bool { return now.Sub(t.usedAt) >= lifetime }

// NoteChosen counts a call for which the node is the best. The pause between its tests starts anew only if it stays the
// best for a while, because a node that serves some calls well may pass a test by chance.
func (t *Table) NoteChosen(node string, now time.Time) {
	t.calls++
	t.usedAt = now
	if r := t.of(node); r.tests > 0 && now.Sub(r.testedAt) >= longestPause {
		r.tests = 0
	}
}

// NoteTest records that a call begins to test the node.
func (t *Table) NoteTest(node string, now time.Time) {
	r := t.of(node)
	r.tests++
	r.testedAt = now
	r.triedAt, r.triedCall = now, t.calls
}

// Outcome is the result of an attempt.
type Outcome struct {
	Served bool
	Failed bool // the node is at fault; an attempt that was neither served nor failed was rejected
	Lost   bool // a write is unfinished, and cannot be repeated elsewhere
	// Took counts for the estimate, unless it is zero.
	Took time.Duration
}

// Note records the outcome of an attempt.
func (t *Table) Note(node string, o Outcome, now time.Time) {
	r := t.of(node)
	t.usedAt = now
	if o.Lost && (r.losses == 0 || now.Sub(r.failedAt) >= longestPause) { // concurrent writes count once
		r.losses++
	}
	if o.Served {
		r.credit = min(r.credit+creditPerCall, mostCredit)
		r.losses = 0
		r.servedIn, r.servedAt = o.Took, now
	} else {
		r.credit = max(r.credit-1, 0)
		r.failedAt = now
	}
	if o.Took > 0 {
		r.measure(o.Took, now)
		r.failing = o.Failed
		r.triedAt, r.triedCall = now, t.calls
	}
}

// NoteStillSlow records that a node has declined a test, because it would need at least the given time. That renews its
// estimate, and never improves it.
func (t *Table) NoteStillSlow(node string, least time.Duration, now time.Time) {
	r := t.of(node)
	if r.took <= Slack {
		r.slowSince = now
	}
	r.took, r.improved = max(r.took, least), false
	r.measuredAt = now
}

// measure adds a time to the estimate. After a pause it replaces the estimate, so that tests decide quickly.
func (r *record) measure(took time.Duration, now time.Time) {
	if r.took <= Slack {
		r.slowSince = now
	}
	switch {
	case now.Sub(r.measuredAt) < firstPause:
		r.took += (took - r.took) / weight
	case r.tests > 1 && took < r.took/2 && !r.improved:
		r.improved = true
	default:
		r.took, r.improved = took, false
	}
	r.measuredAt = now
}
