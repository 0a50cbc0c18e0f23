package script

import (
	"fmt"
	"math"
	"strings"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/lua"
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
func jsonLibrary() *lua.Table {
	t := lua.NewLibrary(lua.Functions{"encode": jsonEncode, "decode": jsonDecode})
	t.Define("null", lua.Null{})
	return t
}

func checkOneArgument(l *lua.State) {
	if len(l.Args()) != 1 {
		l.ArgError(1, "expected 1 argument")
	}
}

func jsonEncode(l *lua.State) int {
	checkOneArgument(l)
	e := encoder{l: l, out: lua.Buffer{Host: l}}
	e.value(l.Arg(1), 1)
	return l.Push(e.out.String())
}

type encoder struct {
	l   *lua.State
	out lua.Buffer
}

func (e *encoder) value(v lua.Value, depth int) {
	e.l.Step()
	switch v := v.(type) {
	case string:
		e.text(v)
	case bool:
		e.out.Add(lua.ToString(v))
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			e.l.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		e.out.Add(lua.ToString(v))
	case *lua.Table:
		if depth > maxDepth {
			e.l.RaiseError("Cannot serialise, excessive nesting (%d)", depth)
		}
		if length := e.arrayLength(v); length > 0 {
			e.array(v, length, depth)
		} else {
			e.object(v, depth)
		}
	case nil, lua.Null:
		e.out.Add("null")
	default:
		e.l.RaiseError("Cannot serialise %s: type not supported", lua.TypeName(v))
	}
}

// arrayLength returns the largest key of a table if all keys are positive integers of 32 bits, and otherwise 0.
func (e *encoder) arrayLength(t *lua.Table) int {
	largest, count := 0.0, 0.0
	for key := range t.All() {
		e.l.Step()
		n, ok := key.(float64)
		if !ok || n < 1 || n > math.MaxInt32 || n != math.Floor(n) {
			return 0
		}
		largest, count = max(largest, n), count+1
	}
	if largest > max(shortArray, 2*count) {
		e.l.RaiseError("Cannot serialise table: excessively sparse array")
	}
	return int(largest)
}

func (e *encoder) array(t *lua.Table, length, depth int) {
	e.out.AddByte('[')
	for i := 1; i <= length; i++ {
		if i > 1 {
			e.out.AddByte(',')
		}
		e.value(t.Element(i), depth+1)
	}
	e.out.AddByte(']')
}

func (e *encoder) object(t *lua.Table, depth int) {
	e.out.AddByte('{')
	separator := ""
	for key, value := range t.All() {
		if !lua.IsText(key) {
			e.l.RaiseError("Cannot serialise %s: table key must be a number or string", lua.TypeName(key))
		}
		e.out.Add(separator)
		e.text(lua.ToString(key))
		e.out.AddByte(':')
		e.value(value, depth+1)
		separator = ","
	}
	e.out.AddByte('}')
}

func (e *encoder) text(s string) {
	e.out.AddByte('"')
	for i := range len(s) {
		e.l.Step()
		switch at := strings.IndexByte(jsonEscaped, s[i]); {
		case at >= 0:
			e.out.AddByte('\\')
			e.out.AddByte(jsonLetters[at])
		case s[i] < ' ' || s[i] == 0x7f:
			e.out.Add(fmt.Sprintf(`\u%04x`, s[i]))
		default:
			e.out.AddByte(s[i])
		}
	}
	e.out.AddByte('"')
}
