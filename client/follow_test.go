package client_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// only makes one node the whole cluster.
func (w *cluster) only(name string) {
	w.place(name)
	w.change(func(t *shard.Topology) { t.Nodes = []shard.Node{{Name: name, Addr: name}} })
}

func TestIdleClientFollowsTheCluster(t *testing.T) {
	for _, used := range []bool{false, true} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			w.only("n1")
			ks := w.open(func(cfg *client.Config) { cfg.Seeds = []string{"n1"} }).Keyspace("ks")
			if used {
				must(t, errOf(ks.Get(t.Context(), "k")))
			}
			for _, step := range [][2]string{{"n1", "n2"}, {"n2", "n3"}} {
				w.only(step[1])
				time.Sleep(6 * time.Second)
				w.nodes[step[0]].unreachable(refused)
			}
			item, err := ks.Get(t.Context(), "k")
			if err != nil || item.Proof.Node != "n3" {
				t.Errorf("served by %q, %v", item.Proof.Node, err)
			}
		})
	}
}

func TestWatchFollowsTheCluster(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		f := w.feed()
		w.only("n1")
		watch, err := w.open(func(cfg *client.Config) { cfg.Seeds = []string{"n1"} }).Keyspace("ks").Watch(t.Context(), everything)
		must(t, err)
		defer watch.Close()
		w.only("n2")
		time.Sleep(6 * time.Second)
		w.nodes["n1"].unreachable(refused)
		f.write(2)
		wants(t, watch, 4, 5)
	})
}

func TestWatchThatReachesNoNodeSaysSoAndGoesOn(t *testing.T) {
	for _, at := range []string{"", "n1"} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			f := w.feed()
			watch, err := w.open(func(cfg *client.Config) { cfg.At = at }).Keyspace("ks").Watch(t.Context(), everything)
			must(t, err)
			defer watch.Close()
			w.each(func(n *node) { n.unreachable(refused) })
			for range 2 {
				ctx, began := within(t, 20*time.Second), time.Now()
				_, err = watch.Next(ctx)
				wantCode(t, err, store.Unavailable)
				if ctx.Err() != nil || time.Since(began) < 10*time.Second {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
			}
			f.write(2)
			time.Sleep(time.Minute) // a report that nobody takes is withdrawn
			w.each(func(n *node) { n.unreachable(nil) })
			time.Sleep(time.Minute)
			wants(t, watch, 4, 5)
		})
	}
}
