package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// unreadLimit is twice the memory that the answers of one stream may take.
const unreadLimit = 128 << 20

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func gets(first uint64, n int, timeout time.Duration, key, level string) *kvpb.ManyRequest {
	batch := &kvpb.ManyRequest{Batches: true}
	for i := range uint64(n) {
		batch.More = append(batch.More, &kvpb.ManyRequest{
			Id: first + i, TimeoutNs: int64(timeout),
			Call: &kvpb.ManyRequest_Read{Read: &kvpb.ReadRequest{Keyspace: "orders", Key: key, Level: level}},
		})
	}
	return batch
}

// buffered returns how many bytes n1 holds for its clients.
func (r *secured) buffered() int64 {
	return int64(scrape(r.t, r.nodes["n1"]).sum("kv_node_buffer_bytes"))
}

// awaitBacklog returns when n1 holds at least so many bytes for its clients, and for five polls that number
// has not changed and no request has been in progress.
func (r *secured) awaitBacklog(least int64) {
	r.t.Helper()
	last, unchanged := int64(0), 0
	defer func() { r.t.Logf("the node counts %d MiB", last>>20) }()
	await(r.t, "the unread answers do not settle", func() bool {
		m := scrape(r.t, r.nodes["n1"])
		if now := int64(m.sum("kv_node_buffer_bytes")); now != last || m.sum("kv_node_requests_in_flight") > 0 {
			last, unchanged = now, 0
		}
		unchanged++
		return last >= least && unchanged > 5
	})
}

// A user without any right sends gets with a short timeout, and does not read the answers.
func TestUnreadRefusalsDoNotFillTheMemory(t *testing.T) {
	linktest.Large(t)
	c := startSecured(t, "n1")
	root := c.admin("root")
	_, err := root.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	_, err = root.SetUser(t.Context(), &kvpb.SetUserRequest{Name: "alice"})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := kvpb.NewKVClient(c.dial("alice", "n1")).Many(ctx)
	must(t, err)

	before := liveHeap()
	const messages, each = 1000, 1000
	go func() {
		for i := uint64(0); i < messages && stream.Send(gets(1+i*each, each, time.Microsecond, "k", "")) == nil; i++ {
		}
	}()
	c.awaitBacklog(16 << 20)
	if grown := liveHeap() - before; grown > unreadLimit {
		t.Errorf("%d unread answers hold %d MiB", messages*each, grown>>20)
	}
}

// One small message asks for a value of 1 MiB again and again, and the answers are not read.
func TestUnreadAnswersOfOneMessageDoNotFillTheMemory(t *testing.T) {
	linktest.Large(t)
	const n = 500 // a message may have 4096
	testUnreadAnswers(t, gets(1, n, 0, "k", "eventual"))
}

// The gets of different messages are served at the same time, so their answers reach the limit of the stream.
func TestUnreadAnswersOfManyMessagesDoNotFillTheMemory(t *testing.T) {
	linktest.Large(t)
	var messages []*kvpb.ManyRequest
	for i := range uint64(500) {
		messages = append(messages, gets(1+i, 1, 0, "k", "strong"))
	}
	testUnreadAnswers(t, messages...)
}

func testUnreadAnswers(t *testing.T, messages ...*kvpb.ManyRequest) {
	linktest.Bulk(t)
	c, _ := startLarge(t, 0)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := kvpb.NewKVClient(c.dial("alice", "n1")).Many(ctx)
	must(t, err)
	before := liveHeap()
	for _, m := range messages {
		must(t, stream.Send(m))
	}
	c.awaitBacklog(2 * store.MaxValue)
	grown := liveHeap() - before
	if t.Logf("the answers hold %d MiB", grown>>20); grown > unreadLimit {
		t.Errorf("the limit is %d MiB", unreadLimit>>20)
	}
}

const smallBudget = 32 << 20

// startLarge starts a node with a budget (0: the default), and returns its keyspace orders. The key k has 1 MiB.
func startLarge(t *testing.T, buffers int64) (*secured, *client.Keyspace) {
	t.Helper()
	c := startSecured(t)
	c.buffers = buffers
	c.start("n1")
	_, err := c.admin("root").CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	orders := c.client(client.Config{Certs: c.alice, Timeout: time.Minute}).Keyspace("orders")
	putLarge(t, orders)
	return c, orders
}

func putLarge(t *testing.T, orders *client.Keyspace) {
	t.Helper()
	_, err := orders.Put(t.Context(), "k", bytes.Repeat([]byte("x"), store.MaxValue))
	must(t, err)
}

// callUnread makes calls, and does not read their answers. The node may close the connection at any time.
func callUnread(ctx context.Context, cc *grpc.ClientConn, calls int, method string, request any) {
	for range calls {
		stream, err := cc.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		if err != nil || stream.SendMsg(request) != nil {
			return
		}
	}
}

// sendUnread sends a text, and does not read the answers. The node may close the connection at any time.
func sendUnread(t *testing.T, addr, text string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.(*net.TCPConn).SetReadBuffer(32<<10))
	_, _ = io.WriteString(conn, text)
}

var getLarge = &kvpb.ReadRequest{Keyspace: "orders", Key: "k"}

func TestClientsThatDoNotReadShareOneBudget(t *testing.T) {
	linktest.Large(t)
	c, orders := startLarge(t, smallBudget)
	ctx, n := t.Context(), c.nodes["n1"]
	_, err := c.admin("root").SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})
	must(t, err)
	c.grant(c.admin("root"), "alice", "orders", "", "read", "write")
	token, err := c.admin("root").AddToken(ctx, &kvpb.AddTokenRequest{User: "alice"})
	must(t, err)
	auth := "AUTH " + token.GetSecret()
	get := fmt.Sprintf("GET /v1/keyspaces/orders/keys/k HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n", token.GetSecret())

	before := liveHeap()
	for range 4 { // together they ask for 40 times the budget
		many, err := kvpb.NewKVClient(c.dial("alice", "n1")).Many(ctx)
		must(t, err)
		must(t, many.Send(gets(1, 100, 0, "k", "eventual")))
		callUnread(ctx, c.dial("alice", "n1"), 10, kvpb.KV_Read_FullMethodName, getLarge)
		sendUnread(t, n.RedisAddr(), auth+"\r\n"+strings.Repeat("GET k\r\n", 100))
		sendUnread(t, n.APIAddr(), strings.Repeat(get, 100))
	}
	c.awaitBacklog(store.MaxValue)
	// The clients are in this process, too, and each of their 44 streams buffers up to 1 MiB.
	held, grown := c.buffered(), liveHeap()-before
	if t.Logf("the heap has grown by %d MiB", grown>>20); held > 2*smallBudget || grown > unreadLimit {
		t.Errorf("the budget is %d MiB", smallBudget>>20)
	}

	redis := c.redisClient("n1")
	if got := redis(auth) + redis("SET small v"); got != "+OK+OK" {
		t.Errorf("small commands are answered %s", got)
	}
	await(t, "the Redis protocol serves no large value", func() bool { return redis("GET k") == "$1048576" })
	await(t, "the HTTP API serves no large value", func() bool {
		status, _ := askAPI(t, n, token.GetSecret(), "GET", "/keyspaces/orders/keys/k")
		return status == http.StatusOK
	})
	await(t, "the Go client gets no large value", func() bool {
		item, err := orders.Get(ctx, "k")
		return err == nil && len(item.Value) == store.MaxValue
	})
}

func TestStalledConnectionsAreClosedForOthers(t *testing.T) {
	linktest.Large(t)
	c, orders := startLarge(t, smallBudget)
	for range 6 { // their shares exceed the budget
		callUnread(t.Context(), c.dial("alice", "n1"), 7, kvpb.KV_Read_FullMethodName, getLarge)
	}
	c.awaitBacklog(smallBudget / 2)
	await(t, "a client that reads is not served", func() bool {
		_, err := orders.Get(t.Context(), "k")
		return err == nil
	})
}

// gRPC keeps an answer after its handler has returned.
func TestUnreadCallsAndWatchesCountUntilTheyEnd(t *testing.T) {
	linktest.Large(t)
	c, orders := startLarge(t, smallBudget)
	cc := c.dial("alice", "n1")
	for method, request := range map[string]any{
		kvpb.KV_Read_FullMethodName:     getLarge,
		kvpb.Front_Read_FullMethodName:  getLarge,
		kvpb.KV_Watch_FullMethodName:    &kvpb.WatchRequest{Keyspace: "orders", Key: "k", From: 1},
		kvpb.Front_Watch_FullMethodName: &kvpb.WatchRequest{Keyspace: "orders", Key: "k", From: 1},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		callUnread(ctx, cc, 2, method, request)
		await(t, method+" does not count", func() bool { return c.buffered() >= 2*store.MaxValue-budget.Small })
		cancel()
		await(t, method+" still counts after its end", func() bool { return c.buffered() == 0 })
	}
	_, err := orders.Get(t.Context(), "k")
	must(t, err)
	await(t, "an answer that was read still counts", func() bool { return c.buffered() == 0 })
}

// No large answer fits into the budget.
func TestDroppedAnswerDoesNotDenyTheWrite(t *testing.T) {
	cfg := node.Config{Node: "n1", Data: "/n1", Timing: node.Classroom, Storage: node.Storage{FS: vfs.NewMem()}}
	cfg.Network = node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", API: "127.0.0.1:0", Redis: "127.0.0.1:0", Buffers: 1 << 18}
	n, stop := startReady(t, cfg)
	c := &secured{t: t, nodes: map[string]*node.Node{"n1": n}}
	t.Cleanup(func() { must(t, stop()) })
	cc, err := protocol.Dial(n.Addr(), func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	})
	must(t, err)
	defer cc.Close()
	ctx := t.Context()
	_, err = kvpb.NewAdminClient(cc).CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	redis, part := c.redisClient("n1"), strings.Repeat("x", 50_000)
	for range 20 { // no large request fits either
		if got := redis("APPEND k " + part); got[0] != ':' {
			t.Fatal(got)
		}
	}

	read, err := kvpb.NewKVClient(cc).Read(ctx, getLarge)
	must(t, err)
	refused(t, protocol.FromError(read.GetError()), store.Overloaded, "no memory")
	txn := &store.Txn{Then: []store.Step{{Op: store.Get, Key: "k"}, {Op: store.Put, Key: "grpc", Value: []byte("v")}}}
	write := protocol.ToCommand(store.Command{Op: store.Transact, Txn: txn})
	write.Keyspace = "orders"
	written, err := kvpb.NewFrontClient(cc).Write(ctx, write)
	must(t, err)
	if err := protocol.FromError(written.GetError()); !errors.Is(err, store.Unknown) {
		t.Errorf("a transaction over gRPC ends with %v", err)
	}

	if status, body := askAPI(t, n, "", "GET", "/keyspaces/orders/keys/k"); status != http.StatusServiceUnavailable {
		t.Errorf("a GET is answered %d: %.200s", status, body)
	}
	resp, err := http.Post("http://"+n.APIAddr()+"/v1/keyspaces/orders/txn", "application/json",
		strings.NewReader(`{"then": [{"op": "get", "key": "k"}, {"op": "put", "key": "http", "value": "v"}]}`))
	must(t, err)
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); !bytes.Contains(body, []byte(`"maybe_applied":true`)) {
		t.Errorf("a transaction over HTTP is answered %.200s", body)
	}

	for _, step := range [][2]string{{"GET k", "-TRYAGAIN "}, {"GETDEL k", "-UNKNOWN "}, {"EXISTS k", ":0"}, {"EXISTS grpc http", ":2"}} {
		if got := redis(step[0]); !strings.HasPrefix(got, step[1]) {
			t.Errorf("%s: got %.200s, want %s", step[0], got, step[1])
		}
	}
}
