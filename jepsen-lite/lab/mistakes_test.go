package lab_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

// checkOneError fails unless the file has exactly one error, which contains want.
func checkOneError(t *testing.T, text, want string) {
	t.Helper()
	_, err := lab.Parse("f.yaml", []byte(text))
	if err == nil {
		t.Errorf("no error with %q in\n%s", want, text)
	} else if msg := store.AsError(err).Msg; strings.Contains(msg, "\n") || !strings.Contains(msg, want) {
		t.Errorf("want one error with %q, got\n%s", want, msg)
	}
}

func TestMistakeGetsOneErrorWithTheRightSpelling(t *testing.T) {
	for step, want := range map[string]string{
		"wait: 2s":                            "sleep",
		"heel":                                "heal",
		"pauses: {after: 2s}":                 "sleep",
		"sleep: 2 seconds":                    "500ms",
		"put: {key: notes/k, value: v, w: 3}": "local, majority or all",
		"get: {key: notes/k, level: serializable}": "quorum, strong",
		"get: {key: notes/k, level: bounded}":      "bounded:2s",
		"put: notes/k":                             "{key: …}",
		"heal: n1<->n2":                            "{links: …}",
		"cut: n1-n2":                               "n1<->n2",
		"cut: [n1->n2, n2->n3]":                    "n1<->n2,n3",
		"predict: {ask: Why?, answer: a}":          "f.yaml:9: within braces",
		"cut: *->n1":                               "quotes",
		"partition: n1,n2|n2,n3":                   "the function cut",
		"partition: [[n1], [n2, n3]]":              "n1|n2,n3",
		"delay: {links: n1,n2,n3, by: 1s}":         "needs quotes",
	} {
		checkOneError(t, onThreeNodes+"  - "+step, want)
	}
	for words, want := range map[string]string{
		"mode: AP": "cp, ap", "mode: ap, w: 3": "majority", "mode: ap, conflict: LWW": "lww", "mode: ap, durability: disk": "fsync",
	} {
		checkOneError(t, head+"cluster: {keyspaces: [{name: k, "+words+"}]}\nmethod: [get: k/a]", want)
	}
}

func TestEachMisspelledFieldGetsOneError(t *testing.T) {
	const text = onThreeNodes + `
  - say: s
    put: {at: n1, key: notes/k, value: v}
    pauses: {after: 1}
  - predict: {ask: q, choices: [a, {text: b}], answer: a}
    get: {key: orders/k}
    tolerance: {found: false}
  - delay: {links: n1->n2, by: 1s}
steady-state-hypothesis: {title: h, probes: [{ready: {}, tolerance: true}]}
sources: [{title: t, url: "https://a.example"}]
`
	for _, at := range regexp.MustCompile(`([a-z-]+):\s`).FindAllStringSubmatchIndex(text, -1) {
		checkOneError(t, text[:at[2]]+"typo"+text[at[3]:], text[at[2]:at[3]])
	}
}

func TestWordWithoutEffectGetsAWarning(t *testing.T) {
	const write = "put: {key: notes/k, value: v, client: Ada, after-read: true}"
	for method, want := range map[string]string{
		"[put: {key: orders/k, value: v, w: all}]":           "w has no effect",
		"[put: {key: orders/k, value: v, blind: true}]":      "blind has no effect",
		"[delete: {key: orders/k, after-read: true}]":        "after-read has no effect",
		"[get: {key: notes/k, client: Bob}, " + write + "]":  "after-read has no effect",
		"[get: {key: notes/k, client: Ada}, " + write + "]":  "",
		"[get: {key: '${key}', client: Ada}, " + write + "]": "",
		"[get: {key: notes/k, client: Ada, level: causal}]":  "add session: Ada",
		"[get: {key: notes/k, session: Ada, level: causal}]": "",
		"[incr: {key: orders/k, by: 1.5}]":                   "fraction",
		"[leader: {keyspace: orders, not: 'leader:orders'}]": "not has no effect",
		"[{heal: {}, configuration: {a: b}}]":                "configuration has no effect",
		"[{get: notes/k, tolerance: {value: a, value: b}}]":  "twice",
		"[]\nrollbacks: [{heal: {}, background: true}]":      "background has no effect",
	} {
		e, err := lab.Parse("f.yaml", []byte(onThreeNodes+"  "+method))
		if err != nil {
			t.Fatal(err)
		}
		if len(e.Warnings) != min(1, len(want)) || !strings.Contains(strings.Join(e.Warnings, ""), want) {
			t.Errorf("%s: got %q, want %q", method, e.Warnings, want)
		}
	}
	for _, name := range lab.Lessons() {
		if warnings := lesson(t, name).Warnings; len(warnings) > 0 {
			t.Error(warnings)
		}
	}
}

func TestAfterReadReplacesTheValuesThatItsClientHasRead(t *testing.T) {
	e, err := lab.Parse("f.yaml", []byte(head+`
cluster: {nodes: 1, keyspaces: [{name: carts, mode: ap, conflict: siblings}]}
method:
  - put: {key: carts/a, value: book}
  - put: {key: carts/a, value: refused}
  - get: {client: Ada, key: carts/a}
  - put: {key: carts/a, value: pen, blind: true}
  - get: {client: Bob, key: carts/a}
  - put: {client: Ada, key: carts/a, value: lamp, after-read: true}
  - {get: carts/a, tolerance: {values: [pen, lamp]}}
  - {check: {claims: [causal, siblings], dump: true}, tolerance: {verdict: pass}}
`))
	if err != nil {
		t.Fatal(err)
	}
	j := virtual(t, e)
	allHeld(t, j)
	if got := j.Run[1].Describe(); !strings.Contains(got, "needs after-read or blind") {
		t.Errorf("a plain put to a key with a value: %s", got)
	}
}
