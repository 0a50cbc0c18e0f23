package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

func ExampleClient_GiveUp() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := open(ctx)
	defer c.Close()
	carts, session := c.Keyspace("carts"), c.NewSession()

	_, err := carts.Put(ctx, "u7", []byte("tea"), client.In(session))
	if errors.Is(err, store.SessionUnreachable) || errors.Is(err, store.WritesLost) {
		// Nothing was written. Go on without the writes that the session waits for.
		missing, failed := c.GiveUp(ctx, session)
		check(failed)
		for _, m := range missing {
			fmt.Println("gave up writes to", m.Keyspace, "that may be on", m.Nodes)
		}
		_, err = carts.Put(ctx, "u7", []byte("tea"), client.In(session))
	}
	fmt.Println(err)
	// Output: <nil>
}

func ExampleSession_JoinErr() {
	var session client.Session

	// Another service has answered with the Err of its copy of the session.
	session.JoinErr(&store.Error{Code: store.WritesLost})

	fmt.Println(session.Err())
	// Output: WritesLost
}

func ExampleClient_Shorten() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := open(ctx)
	defer c.Close()
	session := c.NewSession()
	for _, err := range c.Keyspace("carts").Scan(ctx, store.Query{}, client.In(session)) {
		check(err)
	}

	// The token is about to travel in a header.
	check(c.Shorten(ctx, session))

	fmt.Println(len(session.Token()) <= client.MaxToken)
	// Output: true
}
