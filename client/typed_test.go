package client_test

import (
	"encoding/xml"
	"errors"
	"fmt"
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
