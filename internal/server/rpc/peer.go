package rpc

import (
	"errors"
	"fmt"
	"io"
	"net"

	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

type peer struct {
	kvpb.UnimplementedPeerServer
	node    Node
	traffic *Traffic // nil if only calls are served
}

// address is the sender and the receiver of a call, or of a stream.
type address interface {
	GetCluster() string
	GetKeyspaceId() uint64
	GetShard() uint32
	GetFrom() string
	GetTo() string
}

// checkAddress returns Denied unless the message is from the caller and for this node. Network
// addresses are reused by other nodes and clusters, so the sender names the receiver. A node may
// only send in its own name, because replicas trust the acknowledgements and terms that they
// receive.
func (s *peer) checkAddress(caller net.Addr, a address) error {
	t := s.node.Topology()
	if caller == nil || caller.String() != a.GetFrom() {
		return &store.Error{Code: store.Denied, Op: "peer", Node: t.Node, Msg: fmt.Sprintf("a message in the name of node %q did not come from it", a.GetFrom())}
	}
	if t.Cluster == "" || a.GetCluster() != t.Cluster || a.GetTo() != t.Node {
		return &store.Error{
			Code: store.Denied, Op: "peer", Node: t.Node,
			Msg: fmt.Sprintf("a message for %q of cluster %.8q reached %q of cluster %.8q", a.GetTo(), a.GetCluster(), t.Node, t.Cluster),
		}
	}
	return nil
}

// find returns the replica that the message is for.
func (s *peer) find(caller net.Addr, a address) (PeerReplica, error) {
	if err := s.checkAddress(caller, a); err != nil {
		return nil, err
	}
	group := store.GroupID{Keyspace: a.GetKeyspaceId(), Shard: a.GetShard()}
	replica, ok := s.node.Peer(group)
	if !ok {
		return nil, &store.Error{Code: store.Unavailable, Op: "peer", Group: group, Node: a.GetTo(), Msg: "this node holds no replica of group " + group.String()}
	}
	return replica, nil
}

func (s *peer) Stream(stream grpc.BidiStreamingServer[kvpb.StreamFrame, kvpb.StreamFrame]) error {
	hello, err := stream.Recv()
	if err != nil {
		return err
	}
	var caller net.Addr
	if p, ok := grpcpeer.FromContext(stream.Context()); ok {
		caller = p.Addr
	}
	replica, err := s.find(caller, hello)
	if err != nil {
		return err
	}
	if err := stream.Send(&kvpb.StreamFrame{
		Cluster: hello.GetCluster(), KeyspaceId: hello.GetKeyspaceId(), Shard: hello.GetShard(),
		From: hello.GetTo(), To: hello.GetFrom(),
		ObeysLimits: true, // nodes of 0.9.0 need this field
	}); err != nil {
		return err
	}
	s.traffic.PeerStreams.Add(1)
	defer s.traffic.PeerStreams.Add(-1)
	return replica.ServeStream(stream.Context(), hello.GetFrom(), frames{stream})
}

// frames is a Stream over either end of a gRPC stream, after the first frame in each direction.
type frames struct {
	stream interface {
		Send(*kvpb.StreamFrame) error
		Recv() (*kvpb.StreamFrame, error)
	}
}

func (f frames) Send(payload []byte) error {
	return ended(f.stream.Send(&kvpb.StreamFrame{Payload: payload}))
}

func (f frames) Recv() ([]byte, error) {
	frame, err := f.stream.Recv()
	return frame.GetPayload(), ended(err)
}

// ended converts an error, except for io.EOF. That is the regular end of a stream, and on the
// client's side it means that Recv returns the reason.
func ended(err error) error {
	if errors.Is(err, io.EOF) {
		return io.EOF
	}
	return protocol.FromStatus(err)
}
