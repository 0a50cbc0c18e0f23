package client_test

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

func ExampleKeyspace_SetTTL() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := open(ctx)
	defer c.Close()
	orders := c.Keyspace("orders")
	show := func() {
		item, err := orders.Get(ctx, "draft")
		check(err)
		fmt.Println(string(item.Value), item.TTL().Round(time.Hour))
	}
	_, err := orders.Put(ctx, "draft", []byte("tea"))
	check(err)
	_, err = orders.SetTTL(ctx, "draft", 24*time.Hour)
	check(err)
	show()
	_, err = orders.Put(ctx, "draft", []byte("coffee"), client.KeepTTL())
	check(err)
	show()
	_, err = orders.RemoveTTL(ctx, "draft")
	check(err)
	show()
	// Output:
	// tea 24h0m0s
	// coffee 24h0m0s
	// coffee 0s
}

func ExampleSetTTLStep() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := open(ctx)
	defer c.Close()
	orders := c.Keyspace("orders")
	_, err := orders.Put(ctx, "offer", []byte("10%"))
	check(err)
	// limit gives a TTL only to a key that has none, so it holds once.
	limit := store.Txn{If: []store.Compare{client.NoTTL("offer")}, Then: []store.Step{client.SetTTLStep("offer", time.Hour)}}
	persist := store.Txn{If: []store.Compare{client.HasTTL("offer")}, Then: []store.Step{client.RemoveTTLStep("offer")}}
	for _, txn := range []store.Txn{limit, limit, persist} {
		result, err := orders.Txn(ctx, txn)
		check(err)
		fmt.Println(result.Held)
	}
	// Output:
	// true
	// false
	// true
}
