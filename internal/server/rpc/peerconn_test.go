package rpc

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// eagerPeer sends as much as gRPC allows, once it has received a payload.
type eagerPeer struct {
	kvpb.UnimplementedPeerServer
	sent atomic.Int64
}

func (p *eagerPeer) Stream(s grpc.BidiStreamingServer[kvpb.StreamFrame, kvpb.StreamFrame]) error {
	_, err := s.Recv()
	if err == nil {
		err = s.Send(&kvpb.StreamFrame{Cluster: clusterID, From: "n1"})
	}
	if err == nil {
		_, err = s.Recv()
	}
	for payload := make([]byte, 32<<10); err == nil; err = s.Send(&kvpb.StreamFrame{Payload: payload}) {
		p.sent.Add(int64(len(payload)))
	}
	return err
}

func TestStreamGetsTheReplicationWindow(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		peer, listener, server := new(eagerPeer), bufconn.Listen(1<<20), grpc.NewServer()
		kvpb.RegisterPeerServer(server, peer)
		go func() { _ = server.Serve(listener) }()
		defer server.Stop()
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
		p := NewPool(t.Context(), Dials{Server: dial}, "n2", clusterID)
		defer p.Close()
		s, err := p.Peers(group).Stream(t.Context(), "n1")
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if err := s.Send([]byte("hello")); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Second)
		if sent := peer.sent.Load(); sent < protocol.ReplicationWindow || sent > protocol.ReplicationWindow+256<<10 {
			t.Errorf("the peer has sent %d unread bytes, want about %d", sent, protocol.ReplicationWindow)
		}
	})
}
