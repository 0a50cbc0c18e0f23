package system

import (
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// The nodes are processes with certificates.
func TestGoClientCreatesAndDeletesKeyspaces(t *testing.T) {
	c := connect(t, startCluster(t, localcluster.StartConfig{Nodes: 3}))
	orders, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "orders", Mode: store.CP, Groups: 2})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := orders.Put(t.Context(), "42", []byte("paid")); err != nil {
		t.Error(err)
	}
	if err := c.AlterKeyspace(t.Context(), "orders", 2); err != nil {
		t.Error(err)
	}
	list, err := c.Keyspaces(t.Context())
	if want := (client.KeyspaceConfig{Name: "orders", Mode: store.CP, Groups: 2, Replicas: 2}); err != nil || len(list) != 1 || list[0] != want {
		t.Errorf("there are %+v, %v", list, err)
	}
	if err := c.DeleteKeyspace(t.Context(), "orders"); err != nil {
		t.Error(err)
	}
	_, err = orders.Get(t.Context(), "42")
	for late := time.Now().Add(30 * time.Second); errors.Is(err, store.Unavailable) && time.Now().Before(late); { // a node has not heard of it
		_, err = orders.Get(t.Context(), "42")
	}
	if !errors.Is(err, store.NoSuchKeyspace) {
		t.Errorf("a deleted keyspace says %v", err)
	}
}
