package auth

import (
	"slices"
	"sort"
	"strings"
)

// grantIndex has the grants of one role by the ID of their keyspace. The users of the role share it.
type grantIndex map[uint64]*prefixesByRight

// prefixesByRight has the prefixes for each bit of Rights, as outermost returns them.
type prefixesByRight [len(names)][]string

func newGrantIndex(grants []Grant) grantIndex {
	index := make(grantIndex)
	for _, g := range grants {
		if index[g.Keyspace] == nil {
			index[g.Keyspace] = new(prefixesByRight)
		}
		for bit, prefixes := range index[g.Keyspace] {
			if g.Rights&(1<<bit) != 0 {
				index[g.Keyspace][bit] = append(prefixes, g.Prefix)
			}
		}
	}
	for _, byRight := range index {
		for bit, prefixes := range byRight {
			byRight[bit] = outermost(prefixes)
		}
	}
	return index
}

// outermost sorts prefixes in place, and removes those that begin with another one.
func outermost(prefixes []string) []string {
	slices.Sort(prefixes)
	kept := prefixes[:0]
	for _, p := range prefixes {
		if len(kept) == 0 || !strings.HasPrefix(p, kept[len(kept)-1]) {
			kept = append(kept, p)
		}
	}
	return kept
}

// missing returns which of the needed rights to the target no prefix gives. p may be nil.
func (p *prefixesByRight) missing(need Rights, of *Target) Rights {
	if p == nil {
		return need
	}
	for bit, prefixes := range p {
		if need&(1<<bit) == 0 || len(prefixes) == 0 {
			continue
		}
		// The prefixes do not overlap, so only the last one up to the target's first key can cover it.
		i, found := slices.BinarySearch(prefixes, of.first())
		if !found {
			i = max(i-1, 0)
		}
		if of.within(prefixes[i]) {
			need &^= 1 << bit
		}
	}
	return need
}

// allow removes the rights that the prefixes give from the needs of the uses, which are sorted by key. It returns
// the uses that still need a right, in the same memory. p may be nil.
func (p *prefixesByRight) allow(uses []*KeyUse) []*KeyUse {
	if p == nil {
		return uses
	}
	var needed Rights
	for _, use := range uses {
		needed |= use.Need
	}
	for bit, prefixes := range p {
		if needed&(1<<bit) != 0 {
			allowRight(1<<bit, prefixes, uses)
		}
	}
	return slices.DeleteFunc(uses, func(use *KeyUse) bool { return use.Need == 0 })
}

// allowRight removes a right from the needs of the uses whose key has one of the prefixes. Both lists are sorted.
func allowRight(right Rights, prefixes []string, uses []*KeyUse) {
	for len(uses) > 0 {
		key := uses[0].Key
		prefixes = skipWhile(prefixes, func(p string) bool { return p < key[:min(len(p), len(key))] })
		if len(prefixes) == 0 {
			return
		}
		prefix := prefixes[0]
		uses = skipWhile(uses, func(use *KeyUse) bool { return use.Key < prefix })
		rest := skipWhile(uses, func(use *KeyUse) bool { return strings.HasPrefix(use.Key, prefix) })
		for _, use := range uses[:len(uses)-len(rest)] {
			use.Need &^= right
		}
		prefixes, uses = prefixes[1:], rest
	}
}

// skipWhile returns the list without the elements that match, which must all be at its beginning. It is an
// exponential search: skipping n elements takes O(log n) steps, however long the list is.
func skipWhile[E any](list []E, match func(E) bool) []E {
	step := 1
	for step <= len(list) && match(list[step-1]) {
		list = list[step:]
		step *= 2
	}
	return list[sort.Search(min(step-1, len(list)), func(i int) bool { return !match(list[i]) }):]
}
