package anomaly

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// script records a history with one line for each operation: "CLIENT NODE KIND KEYSPACE/KEY VALUES OPTIONS".
// VALUES are separated by commas, and "-" stands for none. The keyspace cp is a cp keyspace, every other one is
// an ap keyspace with the policy of its name. The lines "cut", "heal", "skew" and "clear" are not operations.
func script(t *testing.T, lines string) (h *history.History, clients map[int64]string, cleared int64) {
	t.Helper()
	var text bytes.Buffer
	rec, clients := history.NewRecorder(&text), map[int64]string{}
	for line := range strings.SplitSeq(lines, ";") {
		switch words := strings.Fields(line); words[0] {
		case "cut":
			rec.Fault("partition", history.Begin, "")
		case "heal":
			rec.Fault("partition", history.End, "")
		case "skew":
			rec.Fault("skew", history.Begin, "")
		case "clear":
			cleared = rec.Seq()
		default:
			call, answer := parseOperation(words)
			id := rec.Invoke(call)
			if clients[id] = words[0]; !slices.Contains(words, "open") {
				rec.Complete(id, answer)
			}
		}
	}
	h, err := history.Read(&text)
	if err != nil {
		t.Fatal(err)
	}
	return h, clients, cleared
}

func parseOperation(words []string) (history.Call, history.Answer) {
	c := history.Call{Node: words[1], Kind: history.Kind(words[2]), Mode: "cp", Level: "strong"}
	if c.Keyspace, c.Key, _ = strings.Cut(words[3], "/"); c.Keyspace != "cp" {
		c.Mode, c.Conflict, c.Level = "ap", c.Keyspace, "eventual"
	}
	a := history.Answer{Outcome: store.OK}
	switch value := words[4]; {
	case c.Kind == history.Get && value == "-":
		a.Found = new(false)
	case c.Kind == history.Get:
		a.Found, a.Values = new(true), strings.Split(value, ",")
	case value != "-":
		c.Value = value
	}
	for _, option := range words[5:] {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "fail":
			a.Outcome, a.Code = store.Failed, store.Unavailable
		case "unknown":
			a.Outcome, a.Code = store.Unclear, store.Unknown
		case "covers":
			c.Covers = strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
		case "expect":
			c.Expect = value
		case "w":
			c.W = value
		case "level":
			c.Level = value
		}
	}
	return c, a
}

func TestViolations(t *testing.T) {
	for _, c := range []struct {
		model           Model
		lines, sentence string
		ops             []int64
	}{
		{Linearizable, "W n1 put lww/k old; Ada n1 put lww/k new; Bob n3 get lww/k old; Bob n3 get lww/k old",
			"Bob began after Ada had written “new”, and got “old”.", []int64{2, 3}},
		{Linearizable, "W n1 put lww/k old; clear; W n1 put lww/k new open; Ada n1 get lww/k new; Bob n4 get lww/k old",
			"Bob began after Ada had seen “new”, and got “old”.", []int64{3, 4}},
		{Linearizable, "Ada n1 put cp/k a; Ada n1 put cp/k b; Ada n1 put cp/k a; Bob n2 get cp/k b",
			"Bob began after Ada had written “a”, and got “b”.", []int64{3, 4}},
		{Linearizable, "Ada n1 put lww/k a; Ada n1 delete lww/k -; Bob n2 get lww/k a",
			"Bob began after Ada had deleted the key, and got “a”.", []int64{2, 3}},
		{Linearizable, "Ada n1 put cp/k a fail; Bob n2 get cp/k a", "Bob got “a”, which no order of the writes explains.", []int64{2}},
		{Linearizable, "Ada n1 put siblings/k a; Bob n2 put siblings/k b; Bob n2 get siblings/k a,b",
			"Bob got “a” and “b”, but a single copy holds only one value.", []int64{3}},
		{Sequential, "Ada n1 put cp/x a; Bob n2 put lww/y b; Ada n1 get lww/y -; Bob n2 get cp/x -",
			"No single order explains this: Ada wrote “a” and got nothing for lww/y; Bob wrote “b” and got nothing for cp/x.", []int64{1, 2, 3, 4}},
		{ReadYourWrites, "W n1 put lww/k old; Ada n1 put lww/k new; Ada n3 get lww/k old", "Ada had written “new”, but then got “old”.", []int64{2, 3}},
		{ReadYourWrites, "Ada n1 put lww/k a; Ada n3 get lww/k -", "Ada had written “a”, but then got nothing.", []int64{1, 2}},
		{ReadYourWrites, "W n3 put lww/k a w=all; Ada n1 delete lww/k -; Ada n3 get lww/k a", "Ada had deleted the key, but then got “a”.", []int64{2, 3}},
		{ReadYourWrites, "Bob n3 put siblings/k b covers=; Ada n1 put siblings/k a covers=; Ada n3 get siblings/k b", "Ada had written “a”, but then got “b”.", []int64{2, 3}},
		{MonotonicReads, "W n1 put lww/k 0; W n1 put lww/k 1; Bob n1 get lww/k 1; Bob n3 get lww/k 0", "Bob had seen “1”, but then got “0”.", []int64{3, 4}},
		{MonotonicReads, "V n1 put lww/k 1 unknown; W n3 put lww/k 2 unknown; Bob n1 get lww/k 1; Bob n3 get lww/k 2; Bob n1 get lww/k 1",
			"These responses are inconsistent: Bob saw “1” and saw “2” and saw “1”.", []int64{3, 4, 5}},
		{Causal, "Ada n1 put lww/q why; Bob n1 get lww/q why; Bob n2 put cp/r because; Eve n3 get cp/r because; Eve n3 get lww/q -",
			"Ada wrote “why”; Bob saw “why” and wrote “because”; Eve saw “because”, but then got nothing for lww/q.", []int64{1, 2, 3, 4, 5}},
		{NoLostWrites, "cut; Ada n1 put lww/k a; Bob n3 put lww/k b; heal; Bob n3 get lww/k b",
			"Ada's write of “a” was acknowledged, but Bob replaced it with “b” without seeing it.", []int64{1, 2, 3}},
		{NoLostWrites, "W n1 put cp/k 0; Ada n1 get cp/k 0; Bob n1 get cp/k 0; Ada n1 put cp/k 1; Bob n1 put cp/k 2; Eve n2 get cp/k 2",
			"Ada's write of “1” was acknowledged, but Bob replaced it with “2” without seeing it.", []int64{4, 5, 6}},
		{NoLostWrites, "skew; Ada n1 put lww/k a; Bob n3 put lww/k b; Bob n3 get lww/k a",
			"Bob's write of “b” was acknowledged, but Ada's earlier write of “a” won.", []int64{1, 2, 3}},
	} {
		h, clients, cleared := script(t, c.lines)
		f, err := CheckSince(h, clients, c.model, cleared)
		if err != nil || !f.Violated || f.Sentence != c.sentence || !slices.Equal(f.Ops, c.ops) {
			t.Errorf("%s, %s:\n got %+v, %v\nwant %s %v", c.model, c.lines, f, err, c.sentence, c.ops)
		}
	}
}

func TestNoViolation(t *testing.T) {
	weak := []Model{Causal, ReadYourWrites, MonotonicReads}
	all := append([]Model{Linearizable, Sequential, NoLostWrites}, weak...)
	for name, c := range map[string]struct {
		models []Model
		lines  string
	}{
		"no read":                   {all, "Ada n1 put lww/k a"},
		"absent key":                {all, "Ada n1 get lww/k -"},
		"refused read":              {all, "Ada n1 put cp/k a; Ada n2 get cp/k - fail"},
		"failed write":              {all, "Ada n1 put cp/k a; Ada n1 put cp/k b fail; Ada n1 get cp/k a"},
		"write that appears late":   {all, "Ada n1 put cp/k a; Ada n1 put cp/k b unknown; Ada n1 get cp/k a; Ada n1 get cp/k b"},
		"same value twice":          {all, "Ada n1 put lww/k a; Ada n1 get lww/k a; Ada n1 put lww/k b; Ada n1 put lww/k a; Ada n1 get lww/k a"},
		"delete":                    {all, "Ada n1 put lww/k a; Ada n1 get lww/k a; Ada n1 delete lww/k -; Ada n1 get lww/k -"},
		"delete of an older value":  {all, "Ada n1 put lww/k a; Ada n1 put lww/k b; Ada n1 delete lww/k - covers=a; Ada n1 get lww/k b"},
		"anomaly before clear":      {all, "Ada n1 put lww/k a; Ada n3 get lww/k -; Ada n1 incr counter/c -; clear; Ada n3 get lww/k a"},
		"overwrite":                 {all, "Ada n1 put lww/k a; Bob n3 put lww/k b; Ada n1 get lww/k b"},
		"cas":                       {all, "Ada n1 put cp/k a; Bob n1 get cp/k a; Bob n1 cas cp/k b expect=a; Ada n1 get cp/k b"},
		"stale read of another":     {append(weak, Sequential, NoLostWrites), "cut; Ada n1 put lww/k a; Bob n3 get lww/k -"},
		"loss that is not seen yet": {[]Model{NoLostWrites}, "cut; Ada n1 put lww/k a; Bob n3 put lww/k b; Bob n3 get lww/k b"},
		"stale read on cp":          {[]Model{NoLostWrites}, "Ada n1 put cp/k a; Ada n1 get cp/k - level=eventual"},
		"put wins over a delete":    {weak, "cut; Bob n3 put lww/k b; Ada n1 delete lww/k -; heal; Ada n1 get lww/k b"},
		"wrong clock":               {weak, "skew; Ada n1 put lww/k a; Bob n3 put lww/k b; Bob n3 get lww/k a"},
		"siblings": {append(weak, NoLostWrites), "cut; Ada n1 put siblings/k a covers=; Bob n3 put siblings/k b covers=; heal;" +
			"Ada n1 get siblings/k a,b; Ada n1 put siblings/k a covers=a,b; Ada n1 get siblings/k a; Bob n3 get siblings/k a"},
		"equal siblings": {all, "Ada n1 put siblings/k a covers=; Bob n3 put siblings/k a covers=; Ada n1 get siblings/k a,a; Bob n1 get siblings/k a,a"},
	} {
		h, clients, cleared := script(t, c.lines)
		for _, model := range c.models {
			if f, err := CheckSince(h, clients, model, cleared); err != nil || f.Violated || f.Title == "" || f.Sentence == "" {
				t.Errorf("%s, %s: %+v, %v", name, model, f, err)
			}
		}
	}
}

func TestUndecidedIsAnError(t *testing.T) {
	linktest.Large(t)
	ambiguous := "W n1 put lww/k a open; W n1 put lww/k a open;" + strings.Repeat("Bob n1 get lww/k a;", 30) +
		"Ada n1 put lww/z a; Ada n1 put lww/z a; Ada n1 put lww/z b; Ada n1 get lww/z a"
	for _, c := range []struct {
		model Model
		lines string
		code  store.Code
	}{
		{"strict", "Ada n1 get lww/k -", store.Invalid},
		{Linearizable, "Ada n1 incr counter/k -; Ada n1 get counter/k 1", store.Unsupported},
		{Linearizable, strings.Repeat("Ada n1 get lww/k -;", maxOps) + "Ada n1 get lww/k -", store.TooLarge},
		{ReadYourWrites, ambiguous, store.TooLarge},
	} {
		h, clients, _ := script(t, c.lines)
		if f, err := Check(h, clients, c.model); err == nil || store.AsError(err).Code != c.code {
			t.Errorf("%.60s: %+v, %v; want %s", c.lines, f, err, c.code)
		}
	}
}

func TestFromAnswer(t *testing.T) {
	f, ok := FromAnswer(map[string]any{"model": "causal", "violated": true, "title": "T", "sentence": "S", "ops": []any{1.0, 3.0}})
	if !ok || f.Model != Causal || !f.Violated || f.Title != "T" || f.Sentence != "S" || !slices.Equal(f.Ops, []int64{1, 3}) {
		t.Errorf("got %+v, %t", f, ok)
	}
	for _, other := range []any{nil, true, "causal", map[string]any{"verdict": "pass"}, map[string]any{"model": "T", "title": "Ford"}} {
		if _, ok := FromAnswer(other); ok {
			t.Errorf("%v is taken for a finding", other)
		}
	}
}
