package main

import (
	"context"
	"errors"
	"fmt"
)

// redisNodes is a cluster whose nodes also serve the Redis protocol.
type redisNodes struct {
	*dialkv
	addrs []string
}

func startRedisNodes(ctx context.Context, p programs, dir, mode string) (*redisNodes, error) {
	started, err := cluster{mode: mode}.start(ctx, p, dir)
	if err != nil {
		return nil, err
	}
	s := &redisNodes{dialkv: started.(*dialkv)}
	if err := s.serveRedis(ctx); err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// serveRedis restarts each node with an address for the Redis protocol.
func (s *redisNodes) serveRedis(ctx context.Context) (err error) {
	if s.addrs, err = freeAddresses(len(s.servers)); err != nil {
		return err
	}
	for i, addr := range s.addrs {
		node := fmt.Sprint("n", i+1)
		if _, err := s.run(ctx, "node", "kill", node); err != nil {
			return err
		}
		restart := s.command(ctx, "node", "restart", node)
		restart.Env = append(restart.Env, "KV_REDIS="+addr)
		if out, err := restart.CombinedOutput(); err != nil {
			return fmt.Errorf("restart %s: %w: %s", node, err, out)
		}
	}
	return s.findNodes(ctx)
}
