package rpc

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	grpcpeer "google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func at(host string) context.Context {
	return grpcpeer.NewContext(context.Background(), &grpcpeer.Peer{Addr: from{node: host}})
}

// Of four requests at a time, two may be writes, and no write is let in beside more than
// one other request.
func TestWritesAreShedBeforeReads(t *testing.T) {
	a := newActing()
	shed := make(chan Served, 10)
	cfg := Config{Node: a, Limits: Limits{Requests: 4}, Served: func(s Served) {
		if s.Limit != "" {
			shed <- s
		}
	}}
	onKVAs(t, cfg, func(t *testing.T, kv kvpb.KVClient) {
		a.read = forever
		a.write = func(context.Context, store.Command) (store.Result, error) { return store.Result{}, nil }
		s := many(t, kv)
		s.put(1, "v")
		if r := s.answer(1); code(r) != "" {
			t.Errorf("the first write: %v", r)
		}
		s.get(2, time.Second)
		s.get(3, time.Second)
		synctest.Wait()
		began := time.Now()
		s.put(4, "v")
		refused := s.answer(4).GetWrite().GetError()
		if store.Code(refused.GetCode()) != store.Overloaded || refused.GetRetryAfterNs() <= 0 || refused.GetNode() != "n1" || time.Since(began) != 0 {
			t.Errorf("a write beside two reads: %v after %v", refused, time.Since(began))
		}
		s.get(5, time.Second)
		s.get(6, time.Second)
		synctest.Wait()
		s.get(7, time.Second)
		if r := s.answer(7); code(r) != store.Overloaded {
			t.Errorf("a fifth read: %v", r)
		}
		for range 4 {
			if r, err := s.Recv(); err != nil || code(r) != store.Unavailable {
				t.Errorf("a read that was let in: %v, %v", r, err)
			}
		}
		s.put(8, "v")
		if r := s.answer(8); code(r) != "" {
			t.Errorf("a write when all is over: %v", r)
		}
		for _, op := range []string{"put", "get"} {
			if s := <-shed; s.Op != op || s.Limit != ByRequests || s.Keyspace != "ks" {
				t.Errorf("told of %+v, want a %s", s, op)
			}
		}
	})
}

func TestLargeWritesAreShedWhenTheirMemoryIsTaken(t *testing.T) {
	a, large := newActing(), strings.Repeat("v", 2*admission.Small)
	shed := make(chan Limit, 10)
	cfg := Config{Node: a, Limits: Limits{WriteBytes: 2 * int64(len(large))}, Served: func(s Served) {
		if s.Limit != "" {
			shed <- s.Limit
		}
	}}
	onKVAs(t, cfg, func(t *testing.T, kv kvpb.KVClient) {
		commit := make(chan struct{})
		a.write = func(_ context.Context, c store.Command) (store.Result, error) {
			if len(c.Value) > admission.Small {
				<-commit
			}
			return store.Result{}, nil
		}
		s := many(t, kv)
		for range 2 { // the first round must return all its bytes
			s.put(1, large)
			s.put(2, large)
			synctest.Wait()
			s.put(3, large)
			if r := s.answer(3); code(r) != store.Overloaded || <-shed != ByMemory {
				t.Errorf("a third large write: %v", r)
			}
			s.put(4, "v")
			if r := s.answer(4); code(r) != "" {
				t.Errorf("a small write: %v", r)
			}
			for range 2 {
				commit <- struct{}{}
				if r, err := s.Recv(); err != nil || code(r) != "" {
					t.Errorf("an admitted write: %v, %v", r, err)
				}
			}
		}
	})
}

func TestStalledGroupLeavesRoomForLargeWritesOfOthers(t *testing.T) {
	r := &kvpb.WriteRequest{Keyspace: "ks", Value: make([]byte, 2*admission.Small)}
	s := &kv{node: newActing(), limiter: limiter{Limits: Limits{WriteBytes: 8 * int64(len(r.Value))}}}
	for shard, want := range []int{8, 2, 0} {
		admitted := 0
		for range 10 {
			if _, err := s.admitBytes(t.Context(), &place{group: store.GroupID{Keyspace: 7, Shard: uint32(shard)}}, r, admission.OfWrite(store.Put, r)); err == nil {
				admitted++
			}
		}
		if admitted != want {
			t.Errorf("group %d has %d writes in progress, want %d", shard, admitted, want)
		}
	}
}

// A lease that ends because others write too much costs somebody a lock.
func TestLeasesAreKeptAliveWhenWritesAreShed(t *testing.T) {
	a := newActing()
	onKVAs(t, Config{Node: a, Limits: Limits{Requests: 2}}, func(t *testing.T, kv kvpb.KVClient) {
		a.read = forever
		a.write = func(context.Context, store.Command) (store.Result, error) { return store.Result{}, nil }
		s := many(t, kv)
		s.get(1, time.Second)
		synctest.Wait()
		for op, sheds := range map[kvpb.Op]bool{kvpb.Op_OP_PUT: true, kvpb.Op_OP_KEEP_ALIVE: false} {
			r, err := kv.Write(t.Context(), &kvpb.WriteRequest{Keyspace: "ks", Shard: 1, Key: keyOf(newFake(), 1), Op: op, Lease: 3})
			if code := store.Code(r.GetError().GetCode()); err != nil || (code == store.Overloaded) != sheds {
				t.Errorf("%s: %v, %v", op, r, err)
			}
		}
	})
}

// For ten seconds a host asks for ten times of what it may.
func TestHostGetsItsRateAndReadsComeFirst(t *testing.T) {
	for _, c := range []struct {
		reads, writes   int // in a second
		served, written int // of them
	}{
		{reads: 1000, served: 100},
		{writes: 1000, written: 100},
		{reads: 40, writes: 960, served: 40, written: 60},
		{reads: 500, writes: 500, served: 100},
	} {
		t.Run(fmt.Sprintf("%d reads %d writes", c.reads, c.writes), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				a := &limiter{Limits: Limits{Rate: 100}}
				const seconds = 10
				served, written := 0, 0
				for i := range 1000 * seconds {
					time.Sleep(time.Millisecond)
					// Spread over the second.
					writes := i%1000*c.writes/1000 != (i%1000+1)*c.writes/1000
					switch refused := a.overdue(at("h1"), 1, writes) != ""; {
					case !refused && writes:
						written++
					case !refused:
						served++
					}
					if i%100 == 0 && a.overdue(at("h2"), 1, true) != "" {
						t.Error("a host pays for another")
					}
				}
				near := func(got, want int) bool { return got >= want*seconds && got <= want*seconds+101 }
				if !near(served, c.served) || !near(written, c.written) {
					t.Errorf("%d reads and %d writes in %d s, want %d and %d in one", served, written, seconds, c.served, c.written)
				}
			})
		})
	}
}

func TestCatalogIsNeverShed(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &kv{node: newFake(), limiter: limiter{Limits: Limits{Requests: 1}}}
		for _, r := range []*kvpb.ReadRequest{{KeyspaceId: contract.CatalogKeyspace}, {Keyspace: contract.CatalogName}} {
			if err := s.admit(at("n2"), new(place), r, 100, true); err != nil {
				t.Error(err)
			}
		}
		if err := s.admit(at("n2"), new(place), &kvpb.ReadRequest{Keyspace: "ks"}, 100, false); err == nil {
			t.Error("and everybody else neither")
		}
	})
}

// A client waits for an overloaded leader, and must not wait for anybody else.
func TestWhoDoesNotLeadSaysSoUnderOverload(t *testing.T) {
	f := newFake()
	f.topology.Keyspaces[0].Mode = store.CP
	f.topology.Leaders = map[store.GroupID]string{group: "n2"}
	s := &kv{node: f, limiter: limiter{Limits: Limits{Requests: 1}}}
	r := &kvpb.WriteRequest{Keyspace: "ks", Shard: group.Shard}
	if err := store.AsError(s.admit(at("h"), new(place), r, 100, true)); err.Code != store.NotLeader || err.Leader != "n2" {
		t.Errorf("n1, which n2 leads: %v", err)
	}
	read := &kvpb.ReadRequest{Keyspace: "ks", Shard: group.Shard}
	if err := store.AsError(s.admit(at("h"), new(place), read, 100, false)); err.Code != store.Overloaded {
		t.Errorf("a read: %v", err)
	}
	f.topology.Leaders[group] = "n1"
	if err := store.AsError(s.admit(at("h"), new(place), r, 100, true)); err.Code != store.Overloaded {
		t.Errorf("the leader: %v", err)
	}
}

// Hosts come and go; what is kept of them does not add up.
func TestRatesOfIdleHostsAreDropped(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := &limiter{Limits: Limits{Rate: 10}}
		for i := range 20 * leastRates {
			a.overdue(at(fmt.Sprint("h", i)), 1, false)
			time.Sleep(time.Millisecond)
		}
		if n := len(a.rates); n > leastRates {
			t.Errorf("%d rates are kept", n)
		}
	})
}

func TestRefusalNamesItsSetting(t *testing.T) {
	a := &limiter{Limits: Limits{Requests: 8192, Rate: 500, WriteBytes: 24 << 20}}
	for by, says := range map[Limit][]string{ByRequests: {"8192", "--max-requests"}, ByRate: {"500", "--client-rate"}, ByMemory: {"24 MiB", "--memory"}} {
		e := store.AsError(a.refusal(by))
		for _, s := range says {
			if !strings.Contains(e.Msg, s) || e.Try == "" || e.RetryAfter <= 0 {
				t.Errorf("%s: %+v", by, e)
			}
		}
	}
}

// What admission costs a request, with several processors at it.
func BenchmarkAdmit(b *testing.B) {
	for name, limits := range map[string]Limits{"as by default": {Requests: 8192}, "with a rate": {Requests: 8192, Rate: 1e9}} {
		b.Run(name, func(b *testing.B) {
			a := &limiter{Limits: limits}
			ctx, cancel := context.WithTimeout(at("10.0.0.1"), time.Hour)
			defer cancel()
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if a.overdue(ctx, 1, false) != "" {
						b.Error("refused")
					}
				}
			})
		})
	}
}
