package script

import (
	"maps"
	"math"
	"math/rand/v2"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

type functions map[string]lua.LGFunction

// openLibraries creates the globals. They have nothing that reaches files, the network or the process, and
// nothing that loads code.
func (m *machine) openLibraries(l *lua.LState) {
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		l.Push(l.NewFunction(open))
		l.Call(0, 0)
	}
	m.target = m.library(l, functions{"__newindex": m.assign}, "", "")
	m.null = l.NewUserData()

	base := m.guards()
	maps.Copy(base, functions{
		"pcall": m.pcall, "xpcall": m.xpcall, "tonumber": luaToNumber, "tostring": luaToString,
		"rawset": m.luaRawSet, "setmetatable": m.changing(original(l, "_G", "setmetatable")),
	})
	m.globals = m.library(l, base, "_G", "_VERSION assert error getmetatable ipairs next pairs rawequal rawget select type unpack")
	stringLibrary := m.library(l, m.stringFunctions(), "string", "len")
	m.setGlobal("_G", m.globals)
	m.setGlobal("string", stringLibrary)
	m.setGlobal("table", m.library(l, m.tableFunctions(l), "table", "getn maxn"))
	m.setGlobal("math", m.mathLibrary(l))
	m.setGlobal("cjson", m.jsonLibrary(l))
	m.setGlobal("redis", m.redisLibrary(l))
	m.globals.Metatable = m.library(l, functions{"__index": refuseUnknownGlobal}, "", "")

	ofStrings := m.library(l, stringArithmetic(), "", "")
	ofStrings.RawSetString("__index", stringLibrary)
	l.SetMetatable(lua.LString(""), ofStrings)

	// The environment of scripts is empty, so that every assignment to a global reaches its metatable.
	ofEnv := m.library(l, functions{"__newindex": refuseChange}, "", "")
	ofEnv.RawSetString("__index", m.globals)
	l.Env = l.NewTable()
	l.Env.Metatable = ofEnv
}

// library returns a read-only table with the functions, and with the named members of a library of gopher-lua.
func (m *machine) library(l *lua.LState, own functions, from, names string) *lua.LTable {
	t := l.SetFuncs(l.NewTable(), own)
	for name := range strings.FieldsSeq(names) {
		t.RawSetString(name, l.GetField(l.GetGlobal(from), name))
	}
	m.readOnly[t] = true
	return t
}

// original returns a function of a library of gopher-lua.
func original(l *lua.LState, library, name string) lua.LGFunction {
	return l.GetField(l.GetGlobal(library), name).(*lua.LFunction).GFunction
}

func refuseUnknownGlobal(l *lua.LState) int {
	l.RaiseError("Script attempted to access nonexistent global variable '%s'", clip(toString(l.Get(2))))
	return 0
}

func (m *machine) luaRawSet(l *lua.LState) int {
	m.rawSet(l, l.CheckTable(1), l.CheckAny(2), l.CheckAny(3))
	return push(l, l.Get(1))
}

// protect calls the function on the stack of l with the other values there. It replaces them by true and the
// results, or returns the value that was raised.
func (m *machine) protect(l *lua.LState) (raised lua.LValue) {
	l.CheckAny(1)
	if m.protected == maxProtected {
		l.RaiseError("stack overflow")
	}
	m.protected++
	defer func() { m.protected-- }()
	inner := m.state(m.protected)
	inner.SetContext(m.run)
	inner.SetTop(0)
	l.XMoveTo(inner, l.GetTop())
	if err := inner.PCall(inner.GetTop()-1, lua.MultRet, nil); err != nil {
		m.step()
		raised = errorValue(err)
		if message, ok := raised.(lua.LString); ok {
			m.charge(len(message)) // it is a new string with the position
		}
		return raised
	}
	l.Push(lua.LTrue)
	inner.XMoveTo(l, inner.GetTop())
	return nil
}

// pcall returns the error of a command as a string, as it does in Redis.
func (m *machine) pcall(l *lua.LState) int {
	raised := m.protect(l)
	if raised == nil {
		return l.GetTop()
	}
	if text, ok := field(raised, "err"); ok {
		raised = lua.LString(text)
	}
	return push(l, lua.LFalse, raised)
}

func (m *machine) xpcall(l *lua.LState) int {
	handler := l.CheckFunction(2)
	l.SetTop(1)
	raised := m.protect(l)
	if raised == nil {
		return l.GetTop()
	}
	push(l, lua.LFalse, handler, raised)
	l.Call(1, 1)
	return 2
}

func (m *machine) tableFunctions(l *lua.LState) functions {
	return functions{
		"concat": m.tableConcat,
		"insert": m.changing(m.tableInsert),
		"remove": m.changing(tableRemove),
		"sort":   m.changing(m.tableSort(original(l, "table", "sort"))),
	}
}

func (m *machine) tableConcat(l *lua.LState) int {
	t, separator := l.CheckTable(1), ""
	if l.Get(2) != lua.LNil {
		separator = stringArg(l, 2)
	}
	var parts []string
	for i, last := optionalInt(l, 3, 1), optionalInt(l, 4, t.Len()); i <= last; i++ {
		v := t.RawGet(lua.LNumber(i))
		if !lua.LVCanConvToString(v) {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", v.Type(), i)
		}
		parts = append(parts, toString(v))
	}
	return push(l, m.join(parts, separator))
}

func (m *machine) tableInsert(l *lua.LState) int {
	t := l.CheckTable(1)
	end := t.Len() + 1
	at := end
	switch l.GetTop() {
	case 2:
	case 3:
		at = intArg(l, 2)
	default:
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	if at >= 1 && at < end {
		m.charge(entryCost)
		t.Insert(at, l.Get(3))
		return 0
	}
	m.rawSet(l, t, lua.LNumber(at), l.Get(-1))
	return 0
}

func tableRemove(l *lua.LState) int {
	t := l.CheckTable(1)
	length := t.Len()
	if at := optionalInt(l, 2, length); at >= 1 && at <= length {
		return push(l, t.Remove(at))
	}
	return 0
}

// tableSort returns table.sort. It lets the original sort a copy, because that would include the unused end of
// an array, and gives it a comparison that checks the time.
func (m *machine) tableSort(sort lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		t, less := l.CheckTable(1), l.OptFunction(2, nil)
		length := t.Len()
		m.charge(gapCost * length)
		sorted := l.CreateTable(length, 0)
		for i := 1; i <= length; i++ {
			sorted.RawSetInt(i, t.RawGetInt(i))
		}
		l.SetTop(0)
		push(l, sorted, l.NewFunction(func(l *lua.LState) int {
			if m.step(); less == nil {
				return push(l, lua.LBool(l.LessThan(l.Get(1), l.Get(2))))
			}
			l.Insert(less, 1)
			l.Call(2, 1)
			return 1
		}))
		sort(l)
		for i := 1; i <= length; i++ {
			t.RawSetInt(i, sorted.RawGetInt(i))
		}
		return 0
	}
}

func (m *machine) mathLibrary(l *lua.LState) *lua.LTable {
	t := m.library(l, functions{"random": m.mathRandom, "randomseed": m.mathRandomSeed}, "math",
		"abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp ldexp log log10 max min modf pi pow rad sin sinh sqrt tan tanh")
	t.RawSetString("huge", lua.LNumber(math.Inf(1)))
	return t
}

func (m *machine) mathRandomSeed(l *lua.LState) int {
	m.random = rand.New(rand.NewPCG(uint64(intArg(l, 1)), 0))
	return 0
}

func (m *machine) mathRandom(l *lua.LState) int {
	if m.random == nil {
		m.random = rand.New(rand.NewPCG(rand.Uint64(), 0))
	}
	r := m.random.Float64()
	if l.GetTop() == 0 {
		return push(l, lua.LNumber(r))
	}
	low, high := 1.0, float64(intArg(l, 1))
	if l.GetTop() > 1 {
		low, high = high, float64(intArg(l, 2))
	}
	if low > high {
		l.ArgError(l.GetTop(), "interval is empty")
	}
	return push(l, lua.LNumber(low+math.Floor(r*(high-low+1))))
}
