package jepsen

import (
	"errors"
	"math/big"
	"slices"
	"time"
)

const (
	// maxTableBits is the largest range of sums that is tabulated, with one bit for each sum.
	maxTableBits = 1 << 26
	// maxDeadEnds limits the memory of the search. The search forgets its dead ends when it has more.
	maxDeadEnds = 1 << 20
)

var errTimeout = errors.New("the timeout was reached")

// subsetSums is the set of all sums of a base and a subset of some integers. Membership is NP-complete,
// but easy if the integers are small: then a table has all sums. Otherwise a search decides.
type subsetSums struct {
	least, most *big.Int

	// Each sum is least plus unit times the sum of a subset of terms.
	unit  *big.Int
	terms []*big.Int // positive, the largest first
	rest  []*big.Int // rest[i] is the sum of terms[i:]

	table *big.Int // bit n is set if a subset of terms has the sum n; nil until it is needed
}

func newSubsetSums(base *big.Int, integers []*big.Int) *subsetSums {
	s := &subsetSums{least: new(big.Int).Set(base), most: new(big.Int).Set(base), unit: new(big.Int)}
	var terms []*big.Int
	for _, n := range integers {
		switch n.Sign() {
		case 0:
			continue
		case 1:
			s.most.Add(s.most, n)
		default: // leaving n out is the same as adding its absolute value to a sum that includes it
			s.least.Add(s.least, n)
		}
		s.unit.GCD(nil, nil, s.unit, n)
		terms = append(terms, new(big.Int).Abs(n))
	}
	for _, n := range terms {
		n.Quo(n, s.unit)
	}
	s.terms = bundle(terms)
	s.rest = make([]*big.Int, len(s.terms)+1)
	s.rest[len(s.terms)] = new(big.Int)
	for i, n := range slices.Backward(s.terms) {
		s.rest[i] = new(big.Int).Add(s.rest[i+1], n)
	}
	return s
}

// bundle replaces k equal terms by about log k multiples (1, 2, 4, ... and the remainder), which have
// the same subset sums. It returns the largest term first.
func bundle(terms []*big.Int) (bundles []*big.Int) {
	slices.SortFunc(terms, (*big.Int).Cmp)
	for size := 1; len(terms) > 0; {
		n := 1
		for n < size && n < len(terms) && terms[n].Cmp(terms[0]) == 0 {
			n++
		}
		bundles = append(bundles, new(big.Int).Mul(terms[0], big.NewInt(int64(n))))
		if size *= 2; n < len(terms) && terms[n].Cmp(terms[0]) != 0 {
			size = 1
		}
		terms = terms[n:]
	}
	slices.SortFunc(bundles, func(a, b *big.Int) int { return b.Cmp(a) })
	return bundles
}

// contains reports whether value is one of the sums. It returns errTimeout if it cannot tell before the
// deadline.
func (s *subsetSums) contains(value *big.Int, deadline time.Time) (bool, error) {
	switch {
	case value.Cmp(s.least) < 0 || value.Cmp(s.most) > 0:
		return false, nil
	case value.Cmp(s.least) == 0 || value.Cmp(s.most) == 0:
		return true, nil
	}
	target, remainder := new(big.Int).QuoRem(new(big.Int).Sub(value, s.least), s.unit, new(big.Int))
	if remainder.Sign() != 0 {
		return false, nil
	}
	if s.rest[0].Cmp(big.NewInt(maxTableBits)) > 0 {
		search := subsetSearch{subsetSums: s, deadline: deadline, deadEnds: map[deadEnd]bool{}}
		return search.find(0, target)
	}
	if s.table == nil {
		table, shifted := big.NewInt(1), new(big.Int)
		for _, n := range slices.Backward(s.terms) {
			if time.Now().After(deadline) {
				return false, errTimeout
			}
			table.Or(table, shifted.Lsh(table, uint(n.Uint64())))
		}
		s.table = table
	}
	return s.table.Bit(int(target.Int64())) == 1, nil
}

// subsetSearch is a depth-first search for a subset with a given sum.
type subsetSearch struct {
	*subsetSums
	deadline time.Time
	deadEnds map[deadEnd]bool
}

// deadEnd says that no subset of terms[from:] has the sum target.
type deadEnd struct {
	from   int
	target string
}

// find reports whether a subset of terms[from:] has the sum target.
func (s *subsetSearch) find(from int, target *big.Int) (bool, error) {
	if target.Sign() <= 0 || target.Cmp(s.rest[from]) >= 0 {
		return target.Sign() == 0 || target.Cmp(s.rest[from]) == 0, nil
	}
	here := deadEnd{from, string(target.Bytes())}
	if s.deadEnds[here] {
		return false, nil
	}
	if time.Now().After(s.deadline) {
		return false, errTimeout
	}
	for _, left := range []*big.Int{new(big.Int).Sub(target, s.terms[from]), target} {
		if found, err := s.find(from+1, left); found || err != nil {
			return found, err
		}
	}
	if len(s.deadEnds) >= maxDeadEnds {
		clear(s.deadEnds)
	}
	s.deadEnds[here] = true
	return false, nil
}
