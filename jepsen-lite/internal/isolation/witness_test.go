package isolation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestAnomaliesWithoutKnownCycleAreExplained(t *testing.T) {
	for _, c := range []struct {
		level         Level
		history, want string
	}{
		{ReadCommitted, `
			1 ok 1-2: append x 7
			2 ok 3-4: read x 7 7`,
			"duplicate element: T2 read 7 twice in x, and T1 wrote it once"},
		{ReadCommitted, `
			1 ok 1-2: append x 4, append x 5, append x 6
			2 ok 3-4: read x 5 4 6`,
			"appends out of order: T1 appended 4 and then 5 to x, and T2 read 5 without 4 before it"},
		{ReadCommitted, `
			1 ok 1-4: append x 1, append x 2
			2 ok 1-4: append x 3
			3 ok 5-6: read x 1 3`,
			"G0 (dirty write): T1 appended 1 and then 2 to x, and T3 read 3 of T2 directly after 1"},
		{ReadCommitted, `
			1 ok 1-3: append x 1, read x 1
			2 ok 2-4: append x 2, read x 2`,
			"incompatible order: of x, T2 read [2] and T1 read [1], and neither continues the other"},
		{StrictSerializable, `
			1 ok 1-2: write 0 7
			2 ok 3-6: write 0 8, write 1 9
			3 ok 4-5: read 0 7, read 1 9`,
			"G-single (read skew) in real time: no order explains the reads: T3 read 7 of key 0 before T2 wrote 8, and T2 wrote 9 to key 1 before T3 read 9; " +
				"T3 read the write of T1, which had completed when T2 began"},
		{ReadCommitted, `
			1 ok 1-2: read x 1, write x 1`,
			"internal: T1 read 1 of x before it wrote that value"},
		{StrictSerializable, `
			1 ok 1-3: write x 4
			2 ok 2-4: write x 9
			3 ok 5-6: read x 4
			4 ok 7-8: read x 9`,
			"no order of writes: T2 must have written x before T1, because otherwise T2 had completed when T3 began, and T3 read 4 of x before T2 wrote 9; " +
				"T1 must have written x before T2, because otherwise T1 had completed when T4 began, and T4 read 9 of x before T1 wrote 4; " +
				"but T2 wrote 9 to x before T1 wrote 4, and T1 wrote 4 to x before T2 wrote 9"},
		{SnapshotIsolation, `
			1 ok 1-2: write x 50, write y 50
			2 ok 3-4: write x 40, write y 60
			3 ok 5-6: read x 50, read y 60`,
			"no order of writes: T2 must have written x before T1, because otherwise T2 wrote 60 to y before T3 read 60, and T3 read 50 of x before T2 wrote 40; " +
				"T1 must have written y before T2, because otherwise T1 wrote 50 to x before T3 read 50, and T3 read 60 of y before T1 wrote 50; " +
				"but T2 wrote 40 to x before T1 wrote 50, and T1 wrote 50 to y before T2 wrote 60"},
		{Serializable, `
			1 ok 1-2: write x 1, write y 1
			2 ok 3-5: read x 1, write y 0
			3 ok 4-6: read y 1, write x 0`,
			"G2 (write skew): no order explains the reads: T2 read 1 of x before T3 wrote 0, and T3 read 1 of y before T2 wrote 0"},
		{SnapshotIsolation, `
			1 ok 1-4: read x, append y 1, append z 1
			2 ok 1-4: read y, append x 2, append z 2`,
			"no order of writes: T1 must have written z before T2, because otherwise T1 read nothing of x before T2 wrote 2, and T2 wrote 2 to z before T1 wrote 1; " +
				"but T2 read nothing of y before T1 wrote 1, and T1 wrote 1 to z before T2 wrote 2"},
	} {
		res, err := Check(parse(t, c.history), c.level)
		if err != nil || res.Anomaly == nil {
			t.Fatalf("%v: got %+v, %v for %s", c.level, res, err, c.history)
		}
		if got := res.Anomaly.Name + ": " + res.Anomaly.Sentence; got != c.want {
			t.Errorf("%v: got %q for %s", c.level, got, c.history)
		}
	}
}

func TestSessionIsOrderedBySuccessfulTransactions(t *testing.T) {
	for history, want := range map[string]string{
		"1 ok 1-2: append x 1\n2 ok 3-4: read x":                         "T2 read nothing of x before T1 wrote 1, and T1 came before T2 in session a",
		"1 ok 1-4: append x 1\n2 ok 2-3: read x":                         "",
		"1 info 1-2: append x 1\n2 ok 3-4: read x\n3 ok 5-6: read x 1":   "",
		"1 ok 1-2: read x 1\n2 info 3-4: append x 1":                     "T1 came before T2 in session a, and T2 wrote 1 to x before T1 read [1]",
		"1 ok 1-2: append x 1\n2 info 3-4: append y 1\n3 ok 5-6: read x": "T3 read nothing of x before T1 wrote 1, and T1 came before T3 in session a",
	} {
		txns := parse(t, history)
		for i := range txns {
			txns[i].Session = "a"
		}
		for _, level := range []Level{StrongSessionSnapshotIsolation, StrongSessionSerializable} {
			res, err := Check(txns, level)
			if err != nil || (res.Anomaly == nil) != (want == "") || want != "" && res.Anomaly.Sentence != "no order explains the reads: "+want {
				t.Errorf("%v: got %+v, %v for %s", level, res.Anomaly, err, history)
			}
		}
	}
}

func TestKeyOfTwoTypesIsRefused(t *testing.T) {
	_, err := Check(parse(t, "1 ok 1-2: write x 1\n2 ok 3-4: append x 2"), Serializable)
	if err == nil || err.Error() != "T1 uses x as a register, and T2 as a list" {
		t.Errorf("got %v", err)
	}
}

// The search never offers a wrong witness, so only this test shows that replay would refuse one.
func TestReplayAcceptsSomeOrderExactlyIfTheLevelHolds(t *testing.T) {
	linktest.Large(t)
	counts := map[bool]int{}
	for seed := range uint64(600) {
		rng := rand.New(rand.NewPCG(seed, 0))
		w := workload{level: ReadCommitted, kinds: []Kind{Write + Kind(seed%3)}, clients: 2, keys: 2, maxOps: 4, stale: 1, unknown: 0.1}
		txns := w.simulate(rng, 3)
		for range rng.IntN(4) {
			damage(rng, txns)
		}
		for level := ReadCommitted; level <= StrongSessionSerializable; level++ {
			holds := hasLevel(txns, level)
			if someWitness(txns, level, nil) != holds {
				t.Fatalf("%v holds: %t, and replay disagrees for\n%s", level, holds, format(txns))
			}
			counts[holds]++
		}
	}
	if counts[true] < 500 || counts[false] < 500 {
		t.Errorf("with and without a witness: %v", counts)
	}
}

// someWitness reports whether replay accepts any sequence of actions that begins with the given one.
func someWitness(txns []Transaction, level Level, witness []action) bool {
	if replay(txns, level, witness) == nil {
		return true
	}
	for txn := range int32(len(txns)) {
		next := action{txn, slices.Contains(witness, action{txn, false})}
		if !slices.Contains(witness, next) && someWitness(txns, level, append(witness, next)) {
			return true
		}
	}
	return false
}

// formulaHistory returns a history that is serializable exactly if a formula in conjunctive normal form is
// satisfiable. A literal is the number of a variable, counted from 1, or its negation.
//
// A variable is true if the first of its two transactions comes before the second. Each literal has a
// register with two writers, and a reader of the first one. If the literal is false, the reader must precede
// the second writer. These dependencies form a cycle if all literals of a clause are false.
func formulaHistory(variables int, clauses [][]int) []Transaction {
	var txns []Transaction
	add := func(ops ...Operation) int {
		txns = append(txns, Transaction{ID: int64(len(txns)), Outcome: store.OK, Ops: ops})
		return len(txns) - 1
	}
	write := func(txn int, key string) {
		txns[txn].Ops = append(txns[txn].Ops, Operation{Kind: Write, Key: key, Value: fmt.Sprint(txn)})
	}
	read := func(txn int, key string, writer int) {
		txns[txn].Ops = append(txns[txn].Ops, Operation{Key: key, Seen: []string{fmt.Sprint(writer)}})
	}
	precede := func(a, b int) {
		write(a, fmt.Sprint(a, "<", b))
		read(b, fmt.Sprint(a, "<", b), a)
	}
	for range 2 * variables {
		add()
	}
	for _, clause := range clauses {
		var readers, seconds []int
		for _, literal := range clause {
			early, late := 2*literal-1, 2*literal-2 // their order if the literal is false
			if literal < 0 {
				early, late = -2*literal-2, -2*literal-1
			}
			first, second, reader := add(), add(), add()
			key := fmt.Sprint("literal", first)
			write(first, key)
			write(second, key)
			read(reader, key, first)
			precede(first, early)
			precede(late, second)
			readers, seconds = append(readers, reader), append(seconds, second)
		}
		for i, second := range seconds {
			precede(second, readers[(i+1)%len(readers)])
		}
	}
	return txns
}

func satisfiable(variables int, clauses [][]int) bool {
	for values := range 1 << variables {
		if !slices.ContainsFunc(clauses, func(clause []int) bool {
			return !slices.ContainsFunc(clause, func(l int) bool { return values>>(max(l, -l)-1)&1 == 1 == (l > 0) })
		}) {
			return true
		}
	}
	return false
}

// Small histories need few choices. Formulas make the search backtrack deeply (Papadimitriou, 1979).
func TestSearchDecidesFormulas(t *testing.T) {
	linktest.Large(t)
	const variables = 4
	counts, formulas := map[bool]int{}, uint64(20)
	if linktest.IsLong() {
		formulas = 200
	}
	for seed := range formulas {
		rng := rand.New(rand.NewPCG(seed, 0))
		clauses := make([][]int, 10+rng.IntN(15))
		for i := range clauses {
			for _, v := range rng.Perm(variables)[:2+rng.IntN(2)] {
				clauses[i] = append(clauses[i], (v+1)*(1-2*rng.IntN(2)))
			}
		}
		txns := formulaHistory(variables, clauses)
		rng.Shuffle(len(txns), func(i, j int) { txns[i], txns[j] = txns[j], txns[i] })
		res, err := CheckWithin(txns, Serializable, time.Minute)
		want := satisfiable(variables, clauses)
		if err != nil || want != (res.Anomaly == nil) {
			t.Fatalf("%v is satisfiable: %t, but the result is %+v, %v", clauses, want, res.Anomaly, err)
		}
		counts[want]++
	}
	if min(counts[true], counts[false]) < int(formulas/5) {
		t.Errorf("satisfiable and not: %v", counts)
	}
}

func TestTimeoutLimitsOnlyTheSearch(t *testing.T) {
	const variables = 7
	clauses := make([][]int, 1<<variables) // each excludes one assignment
	for i := range clauses {
		for v := range variables {
			clauses[i] = append(clauses[i], (v+1)*(1-2*(i>>v&1)))
		}
	}
	var undecided *UndecidedError
	if res, err := CheckWithin(formulaHistory(variables, clauses), Serializable, time.Nanosecond); !errors.As(err, &undecided) {
		t.Errorf("hard history: got %+v, %v", res.Anomaly, err)
	}
	w := workload{level: Serializable, kinds: []Kind{Append}, clients: 10, keys: 10, maxWrites: 32, maxOps: 4}
	if res, err := CheckWithin(w.simulate(rand.New(rand.NewPCG(1, 0)), 5000), StrictSerializable, time.Nanosecond); err != nil || res.Anomaly != nil {
		t.Errorf("easy history: got %+v, %v", res.Anomaly, err)
	}
}
