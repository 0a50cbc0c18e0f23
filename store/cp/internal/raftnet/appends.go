package raftnet

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// The small appends of all groups from one node to another share a connection. Appends that are
// ready at the same time take one write, the receiver stores them with one sync, and their answers
// take one write again. The receiver processes each group by itself, so a slow group delays no other.
//
// The connection begins like that of shared heartbeats, but its header names appendGroup. Then the
// dialer sends messages of type logpb.Append, and gets a logpb.AppendAnswer for each.
//
// The requests of elections use the same connection, so the failover of any number of groups waits for at most one dial.
// A second such connection, the bypass, takes what must not wait behind appends: Raft's own heartbeats, and the requests
// of elections while appends have queued up.
//
// A group's own connection takes every request that the shared one does not: a large append, one that finds it full,
// and all requests for some seconds after it has fallen silent, because the link may drop large packets.
var appendGroup = store.GroupID{Keyspace: math.MaxUint64, Shard: math.MaxUint32 - 1}

const (
	// maxUnanswered limits the number of appends on a connection, and maxUnansweredBytes their size.
	maxUnanswered      = 1024
	maxUnansweredBytes = 1 << 20
)

var (
	// errNotShared means that a request must be sent over its group's own connection.
	errNotShared = errors.New("cp: the request is not shared")
	errNoMember  = errors.New("cp: the node has no running member of the group")
	errNoAnswer  = errors.New("cp: an append got no response")
	errUnused    = errors.New("cp: the connection is not used")
)

// appendSender keeps a shared connection to one other node while requests need it.
type appendSender struct {
	mux *Mux
	to  string
	ctx context.Context // ends when no group needs the node any more

	mu sync.Mutex
	// conn is nil unless it is open or being dialed.
	conn *sharedConn
	// pausedUntil is the time before which no connection is dialed.
	pausedUntil time.Time
}

// open returns the connection, and dials it in the background if there is none. It returns nil if groups must use
// their own connections.
func (s *appendSender) open() *sharedConn {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn == nil && !time.Now().Before(s.pausedUntil) {
		s.conn = s.mux.newSharedConn(s.ctx, s.to, maxUnansweredBytes)
		go s.run(s.conn)
	}
	return s.conn
}

// run dials c, and uses it until it fails or is no longer needed.
func (s *appendSender) run(c *sharedConn) {
	if conn, err := s.mux.dialShared(c.ctx, s.to, appendGroup); err != nil {
		c.fail(err)
	} else {
		go c.awaitUnused()
		c.run(conn)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conn = nil
	if errors.Is(context.Cause(c.ctx), errNoAnswer) {
		s.pausedUntil = time.Now().Add(shareAgain)
	}
}

// sharedConn returns the connection for small appends, or nil if groups must use their own. p may be zero.
func (p peer) sharedConn() *sharedConn {
	if c := p.beats.pipelineConn(); c != nil {
		return c
	}
	return p.appends.open()
}

// electionConn returns the connection for the requests of elections, or nil if groups must use their own.
func (p peer) electionConn() *sharedConn {
	c := p.sharedConn()
	if c != nil && c.backlog() > stall.Large {
		return p.bypass.open()
	}
	return c
}

// sendShared sends an append and waits for its answer. It returns errNotShared
// if the group's own connection must take the append. p may be zero.
func (p peer) sendShared(t *Transport, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	size := sizeOf(args)
	if size > stall.Large {
		return errNotShared
	}
	return t.mux.exchangeShared(t.ctx, p.sharedConn(), toAppend(t.cfg.Group, t.cfg.Lineage.Own(), args), size, resp)
}

// exchangeShared sends a message whose entries have the given size, and waits for its answer. It returns errNotShared
// if c is nil or full.
func (m *Mux) exchangeShared(ctx context.Context, c *sharedConn, a *logpb.Append, size int, resp any) error {
	if c == nil {
		return errNotShared
	}
	answered := c.enqueue(a, size)
	if answered == nil {
		return errNotShared
	}
	m.wake()
	return c.await(ctx, answered, resp)
}

// await waits for the answer to a request, and fills in resp.
func (c *sharedConn) await(ctx context.Context, answered <-chan *logpb.AppendAnswer, resp any) error {
	select {
	case answer := <-answered:
		return fromAnswer(answer, resp)
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	case <-ctx.Done():
		return errAbandoned
	}
}

// sharedConn is the sending end of one shared connection. It ends if appends are unanswered and the other node
// sends neither answers nor progress reports.
type sharedConn struct {
	mux      *Mux
	to       string
	ctx      context.Context // ends with the connection
	fail     context.CancelCauseFunc
	queue    chan *logpb.Append // not written yet
	maxBytes int                // of the unanswered appends, unless there is only one
	// connected is false during the dial, which has its own timeout.
	connected atomic.Bool

	mu         sync.Mutex
	last       uint64                // number of the newest append
	unanswered map[uint64]sentAppend // by number
	bytes      int                   // of unanswered
	silence    *time.Timer           // runs while appends are unanswered
	// The wait for the next answer began at waitingSince. It ends after limit, unless reports advance progress.
	waitingSince time.Time
	limit        time.Duration
	progress     stall.Progress
}

func (m *Mux) newSharedConn(ctx context.Context, to string, maxBytes int) *sharedConn {
	c := &sharedConn{mux: m, to: to, queue: make(chan *logpb.Append, maxUnanswered), maxBytes: maxBytes, unanswered: make(map[uint64]sentAppend)}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	c.silence = time.AfterFunc(RequestTimeout, func() { c.fail(errNoAnswer) })
	c.silence.Stop()
	return c
}

// restartSilence begins the wait for the next answer, if one is due. The caller holds mu.
func (c *sharedConn) restartSilence() {
	if len(c.unanswered) == 0 || !c.connected.Load() {
		c.silence.Stop()
		return
	}
	c.waitingSince, c.progress = time.Now(), stall.Progress{}
	c.limit = c.mux.silenceLimit(c.to)
	c.silence.Reset(c.limit)
}

// noteReport extends the wait for the next answer.
func (c *sharedConn) noteReport() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.unanswered) > 0 {
		c.progress.Continue(c.waitingSince, reportPeriod)
		c.silence.Reset(c.progress.Left(c.waitingSince, c.limit))
	}
}

// run sends the queued appends over conn until c.ctx ends or conn fails, and closes conn.
func (c *sharedConn) run(conn net.Conn) {
	c.connected.Store(true)
	c.mu.Lock()
	c.restartSilence()
	c.mu.Unlock()
	var running sync.WaitGroup
	running.Go(func() { c.fail(writeBatches(c.ctx, conn, c.queue, c.shared)) })
	running.Go(func() { c.fail(c.receive(conn)) })
	<-c.ctx.Done()
	_ = conn.Close()
	running.Wait()
}

type sentAppend struct {
	size     int
	answered chan *logpb.AppendAnswer // has room for one
}

// enqueue numbers and queues an append. It returns the channel for the answer, or nil if the
// connection is full.
func (c *sharedConn) enqueue(a *logpb.Append, size int) <-chan *logpb.AppendAnswer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.unanswered) == maxUnanswered || (c.bytes > 0 && c.bytes+size > c.maxBytes) {
		return nil
	}
	c.last++
	a.Number = c.last
	select {
	case c.queue <- a:
	default: // the node has answered appends that were not written
		return nil
	}
	sent := sentAppend{size, make(chan *logpb.AppendAnswer, 1)}
	c.unanswered[c.last], c.bytes = sent, c.bytes+size
	if len(c.unanswered) == 1 {
		c.restartSilence()
	}
	return sent.answered
}

// backlog returns the size of the unanswered appends.
func (c *sharedConn) backlog() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// shared reports whether more than one append is in progress.
func (c *sharedConn) shared() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.unanswered) > 1
}

// receive passes answers to their callers, and returns why the connection has ended.
func (c *sharedConn) receive(conn net.Conn) error {
	in := bufio.NewReader(conn)
	var age time.Duration // since the last answer, by the number of reports
	for {
		answer := new(logpb.AppendAnswer)
		if err := sharedDecoding.UnmarshalFrom(in, answer); err != nil {
			return err
		}
		if answer.Number == 0 {
			age += reportPeriod
			c.mux.noteSlow(c.to, age)
			c.mux.noteSharedProgress()
			c.noteReport()
			continue
		}
		age = 0
		c.mu.Lock()
		sent, ok := c.unanswered[answer.Number]
		delete(c.unanswered, answer.Number)
		c.bytes -= sent.size
		c.restartSilence()
		c.mu.Unlock()
		if !ok {
			return errors.New("cp: a response to an append that was not sent")
		}
		sent.answered <- answer
	}
}

// awaitUnused ends the connection when nothing was sent for keepConnections and nothing is in flight. It
// returns when the connection has ended for any reason.
func (c *sharedConn) awaitUnused() {
	for before := uint64(0); sleep.For(c.ctx, keepConnections) == nil; {
		c.mu.Lock()
		last, inFlight := c.last, len(c.unanswered)
		c.mu.Unlock()
		if last == before && inFlight == 0 {
			c.fail(errUnused)
		}
		before = last
	}
}

// sharedDecoding accepts an append with the largest entry.
var sharedDecoding = protodelim.UnmarshalOptions{MaxSize: 64 << 20}

// writeBatches writes the queued messages until ctx ends or a write fails. Messages that are queued
// together take one write. more reports whether other messages may be about to follow.
func writeBatches[M proto.Message](ctx context.Context, conn io.Writer, queue <-chan M, more func() bool) error {
	out := bufio.NewWriterSize(conn, requestBuffer)
	for {
		select {
		case m := <-queue:
			if _, err := protodelim.MarshalTo(out, m); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if len(queue) == 0 && more() {
			runtime.Gosched() // lets the other groups add theirs
		}
		if len(queue) == 0 {
			if err := out.Flush(); err != nil {
				return err
			}
		}
	}
}

// receiveAppends answers the appends of a shared connection until it ends.
func (m *Mux) receiveAppends(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	running, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	answers := make(chan *logpb.AppendAnswer, maxUnanswered)
	slots := make(chan struct{}, maxUnanswered) // one for each append in progress
	running.Go(func() error {
		return writeBatches(ctx, conn, answers, func() bool { return len(slots) > 0 })
	})
	source := m.newRequestReader(conn, func(report) {
		m.noteSharedProgress()
		select {
		case answers <- new(logpb.AppendAnswer):
		default: // the queued answers show progress
		}
	})
	queues := appendQueues{waiting: make(map[appendTarget][]receivedAppend)}
	answer := func(number uint64, resp raft.RPCResponse, ok bool) {
		select {
		case answers <- toAnswer(number, resp, ok):
		case <-ctx.Done():
		}
		source.end()
		<-slots
	}
	serve := func(to appendTarget) {
		for args, numbers := queues.take(to); args != nil; args, numbers = queues.take(to) {
			resp, ok := m.process(to, args)
			for _, number := range numbers {
				answer(number, resp, ok)
			}
		}
	}
	running.Go(func() error {
		in := bufio.NewReaderSize(source, requestBuffer)
		for {
			a, err := receiveAppend(source, in)
			if err != nil {
				return err
			}
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				source.end()
				return nil
			}
			to := appendTarget{store.GroupID{Keyspace: a.Keyspace, Shard: a.Shard}, a.Lineage}
			// These goroutines end with the group, which may outlive the connection.
			switch args := fromAppend(a); {
			case a.Election != nil:
				go func() { answer(a.Number, m.processElection(a), true) }()
			case IsHeartbeat(args): // it must not wait behind appends that are held back
				go func() {
					resp, ok := m.process(to, args)
					answer(a.Number, resp, ok)
				}()
			case queues.add(to, receivedAppend{a.Number, args}):
				go serve(to)
			}
		}
	})
	_ = running.Wait() // the sender notices the end by itself
}

// receiveAppend reads the next append. Unless it fails, the caller must call source.end.
func receiveAppend(source *requestReader, in *bufio.Reader) (*logpb.Append, error) {
	if err := source.begin(in); err != nil {
		return nil, err
	}
	a := new(logpb.Append)
	if err := sharedDecoding.UnmarshalFrom(in, a); err != nil {
		source.end()
		return nil, err
	}
	return a, nil
}

// processElection passes a request of an election to its member, and returns the response. A missing member is an
// error, because nodes of 0.9.0 would repeat a refused request over the group's own connection.
func (m *Mux) processElection(a *logpb.Append) raft.RPCResponse {
	args := fromElection(a)
	if args == nil {
		return raft.RPCResponse{Error: errUnknownElection}
	}
	resp, ok := m.process(appendTarget{store.GroupID{Keyspace: a.Keyspace, Shard: a.Election.Shard}, a.Lineage}, args)
	if !ok {
		return raft.RPCResponse{Error: errNoMember}
	}
	return resp
}

// process passes a request to its member, and returns the response. It returns false if the member is not running.
func (m *Mux) process(to appendTarget, args any) (raft.RPCResponse, bool) {
	t := m.transport(to.group)
	if t == nil || t.ctx.Err() != nil || !t.cfg.Lineage.Admits(to.lineage) {
		return raft.RPCResponse{}, false
	}
	m.wake()
	return t.receive(raft.RPC{Command: args})
}
