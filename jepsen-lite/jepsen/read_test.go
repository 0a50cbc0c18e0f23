package jepsen

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

const (
	staleRead = "0 invoke write 4\n0 ok write 4\n0 invoke write 9\n0 ok write 9\n1 invoke read nil\n1 ok read 4"
	freshRead = "0 invoke write 4\n0 ok write 4\n1 invoke read nil\n1 ok read 4"
	logPrefix = "2030-01-02 03:04:05,678{GMT}\tINFO\t[jepsen worker 0] jepsen.util: "
	logRunner = "2030-01-02 03:04:05,678{GMT}\tINFO\t[jepsen test runner] jepsen.core: "
)

// columns returns the events that edn accepts as the lines of a log.
func columns(prefix, lines string) string {
	var out strings.Builder
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		part := strings.SplitN(strings.TrimRight(strings.TrimLeft(line, "\t"), "\n"), " ", 4)
		fmt.Fprintf(&out, "%s%s\t:%s\t:%s\t%s\n", prefix, part[0], part[1], part[2], part[3])
	}
	return out.String()
}

// jsonLines returns the events that edn accepts as lines of JSON. Values other than nil must be JSON.
func jsonLines(lines string) string {
	var out strings.Builder
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		part := strings.SplitN(strings.TrimSpace(line), " ", 4)
		fmt.Fprintf(&out, `{"process":%s,"type":%q,"f":%q,"value":%s}`+"\n", part[0], part[1], part[2], strings.ReplaceAll(part[3], "nil", "null"))
	}
	return out.String()
}

func mustRead(t *testing.T, text string) *History {
	t.Helper()
	h, err := Read(strings.NewReader(text))
	if err != nil {
		t.Fatalf("%.300q: %v", text, err)
	}
	return h
}

// listOperations describes the operations in a form that is the same for all formats.
func listOperations(h *History) string {
	var ops []string
	for _, op := range h.ops {
		ops = append(ops, fmt.Sprintf("%s %s %s|%s|%s", op.process, op.f, op.key, op.value.value(), op.result.value()))
	}
	return strings.Join(ops, "; ")
}

func TestUnusableLinesAreRefused(t *testing.T) {
	good, log := edn(freshRead), columns(logPrefix, freshRead)
	indexed := "{:index 0 :process 0 :type :invoke :f :read}\n{:index 1 :process 0 :type :ok :f :read}\n"
	txn := func(request, answer string) string { return edn("0 invoke txn " + request + "\n0 ok txn " + answer) }
	for _, c := range []struct {
		text string
		line int
		want string
	}{
		{good + edn("0 OK write 9"), 5, "the type :OK is not"},
		{good + edn("1 ok read 4"), 5, "has no request"},
		{good + edn("1 info write 4"), 5, "has no request"},
		{edn("1 ok read 4") + good, 1, "has no request"},
		{good + edn("0 invoke write 9\n0 ok read 9"), 6, "the request at line 5 is for :write"},
		{good + "{:process 0 :type :invoke :value 1}", 5, "no :f"},
		{good + "{:process 0 :type :invoke :type :ok :f :read}", 5, ":type twice"},
		{"{:type :invoke :f :get :key 1}\n{:type :ok :f :get :key 2}", 2, "the response has the key 2"},
		{edn("0 invoke read [1 nil]\n0 ok read [2 5]"), 2, "the response has the key 2"},
		{edn("0 invoke read [1 nil]\n1 invoke write 5"), 2, "not a [key value] pair"},
		{"[" + good + "]\n[" + good + "]", 6, "one history"},
		{"[" + good + "]\n" + good, 6, "one history"},
		{good + "[" + good + "]", 5, "not an operation"},
		{"[" + good, 4, "']' is missing"},
		{indexed + indexed, 3, "one history"},
		{"run 3\n" + good, 2, "does not begin as EDN"},
		{"{:process 0 :type}\n" + good, 1, "a key without a value"},
		{txn("[[:delete x 1]]", "[[:delete x 1]]"), 1, "the step [:delete x 1]"},
		{txn("[[:append x]]", "[[:append x]]"), 1, "the step [:append x]"},
		{txn("[[:w x 1 2]]", "[[:w x 1 2]]"), 1, "the step [:w x 1 2]"},
		{txn("[[:r x]]", "[[:r x]]"), 2, "the step [:r x]"},
		{txn("#{[:w x 1]}", "#{[:w x 1]}"), 1, "a vector of steps"},
		{txn("[[:w x 1]]", "nil"), 2, "a vector of steps"},
		{txn("[[:w x 1]]", "[[:w x 2]]"), 2, "the response has the step [:w x 2]"},
		{txn("[[:r x nil]]", "[[:r y 1]]"), 2, "the response has the step [:r y 1]"},
		{txn("[[:r x nil]]", "[[:r x 1] [:r x 1]]"), 2, "the response has the step"},
		{txn("[[:r x nil] [:w x 1]]", "[[:r x 2]]"), 2, "fewer steps"},
		{jsonLines(freshRead + "\n0 OK write 9"), 5, "the type :OK"},
		{jsonLines(freshRead + "\n0 invoke write four"), 5, "not a value of JSON"},
		{jsonLines(`0 invoke txn [["delete","x",1]]`), 1, "the step [:delete"},
		{log + logPrefix + "0\t:OK\t:write\t9\n", 5, "the type :OK"},
		{log + "0 :OK :write 9\n", 5, "the type :OK"},
		{log + "0\tok\t:write\t9\n", 5, "the type ok"},
		{log + "0\t:invoke\twrite\t9\n", 5, "no function"},
		{log + "0\t:inv", 5, "no function"},
		{log + "0\t:invoke\t:write", 5, "no value"},
		{log + "0\t:invoke\t:write\t", 5, "no value"},
		{log + "0\t:invoke\t:cas\t[4 ", 5, "ends within"},
		{log + "0\t:invoke\t:cas\t[4\n1\t:invoke\t:write\t9]\n", 5, "does not end before the next operation"},
		{log + "0 :invoke :write 4 9\n", 5, "follows the value"},
		{strings.TrimSpace(log) + columns("", freshRead), 4, "more than one operation"},
		{strings.ReplaceAll(log, "\n", "\r"), 1, "more than one operation"},
		{log + edn("0 invoke write 9"), 5, "is a map"},
		{log + logRunner + "Run complete, writing\n" + log, 6, "the run that ended at line 5"},
		{log + logRunner + "Running test:\n" + log, 6, "one history"},
	} {
		_, err := Read(strings.NewReader(c.text))
		if at, ok := errors.AsType[*history.LineError](err); !ok || at.Line != c.line || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want line %d: %s", c.text, err, c.line, c.want)
		}
	}
}

func TestOnlyTheNemesisIsNoClient(t *testing.T) {
	for process, want := range map[string]check.Verdict{":ann": check.Fail, `"ann"`: check.Fail, ":nemesis": check.Pass} {
		events := freshRead + strings.ReplaceAll("\nP invoke write 9\nP ok write 9\nP invoke read nil\nP ok read 4", "P", process)
		for _, text := range []string{edn(events), columns("", events), columns(logPrefix, events)} {
			if got := checked(t, text, Options{}); got.Verdict != want {
				t.Errorf("%s: got %+v", text, got)
			}
		}
	}
}

func TestUnusedLinesAreCounted(t *testing.T) {
	const analysis = "{:valid? false,\n :op {:process 1, :type :ok, :f :read, :value 4},\n :previous\n {:type :ok :f :write :value 9}}\n"
	const trace = "java.lang.Exception: {:process 0 :type :invoke :f :read} [:a :fail :b]\n\tat worker.run(worker.clj:7)\n"
	for text, want := range map[string][]history.Skipped{
		edn(freshRead): nil,
		"\n; one\n[\n" + edn(freshRead) + "#_{:a\n1}\n" + edn(":nemesis info kill nil") + "] ; two\n\n": {
			{Reason: skippedBlank, Lines: 2, First: 1}, {Reason: skippedComment, Lines: 1, First: 2},
			{Reason: skippedDiscarded, Lines: 2, First: 8}, {Reason: skippedNemesis, Lines: 1, First: 10},
		},
		jsonLines(freshRead + "\n\"nemesis\" info kill nil"): {{Reason: skippedNemesis, Lines: 1, First: 5}},
		trace + columns(logPrefix, freshRead+"\n:nemesis info kill #error {") + "; 1 :ok :read 3\n" + logRunner + "Analyzing...\n" + analysis: {
			{Reason: skippedText, Lines: 7, First: 1}, {Reason: skippedNemesis, Lines: 1, First: 7}, {Reason: skippedComment, Lines: 1, First: 8},
		},
	} {
		if h := mustRead(t, text); !slices.Equal(h.skipped, want) || len(h.ops) != 2 {
			t.Errorf("%s: got %d operations and %+v", text, len(h.ops), h.skipped)
		}
	}
}

func TestLogsMayBeginWithAnything(t *testing.T) {
	filler := strings.Repeat("preparing the machines\n", 4000)
	for _, first := range []string{"2030-01-02", "[INFO] start", "[main", "{:nodes [1 2]}", `{"level":"info"}`, "(setup)", "# notes", "; notes", "[]"} {
		for _, preamble := range []string{first + "\n", first + "\n" + filler} {
			text := preamble + columns(logPrefix, staleRead)
			if got := checked(t, text, Options{}); got.Verdict != check.Fail {
				t.Errorf("%s: got %+v", first, got)
			}
			// JSON without any operation in sight is left to package history.
			if !Recognizes(text[:min(len(text), window)]) && !(isJSON([]byte(first)) && len(text) > window) {
				t.Errorf("%s is not recognized", first)
			}
		}
	}
}

func TestRecognizesAllButOwnJSON(t *testing.T) {
	const own = `{"seq":1,"type":"invoke","op_id":1,"op":"put","key":"k","value":"4"}`
	for text, want := range map[string]bool{
		own: false, "[\n " + own: false, "damaged\n" + own: false, own[:20]: false, "": false,
		`{"type":"invoke","op":"get"}`: false, `{"type":"fault","kind":"kill"}`: false, `{"type":"dump"}`: false,
		`{"type":"invoke","f":"read"}`:               true,
		`[ { "f": "txn", "op": 7, "value": [["r", 1`: true,
		`{"index":0,"type":"ok","value":[]}`:         true,
		strings.Repeat(" ", window):                  true,
		"any text":                                   true,
	} {
		if Recognizes(text) != want {
			t.Errorf("%.80q: want %v", text, want)
		}
	}
}

func TestFormatsGiveTheSameOperations(t *testing.T) {
	asEDN := strings.NewReplacer(`"append"`, ":append", `["r",1`, "[:r 1", `"w"`, ":w")
	for events, want := range map[string]string{
		`0 invoke txn [["append",1,2],["r",1,nil]]` + "\n" + `0 ok txn [["append",1,2],["r",1,[2]]]`: "0 :txn |[[:append 1 2] [:r 1 nil]]|[[:append 1 2] [:r 1 [2]]]",
		`0 invoke txn ["k",[["w",1,2]]]`:                   `0 :txn "k"|[[:w 1 2]]|`,
		`0 invoke write [["w",1,2],["w",2,3]]`:             "0 :write |[[:w 1 2] [:w 2 3]]|",
		`0 invoke cas ["r","x y"]`:                         `0 :cas |["r" "x y"]|`,
		"0 invoke write \"a\\tb\"\n0 info write nil":       `0 :write |"a\tb"|`,
		"0 invoke read [3,nil]\n0 ok read [3,[1,2]]":       "0 :read 3|nil|[1 2]",
		"0 invoke cas [3,[1,2]]\n1 invoke write [4,1]":     "0 :cas 3|[1 2]|; 1 :write 4|1|",
		"0 invoke cas [1,2]\n1 invoke write [4,1]":         "0 :cas |[1 2]|; 1 :write |[4 1]|",
		"0 invoke cas [[1,2],[3,4]]":                       "0 :cas |[[1 2] [3 4]]|",
		"0 invoke cas [nil,[3,4]]":                         "0 :cas |[nil [3 4]]|",
		"0 invoke read nil\n0 ok read [1,2]":               "0 :read |nil|[1 2]",
		"0 invoke read [[1,nil],[2,nil]]":                  "0 :read |[[1 nil] [2 nil]]|",
		"0 invoke get [[1,2],nil]":                         "0 :get [1 2]|nil|",
		"0 invoke acquire [7,nil]":                         "0 :acquire 7|nil|",
		"0 invoke enqueue [7,1]\n1 invoke drain [7,nil]":   "0 :enqueue 7|1|; 1 :drain 7|nil|",
		"0 invoke read [3,nil]\n0 fail read \"no quorum\"": `0 :read 3|nil|"no quorum"`,
	} {
		lines := jsonLines(events)
		array := "[" + strings.ReplaceAll(strings.TrimSpace(lines), "\n", ",\n") + "]"
		events = asEDN.Replace(events)
		for _, text := range []string{lines, array, edn(events), columns("", events), columns(logPrefix, events)} {
			if got := listOperations(mustRead(t, text)); got != want {
				t.Errorf("%s: got %s, want %s", text, got, want)
			}
		}
	}
}

func TestSetsAndMapsAreNoKeyPairs(t *testing.T) {
	for _, events := range []string{"0 ok add [1 2]\n1 ok read #{1 2}", "0 invoke read {1 nil}"} {
		if h := mustRead(t, edn(events)); h.ops[0].key != "" {
			t.Errorf("got %s", listOperations(h))
		}
	}
}

func TestLogValues(t *testing.T) {
	for text, want := range map[string]string{
		"0\t:invoke\t:cas\t[1\n 2]\n0\t:fail\t:cas\t[1 2]\t[:error no \" leader\n": "0 :cas |[1 2]|[1 2]",
		"0  :invoke  :write  3\n0  :info  :write  3  timed out\n":                  "0 :write |3|",
		columns("", "0 invoke write x 0 y\n1 invoke write \n2 invoke write 4"):     `0 :write |"x 0 y"|; 1 :write |""|; 2 :write |"4"|`,
		columns("", "0 invoke write a\n1 invoke cas [\"a\" \"4\"]"):                `0 :write |"a"|; 1 :cas |["a" "4"]|`,
		columns("", "0 invoke write a"):                                            `0 :write |a|`,
		columns("", "0 invoke append a"):                                           `0 :append |"a"|`,
		columns("", "0 invoke write a\n1 invoke cas [a 4]"):                        `0 :write |a|; 1 :cas |[a 4]|`,
		columns("", "0 invoke write \"4\"\n1 invoke write 4"):                      `0 :write |"4"|; 1 :write |4|`,
		columns("", `0 invoke write "1 :ok :read 2"`):                              `0 :write |"1 :ok :read 2"|`,
	} {
		if got := listOperations(mustRead(t, text)); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestFailedCASProvesAMismatchOnlyInEtcdLogs(t *testing.T) {
	for _, c := range []struct {
		prefix, answer string
		want           check.Verdict
	}{
		{etcdPrefix, "[4 9]", check.Fail},
		{etcdPrefix, "[4 9]\t:no-leader", check.Pass},
		{etcdPrefix, ":timed-out", check.Pass},
		{logPrefix, "[4 9]", check.Pass},
		{"", "[4 9]", check.Pass},
		{"", "[4 9]\t[:unavailable no leader]", check.Pass},
	} {
		text := columns(c.prefix, freshRead+"\n1 invoke cas [4 9]\n1 fail cas "+c.answer)
		for _, claim := range []string{"linearizable", "sequential"} {
			if got := checked(t, text, Options{Claim: claim}); got.Verdict != c.want {
				t.Errorf("%s: got %+v", text, got)
			}
		}
	}
}

// The get may be of another key, which only history.edn would show.
func TestLogWithoutKeysIsUndecided(t *testing.T) {
	for read, ofOneKey := range map[string]check.Verdict{"nil": check.Fail, `"a"`: check.Pass} {
		text := columns("", "0 invoke put \"a\"\n0 ok put \"a\"\n1 invoke get nil\n1 ok get "+read)
		if got := checked(t, text, Options{}); got.Verdict != check.Unknown || !strings.Contains(got.Sentence, ":key") {
			t.Errorf("a read of %s: got %+v", read, got)
		}
		if got := checked(t, text, Options{Model: "register"}); got.Verdict != ofOneKey {
			t.Errorf("a read of %s, with a model: got %+v", read, got)
		}
	}
}

func TestMergedLogsHaveNoRealTime(t *testing.T) {
	const client = "{:index 0 :process P :type :invoke :f :read}\n{:index 1 :process P :type :ok :f :read}\n"
	if h := mustRead(t, strings.ReplaceAll(client, "P", "0")+strings.ReplaceAll(client, "P", "1")); h.order != history.SessionOrder {
		t.Errorf("got %s", h.order)
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	for _, text := range []string{edn(staleRead), jsonLines(staleRead), columns("", staleRead), columns(logPrefix, staleRead)} {
		wide := []byte{0xff, 0xfe}
		for _, unit := range utf16.Encode([]rune(text)) {
			wide = append(wide, byte(unit), byte(unit>>8))
		}
		var zipped bytes.Buffer
		w := gzip.NewWriter(&zipped)
		if _, err := io.WriteString(w, text); err != nil || w.Close() != nil {
			t.Fatal("cannot compress")
		}
		want := listOperations(mustRead(t, text))
		for _, saved := range []string{strings.ReplaceAll(text, "\n", "\r\n"), "\xef\xbb\xbf" + text, string(wide), strings.TrimSpace(text), zipped.String()} {
			if h := mustRead(t, saved); listOperations(h) != want || h.skipped != nil {
				t.Errorf("%q: got %s and %v", saved, listOperations(h), h.skipped)
			}
		}
	}
}

func TestValuesSpanBuffers(t *testing.T) {
	value := "[" + strings.Repeat(`"a\"b" #{1 22} \] `, window/8) + "3]"
	events := "0 invoke write " + value + "\n1 invoke write 5\n0 ok write " + value
	for _, text := range []string{edn(events), columns("", events)} {
		h, err := Read(iotest.OneByteReader(strings.NewReader(text)))
		if err != nil || len(h.ops) != 2 || h.ops[0].result.value() != value {
			t.Errorf("%.30q: %v", text, err)
		}
	}
}

func TestReadErrorIsNotTheEnd(t *testing.T) {
	broken := errors.New("broken")
	for _, text := range []string{edn(freshRead), "[" + edn(freshRead) + "]", columns("", freshRead)} {
		if _, err := Read(io.MultiReader(strings.NewReader(text), iotest.ErrReader(broken))); !errors.Is(err, broken) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

// repeater is a reader that repeats a text forever.
type repeater struct {
	text string
	at   int
}

func (r *repeater) Read(p []byte) (int, error) {
	n := copy(p, r.text[r.at:])
	r.at = (r.at + n) % len(r.text)
	return n, nil
}

func TestEndlessInputIsRefused(t *testing.T) {
	const request = "{:type :invoke :f :write :value "
	answer := func(f, value string) string { return "{:type :ok :f " + f + " :value " + value + "}\n" }
	for _, c := range []struct {
		first, repeated, want string
		long                  bool
	}{
		{"", "#_", "nested", false},
		{request, "#a ", "nested", false},
		{request, "#_", "nested", false},
		{`{"type":"ok","f":"read","value":`, "[", "nested", false},
		{"0\t:ok\t:read\t", "(", "16777216 bytes", false},
		{request + `"`, "a", "16777216 bytes", false},
		{"", "a", "16777216 bytes", false},
		{"", "\n", "lines", false},
		{request + "[", "1 ", "16777216 bytes", true},
		{"", " ", "1073741824 bytes", true},
		{"", "a\n", "lines", true},
		{"", answer(":read", "1"), "operations", true},
		{"", answer(":read", "["+strings.Repeat("1 ", 1000)+"]"), "elements", true},
		{"", answer(":read", strings.Repeat("a", 1000)), "bytes in its values", true},
	} {
		if c.long && !linktest.IsLong() {
			continue
		}
		endless := &repeater{text: strings.Repeat(c.repeated, 1+window/len(c.repeated))}
		_, err := Read(io.MultiReader(strings.NewReader(c.first), endless))
		if _, ok := errors.AsType[*history.LineError](err); !ok || !strings.Contains(err.Error(), c.want) || c.want != "nested" && !errors.Is(err, store.TooLarge) {
			t.Errorf("%q and then %.20q: got %v, want %s", c.first, c.repeated, err, c.want)
		}
	}
}
