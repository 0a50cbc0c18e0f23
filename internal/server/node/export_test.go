package node

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// StepGossipKeys records the next step of a rotation without asking whether all nodes use the keys of
// the step before, and returns when the node follows it.
func StepGossipKeys(ctx context.Context, n *Node) error {
	next, err := n.catalog.StepGossipKeys(ctx, n.gossipKeys.Used(), certs.NewGossipKey())
	for err == nil && n.gossipKeys.Used().Number != next.Number {
		if sleep.For(ctx, 200*time.Millisecond) != nil {
			return ctx.Err()
		}
	}
	return err
}

// Admin returns the handlers of the admin API of a node that has joined its cluster.
func (n *Node) Admin() rpc.Admin { return n.handlers.Admin }

// Engines returns the node's engine on disk and, if it is open, that in memory.
func (n *Node) Engines() []*engine.Engine {
	all := []*engine.Engine{n.engine}
	_ = n.replicas.WithMemory(func(e *engine.Engine) error { all = append(all, e); return nil })
	return all
}

// ClusterVersion returns the version that the node's storage and replicas follow.
func (n *Node) ClusterVersion() clusterversion.Version { return n.version.Get() }

// RaiseStep records a step of an upgrade without asking whether all nodes have taken the step before.
func (n *Node) RaiseStep(t *testing.T, s clusterversion.Step) {
	t.Helper()
	if err := n.catalog.RaiseStep(t.Context(), s); err != nil {
		t.Fatal(err)
	}
}
