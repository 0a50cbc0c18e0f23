package jepsen

import (
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check"
)

func TestTransactionStepsKeepTheirMeaning(t *testing.T) {
	for _, c := range []struct {
		name, history string
		want          check.Verdict
	}{
		{"a register holds a vector", "0 ok txn [[:w x [1 2]]]\n1 ok txn [[:r x [1 2]]]", check.Pass},
		{"a vector is not its element", "0 ok txn [[:w x 1]]\n1 ok txn [[:r x [1]]]", check.Fail},
		{"an element is not a list", "0 ok txn [[:append x 1]]\n1 ok txn [[:r x 1]]", check.Invalid},
		{"a set has no order", "0 ok txn [[:append x 1]]\n1 ok txn [[:r x #{1}]]", check.Invalid},
		{"a key is a list or a register", "0 ok txn [[:append x 1]]\n1 ok txn [[:w x 2] [:r x 2]]", check.Invalid},
		{"nil is written", "0 ok txn [[:w x 1]]\n0 ok txn [[:w x nil] [:r x nil]]", check.Invalid},
		{"independent keys", "0 ok txn [a [[:append x 1]]]\n0 ok txn [b [[:append x 1]]]\n1 ok txn [b [[:r x [1]]]]", check.Pass},
		{"independent keys are apart", "0 ok txn [a [[:append x 1]]]\n1 ok txn [b [[:r x [1]]]]", check.Fail},
	} {
		if got := checked(t, edn(c.history), Options{Claim: "serializable"}); got.Verdict != c.want {
			t.Errorf("%s: got %+v", c.name, got)
		}
	}
}

func TestReadsThatShareMemoryKeepTheirElements(t *testing.T) {
	reads := []string{"1 2", "1", "1 2 3", "1 4", "", "1 2 3 5", "12", "1 2"}
	var events string
	for _, read := range reads {
		events += "0 ok txn [[:r x [" + read + "]]]\n"
	}
	txns, err := mustRead(t, edn(events)).transactions("")
	if err != nil {
		t.Fatal(err)
	}
	for i, read := range reads {
		if got := txns[i].Ops[0].Seen; !slices.Equal(got, strings.Fields(read)) {
			t.Errorf("got %v, want %s", got, read)
		}
	}
	if &txns[0].Ops[0].Seen[0] != &txns[1].Ops[0].Seen[0] {
		t.Error("a prefix has its own array")
	}
}
