package rpc

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// begin starts the span of a request, whose name is room and op. It returns nil if the request has
// no trace.
func (c *Config) begin(ctx context.Context, t *kvpb.Trace, room, op string) (context.Context, trace.Span) {
	if t == nil || c.Begin == nil {
		return ctx, nil
	}
	return c.Begin(ctx, room+op)
}

// enter adds the trace context of a read or a write to ctx. Our clients send it in the request,
// others in the metadata.
func enter(ctx context.Context, request any) context.Context {
	switch r := request.(type) {
	case *kvpb.ReadRequest:
		if r.Trace == nil {
			r.Trace = brought(ctx)
		}
		return protocol.FromTrace(ctx, r.Trace)
	case *kvpb.WriteRequest:
		if r.Trace == nil {
			r.Trace = brought(ctx)
		}
		return protocol.FromTrace(ctx, r.Trace)
	}
	return ctx
}

// brought returns the W3C Trace Context in the metadata, or nil if there is none, or it is not
// sampled. Two parents are ambiguous and count as none.
func brought(ctx context.Context) *kvpb.Trace {
	parent := metadata.ValueFromIncomingContext(ctx, tracing.ParentField)
	if len(parent) != 1 {
		return nil
	}
	state := strings.Join(metadata.ValueFromIncomingContext(ctx, tracing.StateField), ",")
	return protocol.ToTrace(tracing.WithParent(ctx, parent[0], state))
}

// traced ends the span of a read or a write.
func (p *place) traced(s trace.Span, err error) {
	if s == nil {
		return
	}
	s.SetAttributes(tracing.Keyspace.String(p.keyspace.Name))
	if p.replica != nil {
		s.SetAttributes(tracing.Group.String(p.group.String()))
	}
	if p.level != store.LevelDefault {
		s.SetAttributes(tracing.Level.String(p.level.String()))
	}
	tracing.End(s, err)
}

// traced ends the span of a peer's call.
func (c *callServer) traced(s trace.Span, r *kvpb.CallRequest, err error) {
	if s == nil {
		return
	}
	group := store.GroupID{Keyspace: r.GetKeyspaceId(), Shard: r.GetShard()}
	s.SetAttributes(tracing.Group.String(group.String()))
	tracing.End(s, err)
}
