package route

import (
	"context"
	"errors"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// padding makes a ping and its response larger than a packet on Ethernet. It is never written.
var padding = make([]byte, 2<<10)

// ProveLarge returns nil if a large ping has recently passed the link to a node, and sends one otherwise. Concurrent
// callers share it.
func (d *Discovery) ProveLarge(ctx context.Context, node string) error {
	n, asked := d.router.Node(node), time.Now()
	stop := deadline.ExtendWhile(ctx, d.pool.Delays)
	acquired := deadline.Acquire(ctx, n.LargePingTurn)
	stop()
	if !acquired {
		return noLargeResponse(node, context.Cause(ctx))
	}
	defer func() { <-n.LargePingTurn }()
	switch evidence := n.LargeEvidence(); {
	case evidence.Proven:
		return nil
	case evidence.FailedAt.After(asked):
		return noLargeResponse(node, nil)
	}
	return d.pingLarge(ctx, node)
}

// retryLarge sends a large ping to a doubted node in the background, if one is due.
func (d *Discovery) retryLarge(node string) {
	if !d.router.Node(node).ClaimLargePing() {
		return
	}
	d.tasks.TryGo(func() {
		ctx, cancel := deadline.WithSoft(d.tasks.Context(), protocol.DialTimeout)
		defer cancel()
		_ = d.pingLarge(ctx, node) // the node's record has the result
	})
}

// pingLarge sends a large ping, and records the result. The ping stalls its connection if it is dropped, so that of
// a doubted node avoids the connection of small calls.
func (d *Discovery) pingLarge(ctx context.Context, node string) error {
	n := d.router.Node(node)
	cc, err := d.pool.Ready(ctx, transport.Endpoint{Node: node})
	if err != nil {
		return err
	}
	send := cc.Unary
	if n.LargeEvidence().Doubted {
		send = cc.UnaryOnBulk
	}
	request := &kvpb.TopologyRequest{Known: protocol.TopologyDigest(d.router.Topology()), Padding: padding}
	began := time.Now()
	_, err = send(ctx, kvpb.KV_Topology_FullMethodName, request, new(kvpb.TopologyResponse))
	if errors.Is(ctx.Err(), context.Canceled) || (err != nil && !store.AsError(transport.AsRead(err)).Retryable()) {
		return transport.AsRead(err) // it says nothing about the link
	}
	n.NoteLargePing(began, err == nil)
	if err != nil {
		return noLargeResponse(node, err)
	}
	return nil
}

func noLargeResponse(node string, cause error) error {
	return &store.Error{
		Code: store.Unavailable, Node: node, Cause: cause, Msg: node + " did not respond to a large ping, so the write was not sent",
		Try: "again, or check the network with kvctl doctor",
	}
}
