package history

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// puts returns the lines of n puts, one after the other.
func puts(n int) (lines []string) {
	for i := 1; i <= n; i++ {
		lines = append(lines,
			fmt.Sprintf(`{"seq":%d,"t_ns":%[1]d,"type":"invoke","op_id":%d,"op":"put","mode":"cp","key":"k","value":"v%[2]d"}`, 2*i-1, i),
			fmt.Sprintf(`{"seq":%d,"t_ns":%[1]d,"type":"complete","op_id":%d,"outcome":"ok","revision":%[2]d}`, 2*i, i))
	}
	return lines
}

func fileOf(lines ...string) string { return strings.Join(lines, "\n") + "\n" }

func written(t *testing.T, h *History) string {
	t.Helper()
	var out strings.Builder
	if n, err := h.WriteTo(&out); err != nil || n != int64(out.Len()) {
		t.Fatalf("wrote %d of %d bytes: %v", n, out.Len(), err)
	}
	return out.String()
}

func TestLoadAgreesWithReadOnShuffledLines(t *testing.T) {
	lines := puts(8000) // enough for a compressed block
	want := read(t, fileOf(lines...))
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
	got, err := Load(strings.NewReader(fileOf(lines...)), Defaults{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got.Ops, want.Ops) || got.Length() != want.Length() || got.NumEvents() != len(want.Events) {
		t.Error("the histories differ")
	}
	if len(got.Events) > 0 || got.text.full[0].plain == 0 || written(t, got) != fileOf(lines...) {
		t.Error("the lines are not kept in compressed form")
	}
	if line := got.PositionOf(7).Line; !strings.HasPrefix(lines[line-1], `{"seq":7,`) {
		t.Errorf("seq 7 is said to be on line %d", line)
	}
}

func TestTextAfterTheHistoryIsAnError(t *testing.T) {
	lines := puts(2)
	array := func(lines []string) string { return "[" + strings.Join(lines, ",") + "]" }
	for name, text := range map[string]string{
		"second array":                fileOf(array(lines[:2]), array(lines[2:])),
		"lines after an array":        fileOf(array(lines[:2]), lines[2]),
		"array after lines":           fileOf(lines[:2]...) + array(lines[2:]),
		"array without end":           "[" + lines[0] + "," + lines[1],
		"empty element":               "[" + lines[0] + ",," + lines[1] + "]",
		"elements without comma":      "[" + lines[0] + lines[1] + "]",
		"words without a line break":  fileOf(lines...) + "the end",
		"two objects in the end":      fileOf(lines[:2]...) + lines[2] + lines[3],
		"second history":              fileOf(lines...) + fileOf(lines...),
		"answer without a call":       fileOf(lines[1:]...),
		"seq of a missing answer":     fileOf(lines[0], `{"seq":9223372036854775807,"type":"complete","op_id":1,"outcome":"ok"}`),
		"object, then half of second": fileOf(lines[:2]...) + lines[2] + lines[3][:20],
	} {
		if _, err := Read(strings.NewReader(text)); !errors.As(err, new(*LineError)) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestIndentedArrayIsWrittenAsLines(t *testing.T) {
	text := strings.ReplaceAll("["+strings.Join(puts(2), ",")+"]", ",", ",\n  ")
	h := read(t, strings.Replace(text, `"v1"`, `"]},\"\\"`, 1))
	if again := read(t, written(t, h)); !reflect.DeepEqual(again.Ops, h.Ops) || h.Ops[0].Call.Value != `]},"\` {
		t.Errorf("got %+v, then %+v", h.Ops, again.Ops)
	}
}

func TestUnusedLinesAreCounted(t *testing.T) {
	dump := func(seq int, typ Type) string {
		return fmt.Sprintf(`{"seq":%d,"type":%q,"node":"n1","keyspace":"s","key":"k"}`, seq, typ)
	}
	h := read(t, fileOf(
		`{"seq":1,"type":"fault","fault":"kill","phase":"end"}`, "",
		dump(2, DumpKey), dump(3, DumpEnd), dump(4, DumpEnd), dump(5, DumpKey),
	)+`{"seq":6,"ty`+"\x00\x00")
	want := []Skipped{
		{"ends of faults that did not begin", 1, 1},
		{"dumps that a later dump replaces", 2, 3},
		{"incomplete dumps after a complete one", 1, 6},
		{"the last line is cut off", 1, 7},
	}
	if !slices.Equal(h.Skipped, want) {
		t.Errorf("got %v", h.Skipped)
	}
}

// repeated returns a reader of n times the text.
func repeated(text string, n int) io.Reader {
	readers := make([]io.Reader, n)
	for i := range readers {
		readers[i] = strings.NewReader(text)
	}
	return io.MultiReader(readers...)
}

func TestInputBeyondALimitIsRefused(t *testing.T) {
	linktest.Large(t)
	steps := func(n int) string { return `{"then":[` + strings.Repeat("0,", n-1) + "0]}\n" }
	for want, in := range map[string]io.Reader{
		"more than 4194304 lines":    repeated(strings.Repeat("\n", 1<<20), 5),
		"100 levels":                 strings.NewReader(`{"x":` + strings.Repeat("[", maxDepth) + "\n"),
		"1048576 elements":           strings.NewReader(steps(maxElements + 1)),
		"memory limit":               repeated(steps(maxElements), 9),
		"longer than 33554432 bytes": io.MultiReader(strings.NewReader("["), endless{}),
	} {
		if _, err := Load(in, Defaults{}, 0); !errors.Is(err, store.TooLarge) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestKeysOfStepsAndItemsCount(t *testing.T) {
	b := &keyBudget{most: 3, seen: map[[2]string]bool{}}
	op := &Op{Call: Call{Key: "a", Atomic: Atomic{Then: []Step{{Key: "a"}, {Key: "b"}}, Else: []Step{{Key: "c"}}}}}
	if err := b.add(op); err != nil {
		t.Fatal(err)
	}
	op.Items = []Item{{Key: "d"}}
	if err := b.add(op); !errors.Is(err, store.TooLarge) {
		t.Errorf("got %v", err)
	}
}

func TestCallIsCountedHoweverItIsSpelled(t *testing.T) {
	for _, line := range []string{`{"type":"invoke"}`, `{ "TYPE" : "\u0069nvoke" }`, `{"x":"\\","type":"invoke"}`} {
		if s, err := measure([]byte(line)); err != nil || !s.call {
			t.Errorf("%s: got %+v, %v", line, s, err)
		}
	}
}

func TestJudgementIsReadBack(t *testing.T) {
	lines := fileOf(`{"type":"invoke","op_id":1,"op":"put","key":"k","value":"1"}`, `{"type":"complete","op_id":1,"outcome":"ok"}`)
	h, err := Load(strings.NewReader(lines), Defaults{Mode: "cp", Init: "0"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	h.Judgement = &Judgement{Claims: []string{"causal"}, Floor: new(0)}
	text := written(t, h)

	again := read(t, text)
	want := &Judgement{Claims: []string{"causal"}, Floor: new(0), Mode: "cp", Init: "0"}
	if !reflect.DeepEqual(again.Judgement, want) || !reflect.DeepEqual(again.Ops, h.Ops) || written(t, again) != text {
		t.Errorf("got %+v of %s", again.Judgement, text)
	}
	other, err := ReadWith(strings.NewReader(text), Defaults{Mode: "ap"})
	if err != nil || other.Ops[0].Mode != "ap" || other.Judgement.Mode != "" {
		t.Errorf("the given mode does not replace the recorded one: %v", err)
	}
}

// The reader treats such a Judgement as earlier versions treat every Judgement.
func TestJudgementOfOtherLinesIsSkipped(t *testing.T) {
	lines := puts(2)
	h := read(t, fileOf(lines...))
	h.Judgement = &Judgement{Claims: []string{"causal"}}
	shorter := read(t, strings.Replace(written(t, h), lines[3]+"\n", "", 1))
	if shorter.Judgement != nil || len(shorter.Faults) > 0 || len(shorter.Skipped) != 1 || shorter.Skipped[0].First != 4 {
		t.Errorf("got %+v, skipped %v", shorter.Judgement, shorter.Skipped)
	}
}

func TestLimitedTextIsNeverCutShort(t *testing.T) {
	for size, want := range map[int]error{10: nil, 11: ErrMemoryLimit} {
		in, err := LimitedText(bytes.NewReader(make([]byte, size)), 10, ErrMemoryLimit)
		if err == nil {
			_, err = io.ReadAll(in)
		}
		if !errors.Is(err, want) {
			t.Errorf("%d bytes: got %v, want %v", size, err, want)
		}
	}
}
