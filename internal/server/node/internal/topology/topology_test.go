package topology

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

func TestRefreshAddsTheCatalogsKeyspaceAndItsLeader(t *testing.T) {
	e, err := engine.Open(engine.Config{Dir: "data", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	endpoint, err := link.NewNetwork(link.NetworkConfig{}).Endpoint("n1")
	if err != nil {
		t.Fatal(err)
	}
	defer endpoint.Close()
	pool, changed := rpc.NewPool(t.Context(), rpc.Dials{}, "n1", "cluster"), make(chan struct{}, 100)
	defer pool.Close()
	h, err := replicas.Open(replicas.Config{
		Node: "n1", Founder: true, Engine: e, Mux: cp.NewMux(endpoint), Pool: pool, Timing: cp.Classroom, Clock: time.Now,
		OpenLog: func(store.GroupID) cp.LogFactory { return cp.EngineLog },
		Manage:  func(context.Context, store.GroupID, replicas.Replica) {},
		Changed: func() { changed <- struct{}{} }, Counters: new(replicas.Counters), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer stage.Start(t.Context(), nil, h.System().Run).Stop()
	v := New(Config{
		Node: "n1", Cluster: "cluster", Epoch: 7, Catalog: catalog.New(h.System(), nil), Version: clusterversion.NewLocal(clusterversion.Oldest),
		Replicas: h, Book: peers.NewBook(), Refreshed: func() {},
	})
	if got := v.Get(); got.Node != "n1" || len(got.Keyspaces) > 0 {
		t.Errorf("before Refresh: %+v", got)
	}

	for v.Get().Leaders[contract.CatalogGroup] != "n1" {
		<-changed
		v.Refresh()
	}

	got := v.Get()
	if k, _ := got.Keyspace(contract.CatalogName); got.Cluster != "cluster" || got.Epoch != 7 || !slices.Equal(k.Members(0), []string{"n1"}) {
		t.Errorf("after Refresh: %+v", got)
	}
	if got.Version != clusterversion.Oldest {
		t.Errorf("the version is %d, want that of the directory while the catalog is behind it", got.Version)
	}
}

func TestClientsDoNotSeeJoiningMembers(t *testing.T) {
	all := []shard.Keyspace{{Placement: [][]string{{"n1", "n2"}}, Moves: []shard.Move{{Joining: []string{"n2"}}}}}
	if got := serving(all)[0].Members(0); !slices.Equal(got, []string{"n1"}) || len(all[0].Members(0)) != 2 {
		t.Errorf("clients see %v, and the catalog has %v", got, all[0].Members(0))
	}
}
