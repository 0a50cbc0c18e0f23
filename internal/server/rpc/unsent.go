package rpc

import (
	"context"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/protocol/multiplex"
	"github.com/dialkv/dialkv/store"
)

// gRPC queues an answer and keeps it until the client reads it, also after the handler has returned. So a
// large answer counts in the budget until gRPC frees its buffer.

// smallAnswer is the size up to which the answers of unary calls and watches do not count. It is less than
// budget.Small, because a connection may have any number of calls.
const smallAnswer = 4 << 10

// accounting opens an account for each connection. It uses the handshake of gRPC, whose result reaches
// the handlers. The listener has done TLS already.
type accounting struct {
	credentials.TransportCredentials
	budget *budget.Budget
}

func withAccounts(b *budget.Budget) grpc.ServerOption {
	return grpc.Creds(accounting{insecure.NewCredentials(), b})
}

func (a accounting) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c := &accountedConn{account: a.budget.Open(func() bool {
		go func() { _ = raw.Close() }() // may block with TLS
		return true
	})}
	c.Conn = liveconn.Accepted(raw, liveconn.HTTP2, &c.transfers)
	return c, c, nil
}

// accountedConn is a connection with its account.
type accountedConn struct {
	*liveconn.Conn
	account   *budget.Account
	transfers liveconn.Transfers
}

func (*accountedConn) AuthType() string { return "account" }

func (c *accountedConn) Close() error {
	c.account.Close()
	return c.Conn.Close()
}

// connOf returns the connection of a call that has arrived over gRPC.
func connOf(ctx context.Context) *accountedConn {
	p, _ := grpcpeer.FromContext(ctx)
	return p.AuthInfo.(*accountedConn)
}

// charge returns the message to send for an answer of size bytes, or an error if there is no memory for it. If the
// answer is that of a read, it also waits for the link. Later pages do not, because a rejection would waste their scan.
func charge(ctx context.Context, answer any, size int, read *kvpb.ReadRequest) (_ any, err error) {
	if size <= smallAnswer {
		return answer, nil
	}
	c := connOf(ctx)
	u := &unsent{message: answer, account: c.account, size: int64(size)}
	if !c.account.TakeMessage(u.size) {
		return nil, budget.Refused()
	}
	if read != nil && read.Page == "" {
		end, _ := ctx.Deadline()
		timeout := 2 * max(time.Until(end), 0) // a deadline of the caller comes first
		if u.done, err = c.account.Respond(protocol.Reporting(ctx), c.Conn.Conn, size, timeout); err != nil {
			u.release()
		}
	}
	return u, err
}

// chargeUnary returns the message to send for the answer of a unary call. If charge rejects the
// answer to a read or a write, that is an answer with only an error.
func chargeUnary(ctx context.Context, request, answer any) any {
	read, _ := request.(*kvpb.ReadRequest)
	var err error
	switch m := answer.(type) {
	case protocol.Encoded: // of a read
		if answer, err = charge(ctx, m, m.Cap(), read); err != nil {
			m.Free()
		}
	case *kvpb.ReadResponse:
		answer, err = charge(ctx, m, proto.Size(m), read)
	case *kvpb.WriteResponse:
		if answer, err = charge(ctx, m, proto.Size(m), nil); err != nil {
			return &kvpb.WriteResponse{Error: protocol.ToError(budget.Dropped(false))}
		}
	}
	if err != nil {
		return &kvpb.ReadResponse{Error: protocol.ToError(store.AsError(err))}
	}
	return answer
}

// watchStream is the stream of a watch. It refuses a change for which there is no memory, and the handler
// ends the watch with that error.
type watchStream struct{ grpc.ServerStream }

// watchMessage is a response of Watch or Feed.
type watchMessage interface {
	proto.Message
	GetError() *kvpb.Error
}

func (s watchStream) SendMsg(m any) (err error) {
	if change, ok := m.(watchMessage); ok && change.GetError() == nil {
		if m, err = charge(s.Context(), change, proto.Size(change), nil); err != nil {
			return err
		}
	}
	return s.ServerStream.SendMsg(m)
}

// manyStream is the transport of Many. Package multiplex counts an answer only until Send returns.
type manyStream struct {
	multiplex.GRPC
	account *budget.Account
}

func (s manyStream) Send(batch protocol.Batch) error {
	if batch[0].Len() <= protocol.FullBatch { // a larger answer is sent alone
		return s.GRPC.Send(batch)
	}
	size := int64(batch[0].Cap())
	s.account.Add(size)
	return s.Stream.SendMsg(&unsent{message: batch, account: s.account, size: size})
}

// unsent is an answer for which the account holds size bytes. It is the mem.BufferPool of its encoding, so
// that it learns when gRPC frees that.
type unsent struct {
	mem.NopBufferPool
	message  any // a proto.Message, a protocol.Encoded or a protocol.Batch
	account  *budget.Account
	size     int64
	done     func() // of Account.Respond, or nil
	encoded  mem.BufferSlice
	cleanup  runtime.Cleanup
	released atomic.Bool
}

// Put is called when gRPC has sent or dropped the answer.
func (u *unsent) Put(*[]byte) {
	u.cleanup.Stop()
	u.encoded.Free()
	u.release()
}

func (u *unsent) release() {
	if !u.released.Swap(true) {
		if u.account.Release(u.size); u.done != nil {
			u.done()
		}
	}
}

// codec is protocol.Codec, and also encodes an unsent answer.
type codec struct{ protocol.Codec }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	u, ok := v.(*unsent)
	if !ok {
		return c.Codec.Marshal(v)
	}
	var b []byte
	var err error
	if m, ok := u.message.(proto.Message); ok {
		b, err = proto.Marshal(m) // a buffer of the pool could be twice as large
	} else if u.encoded, err = c.Codec.Marshal(u.message); err == nil {
		b = u.encoded[0].ReadOnlyData()
	}
	u.message = nil
	if err != nil {
		u.release()
		return nil, &store.Error{Code: store.Unknown, Msg: "the response cannot be encoded", Cause: err}
	}
	// gRPC does not free a buffer that it queues while the client cancels the call.
	u.cleanup = runtime.AddCleanup(&b, (*unsent).release, u)
	return mem.BufferSlice{mem.NewBuffer(&b, u)}, nil
}
