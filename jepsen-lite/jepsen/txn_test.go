package jepsen

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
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

// listStore generates and executes transactions with the defaults of Elle: 10 lists are in use at a
// time, and each is retired after 32 appends.
type listStore struct {
	rng     *rand.Rand
	lists   [10]storedList
	retired int
}

type storedList struct {
	key, length int
	text        []byte // the elements, each after a space
}

// execute returns the steps of a new transaction, as requested and as answered.
func (s *listStore) execute() (request, answer string) {
	var in, out []byte
	for range 1 + s.rng.IntN(4) {
		l := &s.lists[s.rng.IntN(len(s.lists))]
		if l.length == 32 || l.key == 0 {
			s.retired++
			*l = storedList{key: s.retired}
		}
		if s.rng.IntN(2) == 0 {
			in = fmt.Appendf(in, " [:r %d nil]", l.key)
			out = fmt.Appendf(out, " [:r %d [%s]]", l.key, l.text[min(1, len(l.text)):])
			continue
		}
		l.length++
		l.text = fmt.Appendf(l.text, " %d", l.length)
		step := fmt.Sprintf(" [:append %d %d]", l.key, l.length)
		in, out = append(in, step...), append(out, step...)
	}
	return string(in[1:]), string(out[1:])
}

// writeListAppend writes a strictly serializable history of n transactions by 10 concurrent clients.
func writeListAppend(file io.Writer, n int) error {
	w, s := bufio.NewWriter(file), listStore{rng: rand.New(rand.NewPCG(1, 2))}
	var answers [10]string
	for index := 0; index < 2*n; {
		process := s.rng.IntN(len(answers))
		kind, steps := ":ok", answers[process]
		answers[process] = ""
		if steps == "" {
			kind = ":invoke"
			steps, answers[process] = s.execute()
		}
		fmt.Fprintf(w, "{:index %d, :time %d, :type %s, :process %d, :f :txn, :value [%s]}\n", index, int64(index)*123_457, kind, process, steps)
		index++
	}
	return w.Flush()
}

// BenchmarkListAppend reads and checks a history in EDN. peak-MB is all the memory that the process
// has obtained from the operating system, so run one size at a time.
func BenchmarkListAppend(b *testing.B) {
	for _, n := range []int{1e5, 1e6} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			file, err := os.Create(filepath.Join(b.TempDir(), "history.edn"))
			if err != nil {
				b.Fatal(err)
			}
			defer file.Close()
			if err := writeListAppend(file, n); err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				h, err := Read(io.NewSectionReader(file, 0, MaxSize))
				if err != nil {
					b.Fatal(err)
				}
				if rep, err := h.Check(Options{}); err != nil || rep.Verdict != check.Pass {
					b.Fatalf("got %+v, %v", rep.Checkers, err)
				}
			}
			var memory runtime.MemStats
			runtime.ReadMemStats(&memory)
			b.ReportMetric(float64(memory.Sys)/1e6, "peak-MB")
		})
	}
}
