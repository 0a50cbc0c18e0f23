package lua

import "strings"

// Limits of a pattern.
const (
	maxCaptures   = 32
	maxBacktracks = 200 // captures and repetitions in progress
)

// noMatch stands in place of the offset at which a match ends.
const noMatch = -1

// matcher matches a pattern (Lua 5.1 Reference Manual, 5.4.1) by backtracking. That can take exponential
// time, so it counts its steps.
type matcher struct {
	l                *State
	subject, pattern string
	anchored         bool // the pattern begins with ^

	start, end int // of the last match
	captures   []capture
	depth      int
}

type capture struct {
	start, end int  // end is noMatch while the capture is open
	position   bool // () captures its position
}

// newMatcher returns a matcher for the first two arguments of a function.
func newMatcher(l *State) *matcher {
	p := &matcher{l: l, subject: l.StringArg(1), pattern: CString(l.StringArg(2))}
	p.anchored = strings.HasPrefix(p.pattern, "^")
	return p
}

// search finds the first match that begins at the offset or later.
func (p *matcher) search(from int) bool {
	pattern := p.pattern
	if p.anchored {
		pattern = pattern[1:]
	}
	for p.start = from; p.start <= len(p.subject); p.start++ {
		p.captures = p.captures[:0]
		if p.end = p.match(p.start, pattern); p.end != noMatch || p.anchored {
			return p.end != noMatch
		}
	}
	return false
}

// match returns where the match of the pattern ends that begins at the offset.
func (p *matcher) match(at int, pattern string) int {
	p.depth++
	defer func() { p.depth-- }()
	if p.depth > maxBacktracks {
		p.l.overflowed = true // Redis has no such limit
		p.l.RaiseError("pattern too complex")
	}
	for p.l.Step(); at != noMatch && pattern != ""; p.l.Step() {
		switch {
		case pattern[0] == '(':
			return p.openCapture(at, pattern[1:])
		case pattern[0] == ')':
			return p.closeCapture(at, pattern[1:])
		case pattern == "$":
			return endIf(at == len(p.subject), at)
		case len(pattern) > 1 && pattern[0] == '%' && (pattern[1] == 'b' || pattern[1] == 'f' || isDigit(pattern[1])):
			at, pattern = p.matchEscape(at, pattern[1], pattern[2:])
		default:
			class, rest := p.cutClass(pattern)
			if rest != "" && strings.IndexByte("*+-?", rest[0]) >= 0 {
				return p.matchRepeated(at, class, rest[0], rest[1:])
			}
			at, pattern = endIf(p.hasAt(at, class), at+1), rest
		}
	}
	return at
}

func endIf(matched bool, end int) int {
	if matched {
		return end
	}
	return noMatch
}

// matchRepeated matches a class with a quantifier, and then the rest of the pattern.
func (p *matcher) matchRepeated(at int, class string, quantifier byte, rest string) int {
	if quantifier == '-' {
		for ; ; at++ {
			if end := p.match(at, rest); end != noMatch || !p.hasAt(at, class) {
				return end
			}
		}
	}
	least, n := 0, 0
	if quantifier == '+' {
		least = 1
	}
	for ; (n == 0 || quantifier != '?') && p.hasAt(at+n, class); n++ {
		p.l.Step()
	}
	for ; n >= least; n-- {
		if end := p.match(at+n, rest); end != noMatch {
			return end
		}
	}
	return noMatch
}

// matchEscape matches %b, %f or the reference to a capture, and returns the rest of the pattern.
func (p *matcher) matchEscape(at int, kind byte, pattern string) (end int, rest string) {
	switch kind {
	case 'b':
		if len(pattern) < 2 {
			p.l.RaiseError("unbalanced pattern")
		}
		return p.matchBalanced(at, pattern[0], pattern[1]), pattern[2:]
	case 'f':
		if !strings.HasPrefix(pattern, "[") {
			p.l.RaiseError("missing '[' after '%%f' in pattern")
		}
		set, rest := p.cutClass(pattern)
		return endIf(!inClass(p.byteAt(at-1), set) && inClass(p.byteAt(at), set), at), rest
	}
	i := int(kind) - '1'
	if i < 0 || i >= len(p.captures) || p.captures[i].end == noMatch {
		p.l.RaiseError("invalid capture index")
	}
	text := p.subject[p.captures[i].start:p.captures[i].end]
	return endIf(!p.captures[i].position && strings.HasPrefix(p.subject[at:], text), at+len(text)), pattern
}

func (p *matcher) matchBalanced(at int, opening, closing byte) int {
	if at == len(p.subject) || p.subject[at] != opening {
		return noMatch
	}
	for open := 1; at+1 < len(p.subject); {
		at++
		switch p.subject[at] {
		case closing:
			if open--; open == 0 {
				return at + 1
			}
		case opening:
			open++
		}
	}
	return noMatch
}

func (p *matcher) openCapture(at int, rest string) int {
	if len(p.captures) == maxCaptures {
		p.l.RaiseError("too many captures")
	}
	c := capture{start: at, end: noMatch}
	if rest, c.position = strings.CutPrefix(rest, ")"); c.position {
		c.end = at
	}
	p.captures = append(p.captures, c)
	end := p.match(at, rest)
	if end == noMatch {
		p.captures = p.captures[:len(p.captures)-1]
	}
	return end
}

func (p *matcher) closeCapture(at int, rest string) int {
	i := len(p.captures) - 1
	for i >= 0 && p.captures[i].end != noMatch {
		i--
	}
	if i < 0 {
		p.l.RaiseError("invalid pattern capture")
	}
	p.captures[i].end = at
	end := p.match(at, rest)
	if end == noMatch {
		p.captures[i].end = noMatch
	}
	return end
}

// capture returns a capture of the last match. Without captures, the first one is the whole match.
func (p *matcher) capture(i int) Value {
	switch {
	case i == 0 && len(p.captures) == 0:
		return p.l.copyPart(p.subject[p.start:p.end])
	case i >= len(p.captures):
		p.l.RaiseError("invalid capture index")
	case p.captures[i].end == noMatch:
		p.l.RaiseError("unfinished capture")
	case p.captures[i].position:
		return float64(p.captures[i].start + 1)
	}
	return p.l.copyPart(p.subject[p.captures[i].start:p.captures[i].end])
}

func (p *matcher) pushCaptures() int {
	n := max(1, len(p.captures))
	for i := range n {
		p.l.Push(p.capture(i))
	}
	return n
}

// cutClass splits a pattern after its first character class.
func (p *matcher) cutClass(pattern string) (class, rest string) {
	n := 1
	switch pattern[0] {
	case '%':
		if n++; len(pattern) < n {
			p.l.RaiseError("malformed pattern (ends with '%%')")
		}
	case '[':
		if strings.HasPrefix(pattern, "[^") {
			n++
		}
		for first := n; n < len(pattern) && (n == first || pattern[n] != ']'); n++ {
			if pattern[n] == '%' {
				n++
			}
		}
		if n++; len(pattern) < n {
			p.l.RaiseError("malformed pattern (missing ']')")
		}
	}
	return pattern[:n], pattern[n:]
}

// byteAt returns a byte of the subject, or 0 outside of it.
func (p *matcher) byteAt(at int) byte {
	if at < 0 || at >= len(p.subject) {
		return 0
	}
	return p.subject[at]
}

func (p *matcher) hasAt(at int, class string) bool {
	return at < len(p.subject) && inClass(p.subject[at], class)
}

func inClass(c byte, class string) bool {
	switch class[0] {
	case '.':
		return true
	case '%':
		return inNamedClass(c, class[1])
	case '[':
		set, negated := strings.CutPrefix(class[1:len(class)-1], "^")
		return inSet(c, set) != negated
	}
	return c == class[0]
}

func inSet(c byte, set string) bool {
	for found := false; set != ""; {
		switch {
		case set[0] == '%' && len(set) > 1:
			found, set = inNamedClass(c, set[1]), set[2:]
		case len(set) > 2 && set[1] == '-':
			found, set = set[0] <= c && c <= set[2], set[3:]
		default:
			found, set = c == set[0], set[1:]
		}
		if found {
			return true
		}
	}
	return false
}

// inNamedClass reports whether c matches % and the name. A capital letter names the complement.
func inNamedClass(c, name byte) bool {
	const lowerCase = 'a' - 'A'
	letter := (c|lowerCase)-'a' < 26
	var in bool
	switch name | lowerCase {
	case 'a':
		in = letter
	case 'c':
		in = c < ' ' || c == 0x7f
	case 'd':
		in = isDigit(c)
	case 'l':
		in = c-'a' < 26
	case 'p':
		in = c > ' ' && c < 0x7f && !letter && !isDigit(c)
	case 's':
		in = strings.IndexByte(spaces, c) >= 0
	case 'u':
		in = c-'A' < 26
	case 'w':
		in = letter || isDigit(c)
	case 'x':
		in = isDigit(c) || (c|lowerCase)-'a' < 6
	case 'z':
		in = c == 0
	default:
		return c == name
	}
	return in == (name&lowerCase != 0)
}

func isDigit(c byte) bool { return c-'0' < 10 }
