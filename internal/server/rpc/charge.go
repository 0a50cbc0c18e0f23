package rpc

import (
	"context"
	"net"
	"slices"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/rpc/internal/meter"
	"github.com/dialkv/dialkv/store"
)

func isNode(remote net.Addr) bool { return link.IdentityOf(remote).Node != "" }

// RegisterService registers a service whose messages are charged to their connections.
func (s *Server) RegisterService(service *grpc.ServiceDesc, implementation any) {
	charged := *service
	charged.Methods, charged.Streams = slices.Clone(service.Methods), slices.Clone(service.Streams)
	for i, m := range service.Methods {
		charged.Methods[i].Handler = chargeUnary("/"+service.ServiceName+"/"+m.MethodName, m.Handler)
	}
	for i, m := range service.Streams {
		charged.Streams[i].Handler = chargeStream(m.Handler)
	}
	s.meter.Register(service)
	s.Server.RegisterService(&charged, implementation)
}

func chargeStream(handler grpc.StreamHandler) grpc.StreamHandler {
	return func(server any, stream grpc.ServerStream) error {
		call := meter.CallOf(stream.Context())
		if err := call.Admit(stream.Context()); err != nil {
			return err
		}
		return handler(server, chargedStream{stream, call})
	}
}

// chargeUnary returns a handler that rejects a request, or replaces a response, if there is no memory for it.
func chargeUnary(method string, handler grpc.MethodHandler) grpc.MethodHandler {
	return func(server any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		call := meter.CallOf(ctx)
		call.Conn.Requests.Add(1)
		defer call.Conn.Requests.Add(-1)
		if err := call.Admit(ctx); err != nil {
			return reject(call, method, store.AsError(err))
		}
		response, err := handler(server, ctx, decode, intercept)
		call.Release()
		if err != nil || charge(call, response) {
			return response, err
		}
		if encoded, ok := response.(protocol.Encoded); ok {
			encoded.Free()
		}
		_, write := response.(*kvpb.WriteResponse)
		return reject(call, method, budget.Dropped(!write))
	}
}

// reject returns the result of a unary call that has failed. Reads and writes have their error in the response.
func reject(call *meter.Call, method string, e *store.Error) (response any, err error) {
	switch method {
	case kvpb.KV_Read_FullMethodName, kvpb.Front_Read_FullMethodName:
		response = &kvpb.ReadResponse{Error: protocol.ToError(e)}
	case kvpb.KV_Write_FullMethodName, kvpb.Front_Write_FullMethodName:
		response = &kvpb.WriteResponse{Error: protocol.ToError(e)}
	default:
		return nil, protocol.Status(e)
	}
	call.Send(protocol.EncodedSize(response))
	return response, nil
}

// charge charges a response to its call. It returns false if the response has users' data, and there is no memory for it.
func charge(call *meter.Call, response any) bool {
	switch {
	case hasData(response):
		return call.TrySend(protocol.EncodedSize(response))
	case call.Conn.FromNode():
		call.Send(0) // replication must never give way
	default:
		call.Send(protocol.EncodedSize(response))
	}
	return true
}

// hasData reports whether a message is the response to a read or a write, or a change of a watch. Package multiplex
// has checked the responses of Many before.
func hasData(response any) bool {
	switch m := response.(type) {
	case protocol.Encoded, *kvpb.ReadResponse, *kvpb.WriteResponse:
		return true
	case *kvpb.WatchResponse:
		return m.GetError() == nil
	case *kvpb.FeedResponse:
		return m.GetError() == nil
	}
	return false
}

// chargedStream is the stream of a call. It rejects a change for which there is no memory, and the handler ends the
// watch with that error.
type chargedStream struct {
	grpc.ServerStream
	call *meter.Call
}

// RecvMsg releases the request at once. In Many, package multiplex and then Limits.WriteBytes take over.
func (s chargedStream) RecvMsg(request any) error {
	s.call.Expect()
	defer s.call.Release()
	return s.ServerStream.RecvMsg(request)
}

func (s chargedStream) SendMsg(response any) error {
	if !charge(s.call, response) {
		return budget.Refused()
	}
	return s.ServerStream.SendMsg(response)
}

// requestsOf returns how many reads and writes the caller's connection has in progress. The frontends have limits
// of their own, so their calls count as the only one.
func requestsOf(ctx context.Context) int64 {
	if call := meter.CallOf(ctx); call != nil {
		return call.Conn.Requests.Load()
	}
	return 1
}

// noteRejection tells the caller's connection, if it is one of gRPC, that there was no room for size bytes.
func noteRejection(ctx context.Context, size int) {
	if call := meter.CallOf(ctx); call != nil {
		call.Conn.Account.Rejected(int64(size))
	}
}
