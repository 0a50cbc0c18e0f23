package check

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

func TestSequentialLitmus(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		want  Verdict
		stage string
	}{
		"store buffering": {`
			a 1-2 put x 1
			b 3-4 put y 2
			a 5-6 get y nil
			b 7-8 get x nil`, Fail, "search"},
		"one of the two sees the other": {`
			a 1-2 put x 1
			b 3-4 put y 2
			a 5-6 get y nil
			b 7-8 get x 1`, Pass, "search"},
		"two readers, two orders": {`
			a 1-2 put x 1
			b 3-4 put y 2
			c 5-6 get x 1
			c 7-8 get y nil
			d 9-10 get y 2
			d 11-12 get x nil`, Fail, "search"},
		"late, and yet in order": {`
			a 1-2 put x 1 rev=1
			a 3-4 put x 2 rev=2
			b 5-6 get x 1 rev=1 level=causal
			b 7-8 get x 2 rev=2 level=causal`, Pass, "revisions"},
		"back in time": {`
			a 1-2 put x 1 rev=1
			a 3-4 put x 2 rev=2
			b 5-6 get x 2 rev=2 level=causal
			b 7-8 get x 1 rev=1 level=causal`, Fail, "revisions"},
		"back in time at eventual": {`
			a 1-2 put x 1 rev=1
			a 3-4 put x 2 rev=2
			b 5-6 get x 2 rev=2 level=eventual
			b 7-8 get x 1 rev=1 level=eventual
			b 9-10 get x 2 rev=2 level=causal`, Pass, "revisions"},
		"nothing there, as it was before": {`
			a 1-2 put x 1 rev=1
			b 3-4 put y 2 rev=2
			b 5-6 get x nil rev=0 level=causal`, Fail, "revisions"},
		"an unknown write is nobody's": {`
			a 1-? put x 1
			a 3-4 get x nil rev=0
			b 5-6 get x 1 rev=1
			a 7-8 get x nil rev=0 level=causal`, Pass, "revisions"},
		"an unknown write follows its session": {`
			a 1-2 get y 2 rev=2 level=causal
			a 3-? put x 1
			b 5-6 put y 2 rev=2
			b 7-8 get x 1 rev=1 level=causal`, Fail, "revisions"},
		"a failed condition has read": {`
			a 1-2 put x 1 rev=1
			a 3-4 put x 2 rev=2
			b 5-6 cas! x 9 8 saw 2 rev=2
			b 7-8 get x 1 rev=1 level=causal`, Fail, "revisions"},
		"revisions that lie leave the values": {`
			a 1-2 put x 1 rev=7
			a 3-4 put x 2 rev=5
			b 5-6 get x 2 rev=5`, Pass, "search"},
		"an unknown delete explains what is gone": {`
			a 1-2 put x 1
			b 3-? delete x d
			a 5-6 get x nil`, Pass, "search"},
		"and only once": {`
			a 1-2 put x 1
			b 3-? delete x d
			a 5-6 get x nil
			a 7-8 put x 2
			a 9-10 get x nil`, Fail, "search"},
		"written twice": {`
			a 1-2 put x 1
			b 3-4 put x 1
			a 5-6 get x 1`, Pass, "search"},
		"written twice, and yet replaced": {`
			a 1-2 put x 1
			a 3-4 put x 1
			a 5-6 put x 2
			a 7-8 get x 1`, Fail, "search"},
		"scans and counters by revision": {`
			a 1-2 put x 1 rev=1
			a 3-4 incr n 5 sum=5 rev=2
			b 5-6 scan - level=causal rev=1 call{"prefix":"x"} answer{"items":[{"key":"x","value":"1","revision":1}]}
			b 7-8 get n nil rev=1 level=causal`, Pass, "revisions"},
		"a scan behind its session": {`
			a 1-2 put x 1 rev=1
			a 3-4 put y 5 rev=2
			b 5-6 get y 5 rev=2 level=causal
			b 7-8 scan - level=causal rev=1 call{"prefix":"x"} answer{"items":[{"key":"x","value":"1","revision":1}]}`, Fail, "revisions"},
	} {
		t.Run(name, func(t *testing.T) {
			res := runClaim(t, checktest.Script(t, "cp", c.text), "sequential")
			if res.Verdict != c.want || res.Stage != c.stage {
				t.Errorf("got %s by %q: %s", res.Verdict, res.Stage, res.Sentence)
			}
			if res.Verdict == Fail && (len(res.Witness) < 2 || len(res.Witness) > 6) {
				t.Errorf("the witness is %v: %s", res.Witness, res.Sentence)
			}
			t.Log(res.Sentence)
		})
	}
}

// Only keyspaces with one group guarantee a total order. Two groups have separate orders.
func TestSequentialIsOfOneGroup(t *testing.T) {
	const text = `
		a 1-2 put x 1 rev=1 group=1/0
		b 3-4 put y 2 rev=1 group=1/%d
		a 5-6 get y nil rev=0 group=1/%[1]d level=causal
		b 7-8 get x nil rev=0 group=1/0 level=causal`
	for other, want := range []bool{true, false} {
		h := checktest.Script(t, "cp", fmt.Sprintf(text, other))
		applied := slices.ContainsFunc(Run(h, zero()).Checkers, func(res Result) bool { return res.Name == "sequential" })
		if applied != want {
			t.Errorf("%d groups: applied %t", other+1, applied)
		}
		if res := runClaim(t, h, "sequential"); other > 0 && res.Verdict != Invalid {
			t.Errorf("two groups: %+v", res)
		}
	}
}

// oneOrder tries every order of all operations, as the definition says.
func oneOrder(ops []*history.Op, done map[*history.Op]bool, state map[string]string) bool {
	enough := true
	for _, op := range ops {
		enough = enough && (done[op] || op.Unclear())
	}
	if enough {
		return true
	}
	for _, op := range ops {
		early := slices.ContainsFunc(ops, func(other *history.Op) bool {
			return !done[other] && !other.Unclear() && other.Session == op.Session && other.End < op.Begin
		})
		if done[op] || early {
			continue
		}
		have, next := state[op.Key], maps.Clone(state)
		switch op.Kind {
		case history.Get:
			if have != op.Answer.Value {
				continue
			}
		case history.CAS:
			if op.Failed() && (have != op.Answer.Value || have == op.Expect) || op.OK() && have != op.Expect {
				continue
			}
			if !op.Failed() && have == op.Expect {
				next[op.Key] = op.Call.Value
			}
		case history.Put:
			next[op.Key] = op.Call.Value
		case history.Delete:
			delete(next, op.Key)
		}
		done[op] = true
		if oneOrder(ops, done, next) {
			return true
		}
		delete(done, op)
	}
	return false
}

func ordered(h *history.History) bool {
	var ops []*history.Op
	for i := range h.Ops {
		ops = append(ops, &h.Ops[i])
	}
	return oneOrder(ops, map[*history.Op]bool{}, map[string]string{})
}

// lagging simulates a cp group: a log of writes, and replicas that have applied a part of it. A
// session is served by a replica that has what the session has seen, unless forgetful is set.
type lagging struct {
	r         *rand.Rand
	keys      int
	forgetful bool
	log       []string // "key value"; a delete leaves no value
	rows      []string
}

func (l *lagging) at(rev int, key string) (value string, changed int) {
	for i, e := range l.log[:rev] {
		if k, v, _ := strings.Cut(e, " "); k == key {
			value, changed = v, i+1
		}
	}
	return value, changed
}

// run returns a script with this many operations of a few sessions.
func (l *lagging) run(ops, sessions int) string {
	tokens := make([]int, sessions)
	var stray []string // lost, and perhaps still to happen
	for i := range ops {
		s, k := l.r.IntN(sessions), fmt.Sprint("k", l.r.IntN(l.keys))
		row := func(end, format string, args ...any) {
			l.rows = append(l.rows, fmt.Sprintf("s%d %d-%s ", s, 2*i+1, end)+fmt.Sprintf(format, args...))
		}
		done := fmt.Sprint(2*i + 2)
		if len(stray) > 0 && l.r.IntN(3) == 0 {
			l.log, stray = append(l.log, stray[0]), stray[1:]
		}
		was, before := l.at(len(l.log), k)
		write := func(value string) int {
			l.log = append(l.log, k+" "+value)
			tokens[s] = len(l.log)
			return len(l.log)
		}
		switch n := l.r.IntN(20); {
		case n < 1:
			row("?", "put %s v%d", k, i)
			stray = append(stray, fmt.Sprintf("%s v%d", k, i))
		case n < 2:
			row("?", "delete %s d%d", k, i)
			stray = append(stray, k+" ")
		case n < 7:
			row(done, "put %s v%d rev=%d", k, i, write(fmt.Sprint("v", i)))
		case n < 8:
			row(done, "delete %s d%d rev=%d", k, i, write(""))
		case n < 10 && was != "":
			row(done, "cas %s %s v%d rev=%d", k, was, i, write(fmt.Sprint("v", i)))
		case n < 11 && was != "":
			row(done, "cas! %s never v%d saw %s rev=%d", k, i, was, before)
			tokens[s] = max(tokens[s], before)
		default:
			least := tokens[s]
			if l.forgetful {
				least = 0
			}
			rev := least + l.r.IntN(len(l.log)-least+1)
			tokens[s] = max(tokens[s], rev)
			value, changed := l.at(rev, k)
			if value == "" {
				value, changed = "nil", rev
			}
			row(done, "get %s %s rev=%d level=causal", k, value, changed)
		}
	}
	return strings.Join(l.rows, "\n")
}

// The search and the order of the revisions must agree with the definition.
func TestSequentialAgreesWithTheDefinition(t *testing.T) {
	linktest.Large(t)
	counts := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
		for i := range 20 {
			l := lagging{r: r, keys: 1 + r.IntN(2), forgetful: i%2 > 0}
			text := l.run(3+r.IntN(6), 2+r.IntN(2))
			h := checktest.Script(t, "cp", text)
			want := ordered(h)
			if res := runClaim(t, h, "sequential"); res.Verdict == Pass && !want || res.Verdict == Unknown {
				t.Fatalf("the definition says %t: %+v\n%s", want, res, text)
			}
			res := runClaim(t, checktest.Script(t, "cp", checktest.Bare(text)), "sequential")
			if (res.Verdict == Pass) != want && res.Verdict != Invalid {
				t.Fatalf("without revisions the definition says %t: %+v\n%s", want, res, text)
			}
			counts[fmt.Sprint(want)]++
		}
	})
	if counts["true"] < 500 || counts["false"] < 100 {
		t.Errorf("the histories prove little: %v", counts)
	}
}

// A value that was written several times does not identify its write.
func TestSequentialAgreesWithTheDefinitionOnRepeatedValues(t *testing.T) {
	linktest.Large(t)
	counts := map[bool]int{}
	rapid.Check(t, func(t *rapid.T) {
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 5))
		for i := range 20 {
			l := lagging{r: r, keys: 1 + r.IntN(2), forgetful: i%2 > 0}
			text := regexp.MustCompile(`\bv(\d+)`).ReplaceAllStringFunc(checktest.Bare(l.run(3+r.IntN(6), 2+r.IntN(2))), func(v string) string {
				return fmt.Sprint("v", (v[len(v)-1]-'0')%2)
			})
			h := checktest.Script(t, "cp", text)
			want := ordered(h)
			if res := runClaim(t, h, "sequential"); (res.Verdict == Pass) != want && res.Verdict != Invalid {
				t.Fatalf("the definition says %t: %+v\n%s", want, res, text)
			}
			counts[want]++
		}
	})
	if counts[true] < 500 || counts[false] < 50 {
		t.Errorf("the histories prove little: %v", counts)
	}
}

func TestSequentialPassesAnHonestGroup(t *testing.T) {
	linktest.Large(t)
	rapid.Check(t, func(t *rapid.T) {
		l := lagging{r: rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 2)), keys: rapid.IntRange(1, 5).Draw(t, "keys")}
		text := l.run(rapid.IntRange(20, 300).Draw(t, "ops"), rapid.IntRange(2, 12).Draw(t, "sessions"))
		if res := runClaim(t, checktest.Script(t, "cp", text), "sequential"); res.Verdict != Pass || res.Stage != "revisions" {
			t.Fatalf("%+v\n%s", res, text)
		}
	})
}

func TestSequentialCatchesAForgetfulGroup(t *testing.T) {
	for seed := range uint64(20) {
		l := lagging{r: rand.New(rand.NewPCG(seed, 3)), keys: 3, forgetful: true}
		if res := runClaim(t, checktest.Script(t, "cp", l.run(100, 4)), "sequential"); res.Verdict != Fail || len(res.Witness) > 3 {
			t.Errorf("seed %d: %+v", seed, res)
		}
	}
}

// Without revisions, the checker must search the order of five sessions.
func BenchmarkInterleave(b *testing.B) {
	l := lagging{r: rand.New(rand.NewPCG(1, 4)), keys: 10}
	h := checktest.Script(b, "cp", checktest.Bare(l.run(400, 5)))
	for b.Loop() {
		if res := runClaim(b, h, "sequential"); res.Verdict != Pass {
			b.Fatal(res)
		}
	}
}
