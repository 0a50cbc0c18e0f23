package jepsen

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// registerLoad describes a run of five clients on one register.
type registerLoad struct {
	name   string
	values int  // 0 for unique values
	stale  bool // a read at the end returns a value that was replaced
}

var registerLoads = []registerLoad{{"unique", 0, false}, {"unique-stale", 0, true}, {"repeated", 5, false}, {"repeated-stale", 5, true}}

// registerCall is a read, a write or a cas.
type registerCall struct {
	id, process   int
	f             string
	expect, value int
	outcome       string // "" until the call has taken effect
}

// registerRecorder writes a history in both formats.
type registerRecorder struct {
	edn, jsonl strings.Builder
	seq        int
}

func (w *registerRecorder) record(c *registerCall, kind string) {
	w.seq++
	value, fields := fmt.Sprint(c.value), fmt.Sprintf(`,"value":"%d"`, c.value)
	switch {
	case c.f == "cas":
		value, fields = fmt.Sprintf("[%d %d]", c.expect, c.value), fmt.Sprintf(`,"expect":"%d"%s`, c.expect, fields)
	case c.f == "read" && kind == "invoke":
		value, fields = "nil", ""
	}
	fmt.Fprintf(&w.edn, "{:process %d, :type :%s, :f :%s, :value %s}\n", c.process, kind, c.f, value)
	if kind == "invoke" {
		op := map[string]string{"read": "get", "write": "put", "cas": "cas"}[c.f]
		fmt.Fprintf(&w.jsonl, `{"seq":%d,"type":"invoke","op_id":%d,"process":%d,"key":"k","op":%q%s}`+"\n", w.seq, c.id, c.process, op, fields)
		return
	}
	if c.f != "read" {
		fields = ""
	}
	outcome := map[string]string{"ok": `"ok"`, "fail": `"fail","code":"Unavailable"`, "info": `"unknown"`}[kind]
	fmt.Fprintf(&w.jsonl, `{"seq":%d,"type":"complete","op_id":%d,"outcome":%s%s}`+"\n", w.seq, c.id, outcome, fields)
}

// generate returns a history of n operations by format. One in a thousand has no outcome.
func (l registerLoad) generate(n int) map[string]string {
	r := rand.New(rand.NewPCG(37, 5))
	var w registerRecorder
	alone := func(id int, f string, value int) {
		c := &registerCall{id: id, f: f, value: value}
		w.record(c, "invoke")
		w.record(c, "ok")
	}
	alone(1, "write", 0)
	running, value := make([]*registerCall, 5), 0
	for id := 2; id <= n || slices.ContainsFunc(running, func(c *registerCall) bool { return c != nil }); {
		p := r.IntN(len(running))
		switch c := running[p]; {
		case c == nil && id <= n:
			c = &registerCall{id: id, process: p, f: []string{"read", "read", "write", "cas"}[r.IntN(4)], expect: value, value: id}
			if l.values > 0 {
				c.value = r.IntN(l.values)
			}
			w.record(c, "invoke")
			running[p], id = c, id+1
		case c == nil:
		case c.outcome != "":
			if r.IntN(1000) == 0 {
				c.outcome = "info"
			}
			w.record(c, c.outcome)
			running[p] = nil
		case c.f == "read":
			c.outcome, c.value = "ok", value
		case c.f == "cas" && c.expect != value:
			c.outcome = "fail"
		default:
			c.outcome, value = "ok", c.value
		}
	}
	if l.stale {
		for i, v := range []int{-1, -1, -2}[min(1, 5-l.values):] { // with repeated values, -1 is repeated too
			alone(n+1+i, "write", v)
		}
		alone(n+4, "read", -1)
	}
	return map[string]string{"edn": w.edn.String(), "jsonl": w.jsonl.String()}
}

// verify reads and checks the history, and compares the verdict with the right one.
func (l registerLoad) verify(t testing.TB, format, text string) {
	t.Helper()
	var rep check.Report
	if format == "edn" {
		h, err := Read(strings.NewReader(text))
		if err == nil {
			rep, err = h.Check(Options{})
		}
		if err != nil {
			t.Fatal(err)
		}
	} else {
		h, err := history.ReadWith(strings.NewReader(text), history.Defaults{Mode: "cp"})
		if err != nil {
			t.Fatal(err)
		}
		rep = check.Run(h, check.Options{Claims: []string{linearizable}})
	}
	res := rep.Checkers[len(rep.Checkers)-1]
	if want := map[bool]check.Verdict{false: check.Pass, true: check.Fail}[l.stale]; res.Verdict != want || l.stale && !strings.Contains(res.Sentence, "-1") {
		t.Fatalf("%s as %s: want %s, got %+v", l.name, format, want, res)
	}
}

func TestBothFormatsGetTheSameVerdict(t *testing.T) {
	for _, l := range registerLoads {
		for format, text := range l.generate(3000) {
			l.verify(t, format, text)
		}
	}
}
