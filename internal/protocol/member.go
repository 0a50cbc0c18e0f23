package protocol

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// An address does not identify a node: a node of another cluster, or another node of the same one, may
// have taken it. So a call for a member is sent only over a connection on which that member has named
// itself, in an answer to KV.Topology.

// Member identifies a node of a cluster. An empty name or cluster matches every node or cluster.
type Member struct {
	Node    string
	Cluster shard.Incarnation
}

// MemberOf returns the node that has sent a topology.
func MemberOf(t *kvpb.TopologyResponse) Member {
	return Member{t.GetNode(), shard.Incarnation{Cluster: t.GetCluster(), Epoch: t.GetEpoch()}}
}

// Check returns a StrangerError unless the node that has answered is m.
func (m Member) Check(answered Member) error {
	e := &store.Error{Code: store.Unavailable, Node: m.Node, Try: "stop the other node, or start " + m.Node + " at an address of its own"}
	switch {
	case m.Cluster.Cluster != "" && answered.Cluster != m.Cluster:
		e.Msg = fmt.Sprintf("its address is taken by node %.64q of %s", answered.Node, answered.Cluster.Versus(m.Cluster))
	case m.Node != "" && answered.Node != m.Node:
		e.Msg = fmt.Sprintf("its address is taken by node %.64q", answered.Node)
	default:
		return nil
	}
	return StrangerError{e}
}

// StrangerError is the error of a call that was not sent, because another node has the address of its member.
type StrangerError struct{ Err *store.Error }

func (s StrangerError) Error() string { return s.Err.Error() }
func (s StrangerError) Unwrap() error { return s.Err }

// GRPCStatus lets [Carried] find the error.
func (s StrangerError) GRPCStatus() *status.Status { return status.Convert(Status(s.Err)) }

// MemberConfig says for whom the calls of a connection are meant.
type MemberConfig struct {
	// Expected returns the member. It is called for each call that is checked.
	Expected func() Member
	// Unchecked, if set, reports whether any node may get the calls of a method.
	Unchecked func(method string) bool
}

// DialMember is like [Dial], but sends calls only to the expected member. If another node answers at the
// address, a call returns a [StrangerError] and has no effect. The check costs one round trip for each
// new connection.
func DialMember(name string, cfg MemberConfig, dial func(ctx context.Context, name string) (net.Conn, error), also ...grpc.DialOption) (*grpc.ClientConn, error) {
	return Dial(name, func(ctx context.Context, name string) (net.Conn, error) {
		raw, err := dial(ctx, name)
		if err != nil {
			return nil, err
		}
		return &memberConn{Conn: raw}, nil
	}, append(also, grpc.WithChainUnaryInterceptor(cfg.interceptCall), grpc.WithChainStreamInterceptor(cfg.interceptStream))...)
}

// memberConn is a connection with the node that has named itself on it.
type memberConn struct {
	net.Conn
	answered atomic.Pointer[Member] // nil before the first answer
}

func (c *memberConn) NetConn() net.Conn { return c.Conn }

// LocalAddr returns an address that leads back to c. gRPC shows nothing else of the connection that it
// has chosen for a call.
func (c *memberConn) LocalAddr() net.Addr { return memberAddr{c.Conn.LocalAddr(), c} }

type memberAddr struct {
	net.Addr
	conn *memberConn
}

func (cfg MemberConfig) interceptCall(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	return cfg.send(ctx, cc, method, opts, func(opts []grpc.CallOption) error { return call(ctx, method, req, reply, cc, opts...) })
}

func (cfg MemberConfig) interceptStream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
) (stream grpc.ClientStream, err error) {
	if method == kvpb.KV_Topology_FullMethodName {
		s := new(topologyStream)
		s.ClientStream, err = open(ctx, desc, cc, method, append(slices.Clip(opts), grpc.Peer(&s.peer))...)
		return s, err
	}
	err = cfg.send(ctx, cc, method, opts, func(opts []grpc.CallOption) (err error) {
		stream, err = open(ctx, desc, cc, method, opts...)
		return err
	})
	return stream, err
}

// maxQuestions limits how often one call asks for the name of the node. A second question is needed if the
// connection is replaced after the first.
const maxQuestions = 2

// send begins a call under a guard. If the node has not named itself on the connection, send asks it and
// begins the call again.
func (cfg MemberConfig) send(ctx context.Context, cc *grpc.ClientConn, method string, opts []grpc.CallOption, begin func([]grpc.CallOption) error) error {
	if cfg.Unchecked != nil && cfg.Unchecked(method) {
		return begin(opts)
	}
	for questions := 0; ; questions++ {
		g := &guard{expected: cfg.Expected}
		err := begin(append(slices.Clip(opts), grpc.PerRPCCredentials(g)))
		switch {
		case g.stranger != nil:
			return g.stranger
		case !g.unnamed || questions == maxQuestions:
			return err
		}
		if err := askName(ctx, cc); err != nil {
			return err
		}
	}
}

// askName requests the topology, so that the connection notes who answers.
func askName(ctx context.Context, cc *grpc.ClientConn) error {
	stream, err := cc.NewStream(ctx, &grpc.StreamDesc{}, kvpb.KV_Topology_FullMethodName)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(new(kvpb.TopologyRequest)) // RecvMsg returns the reason of a failure
	return stream.RecvMsg(new(kvpb.TopologyResponse))
}

// topologyStream is a call of KV.Topology. It notes in its connection who has answered.
type topologyStream struct {
	grpc.ClientStream
	peer peer.Peer // gRPC sets it when the call ends
}

func (s *topologyStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	t, isTopology := m.(*kvpb.TopologyResponse)
	if at, ok := s.peer.LocalAddr.(memberAddr); ok && isTopology && err == nil {
		answered := MemberOf(t)
		at.conn.answered.Store(&answered)
	}
	return err
}

// guard stops one call unless its connection leads to the member. It has the form of credentials, because
// gRPC calls those after it has chosen the connection and before it sends anything.
type guard struct {
	expected func() Member

	unnamed  bool  // the call was stopped, because the node has not named itself
	stranger error // the call was stopped, because it is another node
}

func (g *guard) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	p, _ := peer.FromContext(ctx)
	conn := p.LocalAddr.(memberAddr).conn
	answered := conn.answered.Load()
	if answered == nil {
		g.unnamed = true
		return nil, Status(&store.Error{Code: store.Unavailable, Msg: "the connection was closed before a call could be sent"})
	}
	if g.stranger = g.expected().Check(*answered); g.stranger != nil {
		_ = conn.Close() // the next call dials again, because the member may have a new address
	}
	return nil, g.stranger
}

func (*guard) RequireTransportSecurity() bool { return false }
