package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

// standIn takes the place of *testing.T, which an example does not have.
type standIn struct{ cleanups []func() }

func (*standIn) Helper()                      {}
func (*standIn) Context() context.Context     { return context.Background() }
func (s *standIn) Cleanup(f func())           { s.cleanups = append(s.cleanups, f) }
func (*standIn) Errorf(f string, args ...any) { log.Printf(f, args...) }
func (*standIn) Fatalf(f string, args ...any) { log.Fatalf(f, args...) }

func (s *standIn) end() {
	for _, f := range slices.Backward(s.cleanups) {
		f()
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A partition and a cp keyspace: the side with a majority takes writes. The other side refuses
// them, and the error tells that they were not applied.
func Example() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	ctx := t.Context()
	c := clienttest.Start(t, clienttest.Config{Nodes: 3})
	c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})

	c.Cut("n1|n2,n3")
	patient := client.WithTimeout(10 * time.Second)
	_, err := c.At("n2").Keyspace("orders").Put(ctx, "o17", []byte("paid"), patient)
	fmt.Println("on the side of two:", store.OutcomeOf(err))

	_, err = c.At("n1").Keyspace("orders").Put(ctx, "o17", []byte("cancelled"), client.WithTimeout(500*time.Millisecond))
	fmt.Println("on the side of one:", store.OutcomeOf(err), errors.Is(err, store.Unavailable))

	c.Heal()
	item, err := c.At("n1").Keyspace("orders").Get(ctx, "o17", patient)
	check(err)
	fmt.Printf("after it: %s\n", item.Value)
	// Output:
	// on the side of two: ok
	// on the side of one: fail true
	// after it: paid
}

// A partition and an ap keyspace: both sides take a write of the same key. After the partition the
// key has both values, and the application merges them.
func Example_conflict() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	ctx := t.Context()
	c := clienttest.Start(t, clienttest.Config{Nodes: 3})
	carts := c.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP, Policy: store.Siblings})

	c.Cut("n1|n2,n3")
	for node, what := range map[string]string{"n1": "tea", "n2": "milk"} {
		_, err := c.At(node).Keyspace("carts").Put(ctx, "u42", []byte(what))
		check(err)
	}
	c.Heal()
	c.Settle()

	item, err := carts.Get(ctx, "u42")
	check(err)
	slices.SortFunc(item.Values, slices.Compare)
	fmt.Printf("both: %s\n", item.Values)

	merged := slices.Concat(item.Values[0], []byte(" and "), item.Values[1])
	_, err = carts.Put(ctx, "u42", merged, client.WithContext(item.Context))
	check(err)
	c.Settle()
	item, err = c.At("n1").Keyspace("carts").Get(ctx, "u42")
	check(err)
	fmt.Printf("merged: %s\n", item.Values)
	// Output:
	// both: [milk tea]
	// merged: [milk and tea]
}

// After a leader is killed, another node takes over.
func ExampleCluster_Kill() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	ctx := t.Context()
	c := clienttest.Start(t, clienttest.Config{Nodes: 3})
	orders := c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})

	leader := c.Leader("orders", "o17")
	c.Kill(leader)
	_, err := orders.Put(ctx, "o17", []byte("paid"), client.WithTimeout(10*time.Second))
	fmt.Println("the write:", store.OutcomeOf(err))
	fmt.Println("led by another:", c.Leader("orders", "o17") != leader)
	c.Restart(leader)
	c.Settle()
	// Output:
	// the write: ok
	// led by another: true
}

// An eventual read waits for no other node, and its value may be old. A strong read waits for a
// majority, over the slow links.
func ExampleCluster_Slow() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	ctx := t.Context()
	c := clienttest.Start(t, clienttest.Config{Nodes: 3})
	c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})

	c.Slow("*", 100*time.Millisecond)
	orders := c.At("n1").Keyspace("orders")
	for _, level := range []store.Level{client.Eventual, client.Strong} {
		item, err := orders.Get(ctx, "o17", client.At(level), client.WithTimeout(10*time.Second))
		check(err)
		fmt.Println(level, "waits for others:", item.Proof.Waited >= 200*time.Millisecond)
	}
	// Output:
	// eventual waits for others: false
	// strong waits for others: true
}

// A leader that is cut off steps down, and serves no old value until then.
func ExampleCluster_Isolate() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	ctx := t.Context()
	c := clienttest.Start(t, clienttest.Config{Nodes: 3})
	c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})

	leader := c.Leader("orders", "o17")
	c.Isolate(leader)
	_, err := c.At(leader).Keyspace("orders").Get(ctx, "o17", client.At(client.Strong), client.WithTimeout(500*time.Millisecond))
	fmt.Println("unavailable there:", errors.Is(err, store.Unavailable))
	c.Heal()
	// Output: unavailable there: true
}

// Acknowledged writes survive a power cut of the whole cluster.
func ExampleCluster_RestartAll() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	ctx := t.Context()
	c := clienttest.Start(t, clienttest.Config{Nodes: 3})
	orders := c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})
	_, err := orders.Put(ctx, "o17", []byte("paid"), client.WithTimeout(10*time.Second))
	check(err)

	for _, node := range c.Nodes() {
		c.Kill(node)
	}
	c.RestartAll()
	item, err := orders.Get(ctx, "o17", client.WithTimeout(10*time.Second))
	check(err)
	fmt.Printf("%s\n", item.Value)
	// Output: paid
}

// An ap keyspace keeps the guarantees of a session during a partition.
func ExampleCluster_Check() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	ctx := t.Context()
	c := clienttest.Start(t, clienttest.Config{Record: true, Seed: 1})
	c.Create(clienttest.Keyspace{Name: "orders", Mode: store.AP})

	c.RunWithFaults(time.Second, func(_ string, app *client.Client) {
		orders := app.Keyspace("orders").With(client.At(client.Causal))
		_, _ = orders.Get(ctx, "o17") // calls may fail during a fault
		_, _ = orders.Put(ctx, "o17", []byte("paid"))
	})
	c.Check("monotonic-reads")
	fmt.Println("causal:", c.Violation("causal") == "")
	// Output: causal: true
}

// The application starts a new session for each request, so its user misses her own write.
func ExampleWithEndUser() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	c := clienttest.Start(t, clienttest.Config{Record: true})
	c.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP})
	c.Settle()
	c.Isolate("n2")

	ctx := clienttest.WithEndUser(t.Context(), "ada")
	_, err := c.At("n1").Keyspace("carts").Put(ctx, "ada", []byte("tea"))
	check(err)
	_, err = c.At("n2").Keyspace("carts").Get(ctx, "ada")
	check(err)
	fmt.Println("violated:", c.Violation("read-your-writes") != "")
	// Output: violated: true
}

// Slow hardware delays a write, but does not fail it.
func ExampleCluster_Narrow() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	c := clienttest.Start(t, clienttest.Config{})
	images := c.Create(clienttest.Keyspace{Name: "images", Mode: store.CP})

	c.Narrow("*", 1_000_000)
	c.SlowDisk("n1", 20*time.Millisecond)
	_, err := images.Put(t.Context(), "logo", make([]byte, 100_000), client.WithTimeout(time.Minute))
	fmt.Println(store.OutcomeOf(err))
	// Output: ok
}

// Each worker waits for a lock, and keeps it until it is lost or the run ends.
func ExampleCluster_RunWithFaultsContext() {
	t := new(standIn) // in a test, use its *testing.T
	defer t.end()
	c := clienttest.Start(t, clienttest.Config{})
	c.Create(clienttest.Keyspace{Name: "jobs", Mode: store.CP})

	c.RunWithFaultsContext(time.Second, func(ctx context.Context, _ string, app *client.Client) {
		if lock, err := app.Keyspace("jobs").Lock(ctx, "scheduler", 5*time.Second); err == nil {
			select {
			case <-lock.Lost():
			case <-ctx.Done():
			}
		}
	})
	fmt.Println("all workers have stopped")
	// Output: all workers have stopped
}
