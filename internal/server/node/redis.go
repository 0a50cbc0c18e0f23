package node

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/link"
)

// serveRedis serves clients of Redis until ctx ends. The node goes on if that fails.
func (n *Node) serveRedis(ctx context.Context) error {
	if n.redis == nil {
		return nil
	}
	server := redis.NewServer(redis.Config{
		Node: n.cfg.Node, Keyspace: n.cfg.Network.RedisKeyspace, Tokens: n.certs != nil, Act: n.actFor, Memory: n.buffers, Logger: n.cfg.Logger,
		Client: func() *client.Client {
			if !n.joined.Load() {
				return nil
			}
			return n.own
		},
	})
	n.redis.Budget = n.files
	if err := server.Serve(ctx, n.redis.Listener(min(redis.MaxConns, link.MaxFiles()/8), redis.Spare)); err != nil {
		n.cfg.Logger.Error("clients of Redis are not served any more", "node", n.cfg.Node, "error", err)
	}
	return nil
}

// RedisAddr returns the address for clients of Redis, or "".
func (n *Node) RedisAddr() string {
	if n.redis == nil {
		return ""
	}
	return n.reachable(n.redis)
}
