//go:build unix

package transport

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/reach"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// overTCP serves a trivial node on the loopback.
func overTCP(b *testing.B) *Conn {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	s := rpc.NewServer(rpc.Config{Node: newTrivial()})
	go func() { _ = s.Serve(listener) }()
	cs := NewPool(Config{Addr: func(string) string { return listener.Addr().String() }, Dial: new(reach.Dialer).Dial})
	b.Cleanup(func() {
		cs.Close()
		s.Stop()
	})
	cc, err := cs.Ready(b.Context(), Endpoint{Node: "n1"})
	if err != nil {
		b.Fatal(err)
	}
	return cc
}

func BenchmarkUnary(b *testing.B) {
	wires(b, func(ctx context.Context, cc *Conn, w *kvpb.WriteRequest) (Reach, error) {
		return cc.Unary(ctx, kvpb.KV_Write_FullMethodName, w, &kvpb.WriteResponse{})
	}, func(ctx context.Context, cc *Conn, r *kvpb.ReadRequest) (Reach, error) {
		return cc.Unary(ctx, kvpb.KV_Read_FullMethodName, r, &kvpb.ReadResponse{})
	})
}

func BenchmarkMany(b *testing.B) {
	wires(b, func(ctx context.Context, cc *Conn, w *kvpb.WriteRequest) (Reach, error) {
		return cc.exchange(ctx, &Exchange{Request: w, Response: &kvpb.WriteResponse{}})
	}, func(ctx context.Context, cc *Conn, r *kvpb.ReadRequest) (Reach, error) {
		return cc.exchange(ctx, &Exchange{Request: r, Response: &kvpb.ReadResponse{}})
	})
}

func wires(b *testing.B, put func(context.Context, *Conn, *kvpb.WriteRequest) (Reach, error), get func(context.Context, *Conn, *kvpb.ReadRequest) (Reach, error)) {
	value := make([]byte, 256)
	for _, callers := range []int{1, 64, 256} {
		b.Run(fmt.Sprintf("put/%d", callers), func(b *testing.B) {
			crowd(b, callers, func(ctx context.Context, cc *Conn) (Reach, error) {
				w := protocol.ToCommand(store.Command{Op: store.Put, Key: "key-0123456789abcdef", Value: value, Request: store.Request{Session: 9, Number: 77, Lowest: 70}})
				w.Keyspace, w.KeyspaceId = "ks", 7
				return put(ctx, cc, w)
			})
		})
		b.Run(fmt.Sprintf("get/%d", callers), func(b *testing.B) {
			crowd(b, callers, func(ctx context.Context, cc *Conn) (Reach, error) {
				r := protocol.ToQuery(store.Query{Key: "key-0123456789abcdef", Level: store.Strong})
				r.Keyspace, r.KeyspaceId = "ks", 7
				return get(ctx, cc, r)
			})
		})
	}
}

// crowd makes b.N calls from so many goroutines. Client and node are one process
// here, so the CPU time is that of both ends.
func crowd(b *testing.B, callers int, do func(context.Context, *Conn) (Reach, error)) {
	cc := overTCP(b)
	b.ReportAllocs()
	before := cpu()
	b.ResetTimer()
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for n := i; n < b.N; n += callers {
				ctx, cancel := context.WithTimeout(b.Context(), 2*time.Second)
				if came, err := do(ctx, cc); came != Answered || err != nil {
					b.Errorf("%v, %v", came, err)
				}
				cancel()
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
	b.ReportMetric(float64((cpu()-before).Nanoseconds())/float64(b.N), "cpu-ns/op")
}

func cpu() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
