package lua

import (
	"math"
	"strings"
)

// This file has the operators and their metamethods (Lua 5.1 Reference Manual, 2.8).

// maxChain is how many metatables the access to a field may pass.
const maxChain = 100

// metatable returns the metatable of a value, or nil.
func (l *State) metatable(v Value) *Table {
	switch v := v.(type) {
	case *Table:
		return v.Meta
	case string:
		return l.stringMeta
	}
	return nil
}

// metamethod returns the handler of an event, or nil.
func (l *State) metamethod(v, event Value) Value {
	if meta := l.metatable(v); meta != nil {
		return meta.Get(event)
	}
	return nil
}

// eitherMetamethod returns the handler of x, or else that of y.
func (l *State) eitherMetamethod(x, y, event Value) Value {
	if handler := l.metamethod(x, event); handler != nil {
		return handler
	}
	return l.metamethod(y, event)
}

// commonMetamethod returns the handler of x if y has the same type and handler, and otherwise nil.
func (l *State) commonMetamethod(x, y, event Value) Value {
	handler := l.metamethod(x, event)
	if handler == nil || TypeName(x) != TypeName(y) || handler != l.metamethod(y, event) {
		return nil
	}
	return handler
}

// failOperand raises the error for an operand of the wrong type.
func (l *State) failOperand(action string, v Value, from *origin) {
	if from == nil {
		l.fail("attempt to %s a %s value", action, TypeName(v))
	} else {
		l.fail("attempt to %s %s '%s' (a %s value)", action, from.kind, from.name, TypeName(v))
	}
}

// index returns object[key].
func (l *State) index(object, key Value, from *origin) Value {
	for range maxChain {
		l.Step()
		t, isTable := object.(*Table)
		if isTable {
			if v := t.Get(key); v != nil {
				return v
			}
		}
		switch handler := l.metamethod(object, "__index").(type) {
		case nil:
			if !isTable {
				l.failOperand("index", object, from)
			}
			return nil
		case *Function:
			return l.callValue(handler, object, key)
		default:
			object, from = handler, nil
		}
	}
	l.fail("loop in gettable")
	return nil
}

// setIndex assigns to object[key].
func (l *State) setIndex(object, key, v Value, from *origin) {
	for range maxChain {
		t, ok := object.(*Table)
		if !ok {
			l.failOperand("index", object, from)
		}
		at, handler := l.writableEntry(t, key), l.metamethod(t, "__newindex")
		if *at != nil || handler == nil {
			*at = v
			return
		}
		if f, ok := handler.(*Function); ok {
			l.callValue(f, t, key, v)
			return
		}
		object, from = handler, nil
	}
	l.fail("loop in settable")
}

type arithmeticOperator struct {
	event Value
	apply func(a, b float64) float64
}

var (
	arithmeticOperators = map[string]*arithmeticOperator{
		"+": {"__add", func(a, b float64) float64 { return a + b }},
		"-": {"__sub", func(a, b float64) float64 { return a - b }},
		"*": {"__mul", func(a, b float64) float64 { return a * b }},
		"/": {"__div", func(a, b float64) float64 { return a / b }},
		// The conversion prevents a fused multiply-add, which rounds differently.
		"%": {"__mod", func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }},
		"^": {"__pow", power},
	}
	negation = &arithmeticOperator{"__unm", func(a, _ float64) float64 { return -a }}
)

// arithmetic applies an operator to numbers, to strings that are numbers, or to values with a metamethod.
func (l *State) arithmetic(op *arithmeticOperator, x, y Value, xFrom, yFrom *origin) Value {
	l.Step()
	a, xIsNumber := toNumber(x)
	b, yIsNumber := toNumber(y)
	if xIsNumber && yIsNumber {
		return op.apply(a, b)
	}
	handler := l.eitherMetamethod(x, y, op.event)
	if handler == nil {
		if xIsNumber {
			x, xFrom = y, yFrom
		}
		l.failOperand("perform arithmetic on", x, xFrom)
	}
	return l.callValue(handler, x, y)
}

func (l *State) negate(v Value, from *origin) Value { return l.arithmetic(negation, v, v, from, from) }

func (l *State) length(v Value, from *origin) Value {
	l.Step()
	switch v := v.(type) {
	case string:
		return float64(len(v))
	case *Table:
		return float64(v.length())
	}
	l.failOperand("get length of", v, from)
	return nil
}

var comparisons = map[string]func(l *State, x, y Value) bool{
	"==": (*State).equal,
	"<":  (*State).less,
	"<=": (*State).lessOrEqual,
	"~=": func(l *State, x, y Value) bool { return !l.equal(x, y) },
	">":  func(l *State, x, y Value) bool { return l.less(y, x) },
	">=": func(l *State, x, y Value) bool { return l.lessOrEqual(y, x) },
}

func (l *State) equal(x, y Value) bool {
	l.Step()
	if x == y {
		return true
	}
	handler := l.commonMetamethod(x, y, "__eq")
	return handler != nil && isTrue(l.callValue(handler, x, y))
}

// both returns x and y if both have the type T.
func both[T any](x, y Value) (a, b T, ok bool) {
	a, xOK := x.(T)
	b, yOK := y.(T)
	return a, b, xOK && yOK
}

func (l *State) less(x, y Value) bool {
	l.Step()
	if a, b, ok := both[float64](x, y); ok {
		return a < b
	}
	if a, b, ok := both[string](x, y); ok {
		return a < b
	}
	return isTrue(l.callValue(l.lessMetamethod(x, y), x, y))
}

func (l *State) lessOrEqual(x, y Value) bool {
	l.Step()
	if a, b, ok := both[float64](x, y); ok {
		return a <= b
	}
	if a, b, ok := both[string](x, y); ok {
		return a <= b
	}
	if handler := l.commonMetamethod(x, y, "__le"); handler != nil {
		return isTrue(l.callValue(handler, x, y))
	}
	return !isTrue(l.callValue(l.lessMetamethod(x, y), y, x))
}

// lessMetamethod returns the handler of __lt, or raises the error that the values cannot be compared.
func (l *State) lessMetamethod(x, y Value) Value {
	handler := l.commonMetamethod(x, y, "__lt")
	if handler == nil {
		if TypeName(x) == TypeName(y) {
			l.fail("attempt to compare two %s values", TypeName(x))
		}
		l.fail("attempt to compare %s with %s", TypeName(x), TypeName(y))
	}
	return handler
}

// concat applies ".." to the values of the operands, from right to left. It pops them, from base on.
func (l *State) concat(base int, operands []operand) Value {
	for last := len(l.stack) - 1; last > base; last = len(l.stack) - 1 {
		first := last - 1
		x, y := l.stack[first], l.stack[last]
		var result Value
		if IsText(x) && IsText(y) {
			for first > base && IsText(l.stack[first-1]) {
				first--
			}
			result = l.join(l.stack[first:], "")
		} else if handler := l.eitherMetamethod(x, y, "__concat"); handler != nil {
			result = l.callValue(handler, x, y)
		} else if IsText(x) {
			l.failOperand("concatenate", y, operands[last-base].from)
		} else {
			l.failOperand("concatenate", x, operands[first-base].from)
		}
		l.stack = append(l.stack[:first], result)
	}
	return l.popFirst(base)
}

// join concatenates strings and numbers.
func (l *State) join(values []Value, separator string) string {
	parts, size := make([]string, 0, 8), int64(0)
	for _, v := range values {
		l.Step()
		part := ToString(v)
		parts, size = append(parts, part), size+int64(len(part)+len(separator))
	}
	l.Charge(int(min(size, math.MaxInt32)))
	return strings.Join(parts, separator)
}
