package node_test

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// Nodes that take on 32 writes at a time get 320: reads are served as before, writes that
// find no place are told when to come back, and the group keeps its leader.
func TestTenTimesTheWritesLeaveReadsAndLeadersAlone(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		disk := new(engine.Pace)
		r := startLimited(t, func(fs vfs.FS) vfs.FS { return engine.Slow(fs, disk) }, rpc.Limits{Requests: 64})
		defer r.stop("n1", "n2", "n3")
		r.create("cp")
		leader, before := r.led("k-cp")
		reader := r.enter(client.Config{Near: leader}) // where the writes are
		writer := r.enter(client.Config{Resilience: client.Resilience{Bulkhead: client.Bulkhead{Off: true}}})
		defer reader.Close()
		defer writer.Close()
		if _, err := reader.Keyspace("k-cp").Put(t.Context(), "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
		disk.Set(10 * time.Millisecond)
		defer disk.Set(0)

		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		var written, shed atomic.Int64
		var crowd sync.WaitGroup
		for i := range 320 {
			crowd.Go(func() {
				for ctx.Err() == nil {
					_, err := writer.Keyspace("k-cp").Put(t.Context(), strconv.Itoa(i), []byte("v"))
					switch e := store.AsError(err); {
					case err == nil:
						written.Add(1)
					case !errors.Is(err, store.Overloaded) || e.RetryAfter <= 0:
						t.Errorf("a write ended with %v", err)
						return
					default:
						shed.Add(1)
						time.Sleep(e.RetryAfter)
					}
				}
			})
		}
		reads := 0
		for ; ctx.Err() == nil; reads++ {
			began := time.Now()
			if _, err := reader.Keyspace("k-cp").Get(t.Context(), "k", client.At(store.Strong)); err != nil || time.Since(began) > 40*time.Millisecond {
				t.Errorf("a read took %v and ended with %v", time.Since(began), err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		crowd.Wait()
		if written.Load() < 1000 || shed.Load() < 100 || reads < 100 {
			t.Errorf("%d writes, %d that gave up and %d reads are no overload", written.Load(), shed.Load(), reads)
		}
		if _, after := r.led("k-cp"); after != before {
			t.Errorf("the group went from term %d to %d", before, after)
		}
	})
}

// enter opens a client from outside.
func (r *three) enter(cfg client.Config) *client.Client {
	r.t.Helper()
	cfg.Seeds = []string{"n1", "n2", "n3"}
	cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) { return r.network.DialClient(ctx, addr) }
	c, err := client.Open(r.t.Context(), cfg)
	if err != nil {
		r.t.Fatal(err)
	}
	return c
}

// led says who leads the only group of a cp keyspace, and since which term, once n1 knows.
func (r *three) led(keyspace string) (leader string, term uint64) {
	r.t.Helper()
	r.admin(func(ctx context.Context, a kvpb.AdminClient) error {
		for leader == "" {
			s, err := a.Status(ctx, &kvpb.StatusRequest{})
			if err != nil {
				return err
			}
			for _, g := range s.GetReplicas() {
				if g.GetKeyspace() == keyspace {
					leader, term = g.GetLeader(), g.GetTerm()
				}
			}
			time.Sleep(time.Millisecond)
		}
		return nil
	})
	return leader, term
}
