package rpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/multiplex"
	"github.com/dialkv/dialkv/store"
)

// Peers reaches the replicas of one group on other nodes.
type Peers struct {
	pool    *Pool
	group   store.GroupID
	settled uint64        // only for Pool.Settled: the revision of the catalog
	ago     time.Duration // only for Pool.Settled

	holdings bool // only for Pool.Holdings
}

// Peers returns the replicas of a group on other nodes.
func (p *Pool) Peers(group store.GroupID) Peers { return Peers{pool: p, group: group} }

// Call sends a message to the replica on node to, and returns its answer. The error is Unknown if
// no answer came back, and else what the node answered.
func (g Peers) Call(ctx context.Context, to string, payload []byte) (answer []byte, err error) {
	kind := tap.Other // a call of a round gets the kind of the round
	if g.holdings {
		kind = tap.SessionCheck
	}
	ctx, tapped := g.pool.Tap.Call(ctx, to, kind, false)
	if tapped != nil {
		return g.callTapped(ctx, tapped, to, payload)
	}
	return g.call(ctx, nil, to, payload)
}

// tappedLimit limits a tapped call whose caller has no deadline.
const tappedLimit = 10 * time.Second

// callTapped makes a call that continues after ctx is canceled. A quorum read cancels its calls once a
// majority has answered, but the tap must also record the later answers.
func (g Peers) callTapped(ctx context.Context, tapped *tap.Call, to string, payload []byte) ([]byte, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(tappedLimit)
	}
	type result struct {
		answer []byte
		err    error
	}
	done := make(chan result, 1)
	go func() {
		own, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
		defer cancel()
		answer, err := g.call(own, tapped, to, payload)
		done <- result{answer, err}
	}()
	select {
	case r := <-done:
		return r.answer, r.err
	case <-ctx.Done():
		return nil, unanswered(to, context.Cause(ctx))
	}
}

// call makes a call. tapped may be nil.
func (g Peers) call(ctx context.Context, tapped *tap.Call, to string, payload []byte) (answer []byte, err error) {
	c, err := g.pool.peer(to)
	if err != nil {
		return nil, err
	}
	ctx, span := tracing.Below(ctx, "kv.peer", trace.SpanKindClient)
	if span != nil {
		span.SetAttributes(tracing.Node.String(to))
		defer func() { tracing.End(span, err) }()
	}
	stream, err := c.open(ctx)
	if err != nil {
		return nil, unanswered(to, err)
	}
	message, err := protocol.SealCall(&kvpb.CallRequest{
		Cluster: g.pool.cluster, From: g.pool.self, To: to, Trace: protocol.ToTrace(ctx),
		KeyspaceId: g.group.Keyspace, Shard: g.group.Shard, Payload: payload,
		Settled: g.settled, NotedNs: int64(g.ago), Holdings: g.holdings,
	})
	if err != nil {
		return nil, unanswered(to, err)
	}
	stream.noteCall()
	tapped.Send()
	deadline, _ := ctx.Deadline()
	reply, ok := stream.Do(ctx, message, deadline, nil)
	if !ok {
		return nil, unanswered(to, errors.New("the connection was closed"))
	}
	if reply.Ended != nil {
		stream.checkSilence()
	}
	if reply.Err != nil {
		return nil, unanswered(to, reply.Err)
	}
	tapped.ReceiveReply()
	response := new(kvpb.CallResponse)
	if err := reply.Frame.Open(response); err != nil {
		return nil, unanswered(to, err)
	}
	protocol.FromSpans(ctx, response.GetSpans())
	switch {
	case response.GetError() != nil:
		return nil, protocol.FromError(response.GetError())
	case response.GetNode() != to:
		return nil, stranger(to, response.GetNode())
	}
	return response.GetPayload(), nil
}

// PeerStream is a stream that this node has opened.
type PeerStream struct {
	frames
	cancel context.CancelFunc
}

// Close ends the stream on both sides. It does not wait.
func (s *PeerStream) Close() { s.cancel() }

// Stream opens a stream to the replica on node to, and waits for its answer. The stream ends with
// ctx. The caller must close it.
func (g Peers) Stream(ctx context.Context, to string) (*PeerStream, error) {
	cc, err := g.pool.conn(to)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	stream, err := g.pool.open(ctx, cc, to, g.group)
	if err != nil {
		cancel()
		return nil, err
	}
	return &PeerStream{frames: frames{stream}, cancel: cancel}, nil
}

func (p *Pool) open(ctx context.Context, cc *grpc.ClientConn, to string, group store.GroupID) (kvpb.Peer_StreamClient, error) {
	stream, err := kvpb.NewPeerClient(cc).Stream(ctx)
	if err != nil {
		return nil, protocol.FromStatus(err)
	}
	// If Send fails, the error is io.EOF, and Recv returns the reason.
	_ = stream.Send(&kvpb.StreamFrame{Cluster: p.cluster, KeyspaceId: group.Keyspace, Shard: group.Shard, From: p.self, To: to})
	hello, err := stream.Recv()
	if err != nil {
		return nil, protocol.FromStatus(err)
	}
	if hello.GetFrom() != to || hello.GetCluster() != p.cluster {
		return nil, stranger(to, hello.GetFrom())
	}
	return stream, nil
}

func stranger(asked, answered string) error {
	return &store.Error{Code: store.Denied, Op: "peer", Node: answered, Msg: fmt.Sprintf("the request was for %q, but %q responded", asked, answered)}
}

const (
	// dialWithin limits a dial, as that of a gRPC connection.
	dialWithin = 2 * time.Second
	// dialPause is how long calls fail at once after a dial has failed.
	dialPause = 100 * time.Millisecond
	// silence is how long a node may send nothing before it gets a ping, and then before the
	// connection is closed.
	silence = 500 * time.Millisecond
)

// peerConn is the connection for calls to one node. When it has ended, the next call dials again.
type peerConn struct {
	pool *Pool
	node string

	mu     sync.Mutex
	stream *callStream
	dialed chan struct{} // closed when the current dial has ended; nil if there is none
	err    error         // of the last dial
	failed time.Time     // when it failed
}

// unanswered returns the error of a call whose outcome is unknown.
func unanswered(node string, cause error) error {
	return &store.Error{Code: store.Unknown, Op: "peer", Node: node, Msg: node + " has not responded", Cause: cause}
}

// open returns a stream that has not ended. A dial goes on when its caller has left, because others
// may need the connection.
func (c *peerConn) open(ctx context.Context) (*callStream, error) {
	for {
		c.mu.Lock()
		switch {
		case c.pool.life.Err() != nil:
			defer c.mu.Unlock()
			return nil, context.Cause(c.pool.life)
		case c.stream != nil && !c.stream.Ended():
			defer c.mu.Unlock()
			return c.stream, nil
		case c.err != nil && time.Since(c.failed) < dialPause:
			defer c.mu.Unlock()
			return nil, c.err
		case c.dialed == nil:
			c.dialed = make(chan struct{})
			c.pool.work.Go(c.connect)
		}
		dialed := c.dialed
		c.mu.Unlock()
		select {
		case <-dialed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// settle waits for callers that are in open. If the life of the pool has ended before, it gets no
// more goroutines afterwards.
func (c *peerConn) settle() {
	c.mu.Lock()
	defer c.mu.Unlock()
}

func (c *peerConn) connect() {
	ctx, cancel := context.WithTimeout(c.pool.life, dialWithin)
	defer cancel()
	conn, err := c.pool.dials.Calls(ctx, c.node)
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.dialed)
	c.dialed, c.err = nil, err
	if err != nil {
		c.failed = time.Now()
		return
	}
	s := &callStream{Frames: multiplex.Calls(conn), conn: conn}
	s.Stream = multiplex.NewStream(s, multiplex.Options{Direct: true})
	c.stream = s
	c.pool.work.Go(func() {
		stop := context.AfterFunc(c.pool.life, s.close)
		defer stop()
		s.Run(s.close)
	})
}

// callStream is a stream of calls over one connection, and notes how long the node has been silent.
type callStream struct {
	*multiplex.Stream
	multiplex.Frames
	conn net.Conn

	mu          sync.Mutex
	silentSince time.Time // when the first call was made after the last frame was received; zero: none was
	pinged      time.Time // when the silent node got a ping; zero: it got none
}

func (s *callStream) close() { _ = s.conn.Close() } // fails only if it was closed before

// noteCall is called before each call.
func (s *callStream) noteCall() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.silentSince.IsZero() {
		s.silentSince = time.Now()
	}
}

// Receive receives frames.
func (s *callStream) Receive(in *protocol.Frames) error {
	err := s.Frames.Receive(in)
	s.mu.Lock()
	s.silentSince, s.pinged = time.Time{}, time.Time{}
	s.mu.Unlock()
	return err
}

// checkSilence is called when a caller has left without an answer. The call may be a slow one. But if
// the node has sent nothing for long it gets a ping, and if it does not answer that either, the
// connection is closed: the node may have vanished, and the next dial will tell.
func (s *callStream) checkSilence() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.silentSince.IsZero() || time.Since(s.silentSince) < silence:
	case s.pinged.IsZero():
		s.pinged = time.Now()
		if ping, err := protocol.SealCall(new(kvpb.CallRequest)); err == nil {
			s.Notify(ping)
		}
	case time.Since(s.pinged) >= silence:
		s.close()
	}
}
