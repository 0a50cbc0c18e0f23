package protocol

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/dialkv/dialkv/internal/shard"
)

// incarnationField names, in the metadata of a call, the cluster for which the call is meant.
const incarnationField = "dialkv-cluster"

// WithIncarnation makes the calls of a connection name the cluster that known returns, once there is
// one. Nodes of other clusters refuse them. known may be nil.
func WithIncarnation(known func() shard.Incarnation) grpc.DialOption {
	if known == nil {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithPerRPCCredentials(incarnationSource(known))
}

type incarnationSource func() shard.Incarnation

func (known incarnationSource) GetRequestMetadata(context.Context, ...string) (fields map[string]string, _ error) {
	if i := known(); i.Cluster != "" {
		fields = map[string]string{incarnationField: i.String()}
	}
	return fields, nil
}

func (incarnationSource) RequireTransportSecurity() bool { return false }

// IncarnationOf returns the cluster that an incoming call names, if it names one.
func IncarnationOf(ctx context.Context) (_ shard.Incarnation, ok bool) {
	values := metadata.ValueFromIncomingContext(ctx, incarnationField)
	if len(values) == 0 {
		return shard.Incarnation{}, false
	}
	return shard.ParseIncarnation(values[0])
}
