package main

import (
	"context"
	"fmt"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncpool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"
)

// lockService is a cp cluster whose clients take and release a lock in place of each put. They use the
// library redsync, and the Redis protocol of all nodes.
type lockService struct{ *redisNodes }

func startLockService(ctx context.Context, p programs, dir string) (system, error) {
	nodes, err := startRedisNodes(ctx, p, dir, "cp")
	if err != nil {
		return nil, err
	}
	return &lockService{nodes}, nil
}

func (s *lockService) connect(ctx context.Context, clients int) (connection, error) {
	plain, err := s.dialkv.connect(ctx, clients)
	if err != nil {
		return nil, err
	}
	conn := lockConnection{connection: plain}
	for _, addr := range s.addrs {
		c := goredis.NewClient(&goredis.Options{Addr: addr, PoolSize: clients, ReadTimeout: 10 * time.Second})
		conn.clients, conn.locks = append(conn.clients, c), append(conn.locks, redsync.New(redsyncpool.NewPool(c)))
	}
	return conn, nil
}

type lockConnection struct {
	connection
	clients []*goredis.Client
	locks   []*redsync.Redsync // one for each node
}

// put takes and releases a lock that no other client uses.
func (c lockConnection) put(ctx context.Context, r request) error {
	mutex := c.locks[r.client%len(c.locks)].NewMutex(fmt.Sprint("lock/", r.client))
	if err := mutex.LockContext(ctx); err != nil {
		return err
	}
	_, err := mutex.UnlockContext(ctx)
	return err
}

func (c lockConnection) close() {
	for _, client := range c.clients {
		_ = client.Close()
	}
	c.connection.close()
}
