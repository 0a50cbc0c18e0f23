package client

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/dialkv/dialkv/client/internal/call"
)

// Resilience configures how a client handles failures. A zero field has its default.
type Resilience struct {
	Backoff Backoff
	// Budget limits the retries of all calls, as a share of the calls; 0.2 if zero, none if
	// negative. A call without a retry left returns the error that it has. Attempts that no node
	// received, and redirects to the leader, are not counted. Unless Budget is negative, a call whose
	// session is rejected may ask each replica once.
	Budget  float64
	Breaker Breaker // of each node
	// Bulkhead limits the calls in progress for each pair of node and keyspace.
	Bulkhead Bulkhead
	Hedge    Hedge // off by default
	// NoSingleFlight disables the sharing of reads. Otherwise an eventual or bounded read uses the response to an
	// identical read in progress, if its level allows that.
	NoSingleFlight bool
	// StrictOrder makes the calls that name no session as strict as those of a named one: while a write
	// that the client has seen cannot be reached, they fail, whatever their keys. Otherwise only calls on
	// the keys of that write fail, and the others have Proof.Unordered.
	StrictOrder bool
}

// Breaker configures the circuit breakers. Each node has one.
//
// A call counts as failed if the node did not respond. An error counts as a response. While the circuit of a node is
// open, calls go to other nodes. A call that only this node can serve still tries it from time to time. Probes in the
// background find out when a node is back.
type Breaker struct {
	// Rate is the share of failed calls within Window at which the circuit opens; 0.5 if zero. It applies once the
	// window has Calls calls; 10 if zero. Calls that avoid a silent node count as failed if the node is still silent
	// when it is tried again.
	Rate   float64
	Calls  uint
	Window time.Duration // 10 s if zero
	// Open is how long the circuit stays open before the node is probed; 5 s if zero. It varies by
	// up to a tenth, so that clients do not return all at once.
	Open time.Duration
	// Probes is the number of probes whose majority decides whether the circuit closes; 3 if zero.
	Probes uint
	// SlowStart is the time in which a node that is back gets a growing share of its calls; 4 s if
	// zero. Calls that only it can serve are sent at once.
	SlowStart time.Duration
	// Off disables the circuit breakers. A node that did not respond still comes last for 5 s.
	Off bool
}

func (r Resilience) withDefaults() Resilience {
	r.Backoff = r.Backoff.withDefaults()
	r.Budget = cmp.Or(r.Budget, 0.2)
	r.Breaker = r.Breaker.withDefaults()
	r.Bulkhead.Calls = cmp.Or(r.Bulkhead.Calls, 256)
	r.Bulkhead.Wait = cmp.Or(r.Bulkhead.Wait, 100*time.Millisecond)
	r.Hedge.Quantile = cmp.Or(r.Hedge.Quantile, 0.95)
	return r
}

func (r Resilience) validate() error {
	switch {
	case !(r.Budget <= 1):
		return invalid("Resilience.Budget is a share of the calls, 1 at most", "0.2")
	case r.Bulkhead.Calls > 1_000_000:
		return invalid("a bulkhead has 1000000 Calls at most", "256")
	case !(r.Hedge.Quantile > 0 && r.Hedge.Quantile < 1):
		return invalid("Hedge.Quantile lies between 0 and 1", "0.95")
	}
	return cmp.Or(r.Backoff.validate(), r.Breaker.validate())
}

func (b Breaker) withDefaults() Breaker {
	b.Rate = cmp.Or(b.Rate, 0.5)
	b.Calls = cmp.Or(b.Calls, 10)
	b.Window = cmp.Or(b.Window, 10*time.Second)
	b.Open = cmp.Or(b.Open, 5*time.Second)
	b.Probes = cmp.Or(b.Probes, 3)
	b.SlowStart = cmp.Or(b.SlowStart, 4*time.Second)
	return b
}

func (b Breaker) validate() error {
	switch {
	case !(b.Rate > 0 && b.Rate <= 1):
		return invalid("Breaker.Rate must be above 0 and not above 1", "0.5")
	case b.Window < time.Second || b.Open < time.Millisecond || b.SlowStart < 0:
		return invalid("a breaker's Window must be a second or more, Open a millisecond or more, and SlowStart not negative", "")
	case b.Probes > 100 || b.Calls > 1_000_000:
		return invalid("a breaker has 100 Probes and 1000000 Calls at most", "")
	}
	return nil
}

// CircuitState is a state of a node's circuit breaker.
type CircuitState string

// The states of a circuit. It is half-open while probes decide whether it closes.
const (
	CircuitClosed   CircuitState = "closed"
	CircuitOpen     CircuitState = "open"
	CircuitHalfOpen CircuitState = "half-open"
)

// Backoff configures the waits between the attempts of a call.
type Backoff struct {
	Kind  BackoffKind
	Least time.Duration // 10 ms if zero
	Most  time.Duration // no wait is longer; 1 s if zero
}

// BackoffKind is how the waits grow and how they are randomized.
type BackoffKind string

// The kinds of backoff, for the waits n = 0, 1, 2, … of a call. With the first three, calls that
// failed together are repeated together; the others spread them.
const (
	Constant    BackoffKind = "constant"    // Least
	Linear      BackoffKind = "linear"      // Least × (n+1)
	Exponential BackoffKind = "exponential" // Least × 2ⁿ
	FullJitter  BackoffKind = "full-jitter" // drawn between 0 and Least × 2ⁿ
	// Decorrelated draws from Least to Least plus three times the last wait (Brooker, "Exponential
	// Backoff And Jitter", 2015). It is the default.
	Decorrelated BackoffKind = "decorrelated"
	Random       BackoffKind = "random" // drawn between Least and Most
)

const (
	leastBackoff = call.LeastBackoff
	mostBackoff  = time.Second
)

func (b Backoff) withDefaults() Backoff {
	return Backoff{cmp.Or(b.Kind, Decorrelated), cmp.Or(b.Least, leastBackoff), cmp.Or(b.Most, mostBackoff)}
}

func (b Backoff) validate() error {
	switch b.Kind {
	case Constant, Linear, Exponential, FullJitter, Decorrelated, Random:
	default:
		return invalid(fmt.Sprintf("there is no backoff %.30q", string(b.Kind)), "constant, linear, exponential, full-jitter, decorrelated or random")
	}
	if b.Least < time.Millisecond || b.Most < b.Least || b.Most > time.Hour {
		return invalid(fmt.Sprintf("a backoff lies between 1ms and 1h, and Most is not below Least: it has %v and %v", b.Least, b.Most), "")
	}
	return nil
}

// wait returns wait number n. last is the wait before it.
func (b Backoff) wait(n int, last time.Duration) time.Duration {
	switch b.Kind {
	case Constant:
		return b.Least
	case Linear:
		return b.most(time.Duration(n + 1))
	case Exponential:
		return b.most(1 << min(n, 40))
	case FullJitter:
		return rand.N(b.most(1<<min(n, 40)) + 1)
	case Random:
		return b.Least + rand.N(b.Most-b.Least+1)
	}
	return min(b.Most, b.Least+rand.N(max(3*last, 2*b.Least)))
}

// most returns that many times Least, but not more than Most.
func (b Backoff) most(times time.Duration) time.Duration {
	if times > b.Most/b.Least {
		return b.Most
	}
	return b.Least * times
}

// backoff returns the next wait of something that reconnects without a limit. last is the wait
// before it.
func backoff(last time.Duration) time.Duration {
	return Backoff{}.withDefaults().wait(0, last)
}

// Bulkhead limits the calls of one keyspace that are in progress at one node, so that a slow keyspace or a slow node
// does not hold up calls to the others. A call that gets no slot within Wait moves to another node, unless it needs the
// leader.
//
// With the zero value, reads and writes, and small and large calls, have separate slots. A call that finds all nodes
// full waits at the best one, until its deadline or until that node stops responding. While even the fastest calls take
// over 25 ms, the slots grow from 256 to at most 1024, so that distance does not limit the rate of calls.
//
// If Calls or Wait is set, all calls share the slots. A call that finds all nodes full returns Overloaded, and nothing
// was sent. During a migration of the keyspace it waits until its deadline instead, unless Wait is negative.
type Bulkhead struct {
	Calls uint          // at a time; 256 if zero
	Wait  time.Duration // for a slot at each node; 100 ms if zero, none if negative
	Off   bool
}
