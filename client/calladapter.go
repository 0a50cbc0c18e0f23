package client

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// forCalls returns the settings of package call. The defaults must be filled in.
func (c Config) forCalls(owner admission.Owner, defaultBulkhead bool) call.Settings {
	b := c.Resilience.Bulkhead
	return call.Settings{
		At: c.At, Timeout: c.Timeout, Attempts: c.Attempts, Retries: c.Resilience.Budget > 0, Backoff: c.Resilience.Backoff.wait,
		Bulkhead: call.Bulkhead{Calls: b.Calls, Wait: b.Wait, Off: b.Off, Default: defaultBulkhead},
		Owner:    owner, OwnDial: c.Dial != nil,
	}
}

// newCall returns a call on a group. The caller sets its request.
func (c *Client) newCall(kind call.Kind, name string, ks *shard.Keyspace, group store.GroupID) *call.Call {
	return &call.Call{Operation: call.Operation{Caller: &c.caller, Kind: kind, Name: name, Keyspace: ks, Group: group}}
}

// callClient implements call.Client.
type callClient struct{ c *Client }

func (a callClient) Closed() bool                                     { return a.c.pool.Closed() }
func (a callClient) Pause(ctx context.Context, d time.Duration) error { return a.c.pause(ctx, d) }
func (a callClient) Contact(ctx context.Context) error                { return a.c.contact(ctx, "") }
func (a callClient) MayBePaused(ks *shard.Keyspace) bool              { return a.c.mayBePaused(ks) }
func (a callClient) ForCaller(ctx context.Context, err error) error   { return a.c.forCaller(ctx, err) }
