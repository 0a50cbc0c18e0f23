package causal

import (
	"math/big"
	"slices"
)

// Fold merges the sums of closed actors into one sibling, so that a counter does not grow with each start of a node.
// It is a part of an increment, and leaves the value of the counter as it is. That takes two conditions, which a
// [Stable] state provides:
//
//   - Each delete that the coordinator has not applied has seen all these sums in full. So it removes the merged
//     sibling where it would have removed all of its parts.
//   - Concurrent folds use the same closures, and so are equal.
type Fold struct {
	Dots   []Dot // of the siblings, in order; the first one stays
	Merged Merged
}

// Merged is what a sum has taken over from other actors.
type Merged struct {
	Value int64
	Folds uint64 // how often Value was set
}

// later returns the result of the later fold.
func (m Merged) later(other Merged) Merged {
	if other.Folds > m.Folds || other.Folds == m.Folds && other.Value > m.Value {
		return other
	}
	return m
}

// NewFold returns the fold of the siblings whose actors are closed. It returns nil if there are fewer than two, or if
// their value exceeds 64 bits.
func NewFold(siblings []Sibling, closed *Closures) *Fold {
	var ended []Sibling
	for _, s := range siblings {
		if !s.Gone() && closed.IsClosed(s.Dot.Actor) {
			ended = append(ended, s)
		}
	}
	if len(ended) < 2 {
		return nil
	}
	had := ended[0].Sum.Merged
	value := Total(ended[1:])
	if !value.Add(value, big.NewInt(had.Value)).IsInt64() {
		return nil
	}
	f := &Fold{Merged: Merged{value.Int64(), had.Folds + 1}}
	for _, s := range ended {
		f.Dots = append(f.Dots, s.Dot)
	}
	return f
}

// apply returns the siblings after the fold, which may be nil. It changes the slice.
func (f *Fold) apply(siblings []Sibling) []Sibling {
	if f == nil {
		return siblings
	}
	if i := slices.IndexFunc(siblings, func(s Sibling) bool { return s.Dot == f.Dots[0] }); i >= 0 {
		sum := *siblings[i].Sum
		sum.Merged = sum.Merged.later(f.Merged)
		siblings[i].Sum = &sum
	}
	return slices.DeleteFunc(siblings, func(s Sibling) bool {
		_, merged := slices.BinarySearchFunc(f.Dots[1:], s.Dot, Dot.Compare)
		return merged
	})
}
