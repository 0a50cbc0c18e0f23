package jepsen

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// serial returns a history in EDN whose operations do not overlap. Operations are separated by
// semicolons. Each is written as "PROCESS OUTCOME F VALUE", or as "PROCESS OUTCOME F VALUE -> RESULT".
func serial(operations string) string {
	var lines []string
	for op := range strings.SplitSeq(operations, ";") {
		part := strings.SplitN(strings.TrimSpace(op), " ", 4)
		value, result, found := strings.Cut(part[3], " -> ")
		if !found {
			result = value
		}
		lines = append(lines, fmt.Sprintf("%s invoke %s %s", part[0], part[2], value), fmt.Sprintf("%s %s %s %s", part[0], part[1], part[2], result))
	}
	return edn(strings.Join(lines, "\n"))
}

type verdictCase struct {
	name, history string
	options       Options
	want          check.Verdict
	sentence      string
}

func expectVerdicts(t *testing.T, cases []verdictCase) {
	t.Helper()
	for _, c := range cases {
		if res := checked(t, c.history, c.options); res.Verdict != c.want || !strings.Contains(res.Sentence, c.sentence) {
			t.Errorf("%s: want %s with %q, got %s: %s", c.name, c.want, c.sentence, res.Verdict, res.Sentence)
		}
	}
}

func TestSets(t *testing.T) {
	expectVerdicts(t, []verdictCase{
		{"every process has a final read", serial("0 ok add 4; 0 ok add 9; 0 ok read nil -> [4]; 1 ok read nil -> [4 9]"), Options{}, check.Fail, "9 was added by operation 2"},
		{"a read before the final one is stale", serial("0 ok add 4; 0 ok read nil -> []; 0 ok read nil -> [4]"), Options{}, check.Pass, "(1 checked)"},
		{"a crashed process has no final read", serial("0 ok add 4; 1 ok read nil -> []; 1 info read nil; 0 ok read nil -> [4]"), Options{}, check.Pass, "left out: 1 of 4"},
		{"added again without an outcome", serial("0 ok add 9; 0 info add 9; 1 ok read nil -> #{}"), Options{}, check.Fail, "9 was added"},
		{"added again after a failure", serial("0 fail add 9; 0 ok add 9; 0 fail add 9; 1 ok read nil -> #{9}"), Options{}, check.Pass, ""},
		{"read once and then lost", serial("0 info add 9; 1 ok read nil -> #{9}; 1 ok read nil -> #{}"), Options{}, check.Fail, "9 was read by operation 2"},
		{"a failed add", serial("0 fail add 9; 1 ok read nil -> #{9}"), Options{}, check.Fail, "whose add by operation 0 failed"},
		{"an early read invents a member", serial("0 ok read nil -> [7]; 0 ok add 4; 0 ok read nil -> [4]"), Options{}, check.Fail, "nobody added"},
		{"a key has no final read", serial("0 ok add [x 1]; 0 ok add [y 2]; 0 ok read [x nil] -> [x [1]]"), Options{}, check.Invalid, "key y: no final read"},
		{"repeated adds in order", serial("0 ok add 1; 0 ok read nil -> [1]; 0 ok add 1; 0 ok read nil -> [1]"), Options{Claim: linearizable}, check.Pass, ""},
	})
}

// A log has no :final? marks, so the last read of a process may belong to the main phase of a test.
func TestFinalReadsInALog(t *testing.T) {
	const add = "0\t:invoke\t:add\t4\n0\t:ok\t:add\t4\n"
	const call0, call1 = "0\t:invoke\t:read\tnil\n", "1\t:invoke\t:read\tnil\n"
	const stale0, complete1 = "0\t:ok\t:read\t[]\n", "1\t:ok\t:read\t[4]\n"
	expectVerdicts(t, []verdictCase{
		{"stale before the last read", add + call0 + stale0 + call1 + complete1, Options{}, check.Unknown, "check history.edn"},
		{"stale during the last read", add + call0 + call1 + stale0 + complete1, Options{}, check.Fail, "is missing"},
		{"the last read is stale", add + call1 + complete1 + call0 + stale0, Options{}, check.Fail, "is missing"},
		{"the same run with marks", serial("0 ok add 4; 0 ok read nil -> []; 1 ok read nil, :final? true -> [4], :final? true"), Options{}, check.Pass, ""},
	})
}

func TestCounters(t *testing.T) {
	const maxInt = "9223372036854775807"
	var even, hard strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&even, "%d info add %d;", i+1, 2*(i%50)+4)
	}
	for i := range 60 {
		fmt.Fprintf(&hard, "%d info add %d;", i+1, 1<<40+i*i*i*7919)
	}
	expectVerdicts(t, []verdictCase{
		{"no subset has the sum", serial("0 ok add 20; 1 info add 7; 2 ok read nil -> 23"), Options{}, check.Fail, "any subset"},
		{"a subset has the sum", serial("0 ok add 20; 1 info add 7; 3 info add -4; 2 ok read nil -> 23"), Options{}, check.Pass, ""},
		{"many adds have the sum", serial(even.String() + "0 info add 3; 5000 ok read nil -> 70001"), Options{}, check.Pass, ""},
		{"many adds miss the sum", serial(even.String() + "0 info add 3; 5000 ok read nil -> 5"), Options{}, check.Fail, "any subset"},
		{"the timeout ends the search", serial(hard.String() + "0 ok read nil -> 33535104647168"), Options{Timeout: time.Nanosecond}, check.Unknown, "timeout"},
		{"a sum wraps around", serial("0 ok add " + maxInt + "; 0 ok add " + maxInt + "; 0 ok read nil -> -2"), Options{}, check.Fail, ""},
		{"a sum wraps around in order", serial("0 ok add " + maxInt + "; 0 ok add " + maxInt + "; 0 ok read nil -> -2"), Options{Claim: linearizable}, check.Fail, ""},
		{"an initial value", serial("0 ok add 1; 0 ok read nil -> 11"), Options{Init: "10"}, check.Pass, ""},
		{"an early read is too large", serial("0 ok read nil -> 1; 0 ok add 1; 0 ok read nil -> 1"), Options{}, check.Fail, "allow only 0 to 0"},
	})
}

func TestQueues(t *testing.T) {
	const two = "0 ok enqueue 4; 0 ok enqueue 9;"
	expectVerdicts(t, []verdictCase{
		{"lost", serial(two + "1 ok drain nil -> [4]"), Options{}, check.Fail, "9, enqueued by operation 2, is missing"},
		{"taken by a dequeue without an outcome", serial(two + "2 info dequeue nil; 1 ok drain nil -> [4]"), Options{}, check.Pass, ""},
		{"one dequeue takes one element", serial(two + "2 info dequeue nil; 1 ok drain nil -> []"), Options{}, check.Fail, "2 elements are missing"},
		{"taken by a drain without an outcome", serial(two + "0 ok dequeue nil -> 4; 2 info drain nil; 1 ok drain nil -> []"), Options{}, check.Pass, ""},
		{"enqueued twice", serial(two + "0 ok enqueue 4; 1 ok drain nil -> [4 9 4]"), Options{}, check.Pass, ""},
		{"never enqueued", serial(two + "1 ok dequeue nil -> 5"), Options{}, check.Fail, "dequeued 5"},
		{"wrongly empty", serial(two + "1 ok dequeue nil -> nil"), Options{}, check.Fail, "found the queue empty"},
		{"no drain", serial(two + "1 ok dequeue nil -> 9"), Options{}, check.Pass, "without a completed drain"},
	})
}

func TestRegisterVariants(t *testing.T) {
	const appended = `0 ok put "a"; 0 ok append "b"; 1 ok get nil -> "ab"`
	expectVerdicts(t, []verdictCase{
		{"Knossos' steps", serial("0 ok txn [[:write x 4]]; 1 ok txn [[:read x nil]] -> [[:read x 4]]"), Options{}, check.Pass, ""},
		{"two steps are no key and value", serial("0 ok write [[:w x 1] [:w y 2]]; 1 ok read [[:r y nil] [:r x nil]] -> [[:r y 2] [:r x 1]]"), Options{}, check.Pass, ""},
		{"half of a write", serial("0 info write [[:w x 1] [:w y 2]]; 1 ok read [[:r x nil] [:r y nil]] -> [[:r x 1] [:r y nil]]"), Options{}, check.Fail, ""},
		{"steps under independent keys", serial("0 ok write [7 [[:w x 1]]]; 0 ok write [8 [[:w x 2]]]; 1 ok read [7 [[:r x nil]]] -> [7 [[:r x 1]]]"), Options{}, check.Pass, ""},
		{"maps of keys", serial("0 ok write {x 1}; 0 ok write {y 2}; 1 ok read {x nil, y nil} -> {x 1, y 2}"), Options{}, check.Pass, ""},
		{"an answer omits a key", serial("0 ok write {x 1}; 0 ok write {y 2}; 1 ok read {x nil, y nil} -> {x 1}"), Options{}, check.Fail, ""},
		{"a map is a value", serial("0 ok write {x 1}; 0 ok write {y 2}; 1 ok read nil -> {x 1}"), Options{}, check.Fail, ""},
		{"a string", serial(appended), Options{}, check.Pass, ""},
		{"a string as a register", serial(appended), Options{Model: "register"}, check.Pass, ""},
		{"an append was applied twice", serial(`0 ok append "b"; 1 ok get nil -> "bb"`), Options{}, check.Fail, ""},
		{"an initial string", serial(`0 ok append "b"; 1 ok get nil -> "ab"`), Options{Init: "a"}, check.Pass, ""},
		{"nothing succeeded", serial("0 ok write 1; 1 info cas [1 2]"), Options{}, check.Invalid, "nothing was compared"},
	})
}

func TestLocks(t *testing.T) {
	const handedOver = "0 ok acquire nil; 1 ok release nil; 2 ok acquire nil"
	expectVerdicts(t, []verdictCase{
		{"two locks", serial("0 ok acquire [:door nil]; 1 ok acquire [:gate nil]"), Options{}, check.Pass, ""},
		{"two holders", serial("0 ok acquire [:door nil]; 1 ok acquire [:door nil]"), Options{}, check.Fail, ":door"},
		{"any process releases", serial(handedOver), Options{}, check.Pass, ""},
		{"only the owner releases", serial(handedOver), Options{Model: "owner-aware-mutex"}, check.Fail, "held for process 0"},
		{"nobody got the lock", serial("0 info acquire nil"), Options{}, check.Invalid, "nothing was compared"},
	})
}

func TestSessionClaims(t *testing.T) {
	// Process 1 reads 2, then the values of many other processes, and then 1, which 2 had replaced.
	var longAgo strings.Builder
	for p := 10; p < 100; p++ {
		fmt.Fprintf(&longAgo, "%d ok write %d; 1 ok read nil -> %d;", p, p, p)
	}
	expectVerdicts(t, []verdictCase{
		{"a cas expects nil", serial("0 ok cas [nil 1]; 1 ok read nil -> nil; 1 ok read nil -> 1"), Options{Claim: "sequential"}, check.Pass, ""},
		{"nobody wrote the value", serial("0 ok write 1; 0 ok read nil -> 7"), Options{Claim: "read-your-writes"}, check.Fail, "no write of it"},
		{"a cas reads its own value", serial("0 ok cas [1 1]; 0 ok read nil -> 1"), Options{Claim: "causal"}, check.Fail, "only that cas wrote"},
		{"a cas without an outcome has read", serial("0 ok write 1; 1 info cas [1 2]; 2 ok read nil -> 2; 2 ok read nil -> 1"), Options{Claim: "causal"}, check.Fail, ""},
		{"repeated values in real time", serial("0 ok write 1; 0 ok write 1; 1 ok read nil -> 1"), Options{Claim: "causal"}, check.Pass, "implies causal"},
		{"a read long ago", serial("0 ok write 1; 0 ok write 2; 1 ok read nil -> 2;" + longAgo.String() + "1 ok read nil -> 1"), Options{Claim: "monotonic-reads"}, check.Fail, ""},
	})
}

func TestUncoveredOperationsAreRefused(t *testing.T) {
	for _, c := range []struct{ history, model, want string }{
		{"0 ok add 1; 0 ok remove 1", "", "operation 2 (:remove 1)"},
		{"0 ok add 1; 0 ok remove 1", "set", "operation 2 (:remove 1)"},
		{"0 ok write 1; 0 ok cas [1 2]", "register", "operation 2 (:cas [1 2])"},
		{"0 ok write 1", "queue", "operation 0 (:write 1)"},
		{"0 ok write 1; 0 ok cas 2", "", "[OLD NEW]"},
		{"0 ok write 1; 0 ok cas [1 2] -> false", "", "→ false"},
		{"0 ok write 1; 0 ok read x -> 1", "", "a key belongs in :key"},
		{"0 ok add 1.5; 0 ok read nil -> 1", "", "must be an integer"},
		{"0 ok add 1; 0 ok read nil -> 1; 0 ok read nil -> [1]", "", "must return an integer"},
		{"0 ok add 1; 0 ok read nil -> 1", "set", "must return a set"},
		{"0 ok enqueue nil", "", "empty queue"},
		{"0 ok drain nil -> 3", "", "collection"},
		{"0 ok acquire 17", "", "operation 0 (:acquire 17)"},
		{"0 ok append 1; 0 ok read nil -> [1]", "", "must be a string"},
		{"0 ok write {x 1}; 0 ok write {y 2}; 0 ok read nil -> {x 1, y 2}", "", "or several registers"},
	} {
		h, err := Read(strings.NewReader(serial(c.history)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := h.Check(Options{Model: c.model}); !errors.Is(err, store.Unsupported) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: want an error with %q, got %v", c.history, c.want, err)
		}
	}
}

func TestInitMustSuitTheModel(t *testing.T) {
	for _, text := range []string{"0 ok enqueue 1", "0 ok acquire nil", "0 ok broadcast 1", "0 ok add 1; 0 ok read nil -> 1"} {
		h, err := Read(strings.NewReader(serial(text)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := h.Check(Options{Init: "x"}); !errors.Is(err, store.Invalid) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}
