package script

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func (m *machine) stringFunctions() functions {
	return functions{
		"byte": stringByte, "char": m.stringChar, "sub": stringSub, "rep": m.stringRep, "format": m.stringFormat,
		"lower":   m.transforming(func(b []byte) { shiftRange(b, 'A', 'a') }),
		"upper":   m.transforming(func(b []byte) { shiftRange(b, 'a', 'A') }),
		"reverse": m.transforming(slices.Reverse[[]byte]),
		"find":    m.stringFind, "match": m.stringMatch, "gmatch": m.stringGmatch, "gsub": m.stringGsub,
	}
}

// position converts a position that may count from the end to one that counts from 1.
func position(at int, s string) int {
	if at < 0 {
		return max(0, at+len(s)+1)
	}
	return at
}

func substring(s string, first, last int) string {
	first, last = max(1, position(first, s)), min(len(s), position(last, s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

// stringSub needs no charge, because the result shares the memory of the argument.
func stringSub(l *lua.LState) int {
	return push(l, lua.LString(substring(stringArg(l, 1), intArg(l, 2), optionalInt(l, 3, -1))))
}

func stringByte(l *lua.LState) int {
	first := optionalInt(l, 2, 1)
	s := substring(stringArg(l, 1), first, optionalInt(l, 3, first))
	for i := range len(s) {
		l.Push(lua.LNumber(s[i]))
	}
	return len(s)
}

func (m *machine) stringChar(l *lua.LState) int {
	out := buffer{run: m.run}
	for i := 1; i <= l.GetTop(); i++ {
		c := intArg(l, i)
		if c < 0 || c > math.MaxUint8 {
			l.ArgError(i, "invalid value")
		}
		out.addByte(byte(c))
	}
	return push(l, out.value())
}

func (m *machine) stringRep(l *lua.LState) int {
	s, n := stringArg(l, 1), max(0, intArg(l, 2))
	m.charge(int(min(int64(len(s))*int64(n), MaxMemory+1)))
	return push(l, lua.LString(strings.Repeat(s, n)))
}

// transforming returns a function that changes a copy of a string.
func (m *machine) transforming(change func([]byte)) lua.LGFunction {
	return func(l *lua.LState) int {
		out := buffer{run: m.run}
		out.add(stringArg(l, 1))
		change(out.b)
		return push(l, out.value())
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

// conversion matches what follows % in a format: flags, width, precision and verb.
var conversion = regexp.MustCompile(`^([-+ #0]{0,5})(\d{0,2})(\.\d{0,2})?([cdiouxXeEfgGqs%])`)

func (m *machine) stringFormat(l *lua.LState) int {
	out, arg := buffer{run: m.run}, 1
	for format := stringArg(l, 1); ; m.step() {
		text, rest, found := strings.Cut(format, "%")
		if out.add(text); !found {
			return push(l, out.value())
		}
		c := conversion.FindStringSubmatch(rest)
		if c == nil {
			l.RaiseError("invalid option '%%%.1s' to 'format'", rest)
		}
		if format = rest[len(c[0]):]; c[4] == "%" {
			out.addByte('%')
			continue
		}
		arg++
		specifier{flags: c[1], width: c[2], precision: c[3], verb: c[4][0]}.format(l, &out, arg)
	}
}

// specifier is a conversion of string.format.
type specifier struct {
	flags, width, precision string
	verb                    byte
}

func (s specifier) format(l *lua.LState, out *buffer, arg int) {
	switch s.verb {
	case 'q':
		quote(out, stringArg(l, arg))
	case 's':
		text := stringArg(l, arg)
		if s.precision != "" {
			most, _ := strconv.Atoi(s.precision[1:]) // no digits mean 0
			text = text[:min(len(text), most)]
		}
		s.pad(out, text)
	case 'c':
		s.pad(out, string([]byte{byte(intArg(l, arg))}))
	case 'd', 'i':
		out.add(s.sprint('d', toInteger(numberArg(l, arg))))
	case 'u':
		out.add(s.sprint('d', uint64(toInteger(numberArg(l, arg)))))
	case 'o', 'x', 'X':
		out.add(s.sprint(s.verb, uint64(toInteger(numberArg(l, arg)))))
	default:
		s.formatFloat(out, numberArg(l, arg))
	}
}

func (s specifier) formatFloat(out *buffer, n float64) {
	if math.IsNaN(n) || math.IsInf(n, 0) {
		s.pad(out, formatNumber(n, 0))
		return
	}
	if s.precision == "" {
		s.precision = ".6" // the default of C, which Go does not have for %g
	}
	out.add(s.sprint(s.verb, n))
}

func (s specifier) sprint(verb byte, number any) string {
	return fmt.Sprintf("%"+s.flags+s.width+s.precision+string(verb), number)
}

// pad adds text with spaces up to the width, which counts bytes.
func (s specifier) pad(out *buffer, text string) {
	width, _ := strconv.Atoi(s.width) // no digits mean 0
	first, second := strings.Repeat(" ", max(0, width-len(text))), text
	if strings.Contains(s.flags, "-") {
		first, second = second, first
	}
	out.add(first)
	out.add(second)
}

// quote adds text as a literal of Lua.
func quote(out *buffer, text string) {
	out.addByte('"')
	for i := range len(text) {
		switch c := text[i]; c {
		case '"', '\\', '\n':
			out.addByte('\\')
			out.addByte(c)
		case '\r':
			out.add(`\r`)
		case 0:
			out.add(`\000`)
		default:
			out.addByte(c)
		}
	}
	out.addByte('"')
}

// searchStart returns the offset at which find and match begin.
func searchStart(l *lua.LState, subject string) int {
	return min(max(0, position(optionalInt(l, 3, 1), subject)-1), len(subject))
}

func (m *machine) stringFind(l *lua.LState) int {
	p := m.newMatcher(l)
	from := searchStart(l, p.subject)
	if l.ToBool(4) || !strings.ContainsAny(p.pattern, "^$*+?.([%-") {
		at := strings.Index(p.subject[from:], p.pattern)
		if at < 0 {
			return push(l, lua.LNil)
		}
		return push(l, lua.LNumber(from+at+1), lua.LNumber(from+at+len(p.pattern)))
	}
	if !p.search(from) {
		return push(l, lua.LNil)
	}
	n := push(l, lua.LNumber(p.start+1), lua.LNumber(p.end))
	if len(p.captures) > 0 {
		n += p.pushCaptures()
	}
	return n
}

func (m *machine) stringMatch(l *lua.LState) int {
	p := m.newMatcher(l)
	if !p.search(searchStart(l, p.subject)) {
		return push(l, lua.LNil)
	}
	return p.pushCaptures()
}

func (m *machine) stringGmatch(l *lua.LState) int {
	m.charge(tableCost)
	p, from := m.newMatcher(l), 0
	p.anchored = false // ^ is an ordinary character here
	return push(l, l.NewFunction(func(l *lua.LState) int {
		if p.l = l; !p.search(from) {
			return 0
		}
		from = max(p.end, p.start+1)
		return p.pushCaptures()
	}))
}

func (m *machine) stringGsub(l *lua.LState) int {
	p := m.newMatcher(l)
	l.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	most := optionalInt(l, 4, math.MaxInt32)
	if p.anchored {
		most = min(most, 1)
	}
	out, n, copied := buffer{run: m.run}, 0, 0
	for from := 0; n < most && p.search(from); from = max(p.end, p.start+1) {
		out.add(p.subject[copied:p.start])
		p.replace(&out, l.Get(3))
		n, copied = n+1, p.end
	}
	out.add(p.subject[copied:])
	return push(l, out.value(), lua.LNumber(n))
}

// replace adds the replacement of the current match.
func (p *matcher) replace(out *buffer, replacement lua.LValue) {
	var v lua.LValue
	switch replacement.Type() {
	case lua.LTTable:
		v = p.l.GetTable(replacement, p.capture(0))
	case lua.LTFunction:
		p.l.Push(replacement)
		p.l.Call(p.pushCaptures(), 1)
		v = p.l.Get(-1)
		p.l.Pop(1)
	default:
		p.expand(out, toString(replacement))
		return
	}
	switch {
	case lua.LVIsFalse(v):
		out.add(p.subject[p.start:p.end])
	case lua.LVCanConvToString(v):
		out.add(toString(v))
	default:
		p.l.RaiseError("invalid replacement value (a %s)", v.Type())
	}
}

// expand adds a template in which %0 is the match, and %1 to %9 are its captures.
func (p *matcher) expand(out *buffer, template string) {
	for ; ; p.run.step() {
		text, rest, _ := strings.Cut(template, "%")
		if out.add(text); rest == "" {
			return
		}
		switch c := rest[0]; {
		case c == '0':
			out.add(p.subject[p.start:p.end])
		case isDigit(c):
			out.add(toString(p.capture(int(c - '1'))))
		default:
			out.addByte(c)
		}
		template = rest[1:]
	}
}
