package rpc

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// overSlowLink runs a test with a pool at n2, whose connections to n1 each carry 8 kB a second.
func overSlowLink(t *testing.T, test func(t *testing.T, p *Pool)) {
	linktest.Bubble(t, func(t *testing.T) {
		network := link.NewNetwork(link.NetworkConfig{Latency: 40 * time.Millisecond})
		n1, err1 := network.Endpoint("n1")
		n2, err2 := network.Endpoint("n2")
		if err := errors.Join(err1, err2, network.Rules().Set([]link.Rule{{From: link.Any, To: link.Any, Bandwidth: 8000}})); err != nil {
			t.Fatal(err)
		}
		var served sync.WaitGroup
		defer served.Wait()
		defer n1.Kill()
		defer n2.Kill()
		echo := newFake()
		echo.serve = func(_ context.Context, _ string, s Stream) error {
			b, err := s.Recv()
			return errors.Join(err, s.Send(b))
		}
		cfg := Config{Node: echo}
		server := NewServer(cfg)
		defer server.Stop()
		served.Go(func() { _ = server.Serve(n1.Listener(link.RPC)) })
		served.Go(func() { _ = ServeCalls(t.Context(), n1.Listener(link.Calls), cfg) })
		p := NewPool(t.Context(), Dials{
			Server: func(ctx context.Context, to string) (net.Conn, error) { return n2.Dial(ctx, to, link.RPC) },
			Calls:  func(ctx context.Context, to string) (net.Conn, error) { return n2.Dial(ctx, to, link.Calls) },
		}, "n2", clusterID)
		defer p.Close()
		test(t, p)
	})
}

func TestKeepaliveEndsNoSlowTransfer(t *testing.T) {
	overSlowLink(t, func(t *testing.T, p *Pool) {
		s, err := p.Peers(group).Stream(t.Context(), "n1")
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		defer p.StreamTransfers("n1").AfterFunc(time.Second, func() { t.Error("the transfer shows no progress") }).Stop()
		_ = s.Send(make([]byte, 1<<20)) // Recv returns the reason of a failure
		if echo, err := s.Recv(); err != nil || len(echo) < 1<<20 {
			t.Errorf("%d bytes return: %v", len(echo), err)
		}
	})
}

func TestSmallCallPassesASlowResponse(t *testing.T) {
	overSlowLink(t, func(t *testing.T, p *Pool) {
		var large sync.WaitGroup
		defer large.Wait()
		large.Go(func() {
			if _, err := ask(t, p, 5*time.Minute, strings.Repeat("x", 1<<20)); err != nil {
				t.Error("the large call:", err)
			}
		})
		time.Sleep(3 * time.Minute) // the request has arrived
		if _, err := ask(t, p, time.Second, "x"); err != nil {
			t.Error("the small call:", err)
		}
	})
}

func TestDeadlineHoldsWhileACallIsWritten(t *testing.T) {
	overSlowLink(t, func(t *testing.T, p *Pool) {
		began := time.Now()
		if _, err := ask(t, p, time.Second, strings.Repeat("x", 1<<20)); err == nil || time.Since(began) > time.Second {
			t.Errorf("the call returns after %v: %v", time.Since(began), err)
		}
	})
}
