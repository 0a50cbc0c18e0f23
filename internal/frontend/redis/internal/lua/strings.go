package lua

import (
	"math"
	"slices"
	"strings"
)

func stringLibrary() *Table {
	return NewLibrary(Functions{
		"byte": stringByte, "char": stringChar, "sub": stringSub, "rep": stringRep, "format": stringFormat,
		"lower":   transforming(func(b []byte) { shiftRange(b, 'A', 'a') }),
		"upper":   transforming(func(b []byte) { shiftRange(b, 'a', 'A') }),
		"reverse": transforming(slices.Reverse[[]byte]),
		"find":    stringFind, "match": stringMatch, "gmatch": stringGmatch, "gsub": stringGsub,
		"len": func(l *State) int { return l.Push(float64(len(l.StringArg(1)))) },
	})
}

func substring(s string, first, last int) string {
	first, last = max(1, first), min(len(s), last)
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

// copyPart copies a part of a string for the program, so that the rest can become garbage.
func (l *State) copyPart(part string) string {
	l.Host.Charge(len(part))
	return strings.Clone(part)
}

func stringSub(l *State) int {
	s := l.StringArg(1)
	return l.Push(l.copyPart(substring(s, l.positionArg(2, s), l.optionalPosition(3, s, len(s)))))
}

func stringByte(l *State) int {
	s := l.StringArg(1)
	first := l.optionalPosition(2, s, 1)
	s = substring(s, first, l.optionalPosition(3, s, first))
	if len(s) > maxResults {
		l.RaiseError("stack overflow (string slice too long)")
	}
	for i := range len(s) {
		l.Push(float64(s[i]))
	}
	return len(s)
}

func stringChar(l *State) int {
	out := Buffer{Host: l}
	for i := 1; i <= l.args; i++ {
		l.Step()
		c := l.IntArg(i)
		if c < 0 || c > math.MaxUint8 {
			l.ArgError(i, "invalid value")
		}
		out.AddByte(byte(c))
	}
	return l.Push(out.String())
}

func stringRep(l *State) int {
	s, n := l.StringArg(1), max(0, l.IntArg(2))
	l.Charge(int(min(int64(len(s))*int64(n), math.MaxInt32)))
	return l.Push(strings.Repeat(s, n))
}

// transforming returns a function that changes a copy of a string.
func transforming(change func([]byte)) Native {
	return func(l *State) int {
		out := Buffer{Host: l}
		out.Add(l.StringArg(1))
		change(out.b)
		return l.Push(out.String())
	}
}

// shiftRange replaces the 26 letters that begin with from by those that begin with to.
func shiftRange(b []byte, from, to byte) {
	for i, c := range b {
		if c-from < 26 {
			b[i] = c - from + to
		}
	}
}

// searchStart returns the offset at which find and match begin.
func searchStart(l *State, subject string) int {
	return min(max(0, l.optionalPosition(3, subject, 1)-1), len(subject))
}

func stringFind(l *State) int {
	p := newMatcher(l)
	from := searchStart(l, p.subject)
	if isTrue(l.Arg(4)) || !strings.ContainsAny(p.pattern, "^$*+?.([%-") {
		text := l.StringArg(2) // unlike a pattern, it may have zero bytes
		at := strings.Index(p.subject[from:], text)
		if at < 0 {
			return l.Push(nil)
		}
		return l.Push(float64(from+at+1), float64(from+at+len(text)))
	}
	if !p.search(from) {
		return l.Push(nil)
	}
	n := l.Push(float64(p.start+1), float64(p.end))
	if len(p.captures) > 0 {
		n += p.pushCaptures()
	}
	return n
}

func stringMatch(l *State) int {
	p := newMatcher(l)
	if !p.search(searchStart(l, p.subject)) {
		return l.Push(nil)
	}
	return p.pushCaptures()
}

func stringGmatch(l *State) int {
	const cost = 2*objectCost + maxCaptures*valueCost
	l.Charge(cost)
	p, from := newMatcher(l), 0
	p.anchored = false // ^ is an ordinary character here
	return l.Push(&Function{cost: cost, upvalues: []*cell{{l.Arg(1)}, {l.Arg(2)}}, native: func(*State) int {
		if !p.search(from) {
			return 0
		}
		from = max(p.end, p.start+1)
		return p.pushCaptures()
	}})
}

func stringGsub(l *State) int {
	p := newMatcher(l)
	most := l.optionalInt(4, math.MaxInt32)
	switch l.Arg(3).(type) {
	case string, float64, *Table, *Function:
	default:
		l.ArgError(3, "string/function/table expected")
	}
	if p.anchored {
		most = min(most, 1)
	}
	out, n, copied := Buffer{Host: l}, 0, 0
	for from := 0; n < most && p.search(from); from = max(p.end, p.start+1) {
		out.Add(p.subject[copied:p.start])
		p.replace(&out, l.Arg(3))
		n, copied = n+1, p.end
	}
	out.Add(p.subject[copied:])
	return l.Push(out.String(), float64(n))
}

// replace adds the replacement of the current match.
func (p *matcher) replace(out *Buffer, replacement Value) {
	var v Value
	switch replacement.(type) {
	case *Table:
		v = p.l.index(replacement, p.capture(0), nil)
	case *Function:
		base := len(p.l.stack)
		p.pushCaptures()
		p.l.call(replacement, base, nil)
		v = p.l.popFirst(base)
	default:
		p.expand(out, ToString(replacement))
		return
	}
	switch {
	case !isTrue(v):
		out.Add(p.subject[p.start:p.end])
	case IsText(v):
		out.Add(ToString(v))
	default:
		p.l.RaiseError("invalid replacement value (a %s)", TypeName(v))
	}
}

// expand adds a template in which %0 is the match, and %1 to %9 are its captures.
func (p *matcher) expand(out *Buffer, template string) {
	for ; ; p.l.Step() {
		text, rest, found := strings.Cut(template, "%")
		out.Add(text)
		if !found {
			return
		}
		if rest == "" {
			rest = "\x00" // Lua 5.1 reads the byte that ends a string in C
		}
		switch c := rest[0]; {
		case c == '0':
			out.Add(p.subject[p.start:p.end])
		case isDigit(c):
			out.Add(ToString(p.capture(int(c - '1'))))
		default:
			out.AddByte(c)
		}
		template = rest[1:]
	}
}
