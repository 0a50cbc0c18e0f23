package replicas

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

func TestHostOpensAndDropsReplicasAsTheyArePlaced(t *testing.T) {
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
	h, err := Open(Config{
		Node: "n1", Founder: true, Engine: e, Mux: cp.NewMux(endpoint), Pool: pool, Timing: cp.Classroom, Clock: time.Now,
		OpenLog: func(store.GroupID) cp.LogFactory { return cp.EngineLog },
		Manage:  func(context.Context, store.GroupID, Replica) {},
		Changed: func() { changed <- struct{}{} }, Counters: new(Counters), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer stage.Start(t.Context(), nil, h.System().Run).Stop()
	defer h.Close()
	defer h.StopAll()
	here, elsewhere := store.GroupID{Keyspace: 2}, store.GroupID{Keyspace: 2, Shard: 1}
	placed := shard.Topology{Keyspaces: []shard.Keyspace{{ID: 2, Name: "orders", Mode: store.CP, Groups: 2, Placement: [][]string{{"n1"}, {"n2"}}}}}
	if states := h.States(placed); len(states) != 2 || !strings.HasSuffix(states[1].Problem().Text, "is not open yet") {
		t.Errorf("before Reconcile: %+v", states)
	}

	leaveSnapshot(t, e, "2-0") // as a crash does while the data of a group is deleted
	if err := h.Reconcile(t.Context(), placed); err != nil {
		t.Fatal(err)
	}
	for _, open := h.Find(here); !open; _, open = h.Find(here) {
		select {
		case <-changed:
		case <-h.Fatal().Done():
			t.Fatal(h.Fatal().Err())
		}
	}
	if _, open := h.Find(elsewhere); open || !slices.Equal(h.IDs(), []store.GroupID{here}) {
		t.Errorf("it hosts %v, want only %v", h.IDs(), here)
	}

	if err := h.Reconcile(t.Context(), shard.Topology{}); err != nil {
		t.Fatal(err)
	}
	if stored, err := datadir.OpenGroups(e).List(); err != nil || len(stored) > 0 || len(h.IDs()) > 0 {
		t.Errorf("after the keyspace was deleted it hosts %v and has data of %v, %v", h.IDs(), stored, err)
	}
}

func TestOnlyGroupsOutsideAMajorityOfNodesWaitForTheCatalog(t *testing.T) {
	names := strings.Fields("n1 n2 n3 n4 n5 n6 n7")
	for _, c := range []struct {
		nodes, replicas int
		cp, ap          bool
	}{
		{1, 1, false, false}, {2, 1, false, false}, {3, 1, true, true}, {3, 2, false, false}, {3, 3, false, false},
		{4, 2, false, false}, {4, 3, false, false}, {5, 2, true, true}, {5, 3, true, false}, {5, 5, false, false},
		{7, 3, true, true}, {7, 5, true, false},
	} {
		var topology shard.Topology
		for _, name := range names[:c.nodes] {
			topology.Nodes = append(topology.Nodes, shard.Node{Name: name})
		}
		for mode, want := range map[store.Mode]bool{store.CP: c.cp, store.AP: c.ap} {
			k := shard.Keyspace{Mode: mode, Groups: 1, Placement: [][]string{names[:c.replicas]}}
			if got := mayResetUnnoticed(topology, k, 0); got != want {
				t.Errorf("%s with %d replicas on %d nodes: waits %v, want %v", mode, c.replicas, c.nodes, got, want)
			}
		}
	}
}

// leaveSnapshot creates a snapshot with which no replica can be opened.
func leaveSnapshot(t *testing.T, e *engine.Engine, folder string) {
	t.Helper()
	dir, err := e.Folder("snapshots", folder)
	if err != nil {
		t.Fatal(err)
	}
	f, err := e.FS().Create(e.FS().PathJoin(dir, "1-1.snap"), vfs.WriteCategoryUnspecified)
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}
