package lua

import "math"

// This file reads the arguments of a Go function. They count from 1. A method that expects a type raises an
// error for another one.

// Args returns all arguments. The caller must not change or keep the slice.
func (l *State) Args() []Value { return l.stack[l.base : l.base+l.args] }

// Arg returns an argument, or nil if it is absent.
func (l *State) Arg(n int) Value {
	if n > l.args {
		return nil
	}
	return l.stack[l.base+n-1]
}

// ArgError raises an error about an argument. It does not return.
func (l *State) ArgError(n int, message string) {
	name := "?"
	if l.calledAs != nil {
		name = l.calledAs.name
		if l.calledAs.kind == "method" {
			n--
		}
	}
	if n == 0 {
		l.RaiseError("calling '%s' on bad self (%s)", name, message)
	}
	l.RaiseError("bad argument #%d to '%s' (%s)", n, name, message)
}

func (l *State) typeError(n int, want string) {
	got := "no value"
	if n <= l.args {
		got = TypeName(l.Arg(n))
	}
	l.ArgError(n, want+" expected, got "+got)
}

// anyArg returns an argument that may be nil but not absent.
func (l *State) anyArg(n int) Value {
	if n > l.args {
		l.ArgError(n, "value expected")
	}
	return l.Arg(n)
}

func (l *State) tableArg(n int) *Table {
	t, ok := l.Arg(n).(*Table)
	if !ok {
		l.typeError(n, "table")
	}
	return t
}

func (l *State) functionArg(n int) *Function {
	f, ok := l.Arg(n).(*Function)
	if !ok {
		l.typeError(n, "function")
	}
	return f
}

// StringArg returns an argument that is a string or a number.
func (l *State) StringArg(n int) string {
	if !IsText(l.Arg(n)) {
		l.typeError(n, "string")
	}
	return ToString(l.Arg(n))
}

func (l *State) optionalString(n int, def string) string {
	if l.Arg(n) == nil {
		return def
	}
	return l.StringArg(n)
}

func (l *State) numberArg(n int) float64 {
	number, ok := toNumber(l.Arg(n))
	if !ok {
		l.typeError(n, "number")
	}
	return number
}

// IntArg returns an argument that is an index or a count. Like Redis, it keeps only the low 32 bits.
func (l *State) IntArg(n int) int { return int(int32(ToInteger(l.numberArg(n)))) }

func (l *State) optionalInt(n, def int) int {
	if l.Arg(n) == nil {
		return def
	}
	return l.IntArg(n)
}

// positionArg returns an argument that is a position in s, counted from 1. A negative one counts from the end.
func (l *State) positionArg(n int, s string) int {
	at := ToInteger(l.numberArg(n))
	if at < 0 {
		at += int64(len(s)) + 1
	}
	return int(max(0, min(at, math.MaxInt32)))
}

func (l *State) optionalPosition(n int, s string, def int) int {
	if l.Arg(n) == nil {
		return def
	}
	return l.positionArg(n, s)
}
