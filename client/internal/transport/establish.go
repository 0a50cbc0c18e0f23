package transport

import (
	"context"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

const (
	// probeTimeout is how long a node may take to show that a lapsed connection still works. It is the longest round
	// trip that the client supports.
	probeTimeout = 700 * time.Millisecond
	// redialExtra is the time between a failed dial of an extra connection and the next one.
	redialExtra = time.Second
	// extraIdle is how long an extra connection without calls stays open. Until it is dialed again, large calls
	// delay the watches on the first connection.
	extraIdle = 5 * time.Minute
)

// usable reports whether a request can be sent on the connection now. cc may be nil.
func (cc *Conn) usable() bool {
	if cc == nil || cc.GetState() != connectivity.Ready {
		return false
	}
	socket := cc.socket.Load()
	return !socket.Lapsed() && (!cc.extra || cc.verified.Load() == socket)
}

// establish waits until the connection is usable. It returns the errors of protocol.Connect.
func (cc *Conn) establish(ctx context.Context) error {
	for {
		if err := protocol.Connect(ctx, cc.ClientConn); err != nil || !cc.socket.Load().Lapsed() {
			return err
		}
		if !deadline.Acquire(ctx, cc.probing) {
			return context.Cause(ctx)
		}
		err := cc.probe(ctx)
		<-cc.probing
		if err != nil {
			return err
		}
	}
}

// probe confirms or closes a socket that has lapsed. The node may have closed it while this process was frozen, and a
// write that was sent into it would have an unknown outcome. probe fails only if ctx has ended.
func (cc *Conn) probe(ctx context.Context) error {
	socket := cc.socket.Load()
	if !socket.Lapsed() { // another caller has probed it
		return nil
	}
	limit := deadline.Soft(ctx, probeTimeout)
	defer limit.Free()
	if _, err := cc.unary(limit, kvpb.KV_Topology_FullMethodName, new(kvpb.TopologyRequest), new(kvpb.TopologyResponse)); err == nil {
		socket.Confirm()
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	_ = socket.Close()                      // fails if gRPC has closed it
	return sleep.For(ctx, time.Millisecond) // gRPC notices that on another goroutine
}

// dialExtra establishes the node's connection with a role in the background, unless that is in progress or has just
// failed. It returns false if the last dial has failed. cc is the first connection.
func (cc *Conn) dialExtra(ctx context.Context, r role) bool {
	extra := cc.pool.extraOf(cc, r)
	if extra == nil {
		return false
	}
	failedAt := extra.failedAt.Load()
	if failedAt != nil && time.Since(*failedAt) < redialExtra {
		return false
	}
	select {
	case extra.opening <- struct{}{}:
		life := protocol.WithoutUser(context.WithoutCancel(ctx)) // the connection serves all callers
		go func() {
			defer func() { <-extra.opening }()
			if extra.verify(life) == nil {
				extra.failedAt.Store(nil)
				return
			}
			now := time.Now()
			extra.failedAt.Store(&now)
		}()
	default:
	}
	return failedAt == nil
}

// verify establishes an extra connection, and checks that it leads to the node. The first connection may be that of a
// seed, and the address of the node may lead elsewhere from here.
func (cc *Conn) verify(life context.Context) error {
	ctx := deadline.Soft(life, protocol.DialTimeout)
	defer ctx.Free()
	if err := cc.establish(ctx); err != nil {
		return err
	}
	socket, response := cc.socket.Load(), new(kvpb.TopologyResponse)
	if _, err := cc.unary(ctx, kvpb.KV_Topology_FullMethodName, new(kvpb.TopologyRequest), response); err != nil {
		return err
	}
	if err := cc.member().Check(protocol.MemberOf(response)); err != nil {
		_ = socket.Close() // the next dial may find the node at a new address
		return err
	}
	cc.verified.Store(socket)
	return nil
}

// member returns the node for which the calls of the connection are meant.
func (cc *Conn) member() protocol.Member {
	m := protocol.Member{Node: cc.to.Load().Node}
	if cluster := cc.pool.cfg.Cluster; cluster != nil {
		m.Cluster = cluster()
	}
	return m
}
