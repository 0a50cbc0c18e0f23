package lab_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

const onThreeNodes = `
title: t
description: d
cluster:
  nodes: 3
  timing: production
  keyspaces: [{name: orders, mode: cp}, {name: notes, mode: ap, conflict: lww}]
method:
`

// runMethod runs the steps on three nodes in virtual time, and passes the journal to check.
func runMethod(t *testing.T, method string, check func(*testing.T, *lab.Journal)) {
	t.Helper()
	e, err := lab.Parse("test.yaml", []byte(onThreeNodes+method))
	if err != nil {
		t.Fatal(err)
	}
	check(t, virtual(t, e))
}

func allHeld(t *testing.T, j *lab.Journal) {
	for _, r := range j.Unmet() {
		t.Errorf("%s: %s", r.Name, r.Describe())
	}
}

func TestModelJudgesTheOperationsSinceClear(t *testing.T) {
	runMethod(t, `
  - {check: {model: causal}, tolerance: {violated: false}}
  - put: {at: n1, key: notes/plan, value: old, w: all}
  - isolate: n3
  - put: {at: n1, key: notes/plan, value: new, client: Ada}
  - get: {at: n3, key: notes/plan, level: eventual, session: bob}
  - check: {model: linearizable}
    tolerance: {violated: true, ops: [2, 3], sentence: "bob began after Ada had written “new”, and got “old”."}
  - {check: {model: read-your-writes}, tolerance: {violated: false}}
  - {get: {at: n3, key: notes/plan, client: Ada}, tolerance: {value: old}} # a client has no session token
  - {check: {model: read-your-writes}, tolerance: {violated: true}}
  - heal
  - clear: true
  - {get: {at: n3, key: notes/plan, client: Ada}, tolerance: {value: new}}
  - {check: {model: linearizable}, tolerance: {violated: false}}
`, allHeld)
}

// A write may wait one round trip for an append that is under way. Connecting, or opening a session at a
// follower, would cost two.
func TestFirstOperationDoesNotConnect(t *testing.T) {
	runMethod(t, `
  - delay: {links: "n1,n2,n3", by: 40ms}
  - {get: {at: n3, key: notes/1, level: quorum}, tolerance: {found: false, took_ms: [80, 100]}}
  - {get: {at: n3, key: orders/1, level: strong}, tolerance: {found: false, took_ms: [80, 180]}}
  - {put: {at: n1, key: orders/1, value: a}, tolerance: {outcome: ok, took_ms: [80, 260]}}
  - {put: {at: n2, key: orders/1, value: b}, tolerance: {outcome: ok, took_ms: [80, 260]}}
`, allHeld)
}

// question is a step that asks about a read, with the given choices, answer and tolerance.
const question = `
  - predict: {ask: q, choices: [%s], answer: %s}
    get: {key: orders/1}
    tolerance: %s
`

const conditional = "{text: fresh, if: {value: new}}, {text: stale, if: {value: old}}"

func TestVerifyFindsWrongAnswerKey(t *testing.T) {
	for _, c := range []struct {
		choices, answer, tolerance string
		wrong                      bool
	}{
		{conditional, "fresh", "{value: new}", false},
		{conditional, "stale", "{value: new}", true},
		{conditional, "stale", "{outcome: ok}", false}, // only a run can tell
		{conditional, "stale", "{value: [old, new]}", false},
		{conditional, "stale", `{value: "${v}"}`, false},
		{conditional, "stale", "{found: false}", true},
		{"{text: a, if: {outcome: ok}}, b", "a", "{code: Unavailable}", true},
		{"{text: a, if: {outcome: ok}}, b", "b", "{outcome: ok, value: x}", true},
		{"{text: a, if: {outcome: ok, value: y}}, b", "b", "{outcome: ok}", false},
		{"old, new", "new", "{value: new}", false},
		{"old, new", "old", "{value: new}", false}, // only a warning
		{"{text: lost, if: {value: kept}}, kept", "lost", "{value: kept}", false},
	} {
		e, err := lab.Parse("test.yaml", []byte(onThreeNodes+fmt.Sprintf(question, c.choices, c.answer, c.tolerance)))
		if err != nil {
			t.Fatal(err)
		}
		if err := e.CheckAnswerKeys(); (err != nil) != c.wrong || c.wrong && !strings.Contains(err.Error(), "test.yaml:10: ") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestRunFailsWithWrongAnswerKey(t *testing.T) {
	method := "  - put: {key: orders/1, value: new}"
	for _, c := range [][2]string{{conditional, "fresh"}, {conditional, "stale"}} {
		method += fmt.Sprintf(question, c[0], c[1], "{outcome: ok}")
	}
	runMethod(t, method, func(t *testing.T, j *lab.Journal) {
		for i, r := range j.Run[1:] {
			if wrong := i%2 == 1; r.Held() == wrong || strings.Contains(r.Exception, "answer key") != wrong {
				t.Errorf("question %d: held %t, %s", i+1, r.Held(), r.Exception)
			}
		}
		if j.Held() {
			t.Error("the run held")
		}
	})
}

func TestAnswerKeyWithoutIfNeverFails(t *testing.T) {
	method := "  - put: {key: orders/1, value: new}" +
		fmt.Sprintf(question, "old, new", "new", "{value: new}") + fmt.Sprintf(question, "old, new", "old", "{value: new}")
	e, err := lab.Parse("test.yaml", []byte(onThreeNodes+method))
	if err != nil {
		t.Fatal(err)
	}
	if warnings := e.AnswerKeyWarnings(); len(warnings) != 1 || !strings.Contains(warnings[0], `"old" may be wrong`) {
		t.Errorf("warnings: %q", warnings)
	}
	if j := virtual(t, e); !j.Held() || len(j.Run[1].Warnings) != 0 || len(j.Run[2].Warnings) != 1 {
		t.Errorf("%+v", j.Run)
	}
}

func TestParseRefusesWrongStoryWords(t *testing.T) {
	for method, want := range map[string]string{
		"  - check: {model: strict}":                                                "must be one of linearizable",
		"  - check: {model: causal, dump: true}":                                    "neither claims nor dump",
		"  - {check: {model: causal}, tolerance: {verdict: pass}}":                  `returns no "verdict"`,
		"  - clear: often":                                                          "clear",
		"  - predict: {ask: q, choices: [{text: a, if: 1}, b], answer: a}":          "has a tolerance",
		fmt.Sprintf(question, "{if: {found: true}}, a, b", "a", "{outcome: ok}"):    "needs a text",
		fmt.Sprintf(question, "{text: a, if: {valeu: x}}, b", "a", "{outcome: ok}"): `returns no "valeu"`,
	} {
		if _, err := lab.Parse("test.yaml", []byte(onThreeNodes+method)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", method, err, want)
		}
	}
}

func TestOutlineIsPlainEnglish(t *testing.T) {
	runMethod(t, `
  - {name: w, put: {at: n1, key: notes/plan, value: new, w: all, client: Ada}, background: true}
  - await: w
  - cut: n1<->n2,n3
  - {get: {at: n1, key: orders/1, level: strong}, pauses: {before: 10}}
  - get: {at: n2, key: notes/plan, client: Bob}
  - replicas: notes/plan
  - heal
  - crowd: {key: notes/plan, callers: 1}
`, func(t *testing.T, j *lab.Journal) {
		var got []string
		for _, r := range j.Run {
			got = append(got, regexp.MustCompile(` \([\d.]+m?s\)`).ReplaceAllString(r.Describe(), " (T)"))
		}
		want := []string{
			"Ada writes “new” to notes/plan at n1, w=all: done (T).",
			"Ada writes “new” to notes/plan at n1, w=all: done (T).",
			"Messages between n1 and n2 or n3 are lost.",
			"Client reads orders/1 at n1, level strong: rejected, not available (T).",
			"Bob reads notes/plan at n2: gets “new” (T).",
			"Copies of notes/plan: n1, n2 and n3 have “new”.",
			"The network is healed.",
			"1 caller sent 1 request, and 1 got a response.",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got\n%s", strings.Join(got, "\n"))
		}
	})
}
