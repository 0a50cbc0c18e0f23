package script

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/lua"
)

// doubleDigits is the precision of a number in an answer or in a command.
const doubleDigits = 17

// cutAnswer converts the first answer in RESP2 to a value.
func cutAnswer(l *lua.State, answer []byte) (v lua.Value, rest []byte) {
	line, rest, _ := bytes.Cut(answer[1:], []byte("\r\n"))
	switch answer[0] {
	case '+':
		return tagged(l, "ok", string(line)), rest
	case '-':
		return tagged(l, "err", string(line)), rest
	}
	n, _ := strconv.ParseInt(string(line), 10, 64) // the node has written it
	switch {
	case answer[0] == ':':
		return float64(n), rest
	case n < 0:
		return false, rest
	case answer[0] == '$':
		l.Charge(int(n))
		return string(rest[:n]), rest[n+2:]
	}
	t := l.NewTable(0, 0)
	for i := range int(n) {
		v, rest = cutAnswer(l, rest)
		l.SetElement(t, i+1, v)
	}
	return t, rest
}

// field returns a field of a table, and reports whether v is a table that has it with the type T.
func field[T any](v, name lua.Value) (value T, ok bool) {
	if t, isTable := v.(*lua.Table); isTable {
		value, ok = t.Get(name).(T)
	}
	return value, ok
}

var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

// answerWriter converts the result of a script to an answer.
type answerWriter struct {
	*run
	out []byte
}

func (w *answerWriter) value(v lua.Value, depth int) {
	w.Step()
	switch v := v.(type) {
	case string:
		w.bulk("$", v)
	case float64:
		w.line(":", strconv.FormatInt(lua.ToInteger(v), 10))
	case *lua.Table:
		if !w.taggedScalar(v) {
			w.collection(v, depth+1)
		}
	default:
		if isTrue, _ := v.(bool); isTrue {
			w.line(":", "1")
		} else if w.RESP3 {
			w.line("_", "")
		} else {
			w.line("$", "-1")
		}
	}
}

// taggedScalar writes a table that stands for a single value, and reports whether t is such a table.
func (w *answerWriter) taggedScalar(t *lua.Table) bool {
	if text, ok := field[string](t, "err"); ok {
		w.line("-", oneLine.Replace(strings.TrimRight(lua.CString(text), "\r\n")))
	} else if text, ok := field[string](t, "ok"); ok {
		w.line("+", oneLine.Replace(lua.CString(text)))
	} else if n, ok := field[float64](t, "double"); ok {
		w.number(",", lua.FormatNumber(n, doubleDigits))
	} else if text, ok := field[string](t, "big_number"); ok {
		w.number("(", oneLine.Replace(text))
	} else {
		return w.verbatim(t.Get("verbatim_string"))
	}
	return true
}

// number writes a kind of number that RESP2 sends as a string.
func (w *answerWriter) number(prefix, text string) {
	if w.RESP3 {
		w.line(prefix, text)
	} else {
		w.bulk("$", text)
	}
}

// verbatim writes a string with its format, and reports whether v is a table that has both.
func (w *answerWriter) verbatim(v lua.Value) bool {
	format, hasFormat := field[string](v, "format")
	text, hasText := field[string](v, "string")
	switch {
	case !hasFormat || !hasText:
		return false
	case w.RESP3:
		w.bulk("=", (lua.CString(clip(format)) + "   ")[:3]+":"+text) // a format has three bytes
	default:
		w.bulk("$", text)
	}
	return true
}

// collection writes a map, a set, or the elements of a table up to the first nil.
func (w *answerWriter) collection(t *lua.Table, depth int) {
	if depth > maxDepth {
		w.stop(Error("ERR reached lua stack limit"))
	}
	if entries, ok := field[*lua.Table](t, "map"); ok {
		w.header("%", entries, 2)
		for key, value := range entries.All() {
			w.value(key, depth)
			w.value(value, depth)
		}
		return
	}
	if members, ok := field[*lua.Table](t, "set"); ok {
		w.header("~", members, 1)
		for key := range members.All() {
			w.value(key, depth)
		}
		return
	}
	length := t.Prefix()
	w.line("*", strconv.Itoa(length))
	for i := range length {
		w.value(t.Element(i+1), depth)
	}
}

// header begins a map or a set. In RESP2 that is an array with perEntry elements for each entry.
func (w *answerWriter) header(prefix string, t *lua.Table, perEntry int) {
	n := 0
	for range t.All() {
		n++
	}
	if !w.RESP3 {
		prefix, n = "*", n*perEntry
	}
	w.line(prefix, strconv.Itoa(n))
}

func (w *answerWriter) bulk(prefix, text string) {
	w.line(prefix, strconv.Itoa(len(text)))
	w.line("", text)
}

func (w *answerWriter) line(prefix, text string) {
	w.state.Charge(len(prefix) + len(text) + len("\r\n"))
	w.out = append(append(append(w.out, prefix...), text...), "\r\n"...)
}
