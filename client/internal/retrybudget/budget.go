// Package retrybudget limits the retries of a client, so that an outage does not multiply the load on
// a cluster.
package retrybudget

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/testing/mutant"
)

const (
	// savings is how many retries may be saved, for the moment in which a node fails.
	savings = 100
	// failover is how long all of them may be spent while no call succeeds. After that there is an
	// outage, which retries do not end.
	failover = 2 * time.Second
	// reserve is the part of the savings that may be spent in an outage, and that a new client has.
	reserve = 0.1
	// trickle is the interval at which a client may retry without savings.
	trickle = time.Minute
)

// Budget limits the retries of all calls of a client to a share of the calls. The budget of
// failsafe-go limits how many retries are in progress at a time, which does not limit their number.
//
// At most half of it goes to hedges, to calls that an overloaded node has refused, and to calls
// that a replica could not serve at their level or session. Those may need a retry each for as long
// as an overload or a partition lasts, and must leave something for calls whose node has failed.
type Budget struct {
	calls  atomic.Uint64
	served atomic.Bool // one of them, since the last retry was asked for

	mu    sync.Mutex
	seen  uint64    // calls that were counted in
	since time.Time // when a retry was first asked for after a call was served
	all   allowance
	half  allowance // for hedges, and for calls that a node refused
}

// allowance holds the retries that may be spent. Each call earns a share of a retry: with a share of
// 0.2, five calls earn one.
//
//   - While calls succeed, earned retries are saved, up to most.
//   - While none succeeds, as many may be spent as were saved, or as the calls since then have
//     earned, whichever is more. So an outage causes no more retries than the share of its calls.
type allowance struct {
	share  float64 // of a call
	most   float64
	saved  float64 // when a call was last served
	earned float64 // since then
	spent  float64 // since then
	last   time.Time
}

// New returns a budget in which each call earns that share of a retry. If share is not positive, it
// allows none.
func New(share float64) *Budget {
	if share <= 0 {
		return &Budget{}
	}
	return &Budget{
		all:  allowance{share: share, most: savings, saved: reserve * savings},
		half: allowance{share: share / 2, most: savings / 2, saved: reserve * savings / 2},
	}
}

// RecordCall notes that a call begins.
func (b *Budget) RecordCall() { b.calls.Add(1) }

// RecordSuccess notes that a call has succeeded.
func (b *Budget) RecordSuccess() {
	if !b.served.Load() { // avoids a write by every call to the same cache line
		b.served.Store(true)
	}
}

// TakeRetry takes one retry from the budget, and reports whether there was one. lesser ones get at
// most half.
func (b *Budget) TakeRetry(lesser bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, calls := time.Now(), b.calls.Load()
	b.all.earn(calls - b.seen)
	b.half.earn(calls - b.seen)
	b.seen = calls
	if b.served.Swap(false) {
		b.since = now
		b.all.save()
		b.half.save()
	}
	if mutant.M48 {
		return true
	}
	outage := now.Sub(b.since) > failover
	if lesser && !b.half.has(now, outage) || !b.all.has(now, outage) {
		return false
	}
	if lesser {
		b.half.spend(now)
	}
	b.all.spend(now)
	return true
}

// Overdraw takes a retry that the budget lacks. Later calls repay it, unless one succeeds first.
func (b *Budget) Overdraw() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all.spent++
}

func (p *allowance) earn(calls uint64) {
	p.earned = min(p.earned+float64(calls)*p.share, p.spent+p.most)
}

func (p *allowance) save() {
	p.saved = min(p.most, max(0, p.saved+p.earned-p.spent))
	p.earned, p.spent = 0, 0
}

func (p *allowance) has(now time.Time, outage bool) bool {
	saved := p.saved
	if outage {
		saved = min(saved, reserve*p.most)
	}
	return max(saved, p.earned) >= p.spent+1 || p.share > 0 && now.Sub(p.last) >= trickle
}

func (p *allowance) spend(now time.Time) { p.spent, p.last = p.spent+1, now }
