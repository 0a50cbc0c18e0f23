package localcluster_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// noticed is how long two processes of one node may both run once both can reach a common member.
const noticed = 5 * time.Second

// expectRefused waits for a clone to end, and checks that it was refused.
func expectRefused(t *testing.T, ended <-chan error) {
	t.Helper()
	select {
	case err := <-ended:
		var e *store.Error
		if !errors.As(err, &e) || e.Code != store.AlreadyExists || e.Try == "" {
			t.Errorf("the clone ended with %v", err)
		}
	case <-time.After(noticed):
		t.Errorf("the clone still runs after %v", noticed)
	}
}

// expectAtHome waits until every node and the catalog have the true addresses of all nodes, and
// checks that all of them serve.
func expectAtHome(t *testing.T, c localcluster.Cluster) {
	t.Helper()
	eventually(t, "the nodes are known under their own addresses", func() bool {
		for _, at := range c.Nodes() {
			s := statusOf(t, c, at)
			if !s.GetReady() || len(s.GetMembers()) != len(c.Nodes()) ||
				slices.ContainsFunc(s.GetMembers(), func(m *kvpb.Member) bool { return m.GetName() != m.GetAddr() }) {
				return false
			}
		}
		cl, err := c.Client(t.Context(), "")
		if err != nil {
			return false
		}
		defer cl.Close()
		topology, err := cl.Topology(within(t, time.Second))
		return err == nil && !slices.ContainsFunc(topology.Nodes, func(n shard.Node) bool { return n.Name != n.Addr })
	})
}

func TestCloneOfARunningNodeIsRefused(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 3})
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap"})
		orders, carts := write(t, c, "orders"), write(t, c, "carts")
		for _, name := range c.Nodes() { // one of them leads the catalog's group
			<-time.After(time.Second)
			ended, err := c.Clone(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			expectRefused(t, ended)
		}
		orders.check(t, c, "orders")
		carts.checkRead(t, c, "carts", store.Causal)
		expectAtHome(t, c)
	})
}

// A service manager starts a refused copy again and again, and the original crashes before its next regular date.
func TestRefusedCloneStaysRefusedWithoutTheOriginal(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		copied := c.Backup("n3")
		ended, err := c.Clone(t.Context(), "n3")
		if err := errors.Join(copied, err); err != nil {
			t.Fatal(err)
		}
		expectRefused(t, ended)
		time.Sleep(time.Second)
		if err := errors.Join(c.Kill(t.Context(), "n3"), c.MountBackup("n3")); err != nil {
			t.Fatal(err)
		}
		expectOldCopy(t, c, "n3")
		_ = c.Kill(t.Context(), "n3")
	})
}

func TestWokenOriginalIsFenced(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 3)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 3, Replicas: 1})
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap"})
		resume, err := c.FailOver("n3")
		if err := errors.Join(err, c.Restart(within(t, 10*time.Second), "n3")); err != nil {
			t.Fatal(err)
		}
		orders, carts := write(t, c, "orders"), write(t, c, "carts")
		time.Sleep(time.Second)
		if err := resume(within(t, noticed)); !errors.Is(err, store.Denied) {
			t.Errorf("the original exits with %v", err)
		}
		orders.check(t, c, "orders")
		carts.checkRead(t, c, "carts", store.Causal)
		expectAtHome(t, c)
	})
}
