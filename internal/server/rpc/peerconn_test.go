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
	obeysLimits   atomic.Bool
	streams, sent atomic.Int64
}

func (p *eagerPeer) Stream(s grpc.BidiStreamingServer[kvpb.StreamFrame, kvpb.StreamFrame]) error {
	p.streams.Add(1)
	_, err := s.Recv()
	if err == nil {
		err = s.Send(&kvpb.StreamFrame{Cluster: clusterID, From: "n1", ObeysLimits: p.obeysLimits.Load()})
	}
	if err == nil {
		_, err = s.Recv()
	}
	for payload := make([]byte, 32<<10); err == nil; err = s.Send(&kvpb.StreamFrame{Payload: payload}) {
		p.sent.Add(int64(len(payload)))
	}
	return err
}

// A second try costs a round trip. If each stream needed it, none would open in time on a long link.
func TestStreamGetsTheWindowOfThePeersRelease(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		peer, listener, server := new(eagerPeer), bufconn.Listen(1<<20), grpc.NewServer()
		kvpb.RegisterPeerServer(server, peer)
		go func() { _ = server.Serve(listener) }()
		defer server.Stop()
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
		p := NewPool(t.Context(), Dials{Server: dial}, "n2", clusterID)
		defer p.Close()
		for _, step := range []struct {
			name          string
			obeysLimits   bool
			window, tries int64
		}{
			{"new", true, protocol.ReplicationWindow, 1},
			{"downgraded", false, protocol.StreamWindow, 2},
			{"still old", false, protocol.StreamWindow, 1},
			{"upgraded", true, protocol.ReplicationWindow, 2},
			{"still new", true, protocol.ReplicationWindow, 1},
		} {
			peer.obeysLimits.Store(step.obeysLimits)
			s, err := p.Peers(group).Stream(t.Context(), "n1")
			if err != nil {
				t.Fatal(err)
			}

			if err := s.Send([]byte("hello")); err != nil {
				t.Fatal(err)
			}

			time.Sleep(time.Second)
			s.Close()
			time.Sleep(time.Second)
			if sent := peer.sent.Swap(0); sent < step.window || sent > step.window+256<<10 {
				t.Errorf("%s: the peer has sent %d unread bytes, want about %d", step.name, sent, step.window)
			}
			if tries := peer.streams.Swap(0); tries != step.tries {
				t.Errorf("%s: the stream was opened %d times, want %d", step.name, tries, step.tries)
			}
		}
	})
}
