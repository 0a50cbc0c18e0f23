package localcluster

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestClientOverTCPReachesEveryNodeInMemory(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m, err := NewMemory(ctx, MemoryConfig{Nodes: 3, Ports: true})
	must(err)
	defer func() { must(m.Close()) }()
	cfg, err := m.Outside()
	must(err)
	c, err := client.Open(ctx, client.Config{Seeds: cfg.Seeds[:1]})
	must(err)
	defer c.Close()
	_, err = c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "orders", Mode: store.CP})
	must(err)

	for _, name := range m.Nodes() {
		must(m.Kill(ctx, name))
		_, err = c.Keyspace("orders").Put(ctx, name, make([]byte, store.MaxValue))
		must(err)
		must(m.Restart(ctx, name))
		pinned, err := client.Open(ctx, client.Config{Seeds: cfg.Seeds, At: name})
		must(err)
		item, err := pinned.Keyspace("orders").Get(ctx, name)
		must(err)
		must(pinned.Close())
		if len(item.Value) != store.MaxValue {
			t.Errorf("%s returns %d bytes", name, len(item.Value))
		}
	}
}
