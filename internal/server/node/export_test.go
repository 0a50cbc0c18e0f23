package node

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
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

// Legacy reports whether the node's engine writes the old format.
func (n *Node) Legacy() bool { return n.engine.Legacy() }

// RaiseFormat records a step of an upgrade without asking whether all nodes have taken the step before.
func (n *Node) RaiseFormat(t *testing.T, f datadir.Format) {
	t.Helper()
	if err := n.catalog.RaiseFormat(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}
