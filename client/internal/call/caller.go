package call

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client/internal/retrybudget"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
)

// Caller has what the calls of one client share. Its fields must be set before the first call.
type Caller struct {
	Settings
	Events  Events
	Tracing Tracing

	Client    Client
	Router    *route.Router
	Discovery *route.Discovery
	Transport transport.Transport
	Budget    *retrybudget.Budget
	// Local and Tap belong to the node whose own client this is. Local is nil for other clients.
	Local protocol.Local
	Tap   tap.Port

	Sizes Sizes
	gates admission.Gates[lane]
	// reroutedAt is when forwarding last started or stopped; nil: never.
	reroutedAt atomic.Pointer[time.Time]
}

// Settings are the parts of client.Config that calls obey, with their defaults filled in.
type Settings struct {
	At       string
	Timeout  time.Duration
	Attempts int
	// Retries is false if the retry budget allows none.
	Retries bool
	// Backoff returns wait number n of a call. last is the wait before it.
	Backoff  func(n int, last time.Duration) time.Duration
	Bulkhead Bulkhead
	// Owner names the client in its rejections.
	Owner admission.Owner
	// OwnDial is set if the program connects to the nodes itself, so that their addresses say nothing.
	OwnDial bool
}

// Bulkhead is client.Bulkhead.
type Bulkhead struct {
	Calls uint
	Wait  time.Duration
	Off   bool
	// Default is set if the program has configured none.
	Default bool
}

// Client is the client to which the calls belong.
type Client interface {
	// Closed reports whether requests can no longer be sent.
	Closed() bool
	// Pause waits. It returns an error if ctx ends or the client is closed before.
	Pause(ctx context.Context, d time.Duration) error
	// Contact fetches the topology.
	Contact(ctx context.Context) error
	// MayBePaused reports whether a migration of the keyspace is running, or has just finished.
	MayBePaused(*shard.Keyspace) bool
	// ForCaller returns an error as the application gets it.
	ForCaller(ctx context.Context, err error) error
}

// Rerouted notes that the client has found another way to the nodes, which gives calls in progress their time again.
func (c *Caller) Rerouted() { c.reroutedAt.Store(new(time.Now())) }

// isLocal reports whether this is the own client of the node.
func (c *Caller) isLocal(node string) bool { return c.Local != nil && c.Local.Node() == node }
