// Command election elects one of two workers, replaces it during a network partition, and shows how a fencing
// token stops the former leader.
package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/examples/internal/sandbox"
	"github.com/dialkv/dialkv/store"
)

func main() { sandbox.Run(context.Background(), run) }

func run(ctx context.Context, cluster *clienttest.Cluster) error {
	cluster.Create(clienttest.Keyspace{Name: "jobs", Mode: store.CP})
	ada, bob := cluster.At("n1").Keyspace("jobs"), cluster.At("n2").Keyspace("jobs")

	// Campaign returns when the caller leads. The client renews the lease in the background.
	const ttl = 5 * time.Second
	adaLeads, err := ada.Campaign(ctx, "scheduler", []byte("Ada"), ttl)
	if err != nil {
		return err
	}
	fmt.Println("Ada leads.")

	cluster.Isolate("n1")
	fmt.Println("Ada's node is isolated, so she cannot renew her lease.")
	bobLeads, err := bob.Campaign(ctx, "scheduler", []byte("Bob"), ttl)
	if err != nil {
		return err
	}
	<-adaLeads.Lost() // a worker stops its work here
	fmt.Println("Bob leads, and Ada knows that she does not.")

	// A leader that was paused may not know that it was replaced, so each write carries its fencing token.
	cluster.Heal()
	write := func(worker *client.Keyspace, name string, lead *client.Leadership) error {
		_, err := worker.Put(ctx, "{scheduler}/last-run", []byte(name), client.Fenced(lead.Fence()), client.WithTimeout(time.Minute))
		switch {
		case err == nil:
			fmt.Printf("%s's write is applied.\n", name)
		case errors.Is(err, store.Conflict):
			fmt.Printf("%s's write is rejected: the fencing token is stale.\n", name)
		default:
			return err
		}
		return nil
	}
	return errors.Join(write(bob, "Bob", bobLeads), write(ada, "Ada", adaLeads), bobLeads.Resign(ctx))
}
