package clienttest_test

import (
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

func TestPutThenGet(t *testing.T) {
	cluster := clienttest.Start(t, clienttest.Config{Nodes: 3})
	orders := cluster.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})
	if _, err := orders.Put(t.Context(), "42", []byte("paid")); err != nil {
		t.Fatal(err)
	}
	item, err := orders.Get(t.Context(), "42", client.At(client.Strong))
	if err != nil || string(item.Value) != "paid" {
		t.Fatalf("got %q, %v", item.Value, err)
	}
}
