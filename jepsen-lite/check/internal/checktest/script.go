// Package checktest makes histories for the tests of the checkers.
package checktest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// T is the part of testing.TB that this package needs. rapid.T implements it, too.
type T interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// Script writes a history as a table and reads it back through the real format:
//
//	session begin-end op key arguments   [name=value …]
//	s1 1-2 put x 1 rev=4 replaced=0
//	s2 3-4 get x 1
//	s2 5-6 get x nil
//	s2 7-? put x 2            no answer
//	s2 7-8 put! x 2           failed
//	s2 7-8 cas x 1 2
//	s2 7-8 cas! x 1 2 saw 3   refused
//	s1 9-10 get x a,b         siblings
//	s1 1-2 incr x 3 sum=5     s1 1-2 scan - call{…} answer{…}
//	w1 told 7 of 3 {…}        a line of the watch in row 3
//	ks restore 7-8 4>100      keeps revision 4 and goes on at 100; one such pair for each group
//	ks line 8 {…}             any other line, with its seq
//	n1 dump x a,b     n1 dump x a rev=4     n1 end
//	n1 sum x 5        n1 members x a,b      n1 fields x f:a,g:b
//
// call{…} and answer{…} add fields in JSON, without spaces. A row's number is its op_id.
//
// begin and end are seq and milliseconds. mode is cp or a conflict policy.
func Script(t T, mode, text string) *history.History {
	t.Helper()
	h, err := history.Read(bytes.NewReader(Lines(t, mode, text)))
	if err != nil {
		t.Fatalf("script: %v", err)
	}
	return h
}

// Lines returns the table of [Script] as the lines of a history file.
func Lines(t T, mode, text string) []byte {
	t.Helper()
	var out bytes.Buffer
	add := func(m map[string]any) {
		line, err := json.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		out.Write(append(line, '\n'))
	}
	rows := strings.Split(strings.TrimSpace(text), "\n")
	late := max(1<<20, 4*len(rows)) // behind all that has a seq
	for i, row := range rows {
		f := strings.Fields(row)
		if len(f) == 0 {
			continue
		}
		if slices.Contains([]string{"dump", "end", "sum", "members", "fields"}, f[1]) {
			late++
			add(dumpLine(f, late))
			continue
		}
		if f[1] == "told" {
			add(changeLine(t, f))
			continue
		}
		if f[1] == "line" {
			add(otherLine(t, f))
			continue
		}
		if f[1] == "restore" {
			add(restoreLine(t, f))
			continue
		}
		call, answer := opLines(t, mode, f, i+1)
		add(call)
		if answer != nil {
			add(answer)
		}
	}
	return out.Bytes()
}

// otherLine returns the object in the last field, with the seq in the third.
func otherLine(t T, f []string) map[string]any {
	t.Helper()
	m := map[string]any{}
	if err := json.Unmarshal([]byte(f[len(f)-1]), &m); err != nil {
		t.Fatalf("script: %s: %v", f[len(f)-1], err)
	}
	seq, _ := strconv.Atoi(f[2])
	m["seq"], m["t_ns"] = seq, seq*1e6
	return m
}

func changeLine(t T, f []string) map[string]any {
	t.Helper()
	m := otherLine(t, f)
	m["type"] = "watch-event"
	m["op_id"], _ = strconv.Atoi(f[4])
	return m
}

func restoreLine(t T, f []string) map[string]any {
	t.Helper()
	numbers := func(text, format string) (a, b int) {
		if _, err := fmt.Sscanf(text, format, &a, &b); err != nil {
			t.Fatalf("script: %s: %v", text, err)
		}
		return a, b
	}
	since, seq := numbers(f[2], "%d-%d")
	m := map[string]any{"seq": seq, "t_ns": seq * 1e6, "type": "restore", "keyspace": f[0], "since": since}
	var groups []map[string]int
	for _, a := range f[3:] {
		if copied, ok := strings.CutPrefix(a, "copied="); ok {
			m["copied"] = json.Number(copied)
			continue
		}
		kept, next := numbers(a, "%d>%d")
		groups = append(groups, map[string]int{"shard": len(groups), "kept": kept, "next": next})
	}
	m["groups"] = groups
	return m
}

func dumpLine(f []string, seq int) map[string]any {
	m := map[string]any{"seq": seq, "t_ns": seq * 1e6, "node": f[0], "keyspace": "ks"}
	if f[1] == "end" {
		m["type"] = "dump-end"
		return m
	}
	m["type"], m["key"] = "dump", f[2]
	if len(f) > 4 {
		m["revision"], _ = strconv.Atoi(strings.TrimPrefix(f[4], "rev="))
	}
	if f[1] == "sum" {
		m["value"] = f[3]
	}
	var siblings []map[string]any
	for _, v := range strings.Split(f[3], ",") {
		sibling := map[string]any{"dot": "d" + v, "value": v}
		if f[1] == "members" {
			sibling["value"], sibling["field"] = "", v
		}
		if f[1] == "fields" {
			sibling["field"], sibling["value"], _ = strings.Cut(v, ":")
		}
		siblings = append(siblings, sibling)
	}
	m["siblings"] = siblings
	return m
}

func opLines(t T, mode string, f []string, id int) (call, answer map[string]any) {
	t.Helper()
	begin, end, _ := strings.Cut(f[1], "-")
	seq := func(s string) int {
		n, err := strconv.Atoi(s)
		if err != nil {
			t.Fatalf("script: %q: %v", s, err)
		}
		return n
	}
	op, refused := strings.CutSuffix(f[2], "!")
	call = map[string]any{
		"seq": seq(begin), "t_ns": seq(begin) * 1e6, "type": "invoke", "op_id": id,
		"session": f[0], "op": op, "keyspace": "ks", "mode": "ap", "key": f[3],
	}
	if mode == "cp" {
		call["mode"] = "cp"
	} else {
		call["conflict"] = mode
	}
	answer = map[string]any{"type": "complete", "op_id": id, "outcome": "ok"}
	var args []string
	if f[3] == "-" {
		delete(call, "key")
	}
	for _, a := range f[4:] {
		name, value, named := strings.Cut(a, "=")
		add := map[string]map[string]any{"call": call, "answer": answer}[strings.SplitN(a, "{", 2)[0]]
		switch {
		case add != nil && strings.HasSuffix(a, "}"):
			if err := json.Unmarshal([]byte(a[strings.IndexByte(a, '{'):]), &add); err != nil {
				t.Fatalf("script: %s: %v", a, err)
			}
		case name == "sum":
			answer["value"] = value
		case name == "fence" && op == "lock":
			answer["fence"] = seq(value)
		case name == "ttl_ms" || name == "fence" || name == "lease":
			call[name] = seq(value)
		case name == "granted" || name == "count" || name == "term":
			answer[name] = seq(value)
		case name == "role" || name == "served_by" || name == "group" || name == "dot":
			answer[name] = value
		case !named:
			args = append(args, a)
		case name == "found":
			answer[name] = value == "true"
		case name == "rev":
			answer["revision"] = seq(value)
		case name == "replaced":
			answer["replaced"] = seq(value)
		case name == "process":
			call[name] = seq(value)
		case name == "code" || name == "level_served":
			answer[name] = value
		case name == "covers":
			call["covers"] = strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
		default:
			call[name] = value
		}
	}
	fill(op, refused, args, call, answer)
	if end == "?" {
		return call, nil
	}
	answer["seq"], answer["t_ns"] = seq(end), seq(end)*1e6
	return call, answer
}

func fill(op string, refused bool, args []string, call, answer map[string]any) {
	if refused {
		answer["outcome"] = "fail"
	}
	saw := func(v string) {
		answer["found"] = v != "nil"
		switch {
		case strings.Contains(v, ","):
			answer["values"] = strings.Split(v, ",")
		case v != "nil":
			answer["value"] = v
		}
	}
	switch op {
	case "get":
		saw(args[0])
	case "scan", "count", "delete-prefix", "txn", "watch", "lock", "hold", "unlock", "lease-keepalive", "lease-revoke":
	case "incr":
		call["delta"], _ = strconv.Atoi(args[0])
	case "cas":
		call["expect"], call["value"] = args[0], args[1]
		if len(args) == 4 {
			answer["code"] = "Conflict"
			saw(args[3])
		}
	default:
		call["value"] = args[0]
	}
}
