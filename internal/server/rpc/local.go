package rpc

import (
	"context"
	"net"

	grpcpeer "google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// local serves the node's own client. Each request has the rights and limits of one that arrives over a
// connection from the node.
type local struct {
	kv   *kv
	node context.Context // has the node as the caller
	name string
}

// Local returns this server for the own client of the node with the address. It works after ctx has ended.
func (s *Server) Local(ctx context.Context, node net.Addr) protocol.Local {
	ctx = context.WithValue(context.WithoutCancel(ctx), callerKey{}, caller{node: node.String()})
	return local{s.kv, grpcpeer.NewContext(ctx, &grpcpeer.Peer{Addr: node}), node.String()}
}

func (l local) Node() string { return l.name }

func (l local) Read(ctx context.Context, r *kvpb.ReadRequest) (a *protocol.ReadAnswer) {
	ctx = protocol.FromTrace(localContext{ctx, l.node}, r.GetTrace())
	defer func() {
		if err := l.kv.cfg.recovered(ctx, recover(), nil); err != nil {
			a = &protocol.ReadAnswer{Envelope: errorEnvelope(err)}
		}
	}()
	a = new(protocol.ReadAnswer)
	l.kv.read(ctx, r, nil, a)
	return fit(a, asIs)
}

func (l local) Write(ctx context.Context, r *kvpb.WriteRequest) (a *protocol.WriteAnswer) {
	ctx = protocol.FromTrace(localContext{ctx, l.node}, r.GetTrace())
	defer func() {
		if err := l.kv.cfg.recovered(ctx, recover(), nil); err != nil {
			a = &protocol.WriteAnswer{Envelope: errorEnvelope(err)}
		}
	}()
	a = new(protocol.WriteAnswer)
	l.kv.write(ctx, r, a)
	return fit(a, asIs)
}

// localContext is the context of a call, except that the caller is the node and not whoever has called
// the node.
type localContext struct {
	context.Context
	node context.Context
}

func (c localContext) Value(key any) any {
	if v := c.node.Value(key); v != nil {
		return v
	}
	return c.Context.Value(key)
}
