package lua

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Value is nil, a bool, a float64, a string, a *Table, a *Function or Null.
type Value = any

// Null is the only userdata, a null pointer.
type Null struct{}

// Function is a function in Go or a closure in Lua.
type Function struct {
	native   Native
	proto    *prototype
	upvalues []*cell
	cost     int    // bytes; 0 in a library
	mark     uint32 // of the last census that has found it
}

// Native is a function in Go. It reads its arguments with Arg, pushes its results, and returns their number.
type Native func(*State) int

const (
	// luaDigits is the precision with which Lua prints numbers.
	luaDigits = 14
	// maxNumber is the length of the longest string that is read as a number. Reading copies it without a charge.
	maxNumber = 4 << 10
	spaces    = " \t\n\v\f\r"
)

// TypeName returns the result of the function type.
func TypeName(v Value) string {
	switch v.(type) {
	case nil:
		return "nil"
	case bool:
		return "boolean"
	case float64:
		return "number"
	case string:
		return "string"
	case *Table:
		return "table"
	case *Function:
		return "function"
	}
	return "userdata"
}

func isTrue(v Value) bool {
	b, isBool := v.(bool)
	return b || !isBool && v != nil
}

// IsText reports whether v is a string, or a number, which Lua converts where it needs a string.
func IsText(v Value) bool {
	switch v.(type) {
	case string, float64:
		return true
	}
	return false
}

// ToString returns the result of tostring without metamethods.
func ToString(v Value) string {
	switch v := v.(type) {
	case nil:
		return "nil"
	case bool:
		return strconv.FormatBool(v)
	case float64:
		return FormatNumber(v, luaDigits)
	case string:
		return v
	case Null:
		return "userdata: (nil)"
	}
	return fmt.Sprintf("%s: %p", TypeName(v), v)
}

// CString returns s up to its first zero byte. Redis loses the rest where it passes a string to the C library.
func CString(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return s
}

// FormatNumber formats n as C does for %.*g. NaN has no sign, because that depends on the processor.
func FormatNumber(n float64, digits int) string {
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

// ParseNumber reads a decimal or hexadecimal number, and reports whether the text is one.
func ParseNumber(text string) (float64, bool) {
	if len(text) > maxNumber {
		return 0, false
	}
	text = strings.ToLower(strings.Trim(CString(text), spaces))
	switch {
	case strings.Contains(text, "_"):
		return 0, false
	case text == "-nan" || text == "+nan":
		return math.NaN(), true
	case strings.Contains(text, "x") && !strings.Contains(text, "p"):
		text += "p0"
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

func toNumber(v Value) (float64, bool) {
	switch v := v.(type) {
	case float64:
		return v, true
	case string:
		return ParseNumber(v)
	}
	return 0, false
}

// ToInteger drops the fraction. Numbers that are out of range give the least integer, as they do in Redis
// on x86-64.
func ToInteger(n float64) int64 {
	if n >= math.MinInt64 && n < math.MaxInt64 {
		return int64(n)
	}
	return math.MinInt64
}

// Buffer builds a string, and charges its host for it.
type Buffer struct {
	Host Host
	b    []byte
}

// Add appends a string.
func (b *Buffer) Add(s string) {
	b.Host.Charge(len(s))
	b.b = append(b.b, s...)
}

// AddByte appends a byte.
func (b *Buffer) AddByte(c byte) {
	b.Host.Charge(1)
	b.b = append(b.b, c)
}

func (b *Buffer) String() string { return string(b.b) }
