package clustertest

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	kv "github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

// The answers are those of Redis 7.0.15 to the same bytes.
func TestBadInputIsAnsweredAsByRedis(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	other := c.connect(t, 0, "SET a 1")
	for sent, want := range map[string][]string{
		"*1\r\n$99999999999\r\n":                            {"-ERR Protocol error: invalid bulk length", "closed"},
		"*1\r\n$-1\r\n":                                     {"-ERR Protocol error: invalid bulk length", "closed"},
		"*1\r\n$x\r\n":                                      {"-ERR Protocol error: invalid bulk length", "closed"},
		"*1\r\nGET\r\n":                                     {"-ERR Protocol error: expected '$', got 'G'", "closed"},
		"*99999999999\r\n":                                  {"-ERR Protocol error: invalid multibulk length", "closed"},
		"*x\r\n":                                            {"-ERR Protocol error: invalid multibulk length", "closed"},
		"PING \"abc\r\n":                                    {"-ERR Protocol error: unbalanced quotes in request", "closed"},
		"GET \"a\"b\r\n":                                    {"-ERR Protocol error: unbalanced quotes in request", "closed"},
		strings.Repeat("x", 70000):                          {"-ERR Protocol error: too big inline request", "closed"},
		"*" + strings.Repeat("1", 70000):                    {"-ERR Protocol error: too big mbulk count string", "closed"},
		"*1\r\n$4\r\nPINGxx*1\r\n$4\r\nPING\r\n":            {"+PONG", "+PONG"},
		"*0\r\n\r\n*-1\r\n  PING  \"a b\"\r\nPING\n":        {"a b", "+PONG"},
		`ECHO "\x41\n'"` + "\r\n" + `ECHO 'it\'s'` + "\r\n": {"A\n'", "it's"},
		"POST / HTTP/1.1\r\nHost: a\r\n\r\n":                {"closed"},
		"PING\r\nPIN":                                       {"+PONG"},
	} {
		r := c.connect(t, 0)
		r.Send(sent)
		for _, want := range want {
			if got := r.Answer(); got != want {
				t.Errorf("%.40q: got %q, want %q", sent, got, want)
			}
		}
	}
	other.check([2]string{"GET a", "1"})
}

func TestTooLargeCommandIsRefusedAndTheNextOneServed(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	c := start(t, 1)
	r := c.connect(t, 0)
	limit := strings.Repeat("v", store.MaxValue)
	r.Send(redistest.Bulk("SET", "a", limit) + redistest.Bulk("SET", "a", limit+"v") + redistest.Bulk("STRLEN", "a") + redistest.Bulk("GET", "a"))
	for _, want := range []string{"+OK", "-ERR TooLarge: an argument has 1048577 bytes", fmt.Sprint(":", store.MaxValue), limit} {
		if got := r.Answer(); !strings.HasPrefix(got, want) {
			t.Errorf("got %.100q, want %.100q", got, want)
		}
	}
	exists := []string{"EXISTS"}
	for i := range 18 {
		key := fmt.Sprint("large", i)
		exists = append(exists, key)
		r.Send(redistest.Bulk("SET", key, limit))
		if got := r.Answer(); got != "+OK" {
			t.Fatal(got)
		}
	}
	r.check([2]string{strings.Join(exists, " "), ":18"})
	many := make([]string, 1<<20)
	for i := range many {
		many[i] = "k"
	}
	r.Send(redistest.Bulk(append([]string{"DEL"}, many...)...) + redistest.Bulk(append([]string{"EXISTS"}, many[:3000]...)...))
	if got := r.Answer(); !strings.HasPrefix(got, "-ERR TooLarge: the command has 1048577 arguments") {
		t.Errorf("got %.100q", got)
	}
	if got := r.Answer(); got != ":0" {
		t.Errorf("got %.100q", got)
	}
}

func TestPipelineIsAnsweredInOrder(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	for _, keyspace := range []string{"orders", "carts"} {
		r := c.connect(t, 0, "SELECT "+keyspace)
		const rounds = 300
		go func() {
			var all strings.Builder
			for i := range rounds {
				fmt.Fprintf(&all, "SET k%d %d\r\nGET k%d\r\nSET same %d\r\nGET same\r\nPING\r\nECHO %d\r\n", i%7, i, i%7, i, i)
			}
			r.Send(all.String())
		}()
		for i := range rounds {
			for _, want := range []string{"+OK", fmt.Sprint(i), "+OK", fmt.Sprint(i), "+PONG", fmt.Sprint(i)} {
				if got := r.Answer(); got != want {
					t.Fatalf("%s, round %d: got %s, want %s", keyspace, i, got, want)
				}
			}
		}
	}
}

// serve serves a client of the cluster with act, and returns the address.
func (c *cluster) serve(t *testing.T, act func(context.Context) (context.Context, error), change ...func(*redis.Server)) string {
	t.Helper()
	own := c.goClient(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := redis.NewServer(redis.Config{
		Node: "n1", Keyspace: "orders", Logger: slog.New(slog.DiscardHandler), Client: func() *kv.Client { return own },
		Act: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) { return act(ctx) },
	})
	for _, f := range change {
		f(server)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// Commands wait in act until as many are in progress as the test says.
func TestPipelineRunsIndependentCommandsTogether(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	const together = 50
	var waiting atomic.Int32
	waits, all := new(atomic.Bool), make(chan struct{})
	addr := c.serve(t, func(ctx context.Context) (context.Context, error) {
		if waits.Load() {
			if waiting.Add(1) == together {
				close(all)
			}
			select {
			case <-all:
			case <-time.After(30 * time.Second):
				return ctx, &store.Error{Code: store.Unavailable, Msg: "the others were not begun"}
			}
		}
		return ctx, nil
	})
	r := dial(t, addr, "SET a 1")
	waits.Store(true)
	var sent strings.Builder
	for i := range together {
		fmt.Fprintf(&sent, "GET k%d\r\n", i)
	}
	r.Send(sent.String())
	for range together {
		if got := r.Answer(); got != "nil" {
			t.Fatal(got)
		}
	}
}

// So the limits for a host apply to each client, and not to all of a node together.
func TestCommandsAreSentForTheHostOfTheClient(t *testing.T) {
	t.Parallel()
	host := make(chan string, 1)
	dial(t, start(t, 1).serve(t, func(ctx context.Context) (context.Context, error) {
		host <- protocol.HostOf(ctx)
		return ctx, nil
	}), "PING")
	if got := <-host; got != "127.0.0.1" {
		t.Errorf("the host is %q", got)
	}
}

func TestPanicEndsOneCommand(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	var panics atomic.Bool
	r := dial(t, c.serve(t, func(ctx context.Context) (context.Context, error) {
		if panics.Swap(false) {
			panic("planted")
		}
		return ctx, nil
	}))
	panics.Store(true)
	r.check([][2]string{{"SET a 1", "-UNKNOWN…"}, {"SET a 1", "+OK"}}...)
}
