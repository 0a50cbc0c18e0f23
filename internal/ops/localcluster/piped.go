//go:build !js

package localcluster

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/internal/frontend/redis"
)

// Piped is a cluster in memory that also serves the HTTP API and the Redis protocol, over pipes, which work in
// virtual time. Each connection has a server of its own, which calls one node and knows no users.
type Piped struct{ *Memory }

// DialHTTP connects to the HTTP API of a node.
func (p Piped) DialHTTP(ctx context.Context, node string) (net.Conn, error) {
	return p.dial(ctx, node, func(l net.Listener, own *client.Client) error {
		enter := func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, *client.Client, error) {
			return ctx, own, nil
		}
		return (&http.Server{Handler: httpapi.New(httpapi.Config{Enter: enter, Open: true}), ReadHeaderTimeout: time.Minute}).Serve(l)
	})
}

// DialRedis connects to the Redis protocol of a node.
func (p Piped) DialRedis(ctx context.Context, node string) (net.Conn, error) {
	return p.dial(ctx, node, func(l net.Listener, own *client.Client) error {
		return redis.NewServer(redis.Config{
			Node: node, Client: func() *client.Client { return own }, Logger: slog.Default(),
			Act: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) { return ctx, nil },
		}).Serve(context.WithoutCancel(ctx), l)
	})
}

// dial starts a server for one connection. The server ends when the connection is closed.
func (p Piped) dial(ctx context.Context, node string, serve func(net.Listener, *client.Client) error) (net.Conn, error) {
	own, err := p.Client(ctx, node)
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	l, done := &pipeListener{far: make(chan net.Conn, 1), addr: far.LocalAddr()}, make(chan struct{})
	l.far <- far
	go func() {
		defer close(done)
		_ = serve(l, own) // returns net.ErrClosed
	}()
	return pipeEnd{near, sync.OnceFunc(func() {
		close(l.far)
		_ = own.Close() // it ends the requests in progress
		<-done
	})}, nil
}

// pipeListener accepts the server's end of a pipe.
type pipeListener struct {
	far  chan net.Conn
	addr net.Addr
}

func (l *pipeListener) Addr() net.Addr { return l.addr }
func (l *pipeListener) Close() error   { return nil }

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l.far; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// pipeEnd is the client's end of a pipe.
type pipeEnd struct {
	net.Conn
	stop func() // ends the server
}

func (e pipeEnd) Close() error {
	defer e.stop()
	return e.Conn.Close()
}
