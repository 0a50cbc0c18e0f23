package isolation

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// parse reads transactions from lines such as "3 ok 1-4: append x 1, read x 1 2, write y 5". The
// numbers behind the outcome are the positions of the request and the answer.
func parse(t *testing.T, text string) (txns []Transaction) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(text)) {
		head, ops, _ := strings.Cut(strings.TrimSpace(line), ": ")
		var txn Transaction
		var outcome string
		if _, err := fmt.Sscanf(head, "%d %s %d-%d", &txn.ID, &outcome, &txn.Begin, &txn.End); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		txn.Outcome = map[string]store.Outcome{"ok": store.OK, "fail": store.Failed, "info": store.Unclear}[outcome]
		for part := range strings.SplitSeq(ops, ", ") {
			words := strings.Fields(part)
			switch op := (Operation{Key: words[1]}); words[0] {
			case "read":
				op.Seen = words[2:]
				txn.Ops = append(txn.Ops, op)
			case "append":
				op.Kind, op.Value = Append, words[2]
				txn.Ops = append(txn.Ops, op)
			case "add":
				op.Kind, op.Value = Add, words[2]
				txn.Ops = append(txn.Ops, op)
			case "write":
				op.Kind, op.Value = Write, words[2]
				txn.Ops = append(txn.Ops, op)
			}
		}
		txns = append(txns, txn)
	}
	return txns
}

func TestAnomaliesAreFoundAndExplained(t *testing.T) {
	for _, c := range []struct {
		name     string // of the anomaly; "" if there is none
		level    Level  // the weakest that forbids it
		sentence string
		history  string
	}{
		{"", 0, "", `
			1 ok 1-2: append x 1
			2 ok 3-4: read x 1, append x 2
			3 ok 5-6: read x 1 2`},
		{"G0 (dirty write)", ReadCommitted, "T1 wrote 1 to x before T2 wrote 2, and T2 wrote 4 to y before T1 wrote 3", `
			1 ok 1-9: append x 1, append y 3
			2 ok 1-9: append x 2, append y 4
			3 ok 10-11: read x 1 2, read y 4 3`},
		{"G1a (aborted read)", ReadCommitted, "T2 read 1 of x, which T1 wrote before it was aborted", `
			1 fail 1-2: append x 1
			2 ok 3-4: read x 1`},
		{"G1a (aborted read)", ReadCommitted, "", `
			1 fail 1-2: write x 1
			2 ok 3-4: read x 1`},
		{"G1b (intermediate read)", ReadCommitted, "T2 read 1 of x, which T1 then wrote again", `
			1 ok 1-5: append x 1, append x 2
			2 ok 3-4: read x 1`},
		{"G1c (circular information flow)", ReadCommitted, "", `
			1 ok 1-5: append x 1, read y 2
			2 ok 1-5: append y 2, read x 1`},
		{"unwritten value", ReadCommitted, "T1 read 7 of x, which no transaction wrote", `
			1 ok 1-2: read x 7`},
		{"incompatible order", ReadCommitted, "", `
			1 ok 1-9: append x 1
			2 ok 1-9: append x 2
			3 ok 1-9: read x 1 2
			4 ok 1-9: read x 2`},
		{"internal", ReadCommitted, "T1 wrote 1 to x, and then read nothing", `
			1 ok 1-5: append x 1, read x`},
		{"internal", SnapshotIsolation, "T2 read x twice, and saw first nothing and then 1", `
			1 ok 1-5: write x 1
			2 ok 1-5: read x, read x 1`},
		{"G-single (read skew)", SnapshotIsolation, "T2 read nothing of x before T1 wrote 1, and T1 wrote 2 to y before T2 read [2]", `
			1 ok 1-5: append x 1, append y 2
			2 ok 1-5: read x, read y 2`},
		{"G-single (read skew)", SnapshotIsolation, "", `
			1 ok 1-5: write x 1, write y 2
			2 ok 1-5: read x, read y 2`},
		{"lost update", SnapshotIsolation, "T1 and T2 both read nothing of x and then wrote it, so one did not see what the other wrote", `
			1 ok 1-5: read x, write x 1
			2 ok 1-5: read x, write x 2`},
		{"lost update", SnapshotIsolation, "", `
			1 ok 1-5: read x, append x 1
			2 ok 1-5: read x, append x 2
			3 ok 6-7: read x 1 2`},
		{"G-nonadjacent (long fork)", SnapshotIsolation, "", `
			1 ok 1-9: append x 1
			2 ok 1-9: append y 1
			3 ok 1-9: read x 1, read y
			4 ok 1-9: read x, read y 1`},
		{"G2 (write skew)", Serializable, "T1 read nothing of y before T2 wrote 1, and T2 read nothing of x before T1 wrote 1", `
			1 ok 1-5: read y, append x 1
			2 ok 1-5: read x, append y 1`},
		{"G-single (read skew) in real time", StrictSerializable, "T1 had completed when T2 began, and T2 read nothing of x before T1 wrote 1", `
			1 ok 1-2: append x 1
			2 ok 3-4: read x`},
		{"G-single (read skew) in real time", StrictSerializable, "", `
			1 ok 1-2: write x 1
			2 ok 3-4: write x 2
			3 ok 5-6: read x 1`},
		{"", 0, "", `
			1 ok 1-5: add x 1
			2 ok 1-5: add x 2
			3 ok 3-4: read x
			4 ok 3-6: read x 2
			5 ok 7-8: read x 1 2`},
		{"incompatible order", ReadCommitted, "of x, T3 and T4 each read a member that the other did not see", `
			1 ok 1-5: add x 1
			2 ok 1-5: add x 2
			3 ok 3-4: read x 1
			4 ok 3-6: read x 2`},
		{"G-single (read skew) in real time", StrictSerializable, "", `
			1 ok 1-2: add x 1
			2 ok 3-4: add x 2
			3 ok 3-4: read x 2`},
		{"", 0, "", `
			1 info 1-2: append x 1
			2 ok 3-4: read x`},
		{"G-single (read skew)", SnapshotIsolation, "", `
			1 info 1-2: append x 1, append y 1
			2 ok 3-4: read x, read y 1`},
	} {
		txns := parse(t, c.history)
		for level := ReadCommitted; level <= StrictSerializable; level++ {
			res, err := Check(txns, level)
			switch {
			case err != nil:
				t.Errorf("%s: %v", c.history, err)
			case c.name == "" || level < c.level:
				if res.Anomaly != nil {
					t.Errorf("%v: %+v in %s", level, res.Anomaly, c.history)
				}
			case res.Anomaly == nil || res.Anomaly.Name != c.name || res.Anomaly.Level != c.level || !strings.HasSuffix(res.Anomaly.Sentence, c.sentence):
				t.Errorf("%v: got %+v, want %s: %s in %s", level, res.Anomaly, c.name, c.sentence, c.history)
			}
		}
	}
}

func TestValueWrittenTwiceIsRefused(t *testing.T) {
	_, err := Check(parse(t, "1 ok 1-2: write x 1\n2 ok 3-4: write x 1"), Serializable)
	var repeated *RepeatedError
	if !errors.As(err, &repeated) || repeated.IDs != [2]int64{1, 2} {
		t.Errorf("got %v", err)
	}
}

func TestFailedWriteMayBeRepeated(t *testing.T) {
	for _, write := range []string{"write", "append", "add"} {
		txns := parse(t, strings.ReplaceAll(`
			1 fail 1-2: W x 1
			2 ok 3-4: W x 1
			3 fail 5-6: W x 1
			4 ok 7-8: read x 1`, "W", write))
		if res, err := Check(txns, StrictSerializable); err != nil || res.Anomaly != nil {
			t.Errorf("%s: got %+v, %v", write, res.Anomaly, err)
		}
		txns[1].Outcome = store.Failed
		if res, err := Check(txns, StrictSerializable); err != nil || res.Anomaly == nil {
			t.Errorf("%s, if all attempts fail: got %+v, %v", write, res.Anomaly, err)
		}
	}
}

func TestReadsAndWritesOfCommittedTransactionsAreCounted(t *testing.T) {
	res, err := Check(parse(t, "1 ok 1-2: append x 1, read x 1\n2 fail 1-2: append x 2\n3 info 1-2: append x 3"), Serializable)
	if err != nil || res.Reads != 1 || res.Writes != 1 {
		t.Errorf("got %+v, %v", res, err)
	}
}

func TestLevelsHaveNames(t *testing.T) {
	for _, name := range Levels() {
		if l, ok := ParseLevel(name); !ok || l.String() != name {
			t.Errorf("%s is %v", name, l)
		}
	}
	if _, ok := ParseLevel("chaos"); ok {
		t.Error("chaos is a level")
	}
}
