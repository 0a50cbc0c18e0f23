package clustertest

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestLoadLeavesTheKeyspaceAsItWas(t *testing.T) {
	for _, c := range []struct {
		name, mode, conflict string
		measure              bool
	}{{"cp", "cp", "", false}, {"siblings", "ap", "siblings", false}, {"measurement", "ap", "lww", true}} {
		t.Run(c.name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				p := newVirtualPage(t, &kvpb.CreateKeyspaceRequest{Name: "shop", Mode: c.mode, Conflict: c.conflict})
				app, err := p.cluster.Client(ctx, "")
				must(t, err)
				defer app.Close()
				k := app.Keyspace("shop")
				_, err = k.Write(ctx, store.Command{Op: store.Put, Key: "load-1", Value: []byte("oak"), Blind: c.conflict == "siblings"})
				must(t, err)

				p.post("load", `{"keyspace":"shop","seconds":1,"levels":["eventual"],"measure":%v}`, c.measure)
				time.Sleep(400 * time.Millisecond)
				if count, err := k.Count(ctx, store.Query{}); count < 2 {
					t.Fatalf("the load has no key of its own: %v", err)
				}
				must(t, p.cluster.SetFaults(ctx, []link.Rule{{From: link.Any, To: link.Any, Action: link.Hole}}))
				time.Sleep(8 * time.Second)
				must(t, p.cluster.SetFaults(ctx, nil))
				time.Sleep(15 * time.Second)

				count, err := k.Count(ctx, store.Query{}, client.In(app.NewSession()))
				must(t, err)
				if item, err := k.Get(ctx, "load-1"); err != nil || string(item.Value) != "oak" || count != 1 {
					t.Errorf("%d keys remain, and that of the application is %q: %v", count, item.Values, err)
				}
			})
		})
	}
}
