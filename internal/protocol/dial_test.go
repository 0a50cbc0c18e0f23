package protocol_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// lateServer is a server that cannot be reached until up is set.
type lateServer struct {
	grpc_health_v1.HealthClient
	up    atomic.Bool
	dials atomic.Int64
}

// dialLateServer returns a server with a connection to it. Dials that begin before it is up end as down does.
func dialLateServer(t *testing.T, down func(context.Context) error) *lateServer {
	s, listener, server := new(lateServer), bufconn.Listen(1<<10), grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	cc, err := protocol.Dial("n1", func(ctx context.Context, _ string) (net.Conn, error) {
		if s.dials.Add(1); !s.up.Load() {
			return nil, down(ctx)
		}
		return listener.DialContext(ctx)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cc.Close() })
	s.HealthClient = grpc_health_v1.NewHealthClient(cc)
	return s
}

func (s *lateServer) call(ctx context.Context) error {
	_, err := s.Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	return err
}

func (s *lateServer) stream(ctx context.Context) error {
	_, err := s.Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	return err
}

func refuse(context.Context) error { return errors.New("connection refused") }

func staySilent(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestEarlierDialDoesNotFailACall(t *testing.T) {
	for how, down := range map[string]func(context.Context) error{"refused": refuse, "silent": staySilent} {
		for kind, use := range map[string]func(*lateServer, context.Context) error{"call": (*lateServer).call, "stream": (*lateServer).stream} {
			t.Run(how+"/"+kind, func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					s := dialLateServer(t, down)
					short, cancel := context.WithTimeout(t.Context(), time.Second) // a silent dial outlasts it
					defer cancel()
					if use(s, short) == nil {
						t.Fatal("a server that is down has answered")
					}
					s.up.Store(true)
					if err := use(s, t.Context()); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

func TestCallsShareTheirDials(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, end := dialLateServer(t, refuse), time.Now().Add(time.Second)
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for time.Now().Before(end) {
					began := time.Now()
					err := s.call(t.Context())
					if took := time.Since(began); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "connection refused") || took > 100*time.Millisecond {
						t.Errorf("after %v: %v", took, err)
						return
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		callers.Wait()
		if dials := s.dials.Load(); dials > 45 {
			t.Errorf("%d dials in a second", dials)
		}
	})
}

// A node may have left the cluster for good, and whoever once called it lives on.
func TestNobodyIsDialledWithoutACall(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := dialLateServer(t, refuse)
		_ = s.call(t.Context())
		time.Sleep(time.Hour)
		if dials := s.dials.Load(); dials != 1 {
			t.Errorf("%d dials for one call", dials)
		}
		s.up.Store(true)
		if err := s.call(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A retry would wait for its dial while it holds a mutex that Send needs, which stops virtual time for good.
func TestBidirectionalStreamEndsWithItsConnection(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		near, far := net.Pipe()
		var dials atomic.Int64
		cc, err := protocol.Dial("n1", func(ctx context.Context, _ string) (net.Conn, error) {
			if dials.Add(1) > 1 {
				return nil, staySilent(ctx)
			}
			return near, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		defer cc.Close()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		go func() { _, _ = far.Write([]byte{0, 0, 0, 4, 0, 0, 0, 0, 0}) }() // an empty HTTP/2 SETTINGS frame
		stream, err := kvpb.NewKVClient(cc).Many(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // for the request to connect, which gRPC handles in the background
		// GOAWAY with the last stream 0 says that nothing was processed, which allows a transparent retry.
		if _, err := far.Write([]byte{0, 0, 8, 7, 16: 0}); err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); status.Code(err) != codes.Unavailable || dials.Load() != 1 {
			t.Errorf("after %d dials: %v", dials.Load(), err)
		}
	})
}
