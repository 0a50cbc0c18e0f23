package script

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/lua"
)

func jsonDecode(l *lua.State) int {
	checkOneArgument(l)
	text := lua.CString(l.StringArg(1))
	if len(text) < 2 && len(l.StringArg(1)) >= 2 {
		l.RaiseError("JSON parser does not support UTF-16 or UTF-32")
	}
	l.Charge(len(text)) // for all its strings
	d := decoder{l: l, rest: text, size: len(text)}
	v := d.value(1)
	d.skipSpaces()
	if d.rest != "" {
		d.fail("the end")
	}
	return l.Push(v)
}

// decoder decodes JSON as cjson does. Unlike encoding/json, it accepts any byte in a string and the numbers of C.
type decoder struct {
	l    *lua.State
	rest string
	size int // of the whole text
}

func (d *decoder) fail(expected string) {
	d.l.RaiseError("Expected %s but found invalid token at character %d", expected, d.size-len(d.rest)+1)
}

func (d *decoder) skipSpaces() { d.rest = strings.TrimLeft(d.rest, " \t\r\n") }

// accept skips spaces and the token, and reports whether the token was there.
func (d *decoder) accept(token string) (found bool) {
	d.skipSpaces()
	d.rest, found = strings.CutPrefix(d.rest, token)
	return found
}

func (d *decoder) expect(token, name string) {
	if !d.accept(token) {
		d.fail(name)
	}
}

func (d *decoder) value(depth int) lua.Value {
	d.l.Step()
	switch {
	case d.accept(`"`):
		return d.text()
	case d.accept("["):
		return d.array(depth)
	case d.accept("{"):
		return d.object(depth)
	case d.accept("null"):
		return lua.Null{}
	case d.accept("true"):
		return true
	case d.accept("false"):
		return false
	}
	word := d.rest
	if end := strings.IndexAny(word, " \t\r\n\v\f,]}"); end >= 0 {
		word = word[:end]
	}
	n, ok := lua.ParseNumber(word)
	if !ok || word[0] == '.' {
		d.fail("value")
	}
	d.rest = d.rest[len(word):]
	return n
}

func (d *decoder) newTable(depth int) *lua.Table {
	if depth > maxDepth {
		d.l.RaiseError("Found too many nested data structures (%d) at character %d", depth, d.size-len(d.rest))
	}
	return d.l.NewTable(0, 0)
}

// array reads an array after its opening bracket.
func (d *decoder) array(depth int) *lua.Table {
	t := d.newTable(depth)
	for n := 1; !d.accept("]"); n++ {
		if n > 1 {
			d.expect(",", "comma or array end")
		}
		d.l.SetElement(t, n, d.value(depth+1))
	}
	return t
}

// object reads an object after its opening brace.
func (d *decoder) object(depth int) *lua.Table {
	t := d.newTable(depth)
	for n := 1; !d.accept("}"); n++ {
		if n > 1 {
			d.expect(",", "comma or object end")
		}
		d.expect(`"`, "object key string")
		key := d.text()
		d.expect(":", "colon")
		d.l.RawSet(t, key, d.value(depth+1))
	}
	return t
}

// text reads a string after its opening quote.
func (d *decoder) text() string {
	var out strings.Builder
	for ; ; d.l.Step() {
		at := strings.IndexAny(d.rest, `"\`)
		if at < 0 {
			d.fail("string end")
		}
		out.WriteString(d.rest[:at])
		d.rest = d.rest[at:]
		if d.accept(`"`) {
			return out.String()
		}
		out.WriteRune(d.escape())
	}
}

// escape reads a character that begins with a backslash.
func (d *decoder) escape() rune {
	if len(d.rest) > 1 {
		if at := strings.IndexByte(jsonLetters, d.rest[1]); at >= 0 {
			d.rest = d.rest[2:]
			return rune(jsonEscaped[at])
		}
	}
	r := d.codeUnit()
	if utf16.IsSurrogate(r) {
		r = utf16.DecodeRune(r, d.codeUnit())
		if r == utf8.RuneError {
			d.fail("surrogate pair")
		}
	}
	return r
}

// codeUnit reads \uXXXX.
func (d *decoder) codeUnit() rune {
	if len(d.rest) < 6 || d.rest[:2] != `\u` {
		d.fail("escape code")
	}
	n, err := strconv.ParseUint(d.rest[2:6], 16, 16)
	if err != nil {
		d.fail("escape code")
	}
	d.rest = d.rest[6:]
	return rune(n)
}
