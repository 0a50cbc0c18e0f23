package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

const (
	mib       = 1 << 20
	poolBytes = 4 * mib
)

// pooled is a server with a small budget. Each of its keys has a large value.
type pooled struct {
	*acting
	t      *testing.T
	memory *budget.Budget
	dial   func(context.Context, string) (net.Conn, error)
	conns  []*grpc.ClientConn
}

var largeValue = bytes.Repeat([]byte("v"), store.MaxValue)

// onPooled runs a test, and then checks that the server holds nothing although the connections are still open.
func onPooled(t *testing.T, limits Limits, test func(t *testing.T, p *pooled)) {
	p := &pooled{acting: newActing(), memory: budget.New(poolBytes, 5*time.Second)}
	p.write = func(context.Context, store.Command) (store.Result, error) { return store.Result{}, nil }
	p.read = func(context.Context, store.Query) (store.Page, error) {
		return store.Page{Items: []store.Item{{Values: [][]byte{largeValue}}}}, nil
	}
	servedAs(t, Config{Node: p.acting, Memory: p.memory, Limits: limits}, func(t *testing.T, dial func(context.Context, string) (net.Conn, error)) {
		p.t, p.dial = t, dial
		test(t, p)
		synctest.Wait()
		if used := p.memory.Used(); used != 0 {
			t.Errorf("%d bytes are still charged", used)
		}
		for _, cc := range p.conns {
			_ = cc.Close()
		}
	})
}

// connect returns a client on a new connection. If pace is set, it is called before each 4 KiB that the client sends.
func (p *pooled) connect(pace func()) kvpb.KVClient {
	cc, err := grpc.NewClient("passthrough:n1", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := p.dial(ctx, addr)
			if pace != nil {
				conn = paced{conn, pace}
			}
			return conn, err
		}))
	if err != nil {
		p.t.Fatal(err)
	}
	p.conns = append(p.conns, cc)
	return kvpb.NewKVClient(cc)
}

type paced struct {
	net.Conn
	pace func()
}

func (p paced) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, 4<<10) {
		p.pace()
		if _, err := p.Conn.Write(piece); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func largePut() *kvpb.WriteRequest {
	return &kvpb.WriteRequest{Keyspace: "ks", Shard: 1, Key: keyOf(newFake(), 1), Op: kvpb.Op_OP_PUT, Value: largeValue}
}

// errorOf returns the error of a call, or else that in its response.
func errorOf(err error, e *kvpb.Error) error {
	if e != nil {
		return protocol.FromError(e)
	}
	return protocol.FromStatus(err)
}

func putUnary(ctx context.Context, kv kvpb.KVClient) error {
	response, err := kv.Write(ctx, largePut())
	return errorOf(err, response.GetError())
}

func putShared(ctx context.Context, kv kvpb.KVClient) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := kv.Many(ctx)
	if err != nil {
		return err
	}
	if err := s.Send(&kvpb.ManyRequest{Id: 1, Call: &kvpb.ManyRequest_Write{Write: largePut()}}); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	response, err := s.Recv()
	return errorOf(err, response.GetWrite().GetError())
}

var puts = map[string]func(context.Context, kvpb.KVClient) error{"unary": putUnary, "shared stream": putShared}

// The uploads need twice the budget, and each takes 33 s.
func TestSteadyUploadsWaitForMemoryAndFinish(t *testing.T) {
	for name, put := range puts {
		t.Run(name, func(t *testing.T) {
			onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
				var uploads sync.WaitGroup
				for range 8 {
					kv := p.connect(func() {
						<-time.After(128 * time.Millisecond) // 256 kbit/s
						if used := p.memory.Used(); used > poolBytes {
							t.Errorf("%d bytes are charged", used)
						}
					})
					uploads.Go(func() {
						if err := put(t.Context(), kv); err != nil {
							t.Error(err)
						}
					})
				}
				uploads.Wait()
			})
		})
	}
}

func TestStalledUploadIsClosed(t *testing.T) {
	for name, put := range puts {
		t.Run(name, func(t *testing.T) {
			onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
				pieces, resume := 0, make(chan struct{})
				kv := p.connect(func() {
					pieces++
					if pieces > 100 {
						<-resume
					}
				})
				result := make(chan error)
				go func() { result <- put(t.Context(), kv) }()
				<-time.After(29 * time.Second)
				if p.memory.Used() == 0 {
					t.Error("the upload is not charged, or was closed early")
				}
				<-time.After(2 * time.Second)
				if p.memory.Used() > 0 {
					t.Error("the upload is still charged")
				}
				close(resume)
				if <-result == nil {
					t.Error("the upload has succeeded")
				}
			})
		})
	}
}

func TestUnaryRequestsBeyondTheShareAreRejected(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		p.write = func(context.Context, store.Command) (store.Result, error) {
			<-time.After(time.Minute) // a call that waits for the node has not stalled
			return store.Result{}, nil
		}
		var calls sync.WaitGroup
		var applied atomic.Int32
		put := func(kv kvpb.KVClient) {
			switch err := putUnary(t.Context(), kv); {
			case err == nil:
				applied.Add(1)
			case !errors.Is(err, store.Overloaded):
				t.Error(err)
			}
		}
		for _, kv := range []kvpb.KVClient{p.connect(nil), p.connect(nil)} {
			for range 3 {
				calls.Go(func() { put(kv) })
				<-time.After(10 * time.Second)
			}
		}
		calls.Wait()
		if n := applied.Load(); n != 4 {
			t.Errorf("%d writes were applied, want the 2 that fit into the share of each connection", n)
		}
	})
}

func largeGet() *kvpb.ReadRequest {
	return &kvpb.ReadRequest{Keyspace: "ks", Shard: 1, Key: keyOf(newFake(), 1)}
}

func TestBrakePausesOnlyAConnectionWithRejections(t *testing.T) {
	onPooled(t, Limits{WriteBytes: mib / 2}, func(t *testing.T, p *pooled) {
		timeOfGet := func(kv kvpb.KVClient) time.Duration {
			began := time.Now()
			if response, err := kv.Read(t.Context(), largeGet()); errorOf(err, response.GetError()) != nil {
				t.Error(errorOf(err, response.GetError()))
			}
			return time.Since(began)
		}
		flooder, neighbor := p.connect(nil), p.connect(nil)
		for range 2048 {
			crowd := p.memory.Open(nil)
			crowd.Rejected(1 << 20)
			crowd.Brake(func(time.Duration) bool { return false })
		}
		if err := putUnary(t.Context(), flooder); !errors.Is(err, store.NoMemory) {
			t.Fatalf("the put returned %v", err)
		}
		if took := timeOfGet(neighbor); took > 0 {
			t.Errorf("the neighbor has waited for %v", took)
		}
		if took := timeOfGet(flooder); took == 0 || took > time.Second {
			t.Errorf("the flooder has waited for %v", took)
		}
	})
}

// One client puts far more than fits, and obeys each time to retry. Its rejections far exceed the limit of the brake.
func TestBrakeLeavesABusyClientItsThroughput(t *testing.T) {
	linktest.Large(t)
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		p.write = func(context.Context, store.Command) (store.Result, error) {
			<-time.After(20 * time.Millisecond)
			return store.Result{}, nil
		}
		kv, began := p.connect(nil), time.Now()
		var applied [3]atomic.Int32
		var workers sync.WaitGroup
		for range 32 {
			workers.Go(func() {
				for period := 0; period < len(applied); period = int(time.Since(began) / (3 * time.Second)) {
					if err := putUnary(t.Context(), kv); err != nil {
						<-time.After(store.AsError(err).RetryAfter + rand.N(20*time.Millisecond))
					} else {
						applied[period].Add(1)
					}
				}
			})
		}
		workers.Wait()
		if first, last := applied[0].Load(), applied[2].Load(); last < first/2 {
			t.Errorf("%d puts succeeded in the first period, and %d in the last", first, last)
		}
	})
}

// The clients want sixteen times the budget, and each connection four times.
func TestLargeReadsWaitForMemory(t *testing.T) {
	const gets = 16
	for name, getAll := range map[string]func(*testing.T, kvpb.KVClient){
		"unary": func(t *testing.T, kv kvpb.KVClient) {
			var calls sync.WaitGroup
			for range gets {
				calls.Go(func() {
					if response, err := kv.Read(t.Context(), largeGet()); errorOf(err, response.GetError()) != nil {
						t.Error(errorOf(err, response.GetError()))
					}
				})
			}
			calls.Wait()
		},
		"shared stream": func(t *testing.T, kv kvpb.KVClient) {
			s := many(t, kv)
			for id := range uint64(gets) {
				s.get(id, 0)
			}
			for range gets {
				if r, err := s.Recv(); err != nil || code(r) != "" {
					t.Error(code(r), err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
				p.limitDownloads()
				var clients sync.WaitGroup
				for range 4 {
					kv := p.connect(nil)
					clients.Go(func() { getAll(t, kv) })
				}
				clients.Wait()
			})
		})
	}
}

// The writes hold their requests for a minute. On the wire, all of them together have less than 64 KiB.
func TestCompressedRequestsAreChargedForTheirRealSize(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		p.write = func(_ context.Context, c store.Command) (store.Result, error) {
			<-time.After(time.Minute)
			return store.Result{}, nil
		}
		applied := func(request *kvpb.WriteRequest) int32 {
			kv := p.connect(nil)
			var calls sync.WaitGroup
			var n atomic.Int32
			for range 20 {
				calls.Go(func() {
					response, err := kv.Write(t.Context(), request, grpc.UseCompressor(gzip.Name))
					if err = errorOf(err, response.GetError()); err == nil {
						n.Add(1)
					} else if !errors.Is(err, store.NoMemory) {
						t.Error(err)
					}
				})
			}
			calls.Wait()
			return n.Load()
		}
		request := largePut()
		if n := applied(request); n != 2 {
			t.Errorf("%d large writes were applied, want the 2 that fit into the share", n)
		}
		request.Value = largeValue[:50_000]
		if n := applied(request); n != 20 {
			t.Errorf("%d of 20 smaller writes were applied", n)
		}
		request.Value = make([]byte, protocol.MaxMessage)
		if _, err := p.connect(nil).Write(t.Context(), request, grpc.UseCompressor(gzip.Name)); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a request above the limit returned %v", err)
		}
	})
}

// The window updates for the responses arrive behind a request that has no room.
func TestLargeGetsAndPutsOfOneStreamDoNotBlockEachOther(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		const pairs = 8
		s := many(t, p.connect(nil))
		go func() {
			for id := range uint64(pairs) {
				s.get(2*id, 0)
				s.put(2*id+1, string(largeValue))
			}
		}()
		for range 2 * pairs {
			<-time.After(time.Second)
			if r, err := s.Recv(); err != nil || (r.GetWrite() != nil && code(r) != "") {
				t.Fatal(code(r), err)
			}
		}
	})
}

func TestConnectionWithManyCallsGivesWay(t *testing.T) {
	const limit = 256
	for name, limits := range map[string]Limits{"open calls": {Calls: limit}, "requests": {Requests: limit}} {
		t.Run(name, func(t *testing.T) {
			onPooled(t, limits, func(t *testing.T, p *pooled) {
				p.read = forever
				get := func(ctx context.Context, kv kvpb.KVClient) error {
					response, err := kv.Read(ctx, &kvpb.ReadRequest{Keyspace: "ks", Shard: 1, Key: keyOf(newFake(), 1)})
					return errorOf(err, response.GetError())
				}
				rejected := func(kv kvpb.KVClient) bool {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					return errors.Is(get(ctx, kv), store.Overloaded)
				}
				greedy, neighbor := p.connect(nil), p.connect(nil)
				ctx, cancel := context.WithCancel(t.Context())
				for range limit {
					go func() { _ = get(ctx, greedy) }()
				}
				synctest.Wait()
				if !rejected(greedy) || rejected(neighbor) {
					t.Error("the wrong connection has given way")
				}
				cancel()
				synctest.Wait()
				if rejected(greedy) {
					t.Error("canceled calls still count")
				}
			})
		})
	}
}

func TestWatchesLeaveTheSlotsOfShortCalls(t *testing.T) {
	const limit = 256
	onPooled(t, Limits{Calls: limit}, func(t *testing.T, p *pooled) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		p.watch = func(ctx context.Context, _ store.WatchQuery) (contract.Changes, error) { return silentChanges{}, nil }
		kv := p.connect(nil)
		watch := func() error {
			stream, err := kv.Watch(ctx, &kvpb.WatchRequest{Keyspace: "ks", Shard: 1, Key: keyOf(newFake(), 1)})
			if err != nil {
				return err
			}
			first, err := stream.Recv()
			return errorOf(err, first.GetError())
		}
		for i := range limit {
			if err := watch(); err != nil {
				t.Fatalf("watch %d: %v", i, err)
			}
		}
		if err := watch(); !errors.Is(err, store.Overloaded) {
			t.Errorf("the watch above the limit returned %v", err)
		}
		for name, put := range puts {
			if err := put(ctx, kv); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// silentChanges is a watch without changes.
type silentChanges struct{}

func (silentChanges) Next(ctx context.Context) (contract.Change, error) {
	<-ctx.Done()
	return contract.Change{}, ctx.Err()
}

func (silentChanges) Close() {}

// The stream's window ends in the middle of the put, while the node takes no request for 40 s.
func TestSilenceCausedByTheNodeClosesNothing(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		done := time.Now().Add(40 * time.Second)
		p.read = func(context.Context, store.Query) (store.Page, error) {
			<-time.After(time.Until(done))
			return store.Page{}, nil
		}
		s := many(t, p.connect(nil))
		const gets = maxInFlight + 1
		for id := range uint64(gets) {
			s.get(id, 0)
		}
		synctest.Wait()
		s.put(gets, string(largeValue))
		for range gets + 1 {
			if r, err := s.Recv(); err != nil || code(r) != "" {
				t.Fatal(code(r), err)
			}
		}
	})
}

// at100Mbit is a connection that receives 100 Mbit/s.
type at100Mbit struct{ net.Conn }

func (c at100Mbit) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	<-time.After(time.Duration(n) * 80)
	return n, err
}

// limitDownloads makes later connections receive 100 Mbit/s.
func (p *pooled) limitDownloads() {
	dial := p.dial
	p.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		return at100Mbit{conn}, err
	}
}

// The clients want six times the budget.
func TestOverloadClosesNoFastReader(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		p.limitDownloads()
		var readers sync.WaitGroup
		for range 6 {
			s := many(t, p.connect(nil))
			readers.Go(func() {
				const window, gets = 4, 12
				for id := range uint64(gets + window) {
					if id >= window {
						if _, err := s.Recv(); err != nil {
							t.Error(err)
							return
						}
					}
					if id < gets {
						s.get(id, 0)
					}
				}
			})
			<-time.After(3 * time.Millisecond)
		}
		readers.Wait()
	})
}

// distant delays all that the client receives.
type distant struct{ net.Conn }

func (d distant) Read(b []byte) (int, error) {
	defer func() { <-time.After(time.Millisecond) }()
	return d.Conn.Read(b)
}

// The responses use up the client's window and the connection's share. So the uploads are rejected, and their
// rejections need window updates that arrive behind them.
func TestRejectedUploadsDoNotHoldUpTheReadsOfTheirConnection(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		dial := p.dial
		p.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial(ctx, addr)
			return distant{conn}, err
		}
		kv, began := p.connect(nil), time.Now()
		var calls sync.WaitGroup
		for range 4 {
			calls.Go(func() {
				if response, err := kv.Read(t.Context(), largeGet()); errorOf(err, response.GetError()) != nil {
					t.Error(errorOf(err, response.GetError()))
				}
			})
		}
		<-time.After(5 * time.Millisecond)
		for range 30 {
			calls.Go(func() {
				if err := putUnary(t.Context(), kv); err != nil && !errors.Is(err, store.Overloaded) {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		if took := time.Since(began); took > time.Second {
			t.Errorf("the calls took %v", took)
		}
	})
}
