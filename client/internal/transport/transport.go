// Package transport carries one request of a client to one node, and says how far it came. It neither
// chooses nodes nor repeats requests.
//
// A [Transport] is one of three. [Pool] sends small requests on a stream that each connection shares,
// and dials more connections so that they can pass large ones. [Local] calls the node in whose process the client
// runs. [Front] hands requests to the client inside a node.
package transport

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/multiplex"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// Transport sends requests to nodes. It is safe for concurrent use.
type Transport interface {
	// RoundTrip sends the request of x and waits for the answer. An error that the node has put into
	// its Response is not returned.
	RoundTrip(ctx context.Context, x *Exchange) error
}

// Exchange is a request to a node, and its result.
type Exchange struct {
	Node string
	// An exchange has either a Request, whose answer is in Response afterwards, or Send, for other
	// methods and for streams. Send returns the node's error only if it also returns Answered.
	// RoundTrip may replace Request by a copy, if it still uses the original after it has returned.
	Request  proto.Message // a kvpb.ReadRequest or a kvpb.WriteRequest
	Response Response
	Send     func(ctx context.Context, cc *Conn) (Reach, error)
	Wait     Wait
	Expected int    // the likely size of the response to a get; negative if it is unknown
	service  string // that gets the Request; KV if empty

	// RoundTrip sets these. The caller clears them before it uses the exchange again.
	Conn  *Conn // nil before there is one, and for the node in this process
	Reach Reach
}

// CanRepeat reports whether an exchange that has returned err lost its connection, and may be repeated on a new one.
// That excludes a write that may have arrived.
func (x *Exchange) CanRepeat(err error) bool {
	e := store.AsError(err)
	if e == nil || x.Conn == nil || x.Wait.Err != nil { // it succeeded, a dial failed, or its time is over
		return false
	}
	if x.Reach == Unsent {
		return e.Code == store.Unavailable
	}
	write, isWrite := x.Request.(*kvpb.WriteRequest)
	return x.Reach == Unanswered && e.Code == store.Unknown && (!isWrite || !protocol.MayWrite(write))
}

// Response is the answer to a request.
type Response interface {
	GetError() *kvpb.Error
	GetSpans() []*kvpb.Span
}

// Reach says how far a request came.
type Reach = multiplex.Reach

const (
	Unsent     = multiplex.Unsent
	Unanswered = multiplex.Unanswered
	Answered   = multiplex.Answered
)

// RoundTrip sends the request over the connection to its node.
func (p *Pool) RoundTrip(ctx context.Context, x *Exchange) (err error) {
	if err := p.connectFor(ctx, x); err != nil {
		return err
	}
	if x.Send != nil {
		x.Reach, err = x.Send(ctx, x.Conn)
	} else {
		x.Reach, err = x.Conn.exchange(ctx, x)
	}
	if x.Reach != Answered && x.Wait.Err == nil {
		x.Wait.Err = ctx.Err()
	}
	return err
}

// connectFor sets the connection of an exchange, and begins its wait.
func (p *Pool) connectFor(ctx context.Context, x *Exchange) (err error) {
	e := Endpoint{Node: x.Node}
	x.Conn = p.established(e)
	if x.Conn == nil {
		limit := deadline.With(ctx, x.Wait.Until)
		defer limit.Free()
		x.Conn, err = p.Ready(limit, e)
		if err != nil {
			x.Wait.Err = limit.Err()
			return err
		}
		x.Wait.Now = time.Now()
	}
	x.Wait.begin(ctx, x.Conn.Transfers)
	return nil
}

// Front sends reads and writes to the Front service of a node, whose own client routes them. Only the
// context limits such an exchange.
type Front struct{ Pool *Pool }

func (f Front) RoundTrip(ctx context.Context, x *Exchange) error {
	x.service = kvpb.Front_ServiceDesc.ServiceName
	return f.Pool.RoundTrip(ctx, x)
}

// AsRead replaces Unknown by Unavailable, or by the Canceled or ClusterReplaced that caused it, because
// a read without an answer has changed nothing.
func AsRead(err error) error {
	e := store.AsError(err)
	if e == nil {
		return nil
	}
	if e.Code != store.Unknown {
		return e
	}
	if cause := store.AsError(e.Cause); cause != nil && (cause.Code == store.Canceled || cause.Code == store.ClusterReplaced) {
		return cause.WithCall(e.Op, e.Keyspace, e.Group, "")
	}
	out := *e
	out.Code = store.Unavailable
	return &out
}
