package script

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// memoryPrelude begins the scripts of runWithin. new returns a string that nothing else refers to.
const memoryPrelude = `local t, big = {}, ('x'):rep(1e5) local function new() return big .. 'x' end `

func liveHeap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// runWithin runs a script with a limit on its memory. Whenever the run counts its memory, the test checks
// the heap of Go against that limit.
func runWithin(t *testing.T, limit int, source string) error {
	t.Helper()
	c, before, most := callOf(t, memoryPrelude+source), liveHeap(), 0
	c.Written = func() int {
		most = max(most, liveHeap()-before)
		return 0
	}
	_, err := runnerWith(limits{time: time.Minute, commandTime: time.Minute, memory: limit}).Run(t.Context(), c)
	if most > 2*limit {
		t.Errorf("the script has held %.1f times the limit", float64(most)/float64(limit))
	}
	return err
}

func wantOutOfMemory(t *testing.T, limit int, source string) {
	t.Helper()
	if err := runWithin(t, limit, source); err == nil || !strings.Contains(err.Error(), "the script needs more than") {
		t.Errorf("got %.200v, want the limit of the memory", err)
	}
}

func TestGreedyScriptsStayWithinTheirMemory(t *testing.T) {
	limit := 4 << 20
	if linktest.IsLong() {
		limit = MaxMemory
	}
	for name, source := range map[string]string{
		"rep":                   `return ('x'):rep(2e9)`,
		"doubling":              `while true do big = big .. big end`,
		"array":                 `for i = 1, 1e9 do t[i] = i + 0.5 end`,
		"hash":                  `for i = 1, 1e9 do t['k' .. i] = i end`,
		"hash of numbers":       `for i = 1, 1e9 do t[-i] = tostring(t) end`,
		"insert":                `while true do table.insert(t, 1) end`,
		"rawset":                `for i = 1, 1e9 do rawset(t, i, i) end`,
		"__newindex":            `local u = setmetatable({}, {__newindex = t}) for i = 1, 1e9 do u[i] = i end`,
		"sparse arrays":         `while true do t = {t} t[2e4] = 1 end`,
		"sparse constructors":   `while true do t = {t, [2e4] = 1} end`,
		"nested tables":         `while true do t = {next = t} end`,
		"tables in a test":      `local function keep(u) u[1], t = t, u return true end while keep({}) do end`,
		"unpack":                `local u = {big:byte(1, 5000)} while true do t = {t, unpack(u)} end`,
		"closures":              `while true do local u = t t = function() return u end end`,
		"iterators":             `for i = 1, 1e9 do t[i] = big:gmatch('x') end`,
		"varargs":               `local function f(...) return arg end while true do t = f(t, big:byte(1, 100)) end`,
		"Go stack":              `local function f() return ` + strings.Repeat("not ", 400) + `f() end pcall(f)`,
		"gsub":                  `return big:gsub('x', big)`,
		"gsub of captures":      `return big:gsub('.+', ('%0'):rep(1e4))`,
		"format":                `while true do big = string.format('%s%q', big, big) end`,
		"upper":                 `for i = 1, 1e9 do t[i] = big:upper() end`,
		"table.concat":          `for i = 1, 5000 do t[i] = big end return table.concat(t)`,
		"error messages":        `for i = 1, 1e9 do t[i] = select(2, pcall(error, big)) end`,
		"caught limit":          `while true do pcall(string.rep, big, 1e4) end`,
		"cjson.encode":          `t = {big} for i = 1, 40 do t = {t, t} end return cjson.encode(t)`,
		"cjson.decode":          `return cjson.decode('[' .. ('{"a":1},'):rep(3e5) .. '1]')`,
		"tonumber":              `big = big:rep(10) while true do t = {t, tonumber(big), tonumber(big, 16), ('x'):rep(1e4)} end`,
		"answers":               `for i = 1, 1e9 do t[i] = redis.call('GET', 'k') end`,
		"result":                `t = {big} for i = 1, 40 do t = {t, t} end return t`,
		"keys":                  `for i = 1, 1e9 do t[big .. i] = true end`,
		"metatables":            `while true do t = setmetatable({}, {t, new()}) end`,
		"subjects of iterators": `for i = 1, 1e9 do t[i] = new():gmatch('x') end`,
		"patterns of iterators": `for i = 1, 1e9 do t[i] = big:gmatch(new()) end`,
	} {
		t.Run(name, func(t *testing.T) { wantOutOfMemory(t, limit, source) })
	}
}

// Each call of f has a string that no variable refers to, and calls f again.
func TestValuesThatOnlyTheInterpreterHoldsCount(t *testing.T) {
	for name, body := range map[string]string{
		"operand":               `return new() == f()`,
		"indexed table":         `return ({new()})[f()]`,
		"key in a constructor":  `return {[new()] = f()}`,
		"table in construction": `return {a = new(), b = f()}`,
		"concatenation":         `return new() .. f()`,
		"argument":              `type(new(), f())`,
		"called function":       `holder()(f())`,
		"running function":      `(function() local s = new() return function() f() return s end end)()()`,
		"target":                `({new()}).x = f()`,
		"bound":                 `for i = new(), f() do end`,
		"iterator":              `for _ in holder() do f() end`,
		"state of a loop":       `for _ in next, {1, new()} do f() end`,
		"control variable":      `for s in new do s = nil f() end`,
		"result of gsub":        `('ab'):gsub('.', function(c) return c == 'a' and big or f() end)`,
		"caught table":          `pcall(function() error(setmetatable({new()}, {__index = function(e) e = nil f() end})) end)`,
		"pivot":                 `local l, n = {1, 2, 3, 4}, 0 table.sort(l, function(a, b) n = n + 1 if n == 3 then l[2] = new() elseif n == 4 then a, b, l[3] = nil f() end end)`,
	} {
		t.Run(name, func(t *testing.T) {
			const holder = `local function holder() local s = new() return function() return #s end end `
			wantOutOfMemory(t, 4<<20, holder+`local function f() `+body+` end f()`)
		})
	}
}

// Each script allocates about 10 MB, of which little stays in use.
func TestGarbageDoesNotCount(t *testing.T) {
	for name, body := range map[string]string{
		"appending":        `big = big .. 'x'`,
		"tables":           `t = {big:byte(1, 2000)}`,
		"cycles":           `local u = {new()} u.self = function() return u end`,
		"shared string":    `t[i] = big new()`,
		"substrings":       `t[i] = new():sub(1, 10)`,
		"matches":          `t[i] = new():match('x')`,
		"captures":         `t[i] = new():match('(x)')`,
		"messages":         `t[i] = select(2, pcall(assert, false, 'a\0' .. big))`,
		"caught errors":    `pcall(function() return new() == error() end)`,
		"loops that break": `for _ in next, {new()} do break end`,
		"libraries":        `cjson.decode('"' .. big .. '"')`,
		"commands":         `redis.call('SET', 'k', big)`,
	} {
		t.Run(name, func(t *testing.T) {
			if err := runWithin(t, 2<<20, `for i = 1, 100 do `+body+` end`); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestGarbageDoesNotCountTowardsTheShareOfTheNode(t *testing.T) {
	c := callOf(t, `local s = ('x'):rep(4e5) for i = 1, 20 do s = s .. 'x' end return #s`)
	c.Memory = budget.New(4<<20, time.Hour).Open(func() bool { return false })
	wantAnswer(t, c, ":400020")
}

func TestScriptsDrawOnTheMemoryOfTheNode(t *testing.T) {
	memory := budget.New(4<<20, time.Hour)
	for size, want := range map[int]error{500_000: nil, 5_000_000: store.Overloaded} {
		c := callOf(t, fmt.Sprintf(`return #('x'):rep(%d)`, size))
		c.Memory = memory.Open(func() bool { return false })
		if _, err := NewRunner().Run(t.Context(), c); !errors.Is(err, want) || memory.Used() != 0 {
			t.Errorf("%d bytes: got %v, want %v; %d bytes are still held", size, err, want, memory.Used())
		}
	}
}
