package jsonbody

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

type sample struct {
	Name    string            `json:"name,omitempty"`
	Value   *string           `json:"value,omitempty"`
	Values  []string          `json:"values"`
	ByName  map[string]string `json:"by_name"`
	Outcome store.Outcome     `json:"outcome"`
	Any     any               `json:"any"`
}

func TestBufferWritesWhatPackageJSONDoes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", "\x01", `"`, `\`, "é", "€", "😀", "\xff", "\x80\x80\x80\x80", "\xf0\x9f", "<", "\n", "\u2028"}
	text := func() string {
		var s strings.Builder
		for range []int{0, 3, 100, quoteStep}[r.IntN(4)] {
			s.WriteString(pieces[r.IntN(len(pieces))])
		}
		return s.String()
	}
	for range 20 {
		v := sample{Name: text(), Value: new(text()), Values: []string{text(), text()}, ByName: map[string]string{"a" + text(): text(), "b": text()}, Any: text()}
		b := BufferOf([]byte("data: "))
		var out bytes.Buffer
		if err := b.Encode(v); err != nil {
			t.Fatal(err)
		}
		if n, err := b.WriteTo(&out); err != nil || n != b.Len() || n != int64(out.Len()) {
			t.Fatalf("wrote %d bytes, reported %d, and has the length %d: %v", out.Len(), n, b.Len(), err)
		}
		var got, want any
		plain, err := json.Marshal(v)
		if err := errors.Join(err, json.Unmarshal(plain, &want), json.Unmarshal(out.Bytes()[len("data: "):], &got)); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got %.200q, want %.200q", out.Bytes(), plain)
		}
	}
}

func TestEscapesTakeNoMemory(t *testing.T) {
	var b Buffer
	if err := b.Encode(sample{Name: strings.Repeat("\x01", store.MaxValue)}); err != nil {
		t.Fatal(err)
	}
	if b.Size() < store.MaxValue || b.Size() > store.MaxValue+200 || b.Len() < 6*store.MaxValue {
		t.Errorf("%d bytes of JSON take %d bytes", b.Len(), b.Size())
	}
}

func TestArraysAreLimited(t *testing.T) {
	d := NewDecoder(Rules{})
	body := func(n int, rest string) []byte { return []byte(`{"values":[""` + strings.Repeat(`,""`, n-1) + rest) }
	var v struct {
		Values []string `json:"values"`
	}
	if err := d.Decode(body(MaxElements, "]}"), &v); err != nil || len(v.Values) != MaxElements {
		t.Errorf("decoded %d elements: %v", len(v.Values), err)
	}
	for _, rest := range []string{"]}", ", and the rest is not read"} {
		err := d.Decode(body(MaxElements+1, rest), &v)
		if !errors.Is(err, store.TooLarge) || !strings.Contains(err.Error(), `the field "values" has more than 1024 elements`) {
			t.Errorf("one more element: %v", err)
		}
	}
}
