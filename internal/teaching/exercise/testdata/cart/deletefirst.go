package exercise

import (
	"context"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// Add removes the item and then writes it. Between the two steps, an item that was in the cart is missing.

func Add(ctx context.Context, carts *client.Keyspace, user, item string) error {
	if err := Remove(ctx, carts, user, item); err != nil {
		return err
	}
	_, err := carts.Update(ctx, user+"/"+item, func(client.Item) ([]byte, error) { return []byte("in"), nil })
	return err
}

func Remove(ctx context.Context, carts *client.Keyspace, user, item string) error {
	_, err := carts.Update(ctx, user+"/"+item, func(client.Item) ([]byte, error) { return nil, client.ErrDeleteKey })
	return err
}

func Items(ctx context.Context, carts *client.Keyspace, user string) ([]string, error) {
	var items []string
	for item, err := range carts.Scan(ctx, store.Query{Prefix: user + "/"}) {
		if err != nil {
			return nil, err
		}
		items = append(items, strings.TrimPrefix(item.Key, user+"/"))
	}
	return items, nil
}
