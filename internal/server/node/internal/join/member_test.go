package join

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/store"
)

func TestEmptyDirectoryStartsAClusterAndKeepsIt(t *testing.T) {
	disk := vfs.NewMem()
	enter := func(name string) (*Member, error) {
		version := clusterversion.NewLocal(clusterversion.Oldest)
		e, id, err := datadir.Open(engine.Config{Dir: "data", FS: disk}, name)
		if err != nil {
			return nil, err
		}
		endpoint, err := link.NewNetwork(link.NetworkConfig{}).Endpoint(name)
		if err != nil {
			t.Fatal(err)
		}
		m := New(Config{
			Node: name, Engine: e, Identity: id, Version: version, Endpoint: endpoint,
			Book: peers.NewBook(), Clock: time.Now, Logger: slog.New(slog.DiscardHandler),
		})
		_, err = m.Enter(t.Context())
		return m, errors.Join(err, endpoint.Close(), m.Close(), e.Close())
	}

	first, err := enter("n1")
	if err != nil || first.Identity().Cluster == "" || !first.Identity().Founder || !first.FirstStart() {
		t.Fatalf("the first start: %+v, %v", first, err)
	}
	second, err := enter("n1")
	if err != nil {
		t.Fatal(err)
	}
	if was, is := first.Identity(), second.Identity(); is.Cluster != was.Cluster || is.Disk != was.Disk || is.Start <= was.Start || second.FirstStart() {
		t.Errorf("after a restart %+v is %+v", was, is)
	}
	if _, err := enter("n2"); !errors.Is(err, store.Invalid) {
		t.Errorf("another node on the same directory: %v, want Invalid", err)
	}
}

func TestLargeClustersDateTheirDirectoriesLessOften(t *testing.T) {
	for nodes, want := range map[int]time.Duration{0: time.Minute, 25: time.Minute, 100: 4 * time.Minute} {
		if got := dateEvery(nodes); got != want {
			t.Errorf("%d nodes: every %v, want %v", nodes, got, want)
		}
	}
}
