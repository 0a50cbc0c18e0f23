// Command config keeps a local copy of an application's settings up to date, even when a node crashes.
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/examples/internal/sandbox"
	"github.com/dialkv/dialkv/store"
)

func main() { sandbox.Run(context.Background(), run) }

func run(ctx context.Context, cluster *clienttest.Cluster) error {
	operator := cluster.Create(clienttest.Keyspace{Name: "config", Mode: store.CP}).With(client.WithTimeout(time.Minute))

	// The application has a client of its own. Its mirror scans the prefix, and then watches it.
	settings, err := cluster.At("").Keyspace("config").Mirror(ctx, client.MirrorConfig{Prefix: "shop/"})
	if err != nil {
		return err
	}
	defer settings.Close()

	for i, change := range []struct{ key, value string }{{"shop/limit", "100"}, {"shop/theme", "dark"}, {"shop/limit", "250"}} {
		if i == 2 {
			cluster.Kill(cluster.Leader("config", ""))
			fmt.Println("The leader has crashed.")
		}
		if _, err := operator.Put(ctx, change.key, []byte(change.value)); err != nil {
			return err
		}
		fmt.Printf("The operator sets %s to %s.\n", change.key, change.value)
		if err := waitFor(settings, change.key, change.value); err != nil {
			return err
		}
		fmt.Print("  The application has:")
		for _, item := range settings.Items() {
			fmt.Printf(" %s=%s", item.Key, item.Value)
		}
		fmt.Println()
	}
	return nil
}

// waitFor returns when a setting has the value. Reads of a mirror send no request.
func waitFor(settings *client.Mirror, key, value string) error {
	for {
		changed := settings.Changed() // before the read, so that no change is missed
		if string(settings.Get(key).Value) == value {
			return nil
		}
		select {
		case <-changed:
		case <-settings.Done():
			return settings.Err()
		}
	}
}
