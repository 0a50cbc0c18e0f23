package jepsen

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// decodeFirst returns the canonical text of the first element.
func decodeFirst(text string, isJSON bool) (string, error) {
	d := decoder{source: sourceOf([]byte(text), 1), json: isJSON}
	err := d.element(0)
	return string(d.out), err
}

// spellings maps canonical texts to other ways to write the same value.
var spellings = map[string][]string{
	"3":                {"3N", "+3", "3M", "#_4 3", "#_#_4 5 3", "#tag 3"},
	"0.5":              {"0.50", "0.500M"},
	"10":               {"10N"},
	"0":                {"-0"},
	"N":                nil,
	"1e10":             nil,
	"[##Inf #'a 1]":    nil,
	"[1 2]":            {"(1, 2)", "[ 1 ; one\n 2 #_3 ]"},
	"[2 1]":            nil,
	"#{1 2}":           {"#{2 1}"},
	"#{2 10 [1 2]}":    {"#{(1 2) 10N 2}"},
	"{:a 2 :b #{1 2}}": {"{:b #{2 1}, :a 2}"},
	`"3"`:              {`"\u0033"`},
	`"é/\n\b"`:         {`"\u00E9\/` + "\n" + `\u0008"`},
	`"😀"`:              {`"\ud83d\ude00"`},
	`"\xed\xa0\xbd"`:   {`"\ud83d"`},
	`"\\d"`:            {`#"\d"`},
	`[\] \" "] \"" a]`: {`[\]\""] \""a]`},
}

func TestEqualValuesHaveOneText(t *testing.T) {
	for want, others := range spellings {
		for _, text := range append(others, want) {
			if got, err := decodeFirst(text, false); got != want || err != nil {
				t.Errorf("%s: got %s, %v, want %s", text, got, err, want)
			}
		}
	}
}

func TestElementAccessors(t *testing.T) {
	m := elementOf(`{:a [1 "x y"] :b #{1 2}}`)
	if items := m.get(":a").items(); len(items) != 2 || items[1] != (element{kind: quoted, text: "x y"}) {
		t.Errorf("got %v", items)
	}
	if set := m.get(":b"); set.kind != sequence || set.isVector() || len(set.items()) != 2 || !m.get(":c").isNil() {
		t.Errorf("got %v", set)
	}
}

// assertCanonical asserts that the text decodes to itself, as does each of its items.
func assertCanonical(t *testing.T, text string) {
	if again, err := decodeFirst(text, false); again != text || err != nil {
		t.Fatalf("%q decodes to %q, %v", text, again, err)
	}
	e := elementOf(text)
	var items []string
	for _, item := range e.items() {
		assertCanonical(t, item.value())
		items = append(items, item.value())
	}
	if e.value() != text || strings.Join(items, " ") != e.contents() {
		t.Fatalf("%q has the value %q and the items %q", text, e.value(), items)
	}
}

func FuzzEDN(f *testing.F) {
	for text, others := range spellings {
		f.Add(text + strings.Join(others, " "))
		f.Add("[" + strings.Join(others, " ") + "]")
	}
	f.Fuzz(func(t *testing.T, text string) {
		if canonical, err := decodeFirst(text, false); err == nil {
			assertCanonical(t, canonical)
		}
	})
}

// FuzzJSON compares the decoder with encoding/json.
func FuzzJSON(f *testing.F) {
	f.Add(`{"b":[1,-2.50,1e3,null,true],"a":{"\u00e9\ud83d\ude00":"<\/\n>"}}`)
	f.Add(`[["append",1,2],["r",1,[]]]`)
	f.Fuzz(func(t *testing.T, text string) {
		canonical, err := decodeFirst(text, true)
		if err == nil {
			assertCanonical(t, canonical)
			assertCanonical(t, withKeywordSteps(elementOf(canonical), true).value())
		}
		if !json.Valid([]byte(text)) || errors.Is(err, errTooDeep) {
			return
		}
		var value any
		d := json.NewDecoder(strings.NewReader(text))
		if d.UseNumber(); err != nil || d.Decode(&value) != nil {
			t.Fatalf("valid JSON is refused: %v", err)
		}
		rewritten, _ := json.Marshal(value)
		// encoding/json replaces invalid characters and drops repeated keys.
		if bytes.ContainsRune(rewritten, '\ufffd') || strings.Count(text, ":") != bytes.Count(rewritten, []byte(":")) {
			return
		}
		if again, _ := decodeFirst(string(rewritten), true); again != canonical {
			t.Fatalf("got %s, but %s after encoding/json", canonical, again)
		}
	})
}

// FuzzRead asserts for all formats that errors are typed and that each line is accounted for.
func FuzzRead(f *testing.F) {
	const txn = "0 invoke txn [[:r 1 nil] [:append 1 2]]\n0 ok txn [[:r 1 [1]] [:append 1 2]]"
	f.Add("; a\n[" + edn(staleRead+"\n:nemesis info kill nil") + "#_{}\n\n]")
	f.Add(edn(txn))
	f.Add(jsonLines(staleRead + "\n" + `2 invoke txn [["w",1,2]]`))
	f.Add("start\n\n" + columns(logPrefix, txn+"\n:nemesis info kill nil") + logRunner + "Run complete\n")
	f.Add(columns("", "0 invoke cas [1 [\"a\" \"b\"]]\n0 fail cas [1 2]\t:e\n1 invoke read [1 nil]") + "2 :invoke :write [1\n2]")
	f.Fuzz(func(t *testing.T, text string) {
		Recognizes(text)
		if text != "" && (text[0] == 0x1f || text[0] >= 0xef) {
			return // history.Text may decode it, which changes the lines
		}
		h, err := Read(strings.NewReader(text))
		if err != nil {
			if _, ok := errors.AsType[*history.LineError](err); !ok && !errors.Is(err, history.ErrEmpty) {
				t.Fatalf("untyped error: %v", err)
			}
			return
		}
		for e := range h.values() {
			e.items()
		}
		_, _ = h.transactions("") // must not panic
		assertLinesAccountedFor(t, h, text)
	})
}

// assertLinesAccountedFor asserts that the skipped lines exist, and that one more line at the end is
// counted once. If each event of a log has one line, the counts must add up.
func assertLinesAccountedFor(t *testing.T, h *History, text string) {
	total := func(h *History) (n int) {
		for _, s := range h.skipped {
			n += s.Lines
		}
		return n
	}
	text = strings.TrimSuffix(text, "\n") + "\n"
	lines, events, wraps := strings.Count(text, "\n"), 0, false
	for _, s := range h.skipped {
		if s.Lines < 1 || s.First < 1 || s.First+s.Lines-1 > lines {
			t.Fatalf("%+v in %d lines", s, lines)
		}
	}
	if longer := mustRead(t, text+"\n"); total(longer) != total(h)+1 {
		t.Fatalf("%v, and with a blank line %v", h.skipped, longer.skipped)
	}
	for line := range strings.Lines(text) {
		if l, ok := findEvent([]byte(strings.TrimSuffix(line, "\n"))); ok && !isNemesis(string(l.process)) {
			_, err := decodeFirst(line[l.valueAt:], false)
			events, wraps = events+1, wraps || err != nil
		}
	}
	if h.log && !wraps && events+total(h) != lines {
		t.Fatalf("%d events and %v in %d lines", events, h.skipped, lines)
	}
}

// get returns the value of a keyword in a map, or an absent element.
func (e element) get(keyword string) element {
	for rest := e.contents(); rest != "" && e.kind == mapping; {
		var key, value string
		key, rest = cutItem(rest)
		if value, rest = cutItem(rest); key == keyword {
			return elementOf(value)
		}
	}
	return element{}
}
