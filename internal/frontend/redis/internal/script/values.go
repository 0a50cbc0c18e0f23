package script

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// This file converts between strings and numbers as Lua 5.1 does. gopher-lua follows Go: it reads "010"
// as 8, does not read "1e3", and prints 17 digits.

const (
	// luaDigits is the precision with which Lua prints numbers.
	luaDigits = 14
	// maxNumber is the length of the longest string that is read as a number. Reading copies it without a charge.
	maxNumber = 4 << 10
	spaces    = " \t\n\v\f\r"
)

// formatNumber formats n as C does for %.*g.
func formatNumber(n float64, digits int) string {
	switch {
	case math.IsNaN(n):
		return "nan"
	case math.IsInf(n, 1):
		return "inf"
	case math.IsInf(n, -1):
		return "-inf"
	}
	return strconv.FormatFloat(n, 'g', digits, 64)
}

// formatArgument formats a number for a command, with the fewest digits that identify it.
func formatArgument(n float64) string {
	if size := math.Abs(n); size >= 1 && size < 1e21 {
		return strconv.FormatFloat(n, 'f', -1, 64)
	}
	return formatNumber(n, -1)
}

func parseNumber(text string) (float64, bool) {
	if len(text) > maxNumber || strings.Contains(text, "_") {
		return 0, false
	}
	text = strings.ToLower(strings.Trim(text, spaces))
	if strings.Contains(text, "x") && !strings.Contains(text, "p") {
		text += "p0"
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

func toString(v lua.LValue) string {
	if n, ok := v.(lua.LNumber); ok {
		return formatNumber(float64(n), luaDigits)
	}
	return v.String()
}

func toNumber(v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		return parseNumber(string(v))
	}
	return 0, false
}

// toInteger drops the fraction. Numbers that are out of range give the least integer, as they do in Redis
// on x86-64.
func toInteger(n float64) int64 {
	if n >= math.MinInt64 && n < math.MaxInt64 {
		return int64(n)
	}
	return math.MinInt64
}

// field returns a string in a table, and reports whether v is a table that has it.
func field(v lua.LValue, name string) (string, bool) {
	t, ok := v.(*lua.LTable)
	if !ok {
		return "", false
	}
	s, ok := t.RawGetString(name).(lua.LString)
	return string(s), ok
}

func stringArg(l *lua.LState, n int) string {
	if !lua.LVCanConvToString(l.Get(n)) {
		l.TypeError(n, lua.LTString)
	}
	return toString(l.Get(n))
}

func numberArg(l *lua.LState, n int) float64 {
	number, ok := toNumber(l.Get(n))
	if !ok {
		l.TypeError(n, lua.LTNumber)
	}
	return number
}

// intArg returns an argument that is a position or a count. It is limited to 32 bits, so that sums of
// such numbers do not overflow.
func intArg(l *lua.LState, n int) int {
	number := numberArg(l, n)
	if math.IsNaN(number) {
		return 0
	}
	return int(max(-math.MaxInt32, min(number, math.MaxInt32)))
}

func optionalInt(l *lua.LState, n, def int) int {
	if l.Get(n) == lua.LNil {
		return def
	}
	return intArg(l, n)
}

func luaToString(l *lua.LState) int {
	if v := l.CheckAny(1); v.Type() != lua.LTNumber {
		return push(l, l.ToStringMeta(v))
	}
	return push(l, lua.LString(toString(l.Get(1))))
}

func luaToNumber(l *lua.LState) int {
	base := optionalInt(l, 2, 10)
	if base < 2 || base > 36 {
		l.ArgError(2, "base out of range")
	}
	if base == 10 {
		if n, ok := toNumber(l.CheckAny(1)); ok {
			return push(l, lua.LNumber(n))
		}
		return push(l, lua.LNil)
	}
	digits := stringArg(l, 1)
	if len(digits) > maxNumber {
		return push(l, lua.LNil)
	}
	digits = strings.Trim(digits, spaces)
	if base == 16 {
		digits = strings.TrimPrefix(strings.ToLower(digits), "0x")
	}
	if n, err := strconv.ParseUint(digits, base, 64); err == nil {
		return push(l, lua.LNumber(n))
	}
	return push(l, lua.LNil)
}

// stringArithmetic returns the metamethods for arithmetic on strings.
func stringArithmetic() functions {
	metamethods := make(functions)
	for name, op := range map[string]func(a, b float64) float64{
		"__add": func(a, b float64) float64 { return a + b },
		"__sub": func(a, b float64) float64 { return a - b },
		"__mul": func(a, b float64) float64 { return a * b },
		"__div": func(a, b float64) float64 { return a / b },
		"__mod": func(a, b float64) float64 { return a - math.Floor(a/b)*b },
		"__pow": math.Pow,
	} {
		metamethods[name] = func(l *lua.LState) int { return push(l, lua.LNumber(op(operand(l, 1), operand(l, 2)))) }
	}
	metamethods["__unm"] = func(l *lua.LState) int { return push(l, lua.LNumber(-operand(l, 1))) }
	return metamethods
}

func operand(l *lua.LState, n int) float64 {
	number, ok := toNumber(l.Get(n))
	if !ok {
		l.RaiseError("attempt to perform arithmetic on a %s value", l.Get(n).Type())
	}
	return number
}
