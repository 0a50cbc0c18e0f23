package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

func TestDumps(t *testing.T) {
	p, f, x := Pass, Fail, Invalid
	for name, c := range map[string]struct {
		mode, text           string
		convergent, lossless Verdict
	}{
		"equal":                          {"lww", "a 1-2 put x 1\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end", p, p},
		"one empty":                      {"lww", "a 1-2 put x 1\nn1 dump x 1\nn1 end\nn2 end", f, f},
		"all empty":                      {"lww", "a 1-2 put x 1\nn1 end\nn2 end", p, f},
		"all empty by an unknown delete": {"lww", "a 1-2 put x 1\nb 3-? delete x d\nn1 end\nn2 end", p, p},
		"one dump":                       {"lww", "a 1-2 put x 1\nn1 dump x 1\nn1 end", x, p},
		"an unfinished dump":             {"lww", "a 1-2 put x 1\nn1 dump x 1", x, x},
		"no dump":                        {"lww", "a 1-2 put x 1", x, x},
		"a sibling lost everywhere":      {"siblings", "a 1-2 put x 1 covers=\nb 3-4 put x 2 covers=\nn1 dump x 2\nn1 end\nn2 dump x 2\nn2 end", p, f},
		"a sibling covered":              {"siblings", "a 1-2 put x 1 covers=\nb 3-4 put x 2 covers=1\nn1 dump x 2\nn1 end\nn2 dump x 2\nn2 end", p, p},
		"covered by a covered one":       {"siblings", "a 1-2 put x 1 covers=\nb 3-4 put x 2 covers=1\nb 5-6 put x 3 covers=2\nn1 dump x 3\nn1 end\nn2 dump x 3\nn2 end", p, p},
		"deleted by what covered it":     {"siblings", "a 1-2 put x 1 covers=\nb 3-4 delete x d covers=1\nn1 end\nn2 end", p, p},
		"deleted without covering it":    {"siblings", "a 1-2 put x 1 covers=\nb 3-4 delete x d covers=\nn1 end\nn2 end", p, f},
		"an unknown write stays":         {"lww", "a 1-? put x 1\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end", p, p},
		"an old value is back":           {"lww", "a 1-2 put x 1\na 3-4 put x 2\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end", p, f},
		"cp":                             {"cp", "a 1-2 put x 1 rev=1\nb 3-4 put x 2 rev=2\nn1 dump x 2\nn1 end\nn2 dump x 2\nn2 end", p, p},
		"cp, the last is lost":           {"cp", "a 1-4 put x 1 rev=1\nb 2-5 put x 2 rev=2\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end", p, f},
		"cp, the last unknown":           {"cp", "a 1-4 put x 1 rev=1\nb 5-? put x 2\nn1 dump x 2\nn1 end\nn2 dump x 2\nn2 end", p, p},
		"cp, an observed unknown lost":   {"cp", "a 1-4 put x 1 rev=1\nb 5-? put x 2\nc 6-7 get x 2 rev=2\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end", p, f},
		"cp, gone":                       {"cp", "a 1-4 put x 1\nn1 end\nn2 end", p, f},
		"cp, deleted":                    {"cp", "a 1-4 put x 1\na 5-6 delete x d\nn1 end\nn2 end", p, p},
		"cp, written on":                 {"cp", "a 1-4 put x 1 rev=1\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end\nb 2000000-2000001 put x 2 rev=2", p, p},
		"cp, an answer came later":       {"cp", "a 1-4 put x 1 rev=1\nb 5-2000000 put x 2 rev=2\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end\nc 2000001-2000002 get x 2 rev=2", p, p},
		"cp, lost, and written on":       {"cp", "a 1-4 put x 1 rev=1\nn1 end\nn2 end\nb 2000000-2000001 put x 2 rev=2", p, f},
		"cp, told unknown later":         {"cp", "a 1-4 put x 1 rev=1\nb 5-2000000 put x 2 answer{\"outcome\":\"unknown\"}\nn1 dump x 2\nn1 end\nn2 dump x 2\nn2 end", p, p},
		"written on":                     {"lww", "a 1-2 put x 1\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end\na 2000000-2000001 put x 2", p, p},
		"lost, and written on":           {"lww", "a 1-2 put x 1\nn1 end\nn2 end\na 2000000-2000001 put x 2", p, f},
	} {
		t.Run(name, func(t *testing.T) {
			h := checktest.Script(t, c.mode, c.text)
			if res := runClaim(t, h, "convergence"); res.Verdict != c.convergent {
				t.Errorf("convergence: got %+v", res)
			}
			if res := runClaim(t, h, "durability"); res.Verdict != c.lossless {
				t.Errorf("durability: got %+v", res)
			}
		})
	}
}

// Dumps in which all replicas agree, with deleted keys and concurrent values.
func TestWhatIsBackAndWhatWasDropped(t *testing.T) {
	p, f := Pass, Fail
	for name, c := range map[string]struct {
		mode, text, left            string
		durable, buried, sideBySide Verdict
	}{
		"deleted":                        {"cp", "a 1-2 put x 1\na 3-4 delete x d", "", p, p, p},
		"deleted and back":               {"cp", "a 1-2 put x 1\na 3-4 delete x d", "1", p, f, p},
		"deleted and written again":      {"cp", "a 1-2 put x 1\na 3-4 delete x d\na 5-6 put x 2", "2", p, p, p},
		"an older one is back":           {"cp", "a 1-2 put x 1\na 3-4 put x 2", "1", f, p, p},
		"an unknown delete":              {"cp", "a 1-2 put x 1 rev=1\na 3-? delete x d", "1 rev=1", p, p, p},
		"an unknown delete was seen":     {"cp", "a 1-2 put x 1 rev=1\na 3-? delete x d\nb 5-6 get x nil rev=2", "1 rev=1", p, f, p},
		"and written again":              {"cp", "a 1-2 put x 1 rev=1\na 3-? delete x d\nb 5-6 get x nil rev=2\nb 7-8 put x 2 rev=3", "2 rev=3", p, p, p},
		"in a txn":                       {"cp", "a 1-2 put x 1 rev=1\na 3-4 txn - call{\"then\":[{\"op\":\"delete\",\"key\":\"x\"}]} answer{\"held\":true,\"revision\":2,\"steps\":[{\"found\":true,\"replaced\":1}]}", "1 rev=1", p, f, p},
		"deleted on lww":                 {"lww", "a 1-2 put x 1\na 3-4 delete x d covers=1", "1", p, f, p},
		"seen to be gone on lww":         {"lww", "a 1-2 put x 1\na 3-? delete x d\na 5-6 get x nil", "1", p, f, p},
		"beside the delete":              {"lww", "a 1-2 put x 1\nb 3-4 put x 2\na 5-6 delete x d covers=1", "2", p, p, p},
		"replaced on siblings, and back": {"siblings", "a 1-2 put x 1 covers=\na 3-4 put x 2 covers=1", "1,2", p, f, p},
		"one of two dropped":             {"siblings", "a 1-2 put x 1 covers=\nb 3-4 put x 2 covers=", "2", f, p, f},
		"both gone":                      {"siblings", "a 1-2 put x 1 covers=\nb 3-4 put x 2 covers=", "", f, p, p},
		"only the older left":            {"siblings", "a 1-2 put x 1 covers=\nb 3-4 put x 2 covers=1", "1", f, f, p},
	} {
		t.Run(name, func(t *testing.T) {
			text := string(checktest.Lines(t, c.mode, c.text))
			value, rev, _ := strings.Cut(c.left, " rev=")
			var held []string
			for _, v := range strings.FieldsFunc(value, func(r rune) bool { return r == ',' }) {
				held = append(held, fmt.Sprintf(`{"dot":"d%s","value":%[1]q}`, v))
			}
			if len(held) > 0 {
				text += fmt.Sprintf(`{"seq":100,"type":"dump","node":"n1","keyspace":"ks","key":"x","siblings":[%s]`, strings.Join(held, ","))
				if rev != "" {
					text += `,"revision":` + rev
				}
				text += "}\n"
			}
			h := readText(t, text+`{"seq":101,"type":"dump-end","node":"n1","keyspace":"ks"}`+"\n")
			for checker, want := range map[string]Verdict{"durability": c.durable, "resurrection": c.buried, "siblings": c.sideBySide} {
				if res := runClaim(t, h, checker); res.Verdict != want {
					t.Errorf("%s: got %+v", checker, res)
				}
			}
		})
	}
}

// On siblings, the definitions only need to know which write replaced which: the writes that a
// context covered, and those that these had replaced.
func TestDumpsAgreeWithTheDefinitions(t *testing.T) {
	counts := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(2, 6).Draw(t, "writes")
		var rows, left []string
		deletes, known, held := make([]bool, n), make([]bool, n), make([]bool, n)
		direct, after := make([][]bool, n), make([][]bool, n)
		for i := range n {
			deletes[i], known[i] = rapid.IntRange(0, 3).Draw(t, "delete") == 0, rapid.IntRange(0, 4).Draw(t, "lost") > 0
			direct[i], after[i] = make([]bool, n), make([]bool, n)
			var covers []string
			for j := range i {
				if !deletes[j] && rapid.Bool().Draw(t, "covers") {
					direct[i][j], after[i][j] = true, true
					covers = append(covers, fmt.Sprint("v", j))
				}
			}
			kind, end := "put", fmt.Sprint(2*i+2)
			if deletes[i] {
				kind = "delete"
			}
			if !known[i] {
				end = "?"
			}
			rows = append(rows, fmt.Sprintf("s%d %d-%s %s x v%d covers=%s", i, 2*i+1, end, kind, i, strings.Join(covers, ",")))
			if held[i] = !deletes[i] && rapid.Bool().Draw(t, "held"); held[i] {
				left = append(left, fmt.Sprint("v", i))
			}
		}
		if len(left) > 0 {
			rows = append(rows, "n1 dump x "+strings.Join(left, ","))
		}
		close(after)
		var lost, back, dropped bool
		for w := range n {
			gone := known[w] && !deletes[w] && !held[w]
			for by := range n {
				back = back || held[w] && (known[by] || held[by]) && direct[by][w]
				gone = gone && !((held[by] || deletes[by]) && after[by][w])
			}
			lost = lost || gone
			for other := range n {
				dropped = dropped || gone && held[other] && !after[w][other]
			}
		}
		text := strings.Join(append(rows, "n1 end"), "\n")
		h := checktest.Script(t, "siblings", text)
		for checker, wrong := range map[string]bool{"durability": lost, "resurrection": back, "siblings": dropped} {
			if res := runClaim(t, h, checker); (res.Verdict == Fail) != wrong {
				t.Fatalf("by the definition wrong is %t: %+v\n%s", wrong, res, text)
			}
			counts[fmt.Sprint(checker, wrong)]++
		}
	})
	if len(counts) != 6 {
		t.Errorf("the histories prove little: %v", counts)
	}
}

func TestDumpInsideAFaultProvesNothing(t *testing.T) {
	raw := string(checktest.Lines(t, "lww", "a 1-2 put x 1\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end"))
	raw += `{"seq":5,"t_ns":5,"type":"fault","fault":"partition","phase":"begin"}` + "\n"
	h := readText(t, raw)
	if res := runClaim(t, h, "convergence"); res.Verdict != Invalid || !strings.Contains(res.Sentence, "while a fault") {
		t.Errorf("got %+v", res)
	}
}

func TestDotsNameOneWrite(t *testing.T) {
	ops := string(checktest.Lines(t, "siblings", "a 1-2 put x 1 covers=\nb 3-4 put x 2 covers="))
	dump := func(seq, node, dot, value string) string {
		return `{"seq":` + seq + `,"t_ns":9,"type":"dump","node":"` + node + `","keyspace":"ks","key":"x","siblings":[{"dot":"` + dot + `","stamp":"s","value":"` + value + `"}]}` + "\n"
	}
	for name, text := range map[string]string{
		"one dot, two values": dump("10", "n1", "A1", "1") + dump("11", "n2", "A1", "2"),
		"one value, two dots": dump("10", "n1", "A1", "1") + dump("11", "n2", "A2", "1"),
	} {
		if res := runClaim(t, readText(t, ops+text), "versions"); res.Verdict != Fail {
			t.Errorf("%s: %+v", name, res)
		}
	}
	if res := runClaim(t, readText(t, ops+dump("10", "n1", "A1", "1")+dump("11", "n2", "A1", "1")), "versions"); res.Verdict != Pass {
		t.Errorf("same dot, same value: %+v", res)
	}
}

func TestStampsFollowCausality(t *testing.T) {
	const ops = `
		a 1-2 put x 1
		b 3-4 get x 1
		b 5-6 put y 2
		c 7-8 put z 3
		b 9-10 put w 4`
	for name, c := range map[string]struct {
		stamps map[string]int // of the write of each key
		want   Verdict
	}{
		"as they come":               {map[string]int{"x": 10, "y": 20, "z": 5, "w": 30}, Pass},
		"concurrent ones in any":     {map[string]int{"x": 10, "y": 20, "z": 1, "w": 30}, Pass},
		"read before":                {map[string]int{"x": 20, "y": 10, "z": 5, "w": 30}, Fail},
		"equal":                      {map[string]int{"x": 20, "y": 20, "z": 5, "w": 30}, Fail},
		"written before":             {map[string]int{"x": 10, "y": 40, "z": 5, "w": 30}, Fail},
		"read before its last write": {map[string]int{"x": 35, "z": 5, "w": 30}, Fail},
		"not there any more":         {map[string]int{"y": 10, "z": 5, "w": 30}, Pass},
	} {
		text := string(checktest.Lines(t, "lww", ops))
		for i, key := range []string{"x", "y", "z", "w"} {
			if stamp := c.stamps[key]; stamp > 0 {
				text += fmt.Sprintf(`{"seq":%d,"t_ns":9,"type":"dump","node":"n1","keyspace":"ks","key":%q,"siblings":[{"dot":"A%d","stamp":"%d","value":"%d"}]}`+"\n", 20+i, key, i, stamp, i+1)
			}
		}
		if res := runClaim(t, readText(t, text), "versions"); res.Verdict != c.want {
			t.Errorf("%s: %+v", name, res)
		}
	}
	// Another group has its own clock.
	text := string(checktest.Lines(t, "lww", ops)) +
		`{"seq":20,"t_ns":9,"type":"dump","node":"n1","keyspace":"ks","group":"0","key":"x","siblings":[{"dot":"A1","stamp":"20","value":"1"}]}` + "\n" +
		`{"seq":21,"t_ns":9,"type":"dump","node":"n1","keyspace":"ks","group":"1","key":"y","siblings":[{"dot":"B1","stamp":"10","value":"2"}]}` + "\n"
	if res := runClaim(t, readText(t, text), "versions"); res.Verdict != Pass {
		t.Errorf("two groups: %+v", res)
	}
}

// The floor counts writes. A deleted key has no entry in a dump, but was compared nevertheless.
func TestConvergenceFloorCountsWrites(t *testing.T) {
	var text strings.Builder
	for i := range 20 {
		fmt.Fprintf(&text, "a %d-%d %s x %d\n", 2*i+1, 2*i+2, []string{"put", "delete"}[i%2], i)
	}
	floored := func(h *history.History, name string) Result {
		out := Run(h, Options{Claims: []string{name}})
		return out.Checkers[slices.IndexFunc(out.Checkers, func(r Result) bool { return r.Name == name })]
	}
	ended := "n1 end\nn2 end"
	if res := floored(checktest.Script(t, "lww", text.String()+ended), "convergence"); res.Verdict != Pass {
		t.Errorf("20 writes that left nothing: %+v", res)
	}
	if res := floored(checktest.Script(t, "lww", "a 1-2 put x 1\nn1 dump x 1\nn2 dump x 1\n"+ended), "convergence"); res.Verdict != Invalid {
		t.Errorf("one write: %+v", res)
	}
}

// A lost disk loses only the writes that no other disk had.
func TestLostDisksExcuseOnlyWhatWasOnOneOfThem(t *testing.T) {
	for name, c := range map[string]struct {
		mode, text string
		want       Verdict
	}{
		"by one replica of ap": {"lww", "a 1-2 put x 1\nn1 end\nn2 end", Pass},
		"by a majority of ap":  {"lww", "a 1-2 put x 1 w=majority\nn1 end\nn2 end", Fail},
		"by cp":                {"cp", "a 1-4 put x 1\nn1 end\nn2 end", Fail},
	} {
		o := zero()
		o.Claims, o.Wiped = []string{"durability"}, true
		rep := Run(checktest.Script(t, c.mode, c.text), o)
		if rep.Verdict != c.want {
			t.Errorf("acknowledged %s: %+v", name, rep.Checkers)
		}
	}
}
