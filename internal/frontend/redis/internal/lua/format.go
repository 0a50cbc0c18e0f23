package lua

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// longString is the length from which %s without a precision keeps zero bytes.
const longString = 100

// conversion matches what follows % in a format: flags, width and precision.
var conversion = regexp.MustCompile(`^([-+ #0]{0,5})(\d{0,2})(\.\d{0,2})?`)

func stringFormat(l *State) int {
	out, arg := Buffer{Host: l}, 1
	for format := l.StringArg(1); ; l.Step() {
		text, rest, found := strings.Cut(format, "%")
		out.Add(text)
		if !found {
			return l.Push(out.String())
		}
		if strings.HasPrefix(rest, "%") {
			out.AddByte('%')
			format = rest[1:]
			continue
		}
		arg++
		if arg > l.args {
			l.ArgError(arg, "no value")
		}
		var s specifier
		s, format = cutSpecifier(rest)
		s.format(l, &out, arg)
	}
}

// specifier is a conversion of string.format.
type specifier struct {
	flags     string
	width     int
	precision int    // -1 if it is absent
	verb      string // empty at the end of the format
}

// cutSpecifier splits the text after a % into the specifier and the rest.
func cutSpecifier(text string) (s specifier, rest string) {
	parts := conversion.FindStringSubmatch(text)
	rest = text[len(parts[0]):]
	s = specifier{flags: parts[1], precision: -1, verb: rest[:min(1, len(rest))]}
	s.width, _ = strconv.Atoi(parts[2]) // no digits mean 0
	if parts[3] != "" {
		s.precision, _ = strconv.Atoi(parts[3][1:])
	}
	return s, rest[len(s.verb):]
}

func (s specifier) has(flag string) bool { return strings.Contains(s.flags, flag) }

// format adds an argument as printf of C does. The flags of package fmt differ in details.
func (s specifier) format(l *State, out *Buffer, arg int) {
	switch s.verb {
	case "q":
		quote(out, l.StringArg(arg))
	case "s":
		out.Add(s.text(l.StringArg(arg)))
	case "c":
		out.Add(CString(s.pad("", string([]byte{byte(l.IntArg(arg))}), false)))
	case "d", "i":
		digits, negative := strings.CutPrefix(strconv.FormatInt(ToInteger(l.numberArg(arg)), 10), "-")
		out.Add(s.pad(s.sign(negative), s.extend(digits), s.precision < 0))
	case "u", "o", "x", "X":
		out.Add(s.unsigned(l.numberArg(arg)))
	case "e", "E", "f", "g", "G":
		out.Add(s.float(l.numberArg(arg)))
	default:
		l.RaiseError("invalid option '%%%s' to 'format'", s.verb)
	}
}

func (s specifier) text(text string) string {
	if s.precision >= 0 {
		text = text[:min(len(text), s.precision)]
	}
	if len(text) >= longString {
		return text
	}
	return s.pad("", CString(text), false)
}

func (s specifier) unsigned(number float64) string {
	n := uint64(ToInteger(number))
	if number >= 1<<63 {
		n = uint64(ToInteger(number-(1<<63))) + 1<<63
	}
	prefix, digits := "", s.extend(fmt.Sprintf("%"+strings.Replace(s.verb, "u", "d", 1), n))
	switch {
	case s.has("#") && s.verb == "o" && !strings.HasPrefix(digits, "0"):
		prefix = "0"
	case s.has("#") && strings.EqualFold(s.verb, "x") && n != 0:
		prefix = "0" + s.verb
	}
	return s.pad(prefix, digits, s.precision < 0)
}

func (s specifier) float(n float64) string {
	if math.IsNaN(n) || math.IsInf(n, 0) {
		word := FormatNumber(math.Abs(n), 0)
		if s.verb == "E" || s.verb == "G" {
			word = strings.ToUpper(word)
		}
		return s.pad(s.sign(n < 0), word, false)
	}
	if s.precision < 0 {
		s.precision = 6
	}
	format := "%.*"
	if s.has("#") {
		format = "%#.*"
	}
	return s.pad(s.sign(math.Signbit(n)), fmt.Sprintf(format+s.verb, s.precision, math.Abs(n)), true)
}

func (s specifier) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case s.has("+"):
		return "+"
	case s.has(" "):
		return " "
	}
	return ""
}

// extend gives an integer at least as many digits as the precision.
func (s specifier) extend(digits string) string {
	if s.precision == 0 && digits == "0" {
		return ""
	}
	return strings.Repeat("0", max(0, s.precision-len(digits))) + digits
}

// pad fills prefix and text up to the width, which counts bytes. The flag 0 applies only if zeros is true.
func (s specifier) pad(prefix, text string, zeros bool) string {
	missing := max(0, s.width-len(prefix)-len(text))
	switch {
	case s.has("-"):
		return prefix + text + strings.Repeat(" ", missing)
	case s.has("0") && zeros:
		return prefix + strings.Repeat("0", missing) + text
	}
	return strings.Repeat(" ", missing) + prefix + text
}

// quote adds text as a literal of Lua.
func quote(out *Buffer, text string) {
	out.AddByte('"')
	for i := range len(text) {
		switch c := text[i]; c {
		case '"', '\\', '\n':
			out.AddByte('\\')
			out.AddByte(c)
		case '\r':
			out.Add(`\r`)
		case 0:
			out.Add(`\000`)
		default:
			out.AddByte(c)
		}
	}
	out.AddByte('"')
}
