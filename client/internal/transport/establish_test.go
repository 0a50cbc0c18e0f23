package transport

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// freezable is a socket that can behave like that of a frozen process: nothing is sent, received or closed. After
// the thaw, the process sees what has happened meanwhile only when it writes, as after a reset from the node.
type freezable struct {
	net.Conn
	frozen *atomic.Bool
	// silent hides the end of the connection, as a firewall does that has forgotten it.
	silent bool

	wrote, closed chan struct{}
	closeOnce     sync.Once
}

func (f *freezable) Read(b []byte) (int, error) {
	n, err := f.Conn.Read(b)
	if !f.frozen.Load() {
		return n, err
	}
	select {
	case f.wrote <- struct{}{}:
	case <-f.closed:
	}
	if f.silent {
		<-f.closed
	}
	return n, err
}

func (f *freezable) Write(b []byte) (int, error) {
	if f.frozen.Load() {
		return len(b), nil
	}
	select {
	case <-f.wrote:
	default:
	}
	_, _ = f.Conn.Write(b) // the kernel accepts bytes for a connection that the peer has closed
	return len(b), nil
}

func (f *freezable) Close() error {
	if f.frozen.Load() {
		return nil
	}
	f.closeOnce.Do(func() { close(f.closed) })
	return f.Conn.Close()
}

func TestWriteAfterAFreezeIsSentOnAWorkingConnection(t *testing.T) {
	for name, c := range map[string]struct {
		frozenFor, want time.Duration
		silent          bool
		dials           int
	}{
		"the node has closed it":      {frozenFor: time.Minute, dials: 2, want: time.Millisecond},
		"a firewall has forgotten it": {frozenFor: time.Minute, silent: true, dials: 2, want: probeTimeout + time.Millisecond},
		"the connection has survived": {frozenFor: 40 * time.Second, dials: 1},
	} {
		t.Run(name, func(t *testing.T) {
			onLine(t, func(t *testing.T, l *line) {
				var frozen atomic.Bool
				dials, writes, dial := 0, 0, l.conns.cfg.Dial
				l.conns.cfg.Dial = func(ctx context.Context, name, addr string) (net.Conn, error) {
					dials++
					raw, err := dial(ctx, name, addr)
					return &freezable{Conn: raw, frozen: &frozen, silent: c.silent, wrote: make(chan struct{}), closed: make(chan struct{})}, err
				}
				l.node.write = func(context.Context, store.Command) (store.Result, error) {
					writes++
					return store.Result{}, nil
				}
				l.conns.Reconnect()
				l.up()
				l.wantAnswer()
				frozen.Store(true)
				time.Sleep(c.frozenFor)
				frozen.Store(false)

				writes = 0
				began := time.Now()
				err := l.conns.RoundTrip(t.Context(), putAt("n1"))
				if took := time.Since(began); err != nil || writes != 1 || dials != c.dials || took > c.want {
					t.Errorf("%d writes and %d dials in %v: %v", writes, dials, took, err)
				}
			})
		})
	}
}

func TestIdleConnectionDoesNotLapse(t *testing.T) {
	onLine(t, func(t *testing.T, l *line) {
		l.wantAnswer()
		time.Sleep(5 * time.Minute)
		if !l.usable() {
			t.Error("the next call would probe the connection")
		}
	})
}

func TestCanRepeat(t *testing.T) {
	cc, read, write := new(Conn), new(kvpb.ReadRequest), new(kvpb.WriteRequest)
	gets := protocol.ToCommand(store.Command{Op: store.Transact, Txn: &store.Txn{Then: []store.Step{{Op: store.Get, Key: "k"}}}})
	for name, c := range map[string]struct {
		x    Exchange
		err  error
		want bool
	}{
		"unsent write":     {Exchange{Conn: cc, Request: write, Reach: Unsent}, store.Unavailable, true},
		"unanswered write": {Exchange{Conn: cc, Request: write, Reach: Unanswered}, store.Unknown, false},
		"unanswered read":  {Exchange{Conn: cc, Request: read, Reach: Unanswered}, store.Unknown, true},
		"unanswered gets":  {Exchange{Conn: cc, Request: gets, Reach: Unanswered}, store.Unknown, true},
		"unanswered watch": {Exchange{Conn: cc, Reach: Unanswered}, store.Unknown, true},
		"rejected watch":   {Exchange{Conn: cc, Reach: Answered}, store.Unavailable, false},
		"invalid request":  {Exchange{Conn: cc, Request: write, Reach: Unsent}, store.TooLarge, false},
		"failed dial":      {Exchange{Request: read, Reach: Unsent}, store.Unavailable, false},
		"timeout":          {Exchange{Conn: cc, Request: read, Reach: Unanswered, Wait: Wait{Err: context.DeadlineExceeded}}, store.Unknown, false},
		"success":          {Exchange{Conn: cc, Request: read, Reach: Answered}, nil, false},
	} {
		if got := c.x.CanRepeat(c.err); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
