package causal

import (
	"cmp"
	"math/big"
	"slices"
)

// Sum is the content of a counter's sibling: the increments of one actor. Each actor has one
// sibling per counter, and its next increment replaces it. So the size of a counter depends on the
// number of actors that increment it, and not on the number of increments.
//
// A delete removes the increments that its coordinator had applied. For each actor, these are all
// increments up to some number. The delete names the sibling that it saw of each actor, with its
// total. A replica that holds a later sibling of the actor keeps it. It records the number up to
// which the increments are deleted, and their part of the total. So at every replica, the value of
// a counter is the sum of the applied increments without those that an applied delete had seen. It
// is a function of the set of writes, whatever their order.
//
// This is a PN-counter (Shapiro et al., 2011) with a reset. If a delete did not carry the totals, a
// delete that is concurrent with an increment would remove nothing, or everything. These are the
// anomalies of Baquero, Almeida and Lerche, "The Problem with Embedded CRDT Counters and a
// Solution", PaPoC 2016.
type Sum struct {
	Total  int64  // of all increments from the start of this sum up to the sibling's dot
	Base   uint64 // increments up to this number are deleted
	Off    int64  // the deleted part of Total
	By     Dot    // the delete that set Base; zero in a new sum
	Merged Merged // counts until the sibling is gone
}

// Value returns the sum of the increments that are not deleted. After several concurrent deletes it
// may exceed 64 bits, although no total does.
func (s Sum) Value() *big.Int {
	value := new(big.Int).Sub(big.NewInt(s.Total), big.NewInt(s.Off))
	return value.Add(value, big.NewInt(s.Merged.Value))
}

// Count is the effect of a write on a counter: it adds Delta or, with Write.Delete, removes what it
// supersedes.
type Count struct {
	Delta  int64
	Totals []int64 // of the siblings in Write.Supersedes, as the coordinator had them
	Fold   *Fold   // optional part of an increment
}

// Gone reports whether all increments of the sibling are deleted. Such a sibling is kept until no
// replica can have a later one of the same actor without knowing of the delete. A replica with a
// later sibling knows the total at that later increment, but not the total at the deleted one.
func (s Sibling) Gone() bool { return s.Sum != nil && s.Sum.Base == s.Dot.N }

// Alive returns the siblings that are not gone. The result may share the argument.
func Alive(siblings []Sibling) []Sibling {
	if !slices.ContainsFunc(siblings, Sibling.Gone) {
		return siblings
	}
	return slices.DeleteFunc(slices.Clone(siblings), Sibling.Gone)
}

// Total returns the value of a counter.
func Total(siblings []Sibling) *big.Int {
	sum := new(big.Int)
	for _, s := range siblings {
		if s.Sum != nil && !s.Gone() {
			sum.Add(sum, s.Sum.Value())
		}
	}
	return sum
}

// Counted returns the sibling that an increment by an actor supersedes, and the total to which it
// adds. Both are nil if the actor has no sibling or if it is gone. Then the actor starts a new sum.
func Counted(siblings []Sibling, actor Actor) (supersedes []Dot, totals []int64) {
	i := slices.IndexFunc(siblings, func(s Sibling) bool { return s.Dot.Actor == actor && !s.Gone() })
	if i < 0 {
		return nil, nil
	}
	return []Dot{siblings[i].Dot}, []int64{siblings[i].Sum.Total}
}

// count is Apply for a write to a counter.
func count(siblings []Sibling, w Write) []Sibling {
	next := slices.Clone(siblings)
	if !w.Delete {
		return w.Count.Fold.apply(put(next, increment(next, w)))
	}
	for i, d := range w.Supersedes {
		at := ofActor(next, d.Actor)
		if at < 0 || next[at].Sum.Base >= d.N {
			continue // another delete has removed at least as much
		}
		sum := *next[at].Sum
		sum.Base, sum.Off, sum.By = d.N, w.Count.Totals[i], w.Dot
		next[at].Sum = &sum
	}
	return next
}

// increment returns the new sibling of the actor after w. If the sibling to which w adds is no
// longer there, all increments up to it are deleted.
func increment(siblings []Sibling, w Write) Sibling {
	sum := Sum{Total: w.Count.Delta, Base: w.Dot.N - 1}
	if len(w.Supersedes) > 0 {
		before := w.Count.Totals[0]
		sum = Sum{Total: before + w.Count.Delta, Base: w.Supersedes[0].N, Off: before}
		if i := ofActor(siblings, w.Dot.Actor); i >= 0 {
			had := siblings[i].Sum
			sum.Base, sum.Off, sum.By = had.Base, had.Off, had.By
		}
	}
	return Sibling{Dot: w.Dot, Stamp: w.Stamp, Sum: &sum}
}

// put replaces the sibling of an actor, or inserts it in actor order.
func put(siblings []Sibling, s Sibling) []Sibling {
	at, found := slices.BinarySearchFunc(siblings, s.Dot.Actor, func(s Sibling, a Actor) int { return cmp.Compare(s.Dot.Actor, a) })
	if found {
		siblings[at] = s
		return siblings
	}
	return slices.Insert(siblings, at, s)
}

// counter reports whether the siblings belong to a counter.
func counter(siblings []Sibling) bool { return len(siblings) > 0 && siblings[0].Sum != nil }

// mergeCounter is Merge for a counter. Of two siblings of one actor, it keeps the later one, with
// the larger deleted part.
func mergeCounter(local []Sibling, have Writes, remote []Sibling, theirs Writes) []Sibling {
	var merged []Sibling
	for _, s := range local {
		i := ofActor(remote, s.Dot.Actor)
		switch {
		case i >= 0:
			merged = append(merged, s.join(remote[i]))
		case !theirs.Has(s.Dot):
			merged = append(merged, s)
		}
	}
	for _, s := range remote {
		if ofActor(local, s.Dot.Actor) < 0 && !have.Has(s.Dot) {
			merged = append(merged, s)
		}
	}
	slices.SortFunc(merged, func(a, b Sibling) int { return a.Dot.Compare(b.Dot) })
	return merged
}

// join merges two replicas' siblings of one actor. It returns the later sibling with the larger
// base. If both have the same base, the deleted part of the later one counts, because its actor may
// have started a new sum since.
func (s Sibling) join(other Sibling) Sibling {
	if other.Dot.N > s.Dot.N {
		s, other = other, s
	}
	sum := *s.Sum
	if other.Sum.Base > sum.Base {
		sum.Base, sum.Off, sum.By = other.Sum.Base, other.Sum.Off, other.Sum.By
	}
	sum.Merged = sum.Merged.later(other.Sum.Merged)
	s.Sum = &sum
	return s
}

// Settled returns the siblings without those that are gone and whose delete is settled. applied
// reports whether a delete is settled: all replicas have applied it, and this one has applied
// everything that they had by then.
func Settled(siblings []Sibling, applied func(Dot) bool) []Sibling {
	return slices.DeleteFunc(slices.Clone(siblings), func(s Sibling) bool { return s.Gone() && applied(s.Sum.By) })
}

// Same reports whether two replicas hold the same siblings of a key.
func Same(a, b []Sibling) bool {
	return slices.EqualFunc(a, b, func(a, b Sibling) bool {
		return a.Dot == b.Dot && (a.Sum == nil || b.Sum == nil || a.Sum.Base == b.Sum.Base && a.Sum.Merged == b.Sum.Merged)
	})
}
