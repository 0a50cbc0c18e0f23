package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// Bytes that are charged for values. They are the most that gopher-lua may allocate.
const (
	// tableCost covers an empty table with the room that it gets for its first entries.
	tableCost = 3 << 10
	// entryCost covers an entry of a table, or an upvalue. A number in it may keep a block of 32 numbers alive.
	entryCost = 320
	// gapCost covers an unused element of an array.
	gapCost = 32
	// tailCallCost covers the line that a tail call adds to the traceback of an error.
	tailCallCost = 64

	// maxArray is the first index that is not kept in an array. No script can fill more elements.
	maxArray = MaxMemory / entryCost
	// maxChain is how many metatables an assignment may pass.
	maxChain = 100
)

// guards returns the functions that rewritten scripts call.
func (m *machine) guards() functions {
	return functions{
		guardCharge: func(l *lua.LState) int {
			m.charge(max(0, l.CheckInt(1)))
			return 0
		},
		guardSpread: func(l *lua.LState) int {
			m.charge(entryCost * l.GetTop())
			return l.GetTop()
		},
		guardIndex: func(l *lua.LState) int {
			m.charge(gapCost * arrayIndex(l.Get(1)))
			return 1
		},
		guardTarget: func(l *lua.LState) int {
			return push(l, &lua.LUserData{Value: l.Get(1), Metatable: m.target})
		},
		guardNumber: func(l *lua.LState) int {
			if n, ok := toNumber(l.Get(1)); ok {
				return push(l, lua.LNumber(n))
			}
			return 1 // the loop raises the error
		},
		guardValues: (*lua.LState).GetTop,
		guardConcat: m.concat,
	}
}

// push returns values from a function.
func push(l *lua.LState, values ...lua.LValue) int {
	for _, v := range values {
		l.Push(v)
	}
	return len(values)
}

// arrayIndex returns the key if a table keeps it in its array, and otherwise 0.
func arrayIndex(key lua.LValue) int {
	if n, ok := key.(lua.LNumber); ok && n >= 1 && n < maxArray {
		return int(n)
	}
	return 0
}

// assign is the metamethod __newindex of the guard (target). It assigns as Lua does.
func (m *machine) assign(l *lua.LState) int {
	object, key, value := l.CheckUserData(1).Value.(lua.LValue), l.Get(2), l.Get(3)
	for range maxChain {
		t, ok := object.(*lua.LTable)
		if !ok {
			l.RaiseError("attempt to index a %s value", object.Type())
		}
		handler := l.GetMetaField(t, "__newindex")
		switch {
		case handler == lua.LNil || t.RawGet(key) != lua.LNil:
			m.rawSet(l, t, key, value)
			return 0
		case handler.Type() == lua.LTFunction:
			l.Call(push(l, handler, t, key, value)-1, 0)
			return 0
		}
		object = handler
	}
	l.RaiseError("loop in settable")
	return 0
}

func (m *machine) rawSet(l *lua.LState, t *lua.LTable, key, value lua.LValue) {
	m.checkWritable(l, t)
	if t.RawGet(key) == lua.LNil {
		if value == lua.LNil && key != lua.LNil {
			return // it would fill the array up to the key
		}
		m.chargeEntry(t, key)
	}
	l.RawSet(t, key, value)
}

func (m *machine) chargeEntry(t *lua.LTable, key lua.LValue) {
	m.charge(entryCost)
	if i := arrayIndex(key); i > 1 && t.RawGetInt(i-1) == lua.LNil {
		m.charge(gapCost * max(0, i-t.Len()))
	}
}

func (m *machine) checkWritable(l *lua.LState, t *lua.LTable) {
	if m.readOnly[t] {
		refuseChange(l)
	}
}

func refuseChange(l *lua.LState) int {
	l.RaiseError("Attempt to modify a readonly table")
	return 0
}

// changing returns a function that calls f if its first argument is a table that may be changed.
func (m *machine) changing(f lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		m.checkWritable(l, l.CheckTable(1))
		return f(l)
	}
}

// concat is the operator .. for any number of operands. Like the operator, it begins at the right.
func (m *machine) concat(l *lua.LState) int {
	for last := l.GetTop(); last > 1; last = l.GetTop() {
		first := last + 1
		for first > 1 && lua.LVCanConvToString(l.Get(first-1)) {
			first--
		}
		var joined lua.LValue
		if first < last {
			parts := make([]string, 0, last-first+1)
			for i := first; i <= last; i++ {
				parts = append(parts, toString(l.Get(i)))
			}
			joined = m.join(parts, "")
		} else {
			first = last - 1
			joined = concatObjects(l, l.Get(first), l.Get(last))
		}
		l.SetTop(first - 1)
		l.Push(joined)
	}
	return 1
}

// concatObjects calls the metamethod __concat.
func concatObjects(l *lua.LState, a, b lua.LValue) lua.LValue {
	for _, operand := range []lua.LValue{a, b} {
		if handler := l.GetMetaField(operand, "__concat"); handler != lua.LNil {
			l.Call(push(l, handler, a, b)-1, 1)
			return l.Get(-1)
		}
	}
	if lua.LVCanConvToString(a) {
		a = b
	}
	l.RaiseError("attempt to concatenate a %s value", a.Type())
	return nil
}

func (m *machine) join(parts []string, separator string) lua.LString {
	for _, p := range parts {
		m.charge(len(p) + len(separator))
	}
	return lua.LString(strings.Join(parts, separator))
}

// buffer builds a string, and charges for it.
type buffer struct {
	run *run
	b   []byte
}

func (b *buffer) add(s string) {
	b.run.charge(len(s))
	b.b = append(b.b, s...)
}

func (b *buffer) addByte(c byte) {
	b.run.charge(1)
	b.b = append(b.b, c)
}

func (b *buffer) value() lua.LString { return lua.LString(b.b) }
