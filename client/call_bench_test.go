package client

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// What a call costs beside the request itself: the node answers at once.
func BenchmarkCall(b *testing.B) {
	c, err := Open(b.Context(), Config{Seeds: []string{"127.0.0.1:7400"}})
	if err != nil {
		b.Fatal(err)
	}
	c.discovery.Stop()
	c.caller.Transport = answersAtOnce{}
	ks := &shard.Keyspace{ID: 7, Name: "ks", Mode: store.CP, Groups: 1, Placement: [][]string{{"n1", "n2", "n3"}}}
	one := func() {
		ctx, cancel := context.WithTimeout(b.Context(), 2*time.Second)
		defer cancel()
		k := c.newCall(call.LocalRead.AtLeader(), "get", ks, store.GroupID{Keyspace: 7})
		if err := k.Run(ctx); err != nil {
			b.Error(err)
		}
	}
	b.Run("alone", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			one()
		}
	})
	b.Run("parallel", func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(pb *testing.PB) {
			for pb.Next() {
				one()
			}
		})
	})
}

type answersAtOnce struct{}

func (answersAtOnce) RoundTrip(ctx context.Context, x *transport.Exchange) error {
	x.Wait.Policy.Begin(ctx)
	x.Reach = transport.Answered
	return nil
}
