// Command levels reads one key at four consistency levels, on a node that a network partition has isolated.
package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/examples/internal/sandbox"
	"github.com/dialkv/dialkv/store"
)

func main() { sandbox.Run(context.Background(), run) }

func run(ctx context.Context, cluster *clienttest.Cluster) error {
	party := cluster.Create(clienttest.Keyspace{Name: "party", Mode: store.CP})
	if _, err := party.Put(ctx, "time", []byte("6pm")); err != nil {
		return err
	}
	cluster.Settle()
	majority, isolated := cluster.At("n1").Keyspace("party"), cluster.At("n3").Keyspace("party")
	cluster.Isolate("n3")

	// A session records what its user has written and read.
	c := cluster.Client()
	ada, bob, carol := c.NewSession(), c.NewSession(), c.NewSession()
	if _, err := majority.Put(ctx, "time", []byte("8pm"), client.In(ada), client.WithTimeout(time.Minute)); err != nil {
		return err
	}
	if _, err := majority.Get(ctx, "time", client.In(bob)); err != nil {
		return err
	}
	fmt.Println("n3 is isolated, and still has 6pm. Ada has written 8pm, Bob has read it, and Carol has done nothing.")

	// The reads run concurrently, because those that n3 cannot serve wait for the partition to heal.
	levels := []store.Level{client.Eventual, client.ReadYourWrites, client.Causal, client.Strong}
	var results [4][3]string
	var reads sync.WaitGroup
	for i, level := range levels {
		for j, session := range []*client.Session{ada, bob, carol} {
			reads.Go(func() {
				item, err := isolated.Get(ctx, "time", client.At(level), client.In(session), client.WithTimeout(3*time.Second))
				results[i][j] = string(item.Value)
				if err != nil {
					results[i][j] = string(store.AsError(err).Code)
				}
			})
		}
	}
	reads.Wait()

	const row = "%-17v %-19s %-19s %s\n"
	fmt.Printf(row, "READ AT n3", "ADA", "BOB", "CAROL")
	for i, r := range results {
		fmt.Printf(row, levels[i], r[0], r[1], r[2])
	}
	return nil
}
