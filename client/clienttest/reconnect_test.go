package clienttest_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

// breakable is a socket that can lose the next bytes from the node, and end.
type breakable struct {
	net.Conn
	broken atomic.Bool
}

func (b *breakable) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	if b.broken.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// openBreakable returns the keyspace of a client with Config.At, and the last socket that the client has dialed.
func (n *remoteNode) openBreakable() (*client.Keyspace, *atomic.Pointer[breakable]) {
	cfg, err := n.Outside()
	n.must(nil, err)
	last, dial := new(atomic.Pointer[breakable]), cfg.Dial
	cfg.At = "n1"
	cfg.Dial = func(ctx context.Context, name, addr string) (net.Conn, error) {
		raw, err := dial(ctx, name, addr)
		if err != nil {
			return nil, err
		}
		socket := &breakable{Conn: raw}
		last.Store(socket)
		return socket, nil
	}
	c, err := client.Open(n.t.Context(), cfg)
	n.must(nil, err)
	n.t.Cleanup(func() { _ = c.Close() })
	return c.Keyspace("app"), last
}

func callOnce(ctx context.Context, app *client.Keyspace, op string) error {
	if op != "watch" {
		return bulkCall(ctx, app, op, 1)
	}
	watch, err := app.Watch(ctx, store.WatchQuery{Key: "large"})
	if err == nil {
		watch.Close()
	}
	return err
}

func TestAtRepeatsOnlyReadsAfterALostResponse(t *testing.T) {
	for op, want := range map[string]error{"get": nil, "watch": nil, "put": store.Unknown} {
		clienttest.Bubble(t, func(t *testing.T) {
			n := newRemoteNode(t, 1)
			app, socket := n.openBreakable()
			n.must(nil, callOnce(t.Context(), app, "watch"))
			time.Sleep(100 * time.Millisecond)
			socket.Load().broken.Store(true)
			if err := callOnce(t.Context(), app, op); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", op, err, want)
			}
			time.Sleep(time.Second)
			if item, err := app.Get(t.Context(), "large"); err != nil || item.Version > 2 {
				t.Errorf("%s: the key has version %d: %v", op, item.Version, err)
			}
		})
	}
}
