package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/protocol/multiplex"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/oserr"
	"github.com/dialkv/dialkv/store"
)

// Conn is a connection to a node, with the stream that its reads and writes share. Other packages see only the first
// connection to each node, which owns the extra ones.
type Conn struct {
	*grpc.ClientConn
	Transfers *liveconn.Transfers // shared by the connections to the node

	pool    *Pool
	to      *atomic.Pointer[Endpoint]         // the endpoint to dial
	socket  atomic.Pointer[liveconn.Conn]     // of the last dial that succeeded
	failure atomic.Pointer[error]             // of the last dial
	shown   *atomic.Pointer[x509.Certificate] // of the first dial of any connection to the node
	probing chan struct{}                     // held while the socket is probed

	stream  atomic.Pointer[multiplex.Stream] // the last that was opened; nil before the first
	opening chan struct{}                    // held while a stream is opened, or an extra connection is dialed
	running sync.WaitGroup                   // the goroutines of streams

	// largeCalls counts the large calls in progress on this connection. It has not been zero since largeSince.
	largeCalls atomic.Int64
	largeSince atomic.Pointer[time.Time]

	firstState
	extraState
}

// firstState has the fields that only the first connection to a node uses.
type firstState struct {
	// extras has the other connections to the node, once a call has needed them. Pool.extraOf sets them.
	extras [roles]atomic.Pointer[Conn]
	// calls counts the reads and writes in progress on all connections to the node.
	calls atomic.Int64
}

// extraState has the fields that only an extra connection uses.
type extraState struct {
	extra bool
	// verified is the last socket on which the node has named itself.
	verified atomic.Pointer[liveconn.Conn]
	// failedAt is when the last dial failed, or nil if it succeeded.
	failedAt atomic.Pointer[time.Time]
}

// Close closes all connections to the node.
func (cc *Conn) Close() (err error) {
	for _, c := range cc.all() {
		err = errors.Join(err, c.ClientConn.Close())
	}
	return err
}

// all returns cc and its extra connections.
func (cc *Conn) all() (conns []*Conn) {
	for r := range roles {
		if c := cc.connAs(r); c != nil {
			conns = append(conns, c)
		}
	}
	return conns
}

// Invoke makes a unary call without the application's metadata.
func (cc *Conn) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	return cc.ClientConn.Invoke(withoutMetadata(ctx), method, request, response, opts...)
}

// NewStream opens a stream without the application's metadata.
func (cc *Conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return cc.ClientConn.NewStream(withoutMetadata(ctx), desc, method, opts...)
}

// withoutMetadata removes the outgoing metadata of ctx, except for the trace context. The application means it for
// its own services. A node would take its "authorization" for the token of all calls that share the stream.
func withoutMetadata(ctx context.Context) context.Context {
	all, ok := metadata.FromOutgoingContext(ctx)
	if !ok {
		return ctx
	}
	kept := metadata.MD{tracing.ParentField: all[tracing.ParentField], tracing.StateField: all[tracing.StateField]}
	return metadata.NewOutgoingContext(ctx, kept)
}

// Unreachable returns the error of a request that was not sent. For a socket it also names the address,
// and says what to check.
func (cc *Conn) Unreachable(cause error) error {
	if refusal := protocol.Carried(cause); refusal != nil { // of the check of protocol.DialMember
		return refusal
	}
	e := *cc.to.Load()
	dialFailed := errors.Is(cause, ErrNoNode)
	if failure := cc.failure.Load(); failure != nil && *failure != nil {
		cause, dialFailed = *failure, true
	}
	if dialFailed && !errors.As(cause, new(*net.OpError)) { // messages show only causes of the network or the system
		cause = &net.OpError{Op: "connect", Err: cause}
	}
	out := &store.Error{Code: store.Unavailable, Node: e.Node, Msg: e.String() + " cannot be reached", Cause: cause}
	switch {
	case certs.Refused(cause):
		out.Code, out.Msg = store.Unauthenticated, "this client and "+e.String()+" do not accept each other's certificates"
		hint.NeedsCertificate.On(out)
	case certs.Plain(cause):
		out.Code, out.Msg, out.Cause = store.Unauthenticated, e.String()+" does not use TLS", nil
		hint.NodeWithoutTLS.On(out)
	case e.Seed == "":
		if cc.pool.cfg.Sockets { // otherwise the address need not be that of a socket
			out.Msg += " at " + cc.pool.cfg.Addr(e.Node)
			hint.NodeUnreachable.On(out)
		}
		if oserr.Refused(cause) { // waiting longer would not help
			out.Try = "start " + e.Node + ", or use another node; if it has exited, its log says why"
		}
	case !cc.pool.cfg.Sockets:
	case oserr.Refused(cause):
		out.Msg, out.Cause = "nothing listens at "+e.Seed, syscall.ECONNREFUSED // without the address, which is in the message
		hint.NothingListens.On(out)
	case errors.Is(cause, ErrNoNode):
		hint.NotANode.On(out)
	default:
		out.Try = "again; then see whether the address is right, the node runs, and the network lets you through"
	}
	return out
}

// setWait puts the node's time into a request, and reports whether that replaces the deadline of ctx. It does so for
// a soft deadline: the time then starts when the request has arrived, and the node may extend it.
func (cc *Conn) setWait(ctx context.Context, w *Wait, request proto.Message) (soft bool) {
	soft = deadline.IsSoft(ctx)
	switch r := request.(type) {
	case *kvpb.ReadRequest:
		r.WaitNs = w.nodeWait(ctx)
	case *kvpb.WriteRequest:
		r.WaitNs = 0
		if soft {
			r.WaitNs = w.nodeWait(ctx)
		}
	}
	return soft
}

// forUnary prepares a read or a write for a unary call, and returns the context of that call. It ends with ctx, but
// gRPC sends the node an earlier deadline, or none.
func (cc *Conn) forUnary(ctx context.Context, w *Wait, method string, request proto.Message) context.Context {
	end, ok := ctx.Deadline()
	if cc.setWait(ctx, w, request) || !ok {
		return deadline.Unbounded{Context: ctx}
	}
	if method == kvpb.KV_Read_FullMethodName { // WaitNs has the earlier deadline
		return ctx
	}
	return earlyDeadline{ctx, w.beforeRoundTrip(end)}
}

var errStreamEnds = errors.New("the stream was closed as soon as it was opened")

// send is exchange on this connection. Requests to the KV service share one stream, which costs less than a unary
// call for each, unless alone is set.
func (cc *Conn) send(ctx context.Context, x *Exchange, alone bool) (Reach, error) {
	w, request, response := &x.Wait, x.Request, x.Response
	method, ask, want := "/Read", protocol.ReadAsked, protocol.ReadAnswered
	softWrite := false
	if r, ok := request.(*kvpb.WriteRequest); ok {
		method, ask, want = "/Write", protocol.WriteAsked, protocol.WriteAnswered
		softWrite = cc.setWait(ctx, w, r)
	}
	if alone || x.service != "" {
		return cc.exchangeAlone(ctx, w, "/"+cmp.Or(x.service, kvpb.KV_ServiceDesc.ServiceName)+method, request, response)
	}
	message, err := protocol.Seal(ask, request)
	if err != nil {
		return Unsent, err
	}
	got := multiplex.Reply{Err: errStreamEnds}
	for range 2 { // the stream may have ended, and then there is a new one
		s, err := cc.openStream(ctx, w)
		if err != nil {
			got = multiplex.Reply{Err: err, Ended: w.Err}
			break
		}
		if softWrite { // its deadline is extended while it waits behind other requests, so the node keeps all its time
			message.Timeout = time.Duration(w.nodeWait(ctx))
		}
		if reply, sent := s.Do(ctx, message, w.nodeDeadline(ctx), w); sent {
			got = reply
			break
		}
	}
	w.Err = got.Ended
	switch {
	case got.Reach == Unsent:
		return Unsent, cc.Unreachable(got.Err)
	case got.Err != nil:
		return got.Reach, protocol.FromStatus(got.Err)
	case got.Frame.Kind != want:
		got.Frame.Free()
		return Unanswered, &store.Error{Code: store.Unknown, Msg: "the response does not match the request"}
	}
	if err := got.Frame.Open(response); err != nil {
		return Unanswered, protocol.FromStatus(err)
	}
	return Answered, nil
}

// exchangeAlone is exchange by a unary call.
func (cc *Conn) exchangeAlone(ctx context.Context, w *Wait, method string, request proto.Message, response protocol.Message) (Reach, error) {
	w.Err = nil
	ctx, end := w.watched(ctx, cc.forUnary(ctx, w, method, request))
	came, err := cc.unary(ctx, method, request, response)
	ended := ctx.Err()
	end()
	switch {
	case came == Answered:
		w.Err = nil
	case w.Err == nil:
		w.Err = ended
	case came == Unanswered:
		err = protocol.FromStatus(w.Err) // and not that the request was canceled
	}
	return came, err
}

// Unary makes one unary call. Unlike the generated stubs it reports whether the request was sent: if
// no stream can be opened, because the connection has just broken, it was not. It extends the soft
// deadlines of ctx while the connection is busy with a transfer.
func (cc *Conn) Unary(ctx context.Context, method string, request proto.Message, response protocol.Message) (Reach, error) {
	if method == kvpb.KV_Topology_FullMethodName { // pings pass transfers, as other small calls do
		cc = cc.connFor(ctx, small, new(Wait))
	}
	return cc.unary(ctx, method, request, response)
}

// UnaryOnBulk is Unary on the node's connection for large messages, and waits until that is established. It uses
// another connection if that one cannot be dialed, because a seed may be the only way to the node.
func (cc *Conn) UnaryOnBulk(ctx context.Context, method string, request proto.Message, response protocol.Message) (Reach, error) {
	extra := cc.pool.extraOf(cc, bulk)
	if extra == nil {
		return cc.Unary(ctx, method, request, response)
	}
	if failure := extra.failure.Load(); failure != nil && *failure != nil {
		cc.dialExtra(ctx, bulk) // for the next call
	} else if extra.establish(ctx) == nil {
		if came, err := extra.unary(ctx, method, request, response); came != Unsent {
			return came, err
		}
	}
	return cc.Unary(ctx, method, request, response)
}

// unary is Unary on this connection.
func (cc *Conn) unary(ctx context.Context, method string, request proto.Message, response protocol.Message) (Reach, error) {
	if err := protocol.CheckSize(request); err != nil {
		return Unsent, err
	}
	defer deadline.ExtendWhile(ctx, cc.Transfers.Delays)()
	stream, err := cc.NewStream(ctx, &grpc.StreamDesc{}, method)
	if err != nil {
		return Unsent, cc.Unreachable(err)
	}
	// If sending fails, the error is io.EOF, and RecvMsg returns the reason.
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		if status.Code(err) == codes.Internal { // the message could not be encoded
			return Unsent, &store.Error{Code: store.Invalid, Msg: "the request cannot be sent", Cause: err, Try: "text in UTF-8"}
		}
		return Unanswered, protocol.FromStatus(err)
	}
	err = protocol.FromStatus(stream.RecvMsg(response))
	if err != nil && !errors.Is(err, store.NoMemory) { // that rejection is a status if the node has no slot for the call
		return Unanswered, err
	}
	return Answered, err
}

// openStream returns the connection's stream, and opens a new one if that has ended. w limits the
// opening, and not the life of the stream.
func (cc *Conn) openStream(ctx context.Context, w *Wait) (_ *multiplex.Stream, err error) {
	if s := cc.stream.Load(); s != nil && !s.Ended() {
		return s, nil
	}
	limit := deadline.With(ctx, w.Until)
	defer func() {
		if err != nil {
			w.Err = limit.Err()
		}
		limit.Free()
		w.Now = time.Now()
	}()
	if !deadline.Acquire(limit, cc.opening) {
		return nil, context.Cause(limit)
	}
	defer func() { <-cc.opening }()
	if s := cc.stream.Load(); s != nil && !s.Ended() { // another caller has opened it
		return s, nil
	}
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	opened := context.AfterFunc(limit, end)
	stream, err := cc.NewStream(life, &manyDesc, kvpb.KV_Many_FullMethodName)
	if !opened() && err == nil {
		err = context.Cause(limit)
	}
	if err != nil {
		end()
		return nil, err
	}
	s := multiplex.NewStream(multiplex.GRPC{Stream: stream}, multiplex.Options{Cancels: true})
	cc.stream.Store(s)
	cc.running.Go(func() { s.Run(end) })
	return s, nil
}

var manyDesc = grpc.StreamDesc{StreamName: "Many", ClientStreams: true, ServerStreams: true}
