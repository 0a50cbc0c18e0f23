package protocol_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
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
