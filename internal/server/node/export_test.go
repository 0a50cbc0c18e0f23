package node

import (
	"context"
	"time"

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
