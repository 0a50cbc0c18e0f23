package jepsen

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// edn returns a history in EDN. A line such as "0 invoke read nil" is one event.
func edn(lines string) string {
	var out strings.Builder
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		part := strings.SplitN(strings.TrimSpace(line), " ", 4)
		fmt.Fprintf(&out, "{:process %s, :type :%s, :f :%s, :value %s}\n", part[0], part[1], part[2], part[3])
	}
	return out.String()
}

func checked(t *testing.T, text string, o Options) check.Result {
	t.Helper()
	h, err := Read(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	rep, err := h.Check(o)
	if err != nil {
		t.Fatal(err)
	}
	return rep.Checkers[0]
}

func TestModelsAreRecognizedAndChecked(t *testing.T) {
	for _, c := range []struct {
		name, history string
		options       Options
		want          check.Verdict
		sentence      string
	}{
		{"register", `
			0 invoke write 1
			0 ok write 1
			1 invoke write 2
			2 invoke read nil
			2 ok read 2
			2 invoke read nil
			2 ok read 1`, Options{}, check.Fail, "after 3 operations, the last of them read → 2 by process 2 (operation 3), the state is 2, and read → 1 by process 2 (operation 5) does not fit"},
		{"a write without an answer", `
			0 invoke write 1
			0 info write 1
			1 invoke read nil
			1 ok read 1`, Options{}, check.Pass, "explains all responses"},
		{"a failed write", `
			0 invoke write 1
			0 fail write 1
			1 invoke read nil
			1 ok read 1`, Options{}, check.Fail, "read → 1"},
		{"cas-register", `
			0 invoke cas [0 1]
			0 ok cas [0 1]
			1 invoke read nil
			1 ok read nil`, Options{Init: "0"}, check.Pass, ""},
		{"cas-register without its initial value", `
			0 invoke cas [0 1]
			0 ok cas [0 1]`, Options{}, check.Fail, "cas 0 1"},
		{"independent keys", `
			0 invoke write [3 1]
			0 ok write [3 1]
			1 invoke read [4 nil]
			1 ok read [4 nil]
			1 invoke read [3 nil]
			1 ok read [3 1]`, Options{}, check.Pass, ""},
		{"list-append", `
			0 invoke txn [[:append x 1] [:r y nil]]
			1 invoke txn [[:append y 1] [:r x nil]]
			0 ok txn [[:append x 1] [:r y []]]
			1 ok txn [[:append y 1] [:r x []]]`, Options{}, check.Fail, "G2 (write skew): no order explains the reads: T0 read nothing of y before T1 wrote 1, and T1 read nothing of x before T0 wrote 1"},
		{"the same at a weaker level", `
			0 invoke txn [[:append x 1] [:r y nil]]
			1 invoke txn [[:append y 1] [:r x nil]]
			0 ok txn [[:append x 1] [:r y []]]
			1 ok txn [[:append y 1] [:r x []]]`, Options{Claim: "snapshot-isolation"}, check.Pass, ""},
		{"rw-register", `
			0 invoke txn [[:w x 1]]
			0 ok txn [[:w x 1]]
			1 invoke txn [[:r x nil]]
			1 ok txn [[:r x nil]]`, Options{}, check.Fail, "in real time"},
		{"set", `
			0 invoke add 1
			0 ok add 1
			1 invoke add 2
			1 info add 2
			0 invoke read nil
			0 ok read #{2}`, Options{}, check.Fail, "1 was added by operation 0, and is missing in the read of operation 4"},
		{"a set that needs an order", `
			0 invoke add 1
			0 ok add 1
			0 invoke read nil
			0 ok read #{}
			0 invoke read nil
			0 ok read #{1}`, Options{Claim: "linearizable"}, check.Fail, "1 was added by operation 0 before operation 2 began"},
		{"Maelstrom's broadcast", `
			0 invoke broadcast 1
			0 ok broadcast 1
			0 invoke read nil
			0 ok read [1]`, Options{}, check.Pass, ""},
		{"counter", `
			0 invoke add 5
			0 ok add 5
			1 invoke add 2
			1 info add 2
			0 invoke read nil
			0 ok read 8`, Options{}, check.Fail, "read 8, and the sum of all adds is between 5 and 7"},
		{"a counter that needs an order", `
			0 invoke add 5
			0 ok add 5
			0 invoke read nil
			0 ok read 5`, Options{Claim: "linearizable"}, check.Pass, ""},
		{"queue", `
			0 invoke enqueue 1
			0 ok enqueue 1
			1 invoke dequeue nil
			1 ok dequeue 1
			2 invoke drain nil
			2 ok drain [1]`, Options{}, check.Fail, "1 was dequeued more often than it was enqueued"},
		{"mutex", `
			0 invoke acquire nil
			0 ok acquire nil
			1 invoke acquire nil
			1 ok acquire nil`, Options{}, check.Fail, "the state is held"},
		{"nothing to compare", `
			0 invoke write 1
			0 ok write 1`, Options{}, check.Invalid, "nothing was compared"},
		{"too little to compare", `
			0 invoke write 1
			0 ok write 1
			0 invoke read nil
			0 ok read 1`, Options{Floor: 10}, check.Invalid, "10 operations, but the history has 2"},
	} {
		if res := checked(t, edn(c.history), c.options); res.Verdict != c.want || !strings.Contains(res.Sentence, c.sentence) {
			t.Errorf("%s: %+v", c.name, res)
		}
	}
}

// In a log, a failed cas tells that another value was there. In EDN, :fail may have any reason.
func TestFailedCASCountsInALog(t *testing.T) {
	const log = "INFO  jepsen.util - 0\t:invoke\t:write\t1\nINFO  jepsen.util - 0\t:ok\t:write\t1\n" +
		"a line of the database\nINFO  jepsen.util - 0\t:invoke\t:cas\t[1 2]\nINFO  jepsen.util - 0\t:fail\t:cas\t[1 2]\n" +
		"INFO  jepsen.util - 0\t:invoke\t:read\tnil\nINFO  jepsen.util - 0\t:ok\t:read\t1\n"
	if res := checked(t, log, Options{}); res.Verdict != check.Fail || !strings.Contains(res.Sentence, "cas 1 2 (failed)") {
		t.Errorf("got %+v", res)
	}
	const same = "0 invoke write 1\n0 ok write 1\n0 invoke cas [1 2]\n0 fail cas [1 2]\n0 invoke read nil\n0 ok read 1"
	if res := checked(t, edn(same), Options{}); res.Verdict != check.Pass {
		t.Errorf("got %+v", res)
	}
}

// A history in EDN does not say why a cas has failed. It may have found another value, so it counts as
// compared, but it excludes no value.
func TestFailedCASInEDN(t *testing.T) {
	for _, c := range []struct {
		history, init string
		want          check.Verdict
	}{
		{"0 invoke cas [4 4]\n0 fail cas [4 4]", "0", check.Pass},
		{"0 invoke cas [4 4]\n0 fail cas [4 4]", "4", check.Invalid},
		{"0 invoke write 4\n0 ok write 4\n1 invoke cas [4 5]\n1 fail cas [4 5]\n1 invoke read nil\n1 ok read 4", "0", check.Pass},
	} {
		if got := checked(t, edn(c.history), Options{Init: c.init}); got.Verdict != c.want {
			t.Errorf("%q, initially %s: %s, %s", c.history, c.init, got.Verdict, got.Sentence)
		}
	}
}

func TestEDNIsReadAsClojureWritesIt(t *testing.T) {
	for _, text := range []string{
		`[{:process 0, :type :invoke, :f :write, :value 1} {:process 0 :type :ok :f :write :value 1N}
		  {:process 1 :type :invoke :f :read :value nil} {:process 1 :type :ok :f :read :value 1}]`,
		`({:process 0, :type :invoke, :f :write, :value "a \"b\"\n"} {:process 0 :type :info :f :write :error #inst "2020-01-01" :value "a \"b\"\n"}
		  {:process 1 :type :invoke :f :read :value nil} {:process 1 :type :ok :f :read :value "a \"b\"\n"})`,
		`; a comment
		 #jepsen.history.Op{:index 0, :time 1, :type :invoke, :process 0, :f :write, :value \], :extra {:a #{1 2}}}
		 #_{:this is-discarded}
		 #jepsen.history.Op{:index 1, :type :info, :process :nemesis, :f :kill, :value nil}
		 #jepsen.history.Op{:index 2, :type :invoke, :process 1, :f :read, :value nil}
		 #jepsen.history.Op{:index 3, :type :ok, :process 1, :f :read, :value \]}`,
	} {
		if res := checked(t, text, Options{}); res.Verdict != check.Pass || res.Compared.Ops != 2 {
			t.Errorf("%+v of %s", res, text)
		}
		if !Recognizes(text) {
			t.Errorf("not recognized: %s", text)
		}
	}
	if Recognizes(`{"seq":1,"t_ns":1}`) || Recognizes("") || !Recognizes("INFO x - 0\t:invoke\t:read\tnil\n") {
		t.Error("another format is recognized")
	}
}

func TestBadHistoriesNameTheLine(t *testing.T) {
	good := edn("0 invoke write 1")
	for text, want := range map[string]string{
		good + `{:process 0, :type :ok, :f :write, :value [1}`: `line 2: '}' closes nothing`,
		good + `{:process 0, :type :ok`:                        "line 2: the text ends within an element",
		good + `{:process}`:                                    "line 2: a map has a key without a value",
		good + `{:name "x"}`:                                   "line 2: this is not an operation",
		good + strings.Repeat("[", 200):                        "line 2: more than 100 collections are nested",
		good + good:                                            "process 0 invokes :write before its :write of operation 0 has completed",
		"":                                                     "it is empty",
		"no operation":                                         "no line is an operation",
		"x\n0 :invoke :read [\n":                               "line 2: the text ends within an element",
	} {
		if _, err := Read(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %s", text, err, want)
		}
	}
	if _, err := Read(strings.NewReader("")); !errors.Is(err, history.ErrEmpty) {
		t.Errorf("got %v", err)
	}
}

func TestOptionsMustSuitTheHistory(t *testing.T) {
	for _, c := range []struct {
		history string
		options Options
		want    store.Code
	}{
		{"0 invoke read nil", Options{Model: "tree"}, store.Invalid},
		{"0 invoke read nil", Options{Claim: "serializable"}, store.Invalid},
		{"0 invoke generate nil", Options{}, store.Unsupported},
	} {
		h, err := Read(strings.NewReader(edn(c.history)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := h.Check(c.options); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v", c.history, err)
		}
	}
}
