package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// plainOp is an operation on one key, described without the types of the checker. The empty value
// stands for an absent key.
type plainOp struct {
	kind, expect, value string
	delta               int
	begin, end          int
	outcome             string // ok, unknown, failed, refused, or blind: refused without the value found
	result              string
	revision            int
}

// run executes the operation. It returns the next value, the result, and whether a cas was refused.
func (op *plainOp) run(value string) (next, result string, refused bool) {
	switch op.kind {
	case "get":
		return value, value, false
	case "delete":
		return "", "", false
	case "incr":
		n, _ := strconv.Atoi(value)
		return strconv.Itoa(n + op.delta), strconv.Itoa(n + op.delta), false
	case "cas":
		if value != op.expect {
			return value, value, true
		}
	}
	return op.value, "", false
}

// someOrderExplains tries all orders of the operations.
func someOrderExplains(left []plainOp, value string) bool {
	answered := func(op plainOp) bool { return op.outcome != "unknown" && op.outcome != "failed" }
	if !slices.ContainsFunc(left, answered) {
		return true
	}
	for i, op := range left {
		next, result, refused := op.run(value)
		fits := map[string]bool{"ok": !refused && result == op.result, "refused": refused && result == op.result, "blind": refused, "unknown": true}[op.outcome]
		early := slices.ContainsFunc(left, func(other plainOp) bool { return answered(other) && other.end < op.begin })
		if fits && !early && someOrderExplains(slices.Delete(slices.Clone(left), i, i+1), next) {
			return true
		}
	}
	return false
}

// randomPlainOps executes a few operations, and then falsifies some of the answers and times.
func randomPlainOps(r *rand.Rand) []plainOp {
	ops := make([]plainOp, 2+r.IntN(6))
	kinds := []string{"get", "get", "put", "put", "cas", "cas", "delete", "incr"}[:6+r.IntN(3)]
	values, value, revision := []int{3, 100}[r.IntN(2)], "", 0
	earlier := func(i int) string { return strconv.Itoa(1 + r.IntN(i+1)%values) }
	for i := range ops {
		op := &ops[i]
		*op = plainOp{kind: kinds[r.IntN(len(kinds))], expect: earlier(i), value: strconv.Itoa(1 + i%values), delta: 1 + r.IntN(2)}
		op.begin, op.end = 20*(10+i-r.IntN(3))+i, 20*(10+i+r.IntN(3))+10+i
		op.outcome = []string{"ok", "ok", "ok", "ok", "ok", "unknown", "unknown", "failed"}[r.IntN(8)]
		next, result, refused := op.run(value)
		if refused && op.outcome == "ok" {
			op.outcome = []string{"refused", "blind"}[r.IntN(2)]
		}
		if happens := op.outcome == "ok" || r.IntN(2) == 0; happens && !refused && op.kind != "get" {
			value, revision = next, revision+1
		}
		op.result, op.revision = result, revision
		switch lie := r.IntN(8); {
		case lie > 1:
		case op.kind == "cas" && op.outcome != "refused":
			op.expect = earlier(i)
		case op.kind == "get" && lie == 0:
			op.result = ""
		case op.kind == "get", op.kind == "incr", op.kind == "cas":
			op.result = earlier(i)
		}
	}
	return ops
}

func (op *plainOp) lines(id int, revisions bool) string {
	call := map[string]string{
		"put": fmt.Sprintf(`,"value":%q`, op.value), "cas": fmt.Sprintf(`,"expect":%q,"value":%q`, op.expect, op.value), "incr": fmt.Sprintf(`,"delta":%d`, op.delta),
	}[op.kind]
	answer := map[string]string{
		"ok": `"ok"`, "unknown": `"unknown"`, "failed": `"fail","code":"Unavailable"`, "refused": `"fail","code":"Conflict"`, "blind": `"fail","code":"Conflict"`,
	}[op.outcome]
	switch {
	case op.outcome == "refused", op.outcome == "ok" && op.kind == "get":
		answer += fmt.Sprintf(`,"found":%t,"value":%q`, op.result != "", op.result)
	case op.outcome == "ok" && op.kind == "incr":
		answer += fmt.Sprintf(`,"value":%q`, op.result)
	}
	if revisions && (op.outcome == "ok" || op.outcome == "refused") {
		answer += fmt.Sprintf(`,"revision":%d`, op.revision)
	}
	return fmt.Sprintf(`{"seq":%d,"type":"invoke","op_id":%d,"process":%[2]d,"key":"k","op":%q%s}`+"\n", op.begin, id, op.kind, call) +
		fmt.Sprintf(`{"seq":%d,"type":"complete","op_id":%d,"outcome":%s}`+"\n", op.end, id, answer)
}

func TestRunAgreesWithBruteForceOnLinearizable(t *testing.T) {
	rounds := 2000
	if linktest.IsLong() {
		rounds = 40_000
	}
	r := rand.New(rand.NewPCG(37, 1))
	counts := map[Verdict]int{}
	o := zero()
	o.Claims = []string{"linearizable"}
	for round := range rounds {
		ops, text := randomPlainOps(r), ""
		for i := range ops {
			text += ops[i].lines(i+1, round%2 == 0)
		}
		h, err := history.ReadWith(strings.NewReader(text), history.Defaults{Mode: "cp"})
		if err != nil {
			t.Fatal(err, text)
		}
		want := Fail
		if someOrderExplains(ops, "") {
			want = Pass
		}
		counts[want]++
		results := Run(h, o).Checkers
		if got := results[len(results)-1]; got.Verdict != want {
			t.Fatalf("round %d: want %s, got %+v\n%s", round, want, got, text)
		}
	}
	if min(counts[Pass], counts[Fail]) < rounds/5 {
		t.Fatalf("the histories prove little: %v", counts)
	}
}

// Only the put without outcome explains why the cas failed, although nobody read its value.
func TestUnseenWriteExplainsARefusal(t *testing.T) {
	ops := []plainOp{
		{kind: "put", value: "1", begin: 1, end: 2, outcome: "ok"},
		{kind: "put", value: "2", begin: 3, end: 4, outcome: "unknown"},
		{kind: "cas", expect: "1", value: "3", begin: 5, end: 6, outcome: "blind"},
	}
	h, err := history.ReadWith(strings.NewReader(ops[0].lines(1, false)+ops[1].lines(2, false)+ops[2].lines(3, false)), history.Defaults{Mode: "cp"})
	if err != nil {
		t.Fatal(err)
	}
	if res := verdict(t, h, "linearizable"); res.Verdict != Pass {
		t.Errorf("got %+v", res)
	}
}

// sequence returns a script with n operations of one session, one after the other.
func sequence(n int, op func(i int) string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, "a %d-%d %s\n", 2*i+1, 2*i+2, op(i))
	}
	return text.String()
}

func TestKeysOfAnyLengthAreDecided(t *testing.T) {
	for name, op := range map[string]func(i int) string{
		"unique values":   func(i int) string { return fmt.Sprintf("%s x %d", []string{"put", "get"}[i%2], i/2) },
		"repeated values": func(i int) string { return fmt.Sprintf("%s x %d", []string{"put", "get"}[i%2], i/2%7) },
		"counter":         func(i int) string { return fmt.Sprintf("incr x 1 sum=%d", i+1) },
	} {
		t.Run(name, func(t *testing.T) {
			text := sequence(3000, op)
			for want, text := range map[Verdict]string{Pass: text, Fail: text + "b 7000-7001 get x 3"} {
				res := linearizable(newRecord(script(t, "cp", text), Options{PorcupineTimeout: time.Nanosecond}))
				if res.Verdict != want || want == Fail && (len(res.Witness) > 3 || !slices.Contains(res.Witness, 3001)) {
					t.Errorf("want %s, got %+v", want, res)
				}
			}
		})
	}
}

func TestHardKeyIsUnknownAndHidesNoFailure(t *testing.T) {
	var hard strings.Builder // no subset of these even numbers has an odd sum
	for i := range 40 {
		fmt.Fprintf(&hard, "s%d %d-? incr hard %d\n", i, i+1, 2<<i)
	}
	hard.WriteString("b 50-51 get hard 1 rev=9\n")
	for want, text := range map[Verdict]string{Unknown: hard.String(), Fail: hard.String() + "b 52-53 put x 1\nb 54-55 get x nil"} {
		if res := linearizable(newRecord(script(t, "cp", text), Options{PorcupineTimeout: time.Millisecond})); res.Verdict != want {
			t.Errorf("want %s, got %+v", want, res)
		}
	}
}

// The revisions of the writes are in order, but the read has none, so they say nothing about it.
func TestLedgerDoesNotProveAReadWithoutRevision(t *testing.T) {
	r := newRecord(script(t, "cp", "a 1-2 incr x 1 sum=1 rev=1\nb 3-4 get x 7"), zero())
	if r.proveOrder("ks").proved {
		t.Error("the order is proved")
	}
}

func TestLongHistoryIsSearchedForASequentialOrder(t *testing.T) {
	text := sequence(3000, func(i int) string { return fmt.Sprintf("%s x %d", []string{"put", "get"}[i%2], i/2) })
	if res := sequential(newRecord(script(t, "cp", text), Options{PorcupineTimeout: time.Hour})); res.Verdict != Pass {
		t.Errorf("got %+v", res)
	}
}

func TestOpenCASIsDescribedByItsExpectedValue(t *testing.T) {
	h := oneByOne(t, `'op':'cas','key':'k','expect':'2','value':'1' -> 'outcome':'unknown'`, getOne, putTwo)
	res := linearizable(newRecord(h, Options{}))
	if res.Verdict != Fail || !strings.Contains(res.Sentence, "so it found 2") {
		t.Errorf("got %+v", res)
	}
}
