package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// address is that of a node in memory.
type address string

func (address) Network() string  { return "memory" }
func (a address) String() string { return string(a) }

func TestOwnClientReachesItsNodeWithoutAConnection(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		n := w.nodes["n1"]
		n.read = func(context.Context, store.Query) (store.Page, error) {
			return store.Page{Items: []store.Item{{Key: "k", Values: [][]byte{[]byte("of n1")}}}}, nil
		}
		s := rpc.NewServer(rpc.Config{Node: n})
		defer s.Stop()
		c, err := client.Open(protocol.WithLocal(t.Context(), s.Local(t.Context(), address("n1"))), client.Config{Seeds: []string{"n1"}, Near: "n1", Dial: n.dialler()})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Topology(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.dial = func(context.Context) error { return errors.New("nobody connects to n1") }
		n.cut()
		k := c.Keyspace("ks")
		if _, err := k.Put(t.Context(), "k", []byte("v")); err != nil {
			t.Error(err)
		}
		item, err := k.Get(t.Context(), "k")
		if err != nil || string(item.Value) != "of n1" {
			t.Errorf("%q, %v", item.Value, err)
		}
		if got := w.writes(); len(got) != 1 || got[0].node != "n1" {
			t.Errorf("%+v", got)
		}
	})
}

// A disk that hangs holds the read of the node's own replica. The client goes on to another one.
func TestOwnClientLeavesItsNodeWhenTheDiskHangs(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		hangs, works := make(chan struct{}), store.Page{Items: []store.Item{{Key: "k", Values: [][]byte{[]byte("of another")}}}}
		for name, n := range w.nodes {
			n.read = func(context.Context, store.Query) (store.Page, error) {
				if name == "n1" {
					<-hangs
				}
				return works, nil
			}
		}
		defer close(hangs)
		s := rpc.NewServer(rpc.Config{Node: w.nodes["n1"]})
		defer s.Stop()
		c, err := client.Open(protocol.WithLocal(t.Context(), s.Local(t.Context(), address("n1"))), client.Config{Seeds: []string{"n1"}, Near: "n1", Dial: w.nodes["n1"].dialler()})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		began := time.Now()
		item, err := c.Keyspace("ks").Get(t.Context(), "k", client.At(store.Eventual))
		if took := time.Since(began); err != nil || string(item.Value) != "of another" || took > time.Second {
			t.Errorf("%q, %v after %v", item.Value, err, took)
		}
	})
}

// A node without a quorum still serves eventual reads from its own replica. Its client goes to other nodes
// only if the replica refuses these reads, too.
func TestOwnClientReadsLocallyAfterAFailedStrongRead(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) { n.turning(store.Strong, store.Unavailable) })
		own := w.nodes["n1"]
		s := rpc.NewServer(rpc.Config{Node: own})
		defer s.Stop()
		c, err := client.Open(protocol.WithLocal(t.Context(), s.Local(t.Context(), address("n1"))), client.Config{Seeds: []string{"n1"}, Near: "n1", Dial: own.dialler()})
		must(t, err)
		defer c.Close()
		ks := c.Keyspace("ks")
		w.nodes["n2"].turning(store.LevelDefault, store.Unavailable) // n2 has a quorum
		_, err = ks.Get(t.Context(), "k", client.At(store.Strong))
		must(t, err)
		if item, err := ks.Get(t.Context(), "k", client.At(store.Eventual)); err != nil || item.Proof.Node != "n1" {
			t.Errorf("the eventual read was served by %s, %v", item.Proof.Node, err)
		}

		refused := own.turning(store.Eventual, store.Unavailable)
		for range 3 {
			_, err = ks.Get(t.Context(), "k", client.At(store.Eventual))
			must(t, err)
		}
		if n := refused.Load(); n != 1 {
			t.Errorf("the replica that refuses eventual reads was asked %d times", n)
		}
	})
}

// What a call costs beside what the replica does.
func BenchmarkOwnClient(b *testing.B) {
	w := newCluster(b, store.AP)
	defer w.stop()
	n := w.nodes["n1"]
	s := rpc.NewServer(rpc.Config{Node: n})
	defer s.Stop()
	c, err := client.Open(protocol.WithLocal(b.Context(), s.Local(b.Context(), address("n1"))), client.Config{Seeds: []string{"n1"}, Near: "n1", Dial: n.dialler()})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	k, in := c.Keyspace("ks"), client.In(c.NewSession())
	b.Run("get", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := k.Get(b.Context(), "k", in); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("put", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			w.calls = nil // else the fake replica keeps all
			if _, err := k.Put(b.Context(), "k", []byte("v"), in); err != nil {
				b.Fatal(err)
			}
		}
	})
}
