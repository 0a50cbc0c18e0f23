package client

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/deadline"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/multiplex"
	"github.com/dialkv/dialkv/store"
)

// reach says how far a request came.
type reach = multiplex.Reach

const (
	unsent     = multiplex.Unsent
	unanswered = multiplex.Unanswered
	answered   = multiplex.Answered
)

// ask sends the request to the node of the attempt and decodes the answer. It sets reach and, if the
// wait has ended without an answer, wait.err.
func (k *call) ask(ctx context.Context) error {
	k.reach = unsent
	ctx, k.tapped = k.c.tap.Call(ctx, k.node, k.writesKey())
	switch r := k.request.(type) {
	case *kvpb.ReadRequest:
		r.Trace, r.User = k.c.traceContext(ctx), protocol.UserOf(ctx)
	case *kvpb.WriteRequest:
		r.Trace, r.User, r.Retry = k.c.traceContext(ctx), protocol.UserOf(ctx), k.maybeApplied
	}
	ask := k.askRemote
	if k.c.local != nil && k.c.local.Node() == k.node && k.request != nil {
		ask = k.askLocal
	}
	err := ask(ctx)
	if k.reach == answered {
		k.tapped.ReceiveReply()
	}
	if err != nil || k.response == nil {
		return err
	}
	protocol.FromSpans(ctx, k.response.GetSpans())
	if refused := protocol.FromError(k.response.GetError()); refused != nil {
		return refused
	}
	return nil
}

// writesKey reports whether the request is a write of the application, and not one that opens a session.
func (k *call) writesKey() bool {
	r, ok := k.request.(*kvpb.WriteRequest)
	return ok && (r.GetKey() != "" || r.GetTxn() != nil)
}

// askLocal calls the node in whose process this client is. The node decides a little before the attempt
// ends, as it does for other clients, so that its reason comes in time.
func (k *call) askLocal(ctx context.Context) error {
	k.setWait(ctx)
	whole := deadline.With(ctx, k.wait.nodeDeadline(ctx))
	defer whole.Free()
	at, ok := whole.Deadline()
	if now := time.Now(); ok {
		at = now.Add(protocol.AnswerWithin(at.Sub(now)))
	}
	limited := deadline.With(ctx, at)
	defer limited.Free()
	if r, ok := k.request.(*kvpb.WriteRequest); ok {
		k.reach, k.response = answered, k.c.local.Write(limited, r)
		return nil
	}
	r := k.request.(*kvpb.ReadRequest)
	came := make(chan *protocol.ReadAnswer, 1)
	k.c.readers.run(func() { came <- k.c.local.Read(limited, r) }) // the disk may hang
	select {
	case response := <-came:
		k.reach, k.response = answered, response
		return nil
	case <-whole.Done():
		k.request = proto.Clone(r) // the read still uses r
		k.reach, k.wait.err = unanswered, whole.Err()
		return protocol.FromStatus(whole.Err())
	}
}

// askRemote sends the request over a connection.
func (k *call) askRemote(ctx context.Context) error {
	e := endpoint{node: k.node}
	cc, ok := k.c.conns.established(e)
	if !ok {
		limit := deadline.With(ctx, k.wait.until)
		defer limit.Free()
		var err error
		if cc, err = k.c.conns.ready(limit, e); err != nil {
			k.wait.err = limit.Err()
			return err
		}
	}
	k.conn = cc
	k.tapped.Send()
	k.setWait(ctx)
	var err error
	if k.send != nil {
		k.reach, err = k.send(ctx, cc)
	} else {
		k.reach, err = cc.exchange(ctx, &k.wait, k.request, k.response)
	}
	if k.reach != answered && k.wait.err == nil {
		k.wait.err = ctx.Err()
	}
	return err
}

// maxShared is how many bytes of a write may go through the shared stream: as many as
// the window of a stream has at first.
const maxShared = 64 << 10

// large reports whether a write is too large for the shared stream.
func large(r *kvpb.WriteRequest) bool {
	return len(r.GetValue()) > maxShared || r.GetTxn() != nil && proto.Size(r) > maxShared
}

var errStreamEnds = errors.New("the stream ends as soon as it is opened")

// exchange sends a read or a write, and decodes the answer into response. The requests of a connection
// share one stream, which costs less than a unary call for each. Large requests, and requests with
// large answers, are unary calls: on the stream all others would wait until they have passed.
func (cc *conn) exchange(ctx context.Context, w *wait, request proto.Message, response protocol.Message) (reach, error) {
	ask, want := protocol.ReadAsked, protocol.ReadAnswered
	switch r := request.(type) {
	case *kvpb.ReadRequest:
		if r.GetLimit() > 0 {
			r.WaitNs = 0 // of the attempt before
			if !w.until.IsZero() {
				r.WaitNs = int64(max(time.Until(w.until), 1))
			}
			return cc.exchangeAlone(ctx, w, kvpb.KV_Read_FullMethodName, r, response)
		}
	case *kvpb.WriteRequest:
		ask, want = protocol.WriteAsked, protocol.WriteAnswered
		if large(r) {
			return cc.exchangeAlone(ctx, w, kvpb.KV_Write_FullMethodName, r, response)
		}
	}
	message, err := protocol.Seal(ask, request)
	if err != nil {
		return unsent, err
	}
	got := multiplex.Reply{Err: errStreamEnds}
	for range 2 { // the stream may have ended, and then there is a new one
		s, err := cc.openStream(ctx, w)
		if err != nil {
			got = multiplex.Reply{Err: err, Ended: w.err}
			break
		}
		if reply, sent := s.Do(ctx, message, w.nodeDeadline(ctx), w); sent {
			got = reply
			break
		}
	}
	w.err = got.Ended
	switch {
	case got.Reach == unsent:
		return unsent, cc.unreachable(got.Err)
	case got.Err != nil:
		return got.Reach, protocol.FromStatus(got.Err)
	case got.Frame.Kind != want:
		got.Frame.Free()
		return unanswered, &store.Error{Code: store.Unknown, Msg: "the answer is not one to the request"}
	}
	if err := got.Frame.Open(response); err != nil {
		return unanswered, protocol.FromStatus(err)
	}
	return answered, nil
}

// exchangeAlone does the same by a unary call.
func (cc *conn) exchangeAlone(ctx context.Context, w *wait, method string, request proto.Message, response protocol.Message) (reach, error) {
	w.err = nil
	ctx, end := w.watched(ctx)
	came, err := cc.invoke(ctx, method, request, response)
	ended := ctx.Err()
	end()
	switch {
	case came == answered:
		w.err = nil
	case w.err == nil:
		w.err = ended
	case came == unanswered:
		err = protocol.FromStatus(w.err) // and not that the request was canceled
	}
	return came, err
}

// invoke makes one unary call. Unlike the generated stubs it reports whether the request was sent: if
// no stream can be opened, because the connection has just broken, it was not.
func (cc *conn) invoke(ctx context.Context, method string, request proto.Message, response protocol.Message) (reach, error) {
	if err := protocol.CheckSize(request); err != nil {
		return unsent, err
	}
	stream, err := cc.NewStream(ctx, &grpc.StreamDesc{}, method, grpc.ForceCodecV2(protocol.NewCodec()))
	if err != nil {
		return unsent, cc.unreachable(err)
	}
	// If sending fails, the error is io.EOF, and RecvMsg returns the reason.
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		if status.Code(err) == codes.Internal { // the message could not be encoded
			return unsent, &store.Error{Code: store.Invalid, Msg: "the request cannot be sent", Cause: err, Try: "text in UTF-8"}
		}
		return unanswered, protocol.FromStatus(err)
	}
	if err := stream.RecvMsg(response); err != nil {
		return unanswered, protocol.FromStatus(err)
	}
	return answered, nil
}

// openStream returns the connection's stream, and opens a new one if that has ended. w limits the
// opening, and not the life of the stream.
func (cc *conn) openStream(ctx context.Context, w *wait) (_ *multiplex.Stream, err error) {
	if s := cc.stream.Load(); s != nil && !s.Ended() {
		return s, nil
	}
	limit := deadline.With(ctx, w.until)
	defer func() {
		if err != nil {
			w.err = limit.Err()
		}
		limit.Free()
	}()
	if !acquire(limit, cc.opening) {
		return nil, context.Cause(limit)
	}
	defer func() { <-cc.opening }()
	if s := cc.stream.Load(); s != nil && !s.Ended() { // another caller has opened it
		return s, nil
	}
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	opened := context.AfterFunc(limit, end)
	stream, err := cc.NewStream(life, &manyDesc, kvpb.KV_Many_FullMethodName, grpc.ForceCodecV2(protocol.NewCodec()))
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

// readers runs functions in goroutines that then wait for the next one. A new goroutine would first
// have to grow its stack, which costs a tenth of a small read.
type readers struct {
	next   chan func() // has no room: only a goroutine that waits takes a function
	closed <-chan struct{}
}

// restFor is how long a goroutine waits for the next function.
const restFor = 10 * time.Second

func (r *readers) run(f func()) {
	select {
	case r.next <- f:
	default:
		go r.work(f)
	}
}

func (r *readers) work(f func()) {
	rested := time.NewTimer(restFor)
	defer rested.Stop()
	for {
		f()
		rested.Reset(restFor)
		select {
		case f = <-r.next:
		case <-rested.C:
			return
		case <-r.closed:
			return
		}
	}
}
