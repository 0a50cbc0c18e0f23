package clienttest_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// sharedReader takes turns with other readers on a link of rate bytes a second.
type sharedReader struct {
	io.Reader
	turn chan struct{}
	rate int
}

func (r sharedReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.turn <- struct{}{}
	<-time.After(time.Duration(n) * time.Second / time.Duration(r.rate))
	<-r.turn
	return n, err
}

// frontendGetter serves "http" or "redis", and returns a function that gets the key "large" on a new connection.
func (n *remoteNode) frontendGetter(kind string, size int) func(over sharedReader) error {
	own, l, memory := n.open("", nil), bufconn.Listen(64<<10), budget.New(16<<20, time.Second)
	n.t.Cleanup(func() { _ = l.Close() })
	request := "GET large\r\n"
	if kind == "http" {
		request = "GET /v1/keyspaces/app/keys/large?raw HTTP/1.1\r\nHost: localhost\r\n\r\n"
		enter := func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, *client.Client, error) {
			return ctx, own, nil
		}
		go func() { _ = http.Serve(l, httpapi.New(httpapi.Config{Enter: enter, Open: true, Memory: memory})) }()
	} else {
		server := redis.NewServer(redis.Config{
			Keyspace: "app", Client: func() *client.Client { return own }, Memory: memory, Logger: slog.Default(),
			Act: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) { return ctx, nil },
		})
		go func() { _ = server.Serve(n.t.Context(), l) }()
	}
	return func(over sharedReader) (err error) {
		var conn net.Conn
		if conn, err = l.Dial(); err != nil {
			return err
		}
		defer conn.Close()
		fmt.Fprint(conn, request)
		over.Reader = conn
		in := bufio.NewReader(over)
		if _, err := in.Peek(1); err != nil {
			return err
		}
		head, _ := in.Peek(in.Buffered())
		if strings.Contains(string(head), "Overloaded") {
			return store.Overloaded
		} else if head[0] == '-' || strings.Contains(string(head), "problem") {
			return errors.New(string(head))
		}
		_, err = in.Discard(size)
		return err
	}
}

func TestLargeGetsOfManyClientsKeepANarrowUplinkBusy(t *testing.T) {
	linktest.Large(t)
	const size, capacity = 1_000_000, 10 // responses in the time of the test
	for _, kind := range []string{"strong", "eventual", "front", "http", "redis"} {
		for _, c := range []struct{ rate, factor int }{{2_000_000, 10}, {64_000, 4}} {
			t.Run(fmt.Sprint(kind, c), func(t *testing.T) {
				clienttest.Bubble(t, func(t *testing.T) {
					n := newRemoteNode(t, size)
					var getters []func() error
					if kind == "http" || kind == "redis" {
						get, uplink := n.frontendGetter(kind, size), sharedReader{turn: make(chan struct{}, 1), rate: c.rate}
						getters = append(getters, func() error { return get(uplink) })
					} else {
						level := map[string]store.Level{"eventual": store.Eventual}[kind]
						for range 20 {
							app := n.open(map[string]string{"front": "n1"}[kind], &n.rules).Keyspace("app")
							getters = append(getters, func() error { _, err := app.Get(t.Context(), "large", client.At(level)); return err })
						}
						n.limit(int64(c.rate), 0)
					}

					var calls sync.WaitGroup
					var served, rejected atomic.Int64
					began, each, total := time.Now(), size*time.Second/time.Duration(c.rate), capacity*c.factor
					for i := range total {
						calls.Go(func() {
							if err := getters[i%len(getters)](); err == nil {
								served.Add(1)
							} else if errors.Is(err, store.Overloaded) {
								rejected.Add(1)
							} else {
								t.Log(err)
							}
						})
						time.Sleep(each / time.Duration(c.factor))
					}
					calls.Wait()
					possible, failed := int64(time.Since(began)/each), int64(total)-served.Load()
					t.Logf("%d of %d possible gets succeeded, and %d of %d failures are Overloaded", served.Load(), possible, rejected.Load(), failed)
					if served.Load()*100 < possible*80 || rejected.Load()*100 < failed*95 || possible > capacity*5/2 {
						t.Fail()
					}
				})
			})
		}
	}
}

func TestSlowReadersDoNotHoldUpOthers(t *testing.T) {
	for _, rate := range []int{1000, 32_000} {
		clienttest.Bubble(t, func(t *testing.T) {
			get := newRemoteNode(t, store.MaxValue).frontendGetter("http", store.MaxValue)
			var slow sync.WaitGroup
			defer slow.Wait()
			for range 2 {
				slow.Go(func() { _ = get(sharedReader{turn: make(chan struct{}, 1), rate: rate}) })
			}
			for range 5 {
				time.Sleep(2 * time.Second)
				began := time.Now()
				if err := get(sharedReader{turn: make(chan struct{}, 1), rate: 1e9}); err != nil || time.Since(began) > time.Second {
					t.Errorf("beside two readers of %d bytes a second, a get took %v: %v", rate, time.Since(began), err)
				}
			}
		})
	}
}
