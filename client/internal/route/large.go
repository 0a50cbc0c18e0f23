package route

import (
	"context"
	"errors"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// padding makes a ping and its response larger than a packet on Ethernet. It is never written.
var padding = make([]byte, 2<<10)

// ProveLarge waits for a large ping of a node, and returns nil if it has passed.
func (d *Discovery) ProveLarge(ctx context.Context, node string) error {
	defer deadline.ExtendWhile(ctx, d.pool.Delays)()
	select {
	case <-d.PingLarge(node):
	case <-ctx.Done():
	}
	if d.router.Node(node).LargeEvidence().Proven {
		return nil
	}
	return &store.Error{
		Code: store.Unavailable, Node: node, Cause: context.Cause(ctx), Msg: node + " did not respond to a large ping, so the write was not sent",
		Try: "again, or check the network with kvctl doctor",
	}
}

// retryLarge sends a large ping to a doubted node, if one is due.
func (d *Discovery) retryLarge(node string) {
	if evidence := d.router.Node(node).LargeEvidence(); evidence.Doubted && evidence.PingDue {
		d.PingLarge(node)
	}
}

// PingLarge sends a large ping in the background, unless one is in progress. The channel is closed when it has ended. The
// ping has its own timeout, so a short deadline of a call does not mark a healthy link as doubted.
func (d *Discovery) PingLarge(node string) <-chan struct{} {
	n := d.router.Node(node)
	ended, mine := n.BeginLargePing()
	if mine && !d.tasks.TryGo(func() { n.EndLargePing(d.sendLargePing(node)) }) {
		n.EndLargePing(time.Time{}, health.None)
	}
	return ended
}

// sendLargePing returns when the ping was sent, and its result. It stalls its connection if it is dropped, so that of a
// doubted node avoids the connection of small calls.
func (d *Discovery) sendLargePing(node string) (began time.Time, _ health.Verdict) {
	ctx, cancel := deadline.WithSoft(d.tasks.Context(), protocol.DialTimeout)
	defer cancel()
	cc, err := d.pool.Ready(ctx, transport.Endpoint{Node: node})
	if err != nil {
		return began, health.None
	}
	send := cc.Unary
	if d.router.Node(node).LargeEvidence().Doubted {
		send = cc.UnaryOnBulk
	}
	request := &kvpb.TopologyRequest{Known: protocol.TopologyDigest(*d.router.Topology()), Padding: padding}
	began = time.Now()
	_, err = send(ctx, kvpb.KV_Topology_FullMethodName, request, new(kvpb.TopologyResponse))
	switch {
	case err == nil:
		return began, health.Answered
	case errors.Is(ctx.Err(), context.Canceled), !store.AsError(transport.AsRead(err)).Retryable():
		return began, health.None
	}
	return began, health.TimedOut
}
