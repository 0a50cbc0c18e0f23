package script

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"
)

var logLevels = []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"}

// redisLibrary returns the table redis.
func (m *machine) redisLibrary(l *lua.LState) *lua.LTable {
	t := m.library(l, functions{
		"call":         m.redisCall,
		"pcall":        func(l *lua.LState) int { return push(l, m.command(l)) },
		"log":          m.redisLog,
		"sha1hex":      m.redisSHA1,
		"status_reply": func(l *lua.LState) int { return push(l, m.tagged(l, "ok", stringArg(l, 1))) },
		"error_reply":  m.redisErrorReply,
		// Scripts for Redis before 5 call this to replicate their writes, and not themselves.
		"replicate_commands": func(l *lua.LState) int { return push(l, lua.LTrue) },
	}, "", "")
	for level, name := range logLevels {
		t.RawSetString(name, lua.LNumber(level))
	}
	return t
}

// tagged returns a table with one field, which stands for a status or an error.
func (m *machine) tagged(l *lua.LState, name, text string) *lua.LTable {
	m.charge(tableCost + len(text))
	t := l.CreateTable(0, 1)
	t.RawSetString(name, lua.LString(text))
	return t
}

func (m *machine) redisErrorReply(l *lua.LState) int {
	text := strings.TrimPrefix(stringArg(l, 1), "-")
	if !strings.Contains(text, " ") {
		text = "ERR " + text
	}
	return push(l, m.tagged(l, "err", text))
}

func (m *machine) redisSHA1(l *lua.LState) int {
	return push(l, lua.LString(hashOf([]byte(stringArg(l, 1)))))
}

func (m *machine) redisLog(l *lua.LState) int {
	if level := intArg(l, 1); level < 0 || level >= len(logLevels) {
		l.Error(m.tagged(l, "err", "ERR Invalid debug level."), 0)
	}
	message := clip(stringArg(l, 2))
	for i := 3; i <= l.GetTop() && len(message) < maxMessage; i++ {
		message += " " + clip(toString(l.Get(i)))
	}
	m.Log(message)
	return 0
}

func (m *machine) redisCall(l *lua.LState) int {
	answer := m.command(l)
	if _, failed := field(answer, "err"); failed {
		l.Error(answer, 0)
	}
	return push(l, answer)
}

// command runs the command that the arguments give, and returns its answer.
func (m *machine) command(l *lua.LState) lua.LValue {
	if l.GetTop() == 0 {
		return m.tagged(l, "err", "ERR Please specify at least one argument for this redis lib call")
	}
	args := make([][]byte, l.GetTop())
	for i := range args {
		switch v := l.Get(i + 1).(type) {
		case lua.LNumber:
			args[i] = []byte(formatArgument(float64(v)))
		case lua.LString:
			m.charge(len(v))
			args[i] = []byte(v)
		default:
			return m.tagged(l, "err", "ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	began := time.Now()
	answer, err := m.Command(args)
	if err != nil {
		m.stop(err)
	}
	free := min(time.Since(began), m.limits.commandTime-m.waited)
	m.deadline, m.waited = m.deadline.Add(free), m.waited+free
	v, _ := m.cutAnswer(l, answer)
	return v
}

// cutAnswer converts the first answer in RESP2 to a value.
func (m *machine) cutAnswer(l *lua.LState, answer []byte) (v lua.LValue, rest []byte) {
	line, rest, _ := bytes.Cut(answer[1:], []byte("\r\n"))
	switch answer[0] {
	case '+':
		return m.tagged(l, "ok", string(line)), rest
	case '-':
		return m.tagged(l, "err", string(line)), rest
	}
	n, _ := strconv.ParseInt(string(line), 10, 64) // the node has written it
	switch {
	case answer[0] == ':':
		return lua.LNumber(n), rest
	case n < 0:
		return lua.LFalse, rest
	case answer[0] == '$':
		m.charge(int(n))
		return lua.LString(rest[:n]), rest[n+2:]
	}
	m.charge(tableCost + entryCost*int(n))
	t := l.CreateTable(int(n), 0)
	for range n {
		v, rest = m.cutAnswer(l, rest)
		t.Append(v)
	}
	return t, rest
}

var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

// appendAnswer converts the result of a script to an answer.
func (m *machine) appendAnswer(out []byte, v lua.LValue, depth int) []byte {
	m.step()
	if text, ok := field(v, "err"); ok {
		return m.appendLine(out, "-", oneLine.Replace(text))
	}
	if text, ok := field(v, "ok"); ok {
		return m.appendLine(out, "+", oneLine.Replace(text))
	}
	switch v := v.(type) {
	case lua.LString:
		return m.appendLine(m.appendLine(out, "$", strconv.Itoa(len(v))), "", string(v))
	case lua.LNumber:
		return m.appendLine(out, ":", strconv.FormatInt(toInteger(float64(v)), 10))
	case *lua.LTable:
		return m.appendArray(out, v, depth)
	}
	switch {
	case v == lua.LTrue:
		return m.appendLine(out, ":", "1")
	case m.RESP3:
		return m.appendLine(out, "_", "")
	}
	return m.appendLine(out, "$", "-1")
}

// appendArray appends the elements of a table up to the first nil.
func (m *machine) appendArray(out []byte, t *lua.LTable, depth int) []byte {
	if depth == maxDepth {
		m.stop(Error("ERR reached lua stack limit"))
	}
	length := 0
	for t.RawGetInt(length+1) != lua.LNil {
		length++
	}
	out = m.appendLine(out, "*", strconv.Itoa(length))
	for i := 1; i <= length; i++ {
		out = m.appendAnswer(out, t.RawGetInt(i), depth+1)
	}
	return out
}

func (m *machine) appendLine(out []byte, prefix, text string) []byte {
	m.charge(len(prefix) + len(text) + len("\r\n"))
	return append(append(append(out, prefix...), text...), "\r\n"...)
}
