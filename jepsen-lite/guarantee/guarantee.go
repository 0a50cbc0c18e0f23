// Package guarantee names the consistency guarantees, and says which of them each mode and level gives.
// Package check verifies them. This package has no checkers, so the web UI of a node can use it too.
package guarantee

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Claim is a consistency guarantee that reads can be checked against, whatever their level.
type Claim string

// The claims. Bounded returns further ones.
const (
	Linearizable      Claim = "linearizable"
	Sequential        Claim = "sequential"  // within each keyspace
	FreshReads        Claim = "fresh-reads" // no read misses a write that was acknowledged before it began
	Causal            Claim = "causal"
	ReadYourWrites    Claim = "read-your-writes"
	MonotonicReads    Claim = "monotonic-reads"
	MonotonicWrites   Claim = "monotonic-writes"
	WritesFollowReads Claim = "writes-follow-reads"
)

var claims = []Claim{Linearizable, Sequential, FreshReads, Causal, ReadYourWrites, MonotonicReads, MonotonicWrites, WritesFollowReads}

// Bounded returns the claim that no read misses a write that was acknowledged more than d before it began.
func Bounded(d time.Duration) Claim { return Claim(fmt.Sprint(store.Bounded, ":", d)) }

// Bound returns the staleness that the claim allows. ok is false if the claim is not about staleness.
func (c Claim) Bound() (d time.Duration, ok bool) {
	_, d, _ = store.ParseLevelBound(string(c)) // 0 for all other claims
	return d, d > 0 || c == FreshReads
}

// Names returns the names of the claims, with one example of Bounded.
func Names() (names []string) {
	for _, c := range claims {
		names = append(names, string(c))
	}
	return append(names, string(Bounded(2*time.Second)))
}

// Parse returns the claim with a name, in any case. The levels strong and monotonic stand for their guarantees.
// Any other name is Invalid.
func Parse(name string) (Claim, error) {
	c := Claim(strings.ToLower(strings.TrimSpace(name)))
	switch level, bound, _ := store.ParseLevelBound(string(c)); {
	case slices.Contains(claims, c):
		return c, nil
	case level == store.Strong:
		return Linearizable, nil
	case level == store.Monotonic:
		return MonotonicReads, nil
	case level == store.Bounded:
		return Bounded(bound), nil
	}
	return "", &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("claim %.80q is not known", name), Try: "one of " + strings.Join(Names(), ", ")}
}
