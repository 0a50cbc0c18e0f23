// Package exercise keeps shopping carts. Change this file until go test passes.
//
// Shops at different nodes call Add, Remove and Items. They share nothing but the keyspace. It is an ap
// keyspace with the policy siblings: after concurrent writes to a key, a read returns all their values.
// It is empty at first, and you choose its keys and values. Users and items are words of the letters a to z.
// A cut may last long, and a shop may pause briefly at any call to the store.
//
// The rules, which also hold while a shop pauses:
//
//  1. Every call succeeds within 2 s, also on both sides of a cut.
//  2. An added item is in the cart until it is removed. It can be added again afterwards.
//  3. A removed item does not come back.
//  4. Remove undoes only the Adds that have reached its node. So an Add on the other side of a cut wins,
//     even if it was earlier by the clock, and even if the item was in the cart already.
package exercise

import (
	"context"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/client"
)

// Add puts an item into the cart of a user.
func Add(ctx context.Context, carts *client.Keyspace, user, item string) error {
	_, err := carts.Update(ctx, user, func(old client.Item) ([]byte, error) {
		return []byte(strings.Join(append(merge(old.Values), item), " ")), nil
	})
	return err
}

// Remove takes an item out of the cart of a user. It is no error if the item is not there.
func Remove(ctx context.Context, carts *client.Keyspace, user, item string) error {
	_, err := carts.Update(ctx, user, func(old client.Item) ([]byte, error) {
		rest := slices.DeleteFunc(merge(old.Values), func(other string) bool { return other == item })
		return []byte(strings.Join(rest, " ")), nil
	})
	return err
}

// Items returns the items in the cart of a user, each once, in any order.
func Items(ctx context.Context, carts *client.Keyspace, user string) ([]string, error) {
	cart, err := carts.Get(ctx, user)
	return merge(cart.Values), err
}

// merge returns the items that are in any of the siblings.
func merge(siblings [][]byte) []string {
	var items []string
	for _, sibling := range siblings {
		items = append(items, strings.Fields(string(sibling))...)
	}
	slices.Sort(items)
	return slices.Compact(items)
}
