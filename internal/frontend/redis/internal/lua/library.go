package lua

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// maxHandlerCalls is how often xpcall calls a handler that raises errors itself.
const maxHandlerCalls = 200

// Functions are the functions of a library by their names.
type Functions map[string]Native

// NewLibrary returns a table with the functions. Programs cannot change it, so states can share it.
func NewLibrary(functions Functions) *Table {
	t := &Table{readOnly: true}
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		t.Define(name, &Function{native: functions[name]})
	}
	return t
}

// NewGlobals returns a library with the base functions, string, table and math.
func NewGlobals() *Table {
	t := NewLibrary(Functions{
		"assert": baseAssert, "error": baseError, "pcall": basePcall, "xpcall": baseXpcall,
		"getmetatable": baseGetMetatable, "setmetatable": baseSetMetatable,
		"next": baseNext, "pairs": iterating(baseNext, nil), "ipairs": iterating(nextElement, 0.0),
		"select": baseSelect, "unpack": baseUnpack, "tonumber": baseToNumber, "tostring": baseToString,
		"rawset":   baseRawSet,
		"rawget":   func(l *State) int { return l.Push(l.tableArg(1).Get(l.anyArg(2))) },
		"rawequal": func(l *State) int { return l.Push(l.anyArg(1) == l.anyArg(2)) },
		"type":     func(l *State) int { return l.Push(TypeName(l.anyArg(1))) },
	})
	t.Define("_VERSION", "Lua 5.1")
	t.Define("string", stringMetatable().Get("__index"))
	t.Define("table", tableLibrary())
	t.Define("math", mathLibrary())
	return t
}

var stringMetatable = sync.OnceValue(func() *Table {
	t := NewLibrary(nil)
	t.Define("__index", stringLibrary())
	return t
})

func baseAssert(l *State) int {
	if !isTrue(l.anyArg(1)) {
		l.raiseAt(1, CString(l.optionalString(2, "assertion failed!")))
	}
	return l.args
}

func baseError(l *State) int {
	if level := l.optionalInt(2, 1); level > 0 && IsText(l.Arg(1)) {
		l.raiseAt(level, l.StringArg(1))
	}
	l.Raise(l.Arg(1))
	return 0
}

// tryCall calls f with the last values of the stack as its arguments. It pushes true and the results, and returns
// their number. After an error it pushes nothing.
func (l *State) tryCall(f Value, args int) (n int, raised *Error) {
	top := len(l.stack)
	raised = l.protect(func() {
		l.Push(true)
		l.Push(l.stack[top-args : top]...)
		l.call(f, top+1, nil)
	})
	return len(l.stack) - top, raised
}

// basePcall is the pcall of Redis. If a table is raised, it returns the field err: in place of the table if
// the field is a message, and otherwise after it.
func basePcall(l *State) int {
	f := l.anyArg(1)
	n, raised := l.tryCall(f, l.args-1)
	if raised == nil {
		return n
	}
	t, isTable := raised.Value.(*Table)
	if !isTable {
		return l.Push(false, raised.Value)
	}
	l.pin(t)
	text := l.index(t, "err", nil)
	l.unpin(1)
	if IsText(text) {
		return l.Push(false, text)
	}
	return l.Push(false, t, text)
}

func baseXpcall(l *State) int {
	handler, isFunction := l.anyArg(2).(*Function)
	n, raised := l.tryCall(l.Arg(1), 0)
	if raised == nil {
		return n
	}
	for i := 0; isFunction && i < maxHandlerCalls; i++ {
		l.pin(raised.Value)
		raised = l.protect(func() { l.Push(false, l.callValue(handler, raised.Value)) })
		l.unpin(1)
		if raised == nil {
			return 2
		}
	}
	return l.Push(false, "error in error handling")
}

func baseGetMetatable(l *State) int {
	meta := l.metatable(l.anyArg(1))
	if meta == nil {
		return l.Push(nil)
	}
	if substitute := meta.Get("__metatable"); substitute != nil {
		return l.Push(substitute)
	}
	return l.Push(meta)
}

func baseSetMetatable(l *State) int {
	t := l.tableArg(1)
	meta, isTable := l.Arg(2).(*Table)
	if l.args < 2 || !isTable && l.Arg(2) != nil {
		l.ArgError(2, "nil or table expected")
	}
	if l.metamethod(t, "__metatable") != nil {
		l.RaiseError("cannot change a protected metatable")
	}
	l.checkWritable(t)
	t.Meta = meta
	return l.Push(t)
}

func baseRawSet(l *State) int {
	l.RawSet(l.tableArg(1), l.anyArg(2), l.anyArg(3))
	return l.Push(l.Arg(1))
}

// iterating returns a function that begins a for loop over a table.
func iterating(next Native, control Value) Native {
	iterator := &Function{native: next}
	return func(l *State) int { return l.Push(iterator, l.tableArg(1), control) }
}

func baseNext(l *State) int {
	t := l.tableArg(1)
	previous := t.find(l.Arg(2))
	if previous < 0 && l.Arg(2) != nil {
		l.fail("invalid key to 'next'")
	}
	for key, value := range t.from(previous + 1) {
		return l.Push(key, value)
	}
	return l.Push(nil)
}

// nextElement is the iterator of ipairs.
func nextElement(l *State) int {
	i := l.IntArg(2) + 1
	if v := l.tableArg(1).Element(i); v != nil {
		return l.Push(float64(i), v)
	}
	return 0
}

func baseSelect(l *State) int {
	if s, ok := l.Arg(1).(string); ok && strings.HasPrefix(s, "#") {
		return l.Push(float64(l.args - 1))
	}
	first := l.IntArg(1)
	if first < 0 {
		first += l.args
	}
	if first < 1 {
		l.ArgError(1, "index out of range")
	}
	return max(0, l.args-first)
}

func baseUnpack(l *State) int {
	t := l.tableArg(1)
	first, last := l.optionalInt(2, 1), l.optionalInt(3, t.length())
	if last-first >= maxResults {
		l.RaiseError("too many results to unpack")
	}
	for i := first; i <= last; i++ {
		l.Step()
		l.Push(t.Element(i))
	}
	return max(0, last-first+1)
}

func baseToString(l *State) int {
	v := l.anyArg(1)
	if handler := l.metamethod(v, "__tostring"); handler != nil {
		return l.Push(l.callValue(handler, v))
	}
	return l.Push(ToString(v))
}

func baseToNumber(l *State) int {
	base := l.optionalInt(2, 10)
	if base == 10 {
		if n, ok := toNumber(l.anyArg(1)); ok {
			return l.Push(n)
		}
		return l.Push(nil)
	}
	digits := l.StringArg(1)
	if base < 2 || base > 36 {
		l.ArgError(2, "base out of range")
	}
	if n, ok := parseUnsigned(digits, base); ok {
		return l.Push(float64(n))
	}
	return l.Push(nil)
}

// parseUnsigned reads an integer as strtoul of C does: a negative one wraps around, and a large one saturates.
func parseUnsigned(text string, base int) (uint64, bool) {
	if len(text) > maxNumber {
		return 0, false
	}
	digits, negative := strings.CutPrefix(strings.ToLower(strings.Trim(CString(text), spaces)), "-")
	if !negative {
		digits = strings.TrimPrefix(digits, "+")
	}
	if base == 16 {
		digits = strings.TrimPrefix(digits, "0x")
	}
	n, err := strconv.ParseUint(digits, base, 64)
	if errors.Is(err, strconv.ErrRange) { // ParseUint has not checked the remaining digits
		return n, strings.Trim(digits, "0123456789abcdefghijklmnopqrstuvwxyz"[:base]) == ""
	}
	if negative {
		n = -n
	}
	return n, err == nil
}
