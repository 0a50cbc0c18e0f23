// Package glob matches the patterns of Redis: * is any text, ? any byte, and [a-c] or [^a-c] one of some bytes.
//
// Backtracking would take the length of the pattern times that of the text, for each text. This package follows all
// positions in the pattern at once, with one bit for each (Baeza-Yates and Gonnet, "A New Approach to Text Searching",
// CACM 1992). A byte of the text then takes one step for every 64 positions.
package glob

import (
	"math/bits"
	"runtime"
)

// longMatch is the number of steps from which a match first lets other goroutines run. A command matches many keys.
const longMatch = 1 << 14

// Pattern is a compiled pattern. It is not safe for concurrent use.
//
// An element is a part of the pattern that matches one byte. Position i is the place behind the first i elements.
type Pattern struct {
	elements int
	words    int // of a set of positions
	// entered has a set for each byte: the positions behind the elements that match it.
	entered []uint64
	// starred has the positions with a *.
	starred []uint64
	reached []uint64
}

// Compile compiles a pattern for texts of up to maxText bytes.
func Compile(pattern []byte, maxText int) *Pattern {
	most := min(len(pattern), maxText+1) // with more elements it matches nothing either
	p := &Pattern{words: most/64 + 1}
	sets := make([]uint64, (256+2)*p.words)
	p.starred, p.reached, p.entered = sets[:p.words], sets[p.words:2*p.words], sets[2*p.words:]
	for len(pattern) > 0 && p.elements <= maxText {
		if pattern[0] == '*' {
			p.starred[p.elements/64] |= 1 << (p.elements % 64)
			pattern = pattern[1:]
			continue
		}
		var set byteSet
		set, pattern = cutElement(pattern)
		p.add(set)
	}
	return p
}

// add appends an element.
func (p *Pattern) add(set byteSet) {
	p.elements++
	word, bit := p.elements/64, uint64(1)<<(p.elements%64)
	for i, members := range set {
		for ; members != 0; members &= members - 1 {
			b := 64*i + bits.TrailingZeros64(members)
			p.entered[b*p.words+word] |= bit
		}
	}
}

// Match reports whether the whole text matches the pattern.
func (p *Pattern) Match(text string) bool {
	if len(text) < p.elements {
		return false
	}
	if len(text)*p.words > longMatch {
		runtime.Gosched()
	}
	clear(p.reached)
	p.reached[0] = 1
	for i := range len(text) {
		entered := p.entered[int(text[i])*p.words:]
		var carry, alive uint64
		for w, before := range p.reached[:min(p.words, (i+1)/64+1)] {
			after := (before<<1|carry)&entered[w] | before&p.starred[w]
			p.reached[w], carry = after, before>>63
			alive |= after
		}
		if alive == 0 {
			return false
		}
	}
	return p.reached[p.elements/64]>>(p.elements%64)&1 != 0
}

// byteSet has a bit for each byte.
type byteSet [4]uint64

// addRange adds the bytes from low to high.
func (s *byteSet) addRange(low, high byte) {
	for i := int(low / 64); i <= int(high/64); i++ {
		first, last := max(int(low)-64*i, 0), min(int(high)-64*i, 63)
		s[i] |= ^uint64(0) >> (63 - last + first) << first
	}
}

// cutElement returns the bytes that the first element of a pattern matches, and the rest of the pattern.
func cutElement(pattern []byte) (set byteSet, rest []byte) {
	switch {
	case pattern[0] == '?':
		set.addRange(0, 255)
		return set, pattern[1:]
	case pattern[0] == '[':
		return cutClass(pattern)
	case pattern[0] == '\\' && len(pattern) > 1:
		pattern = pattern[1:]
	}
	set.addRange(pattern[0], pattern[0])
	return set, pattern[1:]
}

// cutClass is cutElement for a pattern that begins with [. The end of the pattern also ends the class.
func cutClass(pattern []byte) (set byteSet, rest []byte) {
	i := 1
	negated := len(pattern) > 1 && pattern[1] == '^'
	if negated {
		i++
	}
	for ; i < len(pattern) && pattern[i] != ']'; i++ {
		escaped := pattern[i] == '\\' && i+1 < len(pattern)
		if escaped {
			i++
		}
		low, high := pattern[i], pattern[i]
		if !escaped && i+2 < len(pattern) && pattern[i+1] == '-' {
			high = pattern[i+2]
			i += 2
		}
		set.addRange(min(low, high), max(low, high))
	}
	if negated {
		set = byteSet{^set[0], ^set[1], ^set[2], ^set[3]}
	}
	return set, pattern[min(i+1, len(pattern)):]
}
