package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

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
	linktest.Large(t)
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
	if res := runClaim(t, h, "linearizable"); res.Verdict != Pass {
		t.Errorf("got %+v", res)
	}
}

func TestOpenCASIsDescribedByItsExpectedValue(t *testing.T) {
	h := oneByOne(t, `'op':'cas','key':'k','expect':'2','value':'1' -> 'outcome':'unknown'`, getOne, putTwo)
	res := runClaim(t, h, "linearizable")
	if res.Verdict != Fail || !strings.Contains(res.Sentence, "so it found 2") {
		t.Errorf("got %+v", res)
	}
}
