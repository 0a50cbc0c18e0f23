package client_test

import (
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

type product struct{ Stock int }

func TestTypedUsesJSONByDefault(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		products := client.Typed[product]{Keyspace: ks}
		for range 2 {
			_, err := products.Update(t.Context(), "tea", func(old client.TypedItem[product]) (product, error) { return product{old.Value.Stock + 1}, nil })
			must(t, err)
		}
		wantText(t, ks, "tea", `{"Stock":2}`)
		if item, err := products.Get(t.Context(), "milk"); err != nil || item.Found {
			t.Errorf("an absent key is %+v, %v", item, err)
		}
	}, plainCP, plainAP)
}

type xmlCodec struct{}

func (xmlCodec) Marshal(v any) ([]byte, error)      { return xml.Marshal(v) }
func (xmlCodec) Unmarshal(data []byte, v any) error { return xml.Unmarshal(data, v) }

func TestTypedDecodesAllSiblingsWithItsCodec(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		products := client.Typed[product]{Keyspace: ks, Codec: xmlCodec{}}
		putText(t, ks, "tea", "<product><Stock>1</Stock></product>")
		_, err := products.Put(t.Context(), "tea", product{2}, client.Blind())
		must(t, err)
		item, err := products.Get(t.Context(), "tea")
		if err != nil || len(item.Values) != 2 || item.Values[0].Stock+item.Values[1].Stock != 3 {
			t.Errorf("got %+v, %v", item.Values, err)
		}
	}, siblingsAP)
}

func TestTypedReportsValuesOfAnotherType(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		numbers := client.Typed[int]{Keyspace: ks}
		putText(t, ks, "a", "text")
		putText(t, ks, "b", "2")
		_, err := numbers.Update(t.Context(), "a", func(client.TypedItem[int]) (int, error) { return 1, nil })
		wantCode(t, err, store.Invalid)
		wantText(t, ks, "a", "text")
		got := ""
		for item, err := range numbers.Scan(t.Context(), store.Query{}) {
			got += fmt.Sprintln(item.Key, item.Value, errors.Is(err, store.Invalid))
		}
		if got != "a 0 true\nb 2 false\n" {
			t.Errorf("the scan yields %q", got)
		}
		_, err = client.Typed[chan int]{Keyspace: ks}.Put(t.Context(), "c", make(chan int))
		wantCode(t, err, store.Invalid)
	}, plainCP)
}

func TestTypedUpdateReplacesSiblingsOnlyIfItsFunctionMergesThem(t *testing.T) {
	type item = client.TypedItem[int]
	calls := 0
	sum := func(n int, all []int) int {
		for _, v := range all {
			n += v
		}
		return n
	}
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		for name, c := range map[string]struct {
			change func(item) (int, error)
			want   string
		}{
			"only Value":       {func(old item) (int, error) { return old.Value + 1, nil }, "[2 3]"},
			"Value and a time": {func(old item) (int, error) { calls++; return old.Value + calls, nil }, "[2 3]"},
			"deletes if zero": {func(old item) (int, error) {
				if old.Value == 0 {
					return 0, client.ErrDeleteKey
				}
				return old.Value, nil
			}, "[2 3]"},
			"only Values": {func(old item) (int, error) { return sum(1, old.Values), nil }, "[6]"},
			"both":        {func(old item) (int, error) { return sum(old.Value, old.Values), nil }, "[5]"},
			"a constant":  {func(item) (int, error) { return 9, nil }, "[9]"},
		} {
			numbers := client.Typed[int]{Keyspace: ks}
			must(t, errOf(numbers.Put(t.Context(), name, 2, client.Blind())))
			must(t, errOf(numbers.Put(t.Context(), name, 3, client.Blind())))
			_, refused := numbers.Update(t.Context(), name, c.change)
			got, err := numbers.Get(t.Context(), name)
			slices.Sort(got.Values)
			if err != nil || fmt.Sprint(got.Values) != c.want || errors.Is(refused, store.Conflict) != (c.want == "[2 3]") {
				t.Errorf("%s: Update returns %v and leaves %v (%v), want %s", name, refused, got.Values, err, c.want)
			}
		}
	}, siblingsAP)
}
