//go:build !js

package frontends

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/link"
)

// ServeRedis serves clients of Redis until ctx ends. The node goes on if that fails.
func (s *Servers) ServeRedis(ctx context.Context) error {
	if s.redis == nil {
		return nil
	}
	server := redis.NewServer(redis.Config{
		Node: s.cfg.Node, Keyspace: s.cfg.RedisKeyspace, Tokens: s.cfg.Certs != nil, Act: s.actFor, Memory: s.cfg.Buffers, Logger: s.cfg.Logger,
		CheckWriter: s.cfg.RPC.CheckWriter, Scripts: &s.scripts, Clock: s.cfg.Clock,
		Failed:          func(err error) { s.cfg.Failed("redis", err) },
		DefaultKeyspace: func() string { return s.backend.Load().Catalog.DefaultKeyspace() },
		Client: func() *client.Client {
			if b := s.backend.Load(); b != nil {
				return b.Client
			}
			return nil
		},
	})
	s.redis.Budget = s.cfg.Files
	s.cfg.Logger.Info("serving the Redis protocol", "node", s.cfg.Node, "address", s.reachable(s.redis))
	if err := server.Serve(ctx, s.redis.Listener(min(redis.MaxConns, link.MaxFiles()/8), redis.Spare)); err != nil {
		s.cfg.Logger.Error("clients of Redis are not served any more", "node", s.cfg.Node, "error", err)
	}
	return nil
}
