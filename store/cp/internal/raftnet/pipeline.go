package raftnet

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

const (
	// MaxBytesInFlight limits the unanswered appends of a pipeline, unless there is only one.
	MaxBytesInFlight = 4 << 20
	// maxAppendsInFlight limits their number.
	maxAppendsInFlight = 256
	// bulkAppend is the size above which an append moves its pipeline to a connection of its own, so that it does
	// not delay other groups. It is above stall.Large, because the move costs a distant follower several round trips: for
	// a dial, and for the responses that are outstanding on the shared connection.
	bulkAppend = 64 << 10
)

// pipeline sends appends to a distant follower without waiting for the responses to earlier ones. It retries
// nothing. At the first error or rejection it ends, and Raft continues with Transport.AppendEntries after the last
// acknowledged entry.
//
// Raft calls AppendEntries on one goroutine, and reads Consumer on another. The reader stops at the first
// unsuccessful response, and Close is called only when AppendEntries has returned. So a sender that waits for the
// reader would wait forever (hashicorp/raft#612).
//
// Invariants:
//   - Every wait ends with ctx, and ctx ends before Raft gets an unsuccessful response.
//   - The last response is unsuccessful, and is delivered without waiting for the reader.
//   - Raft gets a successful response only for an append that the follower has accepted, in the order of sending.
//   - All appends in flight use the same connection, so they arrive in order.
type pipeline struct {
	trans    *Transport
	id       raft.ServerID
	follower *follower
	ctx      context.Context
	end      context.CancelFunc

	shared *sharedConn // the node's connection for pipelines
	conn   *sharedConn // of the appends in flight; only the sender accesses it

	sent      chan *pipelinedAppend // has room for all appends in flight
	responses chan raft.AppendFuture

	appends, bytes atomic.Int64   // in flight
	progress       wake.Broadcast // they have decreased
}

// pipelinedAppend is an append in flight. Raft gets it as a future once it is complete.
type pipelinedAppend struct {
	args     raft.AppendEntriesRequest
	resp     raft.AppendEntriesResponse
	err      error
	began    time.Time
	resets   uint64 // see follower.beginAppend
	tapped   tappedEntries
	conn     *sharedConn
	answered <-chan *logpb.AppendAnswer
}

func (a *pipelinedAppend) Error() error                          { return a.err }
func (a *pipelinedAppend) Start() time.Time                      { return a.began }
func (a *pipelinedAppend) Request() *raft.AppendEntriesRequest   { return &a.args }
func (a *pipelinedAppend) Response() *raft.AppendEntriesResponse { return &a.resp }

// AppendEntriesPipeline returns a pipeline if the follower is distant. Raft asks again after each successful append.
// For a near follower, a pipeline would only make batches smaller (hashicorp/raft#541).
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	shared := t.mux.peer(string(target)).beats.pipelineConn()
	if shared == nil || mutant.M22 {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p := &pipeline{
		trans: t, id: id, follower: t.followers.get(string(id)), shared: shared,
		sent: make(chan *pipelinedAppend, maxAppendsInFlight), responses: make(chan raft.AppendFuture, 1),
	}
	p.ctx, p.end = context.WithCancel(t.ctx)
	go p.run()
	return p, nil
}

// Consumer returns the channel of completed appends.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close ends the pipeline. Appends in flight may still arrive.
func (p *pipeline) Close() error {
	p.end()
	return nil
}

// AppendEntries sends args in one or more appends, and blocks while the pipeline is full. All outcomes go to
// Consumer: Raft ignores the returned future, and an error would fail a transfer of leadership.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if len(args.Entries) == 0 {
		p.sendEmpty(args)
	} else {
		p.sendEntries(*args)
	}
	return nil, nil
}

// sendEmpty sends an append without entries, unless the follower's position is known or will be reported by an
// append in flight. It then waits for news, because Raft would repeat the append, during a transfer without a pause.
func (p *pipeline) sendEmpty(args *raft.AppendEntriesRequest) {
	if progress := p.progress.Next(); p.appends.Load() > 0 {
		if grown, last := p.trans.cfg.Log.Grown(); last <= args.PrevLogEntry || last == math.MaxUint64 {
			select {
			case <-progress:
			case <-grown:
			case <-p.ctx.Done():
			}
		}
	} else if _, changed := p.follower.beginAppend(args); changed != nil {
		p.trans.awaitEntries(p.ctx, args.PrevLogEntry, changed)
	} else {
		p.send(*args)
	}
}

// sendEntries sends all entries of args, in appends that are small enough to share a connection.
func (p *pipeline) sendEntries(args raft.AppendEntriesRequest) {
	for rest := args.Entries; len(rest) > 0 && p.ctx.Err() == nil; rest = rest[len(args.Entries):] {
		var err error
		if args.Entries, err = p.trans.cfg.Log.Load(rest, stall.Large); err != nil {
			p.end()
			return
		}
		p.send(args)
		after := positionAfter(&args)
		args.PrevLogEntry, args.PrevLogTerm = after.Index, after.Term
	}
	if p.trans.MajorityDistance() == 0 { // no commit waits for this follower, so its entries may accumulate
		_ = sleep.For(p.ctx, sparePeriod)
	}
}

// send sends one append as soon as there is capacity for it, or ends the pipeline.
func (p *pipeline) send(args raft.AppendEntriesRequest) {
	size := sizeOf(&args)
	if !p.await(func() bool {
		n := p.appends.Load()
		return n == 0 || (n < maxAppendsInFlight && p.bytes.Load()+int64(size) <= MaxBytesInFlight)
	}) {
		return
	}
	args.LeaderCommitIndex = p.trans.cfg.Log.Persisted(args.LeaderCommitIndex)
	a := &pipelinedAppend{args: args, began: time.Now(), tapped: p.trans.tapped(&args)}
	a.resets, _ = p.follower.beginAppend(&args)
	p.trans.cfg.Tap.SendEntries(string(p.id), a.tapped)
	p.trans.mux.wake()
	if size <= bulkAppend && p.follower.bulk.Load() == nil && p.enqueue(p.shared, a, size) {
		return
	}
	if p.ctx.Err() == nil && !p.enqueue(p.bulkConn(), a, size) {
		p.end()
	}
}

// enqueue passes an append to a connection. It returns false if the connection is full or the pipeline has ended.
func (p *pipeline) enqueue(conn *sharedConn, a *pipelinedAppend, size int) bool {
	if !p.await(func() bool { return conn == p.conn || p.appends.Load() == 0 }) {
		return false
	}
	if a.answered = conn.enqueue(toAppend(p.trans.cfg.Group, p.trans.cfg.Lineage.Own(), &a.args), size); a.answered == nil {
		return false
	}
	p.conn, a.conn = conn, conn
	p.appends.Add(1)
	p.bytes.Add(int64(size))
	p.sent <- a
	return true
}

// await waits until responses have made ready true. It returns false if the pipeline has ended.
func (p *pipeline) await(ready func() bool) bool {
	for p.ctx.Err() == nil {
		progress := p.progress.Next()
		if ready() {
			return true
		}
		select {
		case <-progress:
		case <-p.ctx.Done():
		}
	}
	return false
}

// bulkConn returns the follower's own connection for pipelines. If there is none, it dials in the background.
func (p *pipeline) bulkConn() *sharedConn {
	if c := p.follower.bulk.Load(); c != nil {
		return c
	}
	c := p.trans.mux.newSharedConn(p.shared.ctx, string(p.id), MaxBytesInFlight)
	p.follower.bulk.Store(c)
	go func() {
		defer p.follower.bulk.CompareAndSwap(c, nil)
		conn, err := p.trans.mux.dial(c.ctx, string(p.id), bulkGroup, 0)
		if err == nil {
			conn, err = p.trans.track(conn)
		}
		if err != nil {
			c.fail(err)
			return
		}
		go c.awaitUnused()
		c.run(conn)
	}()
	return c
}

// run passes responses to Raft until the pipeline ends.
func (p *pipeline) run() {
	stop := context.AfterFunc(p.shared.ctx, p.end)
	defer stop()
	failed := p.deliverAccepted()
	if p.end(); failed == nil {
		failed = &pipelinedAppend{began: time.Now(), err: raft.ErrPipelineShutdown}
	}
	select {
	case <-p.responses: // Raft will send these entries again
	default:
	}
	p.responses <- failed
}

// deliverAccepted passes accepted appends to Raft. It returns the first other one, or nil if the pipeline has ended.
func (p *pipeline) deliverAccepted() *pipelinedAppend {
	for {
		var a *pipelinedAppend
		select {
		case a = <-p.sent:
		case <-p.ctx.Done():
			return nil
		}
		p.complete(a)
		if !a.resp.Success || a.resp.Term > a.args.Term {
			return a
		}
		p.trans.noteAccepted(p.follower, p.id, &a.args, a.resets)
		select {
		case p.responses <- a:
		case <-p.ctx.Done():
			return nil
		}
		p.bytes.Add(-int64(sizeOf(&a.args)))
		p.appends.Add(-1)
		p.progress.All()
	}
}

// complete waits for the response to the oldest append in flight.
func (p *pipeline) complete(a *pipelinedAppend) {
	if mutant.AckWhenSent {
		a.resp.Success = true
		return
	}
	a.err = a.conn.await(p.ctx, a.answered, &a.resp)
	p.trans.noteAttempt(string(p.id), a.args.Term, a.err)
	if a.err == nil && a.tapped != nil {
		p.trans.cfg.Tap.ReceiveAck(string(p.id), a.tapped.contain)
	}
}
