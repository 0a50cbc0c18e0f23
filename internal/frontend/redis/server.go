// Package redis lets clients of Redis use a cluster: it serves RESP2 and RESP3 with the node's own
// client.
//
// Commands of a connection that arrive together run concurrently, except that each waits for the earlier
// ones with which it has a key in common. They are answered in order.
package redis

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/script"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/internal/frontend/redis/scriptstore"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/security/certs"
)

// Limits of the server.
const (
	// MaxConns is how many connections may be open.
	MaxConns = 4096
	// Spare is how long a connection must be silent before it is closed for a new one.
	Spare = time.Minute

	handshakeTime = 10 * time.Second
	drainTime     = 50 * time.Millisecond // for input behind an error that ends the connection
	endTime       = time.Second           // for commands in progress when the server ends
)

// Config configures a server.
type Config struct {
	Node string
	// Client returns the node's own client, or nil as long as there is none.
	Client func() *client.Client
	// Act returns a context in which that client acts for whoever has shown a certificate or sent a
	// token. The state is nil without TLS.
	Act func(ctx context.Context, state *tls.ConnectionState, token string) (context.Context, error)
	// CheckWriter, if set, returns an error unless the user of such a context may write some key.
	CheckWriter func(context.Context) error
	// Scripts has the sources of scripts. If it is nil, the server shares them with no other node.
	Scripts *scriptstore.Store
	// Tokens reports that clients are identified.
	Tokens bool
	// Keyspace is the name of the keyspace that is database 0.
	Keyspace string
	// DefaultKeyspace, if set, returns that name if Keyspace is empty, or "" if there is none. It is called only
	// when there is a client.
	DefaultKeyspace func() string
	// Memory, if set, limits large commands, large answers and pipelines. Without room in it, large ones are
	// refused, and each connection has one command in progress.
	Memory *budget.Budget
	// Clock is the wall clock, for TIME and for keys that end at a point in time; nil is time.Now.
	Clock  func() time.Time
	Logger *slog.Logger
	// Failed, if set, is called with the error of each command that fails.
	Failed func(error)
}

// Server serves clients of Redis.
type Server struct {
	cfg      Config
	commands map[string]*command
	cursors  cursors
	queues   txn.Queues
	compiled script.Cache
	runner   *script.Runner
	workers  workers
	lastID   atomic.Int64 // of a connection

	mu     sync.Mutex
	open   map[*conn]struct{}
	ending bool
}

// NewServer returns a server.
func NewServer(cfg Config) *Server {
	if cfg.Scripts == nil {
		cfg.Scripts = new(scriptstore.Store)
	}
	if cfg.DefaultKeyspace == nil {
		cfg.DefaultKeyspace = func() string { return "" }
	}
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	s := &Server{cfg: cfg, commands: commands, runner: script.NewRunner(), open: make(map[*conn]struct{})}
	s.queues.RoundTrip, s.queues.Memory = cfg.Scripts.RoundTrip, cfg.Memory
	return s
}

// Serve serves the connections of a listener until ctx ends, and then returns nil. Commands in progress
// have a second to complete.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var conns sync.WaitGroup
	var failed error
	for {
		raw, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				failed = err
			}
			break
		}
		conns.Go(func() { s.ServeConn(life, raw) })
	}
	s.end()
	late := time.AfterFunc(endTime, func() {
		cancel()
		s.closeAll()
	})
	defer late.Stop()
	conns.Wait()
	return failed
}

// end makes each connection end after the commands that have arrived.
func (s *Server) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ending = true
	for c := range s.open {
		_ = c.raw.SetReadDeadline(time.Unix(1, 0)) // it may be closed
	}
}

func (s *Server) closeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		_ = c.raw.Close() // its goroutine notices
	}
}

// add returns false if the server is ending.
func (s *Server) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ending {
		s.open[c] = struct{}{}
	}
	return !s.ending
}

func (s *Server) remove(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
}

// ServeConn serves one connection until it is closed.
func (s *Server) ServeConn(ctx context.Context, raw net.Conn) {
	defer raw.Close()
	c := newConn(s, raw)
	if !s.add(c) {
		return
	}
	defer s.remove(c)
	ctx = protocol.WithHost(ctx, raw.RemoteAddr())
	if secured, ok := raw.(*tls.Conn); ok {
		shake, cancel := context.WithTimeout(ctx, handshakeTime)
		err := secured.HandshakeContext(shake)
		cancel()
		if err != nil {
			return
		}
		state := secured.ConnectionState()
		c.tls = &state
		defer closeAtExpiry(raw, &state)()
	}
	c.serve(ctx)
}

// closeAtExpiry closes a connection when the client's certificate expires, so that the client reconnects with a renewed
// one. Commands in progress have endTime to complete. A certificate that has expired already closes nothing, because
// its client must get the error of Config.Act.
func closeAtExpiry(raw net.Conn, state *tls.ConnectionState) (stop func()) {
	left, ok := certs.Remaining(state)
	if !ok || left < 0 {
		return func() {}
	}
	drain := time.AfterFunc(left, func() { _ = raw.SetReadDeadline(time.Unix(1, 0)) }) // it may be closed
	end := time.AfterFunc(max(left, left+endTime), func() { _ = raw.Close() })         // the sum overflows after 292 years
	return func() {
		drain.Stop()
		end.Stop()
	}
}

// recovered makes a panic of a handler the error of its command. It must be deferred.
func (k *call) recovered(err *error) {
	if value := recover(); value != nil {
		cfg := &k.server.cfg
		cfg.Logger.Error("a command panicked", "node", cfg.Node, "command", k.name, "value", value, "stack", string(debug.Stack()))
		*err = errPanicked
	}
}

var errPanicked = refusal("UNKNOWN the node failed while it served the command, which may have been applied")
