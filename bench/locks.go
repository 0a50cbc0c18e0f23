package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncpool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"
)

// lockService is a cp cluster whose clients take and release a lock in place of each put. They use the
// library redsync, and the Redis protocol of all nodes.
type lockService struct {
	*dialkv
	addrs []string
}

func startLockService(ctx context.Context, p programs, dir string) (system, error) {
	started, err := cluster{mode: "cp"}.start(ctx, p, dir)
	if err != nil {
		return nil, err
	}
	s := &lockService{dialkv: started.(*dialkv)}
	if err := s.serveRedis(ctx); err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// serveRedis restarts each node with an address for the Redis protocol.
func (s *lockService) serveRedis(ctx context.Context) (err error) {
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
