package node

import (
	"context"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// StepGossipKeys records the next step of a rotation without asking whether all nodes use the keys of
// the step before, and returns when the node follows it.
func StepGossipKeys(ctx context.Context, n *Node) error {
	next, err := n.catalog.StepGossipKeys(ctx, n.usedGossipKeys(), certs.NewGossipKey())
	for err == nil && n.usedGossipKeys().Number != next.Number {
		if sleep.For(ctx, joinPause) != nil {
			return ctx.Err()
		}
	}
	return err
}
