package script

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"

	lua "github.com/yuin/gopher-lua"
)

const (
	// maxDepth is how deep tables may be nested in JSON and in the result of a script.
	maxDepth = 1000
	// An array with gaps is encoded if it is no longer than this, or at least half full.
	shortArray = 10

	// The characters that JSON writes as a backslash and a letter, and those letters.
	jsonEscaped = "\"\\/\b\f\n\r\t"
	jsonLetters = `"\/bfnrt`
)

// jsonLibrary returns cjson. Its strings are bytes, which encoding/json would change unless they are UTF-8.
func (m *machine) jsonLibrary(l *lua.LState) *lua.LTable {
	t := m.library(l, functions{"encode": m.jsonEncode, "decode": m.jsonDecode}, "", "")
	t.RawSetString("null", m.null)
	return t
}

func (m *machine) jsonEncode(l *lua.LState) int {
	e := encoder{l: l, null: m.null, out: buffer{run: m.run}}
	e.value(l.CheckAny(1), 1)
	return push(l, e.out.value())
}

type encoder struct {
	l    *lua.LState
	null lua.LValue
	out  buffer
}

func (e *encoder) value(v lua.LValue, depth int) {
	e.out.run.step()
	switch v := v.(type) {
	case lua.LString:
		e.text(string(v))
	case lua.LBool:
		e.out.add(v.String())
	case lua.LNumber:
		if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
			e.l.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		e.out.add(toString(v))
	case *lua.LTable:
		if depth > maxDepth {
			e.l.RaiseError("Cannot serialise, excessive nesting (%d)", depth)
		}
		if length := e.arrayLength(v); length > 0 {
			e.array(v, length, depth)
		} else {
			e.object(v, depth)
		}
	default:
		if v != lua.LNil && v != e.null {
			e.l.RaiseError("Cannot serialise %s: type not supported", v.Type())
		}
		e.out.add("null")
	}
}

// arrayLength returns the largest key of a table if all keys are positive integers, and otherwise 0.
func (e *encoder) arrayLength(t *lua.LTable) int {
	largest, count := 0.0, 0.0
	for key, _ := t.Next(lua.LNil); key != lua.LNil; key, _ = t.Next(key) {
		n, ok := key.(lua.LNumber)
		if !ok || n < 1 || float64(n) != math.Floor(float64(n)) {
			return 0
		}
		largest, count = max(largest, float64(n)), count+1
	}
	if largest > max(shortArray, 2*count) {
		e.l.RaiseError("Cannot serialise table: excessively sparse array")
	}
	return int(largest)
}

func (e *encoder) array(t *lua.LTable, length, depth int) {
	e.out.addByte('[')
	for i := 1; i <= length; i++ {
		if i > 1 {
			e.out.addByte(',')
		}
		e.value(t.RawGet(lua.LNumber(i)), depth+1)
	}
	e.out.addByte(']')
}

func (e *encoder) object(t *lua.LTable, depth int) {
	e.out.addByte('{')
	separator := ""
	for key, value := t.Next(lua.LNil); key != lua.LNil; key, value = t.Next(key) {
		if !lua.LVCanConvToString(key) {
			e.l.RaiseError("Cannot serialise %s: table key must be a number or string", key.Type())
		}
		e.out.add(separator)
		e.text(toString(key))
		e.out.addByte(':')
		e.value(value, depth+1)
		separator = ","
	}
	e.out.addByte('}')
}

func (e *encoder) text(s string) {
	e.out.addByte('"')
	for i := range len(s) {
		e.out.run.step()
		switch at := strings.IndexByte(jsonEscaped, s[i]); {
		case at >= 0:
			e.out.addByte('\\')
			e.out.addByte(jsonLetters[at])
		case s[i] < ' ' || s[i] == 0x7f:
			e.out.add(fmt.Sprintf(`\u%04x`, s[i]))
		default:
			e.out.addByte(s[i])
		}
	}
	e.out.addByte('"')
}

func (m *machine) jsonDecode(l *lua.LState) int {
	text := stringArg(l, 1)
	m.charge(len(text)) // for all its strings
	if !json.Valid([]byte(text)) {
		l.RaiseError("Expected value but found invalid JSON")
	}
	m.step()
	d := decoder{m: m, l: l, rest: text}
	return push(l, d.value(1))
}

// decoder decodes JSON that is known to be valid.
type decoder struct {
	m    *machine
	l    *lua.LState
	rest string
}

// peek skips spaces and separators, and returns the next byte.
func (d *decoder) peek() byte {
	d.rest = strings.TrimLeft(d.rest, spaces+",:")
	return d.rest[0]
}

func (d *decoder) value(depth int) lua.LValue {
	d.m.step()
	switch d.peek() {
	case '"':
		return d.text()
	case '[', '{':
		return d.table(depth)
	}
	word := d.rest
	if end := strings.IndexAny(word, spaces+",]}"); end >= 0 {
		word = word[:end]
	}
	d.rest = d.rest[len(word):]
	switch word {
	case "null":
		return d.m.null
	case "true", "false":
		return lua.LBool(word == "true")
	}
	n, _ := parseNumber(word) // it is valid
	return lua.LNumber(n)
}

func (d *decoder) table(depth int) lua.LValue {
	if depth > maxDepth {
		d.l.RaiseError("Found too many nested data structures (%d)", depth)
	}
	d.m.charge(tableCost)
	t, isObject := d.l.CreateTable(0, 0), d.rest[0] == '{'
	d.rest = d.rest[1:]
	for n := 1; d.peek() != ']' && d.peek() != '}'; n++ {
		d.m.charge(entryCost)
		key := lua.LValue(lua.LNumber(n))
		if isObject {
			key = d.text()
		}
		t.RawSet(key, d.value(depth+1))
	}
	d.rest = d.rest[1:]
	return t
}

func (d *decoder) text() lua.LString {
	var out strings.Builder
	for d.rest = d.rest[1:]; ; d.m.step() {
		at := strings.IndexAny(d.rest, `"\`)
		out.WriteString(d.rest[:at])
		switch d.rest = d.rest[at:]; {
		case d.rest[0] == '"':
			d.rest = d.rest[1:]
			return lua.LString(out.String())
		case d.rest[1] != 'u':
			out.WriteByte(jsonEscaped[strings.IndexByte(jsonLetters, d.rest[1])])
			d.rest = d.rest[2:]
		default:
			r := d.codeUnit()
			if utf16.IsSurrogate(r) && strings.HasPrefix(d.rest, `\u`) {
				r = utf16.DecodeRune(r, d.codeUnit())
			}
			out.WriteRune(r)
		}
	}
}

// codeUnit reads \uXXXX.
func (d *decoder) codeUnit() rune {
	n, _ := strconv.ParseUint(d.rest[2:6], 16, 16) // it is valid
	d.rest = d.rest[6:]
	return rune(n)
}
