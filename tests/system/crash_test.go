//go:build unix

package system

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestAcknowledgedWritesSurviveAKillOfAllNodes(t *testing.T) { killAll(t, 5_000) }

// BenchmarkKillAll measures how long three processes that hold a million keys take to serve
// again after kill -9 under load:
//
//	go -C tests test ./system -run xxx -bench KillAll -benchtime 1x -timeout 20m
func BenchmarkKillAll(b *testing.B) {
	ready := killAll(b, 1_000_000)
	b.ReportMetric(ready.Seconds(), "ready-s")
}

// killAll fills three nodes with keys, kills all of them while clients write, starts them
// again, and fails if an acknowledged write is missing. It returns the time from the start of
// the first process until every node was ready and a strong read was served.
func killAll(t testing.TB, keys int) time.Duration {
	p := startCluster(t, localcluster.StartConfig{Nodes: 3, Bare: true}, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	c := connect(t, p)
	fillKeys(t, c.Keyspace("orders"), keys)

	w := startWriters(t, c, "orders", 32)
	w.awaitWrites(t, 500)
	for _, name := range p.Nodes() {
		if err := p.Kill(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	w.stop()

	began := time.Now()
	restartAll(t, p)
	orders := connect(t, p).Keyspace("orders")
	if _, err := orders.Get(t.Context(), "old/0", client.At(client.Strong), client.WithTimeout(30*time.Second)); err != nil {
		t.Fatal(err)
	}
	ready := time.Since(began)

	if n, err := orders.Count(t.Context(), store.Query{Prefix: "old/"}, client.WithTimeout(time.Minute)); err != nil || n != uint64(keys) {
		t.Errorf("%d of the first %d keys are there, %v", n, keys, err)
	}
	w.verify(t, orders)
	t.Logf("%d keys; ready after %v", keys, ready.Round(time.Millisecond))
	return ready
}

// fillKeys writes keys in transactions of the largest size, a few at a time.
func fillKeys(t testing.TB, k *client.Keyspace, keys int) {
	t.Helper()
	const writers, steps = 8, 128
	value := make([]byte, 100)
	errs := make(chan error, writers)
	for w := range writers {
		go func() {
			var err error
			for from := w * steps; from < keys && err == nil; from += writers * steps {
				var txn store.Txn
				for i := from; i < min(from+steps, keys); i++ {
					txn.Then = append(txn.Then, store.Step{Op: store.Put, Key: fmt.Sprint("old/", i), Value: value})
				}
				_, err = k.Txn(t.Context(), txn, client.WithTimeout(time.Minute))
			}
			errs <- err
		}()
	}
	for range writers {
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
	}
}

func restartAll(t testing.TB, p *localcluster.Procs) {
	t.Helper()
	var nodes sync.WaitGroup
	for _, name := range p.Nodes() {
		nodes.Go(func() {
			if err := p.Restart(t.Context(), name); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	nodes.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// The tests of power cuts have one node, because other replicas would replace the data that it
// loses.

func TestPowerCutOfAProcessTakesWhatWasNotSynced(t *testing.T) {
	p := startCluster(t, localcluster.StartConfig{Nodes: 1}, &kvpb.CreateKeyspaceRequest{Name: "clicks", Mode: "ap", Durability: "os"})
	for round := range 10 { // something else may have synced the log just before the cut
		clicks := connect(t, p).Keyspace("clicks")
		for i := range 20 { // enough to force the first one out of the buffer of the process
			if _, err := clicks.Put(t.Context(), fmt.Sprint(round, "-", i), make([]byte, 8<<10)); err != nil {
				t.Fatal(err)
			}
		}
		lost, err := p.CutPower(t.Context(), "n1")
		if err = errors.Join(err, p.Restart(t.Context(), "n1")); err != nil {
			t.Fatal(err)
		}
		first, err := connect(t, p).Keyspace("clicks").Get(t.Context(), fmt.Sprint(round, "-", 0))
		if err != nil {
			t.Fatal(err)
		}
		if !first.Found {
			if lost < 8<<10 {
				t.Errorf("%d bytes are said to be lost", lost)
			}
			return
		}
	}
	t.Error("what was acknowledged before a power cut was there after each")
}

func TestPowerCutOfAProcessTakesNothingThatWasSynced(t *testing.T) {
	p := startCluster(t, localcluster.StartConfig{Nodes: 1}, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"}, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap"})
	c := connect(t, p)
	writers := []*writers{startWriters(t, c, "orders", 4), startWriters(t, c, "carts", 4)}
	for _, w := range writers {
		w.awaitWrites(t, 100)
	}
	_, err := p.CutPower(t.Context(), "n1")
	for _, w := range writers {
		w.stop()
	}
	if err = errors.Join(err, p.Restart(t.Context(), "n1")); err != nil {
		t.Fatal(err)
	}
	c = connect(t, p)
	for _, w := range writers {
		w.verify(t, c.Keyspace(w.keyspace.Name()))
	}
}

// All nodes restart in a network in which their old addresses do not exist.
func TestClusterOnNamespacesReturnsAtNewAddresses(t *testing.T) {
	linktest.Long(t)
	t.Parallel()
	r, cfg := newCluster(t, localcluster.StartConfig{Nodes: 3, Bare: true})
	c, err := r.StartNetns(t.Context(), cfg)
	if errors.Is(err, store.Unsupported) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	createKeyspaces(t, c.Procs, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	if _, err := connect(t, c.Procs).Keyspace("orders").Put(t.Context(), "k", []byte("kept")); err != nil {
		t.Fatal(err)
	}
	if err := c.Move(t.Context()); err != nil {
		t.Fatal(err)
	}
	item, err := connect(t, c.Procs).Keyspace("orders").Get(t.Context(), "k", client.At(client.Strong), client.WithTimeout(30*time.Second))
	if err != nil || string(item.Value) != "kept" {
		t.Errorf("%q, %v", item.Value, err)
	}
}
