package auth

import (
	"slices"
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
