package httpapi

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
)

// grantJSON asks for a lease.
type grantJSON struct {
	TTL string `json:"ttl"`
	Key string `json:"key"` // of the group that gets the lease
}

func (c *call) grant() (any, error) {
	var in grantJSON
	if err := c.input(&in); err != nil {
		return nil, err
	}
	ttl, err := parseTTL("ttl", in.TTL, contract.CheckTTL)
	if err != nil {
		return nil, err
	}
	return c.lease(func(ctx context.Context, opts ...client.Option) (*client.Lease, error) {
		return c.keyspace.Grant(ctx, in.Key, ttl, opts...)
	})
}

func (c *call) renew() (any, error) { return c.withLease((*client.Lease).KeepAlive) }

func (c *call) revoke() (any, error) { return c.withLease((*client.Lease).Revoke) }

// withLease calls do with the lease in the path. The parameter "key" selects its group.
func (c *call) withLease(do func(*client.Lease, context.Context, ...client.Option) error) (any, error) {
	p := c.parameters("key")
	if p.err != nil {
		return nil, p.err
	}
	id, err := parseLease(c.key)
	if err != nil {
		return nil, err
	}
	return c.lease(func(ctx context.Context, opts ...client.Option) (*client.Lease, error) {
		lease := c.keyspace.Lease(p.text("key"), id)
		return lease, do(lease, ctx, opts...)
	})
}

func (c *call) lease(do func(context.Context, ...client.Option) (*client.Lease, error)) (any, error) {
	if err := c.occupy(c.api.requests); err != nil {
		return nil, err
	}
	lease, err := do(c.Context(), c.opts...)
	if err != nil {
		return nil, err
	}
	return replies.LeaseOf(lease), nil
}
