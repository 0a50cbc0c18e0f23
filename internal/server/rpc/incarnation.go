package rpc

import (
	"context"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// A client may reach this node at an address that belonged to another cluster. Its keyspace IDs, write
// sessions and revisions must not be taken for those of this one.

type incarnationKey struct{}

// withIncarnation returns a context with the cluster that the call names, if it names one. A stream of
// many requests then parses the name once.
func withIncarnation(ctx context.Context) (_ context.Context, named bool) {
	meant, named := protocol.IncarnationOf(ctx)
	if !named {
		return ctx, false
	}
	return context.WithValue(ctx, incarnationKey{}, meant), true
}

// checkIncarnation returns Unavailable if the call is meant for another cluster than own.
func checkIncarnation(ctx context.Context, own shard.Incarnation) error {
	switch meant, named := ctx.Value(incarnationKey{}).(shard.Incarnation); {
	case !named || meant == own:
		return nil
	case own.Cluster == "":
		return errNoCluster
	default:
		return &store.Error{Code: store.Unavailable, Msg: "this node belongs to " + own.Versus(meant)}
	}
}

// checkCallIncarnation is checkIncarnation for the methods whose handlers do not check each request.
func (c *Config) checkCallIncarnation(ctx context.Context, method string) error {
	if requirements[method].checkedByHandler {
		return nil
	}
	return checkIncarnation(ctx, c.Node.Topology().Incarnation())
}

// refuseStranger answers a unary call that is meant for another cluster. A request for the topology
// gets only the names of the cluster and the node. That needs no rights, because the caller's user may
// not exist here.
func (c *Config) refuseStranger(method string, refusal error) (any, error) {
	t := c.Node.Topology()
	if method != kvpb.KV_Topology_FullMethodName || t.Cluster == "" {
		return nil, refusal
	}
	return protocol.ToTopology(shard.Topology{Cluster: t.Cluster, Epoch: t.Epoch, Node: t.Node}), nil
}
