package rpc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/protocol/multiplex"
	"github.com/dialkv/dialkv/internal/sys/deadline"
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
	defer stream.release()
	message, err := protocol.SealCall(&kvpb.CallRequest{
		Cluster: g.pool.cluster, From: g.pool.self, To: to, Trace: protocol.ToTrace(ctx),
		KeyspaceId: g.group.Keyspace, Shard: g.group.Shard, Payload: payload,
		Settled: g.settled, NotedNs: int64(g.ago), Holdings: g.holdings,
	})
	if err != nil {
		return nil, unanswered(to, err)
	}
	defer deadline.ExtendWhile(ctx, stream.transfers.Delays)()
	tapped.Send()
	until, _ := ctx.Deadline()
	reply, ok := stream.Do(ctx, message, until, nil)
	if !ok {
		return nil, unanswered(to, errors.New("the connection was closed"))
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
func (g Peers) Stream(ctx context.Context, to string) (_ *PeerStream, err error) {
	p := g.pool
	cc, err := p.conn(connKey{node: to, streams: true})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		if err != nil {
			cancel()
		}
	}()
	stream, err := kvpb.NewPeerClient(cc).Stream(ctx)
	if err != nil {
		return nil, protocol.FromStatus(err)
	}
	// If Send fails, the error is io.EOF, and Recv returns the reason.
	_ = stream.Send(&kvpb.StreamFrame{Cluster: p.cluster, KeyspaceId: g.group.Keyspace, Shard: g.group.Shard, From: p.self, To: to})
	hello, err := stream.Recv()
	if err != nil {
		return nil, protocol.FromStatus(err)
	}
	if hello.GetFrom() != to || hello.GetCluster() != p.cluster {
		return nil, stranger(to, hello.GetFrom())
	}
	return &PeerStream{frames: frames{stream}, cancel: cancel}, nil
}

func stranger(asked, answered string) error {
	return &store.Error{Code: store.Denied, Op: "peer", Node: answered, Msg: fmt.Sprintf("the request was for %q, but %q responded", asked, answered)}
}

const (
	// dialPause is how long calls fail at once after a dial has failed.
	dialPause = 100 * time.Millisecond
	// blockedLimit is how long a connection may be silent, or busy with one response, before new calls use another.
	// The duration of its dial is added, to allow for a distant node.
	blockedLimit = time.Second
)

// peerConn is the connection for calls to one node. When it has ended or is blocked, the next call dials again.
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

// open returns a stream that has not ended, which the caller must release. A dial goes on when its caller has left,
// because others may need the connection.
func (c *peerConn) open(ctx context.Context) (*callStream, error) {
	for {
		c.mu.Lock()
		if s := c.stream; s != nil && (s.Ended() || s.conn.Blocked() >= blockedLimit+s.dialTime) {
			c.stream = nil
			s.release()
		}
		switch {
		case c.pool.life.Err() != nil:
			defer c.mu.Unlock()
			return nil, context.Cause(c.pool.life)
		case c.stream != nil:
			defer c.mu.Unlock()
			c.stream.users.Add(1)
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
	ctx, cancel := context.WithTimeout(c.pool.life, protocol.DialTimeout)
	defer cancel()
	began := time.Now()
	conn, err := c.pool.dials.Calls(ctx, c.node)
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.dialed)
	c.dialed, c.err = nil, err
	if err != nil {
		c.failed = time.Now()
		return
	}
	life, end := context.WithCancel(c.pool.life)
	s := &callStream{end: end, dialTime: time.Since(began)}
	s.conn = liveconn.Dialed(conn, liveconn.Calls, &s.transfers)
	s.Stream = multiplex.NewStream(multiplex.Calls(s.conn), multiplex.Options{Direct: true})
	s.users.Store(1)
	c.stream = s
	c.pool.work.Go(func() {
		defer end()
		stop := context.AfterFunc(life, s.close)
		defer stop()
		s.Run(s.close)
	})
}

// callStream is a stream of calls over one connection.
type callStream struct {
	*multiplex.Stream
	conn      *liveconn.Conn
	transfers liveconn.Transfers
	dialTime  time.Duration
	end       context.CancelFunc
	// users counts the calls in progress, and the peerConn until it replaces the stream.
	users atomic.Int64
}

func (s *callStream) close() { _ = s.conn.Close() } // fails only if it was closed before

// release closes the connection after its last user, so that abandoned responses do not occupy a slow link.
func (s *callStream) release() {
	if s.users.Add(-1) == 0 {
		s.end()
	}
}
