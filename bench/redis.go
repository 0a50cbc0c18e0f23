package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

const installRedis = `redis-server is not installed, so the rows against Redis are left out. To have them:
  Debian, Ubuntu   apt-get install redis-server
  Fedora           dnf install redis
  macOS            brew install redis`

// redis is a redis-server and its replicas. Each syncs its log after a write, and the primary does
// so before it answers. It does not wait for the replicas.
type redis struct {
	children
	addr string // of the primary
	info string // of the primary
}

// redisReplicas is a number of replicas.
type redisReplicas int

func (n redisReplicas) start(ctx context.Context, _ programs, dir string) (system, error) {
	addresses, err := freeAddresses(1 + int(n))
	if err != nil {
		return nil, err
	}
	r := &redis{addr: addresses[0]}
	logs := make([]bytes.Buffer, len(addresses))
	for i, addr := range addresses {
		if err := r.startServer(ctx, addr, filepath.Join(dir, strconv.Itoa(i)), &logs[i]); err != nil {
			return nil, errors.Join(err, r.stop())
		}
	}
	c := r.client(1)
	defer c.Close()
	err = retry(ctx, time.Now().Add(20*time.Second), func() (err error) {
		r.info, err = c.Info(ctx).Result()
		if online := strings.Count(r.info, "state=online"); err == nil && online < int(n) {
			return fmt.Errorf("%d of %d replicas are online", online, n)
		}
		return err
	})
	if err != nil {
		err = errors.Join(fmt.Errorf("redis-server is not ready: %w", err), r.stop())
		for i := range logs {
			err = fmt.Errorf("%w\n%s", err, &logs[i])
		}
		return nil, err
	}
	return r, nil
}

// startServer starts the primary if addr is r.addr, and otherwise a replica.
func (r *redis) startServer(ctx context.Context, addr, dir string, log io.Writer) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	host, port, _ := strings.Cut(addr, ":")
	cmd := exec.CommandContext(ctx, "redis-server", "--bind", host, "--port", port, "--dir", dir, "--loglevel", "warning",
		"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--repl-diskless-sync-delay", "0")
	if addr != r.addr {
		host, port, _ := strings.Cut(r.addr, ":")
		cmd.Args = append(cmd.Args, "--replicaof", host, port)
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.WaitDelay = time.Second // a child that rewrites the log may hold the pipe open
	return r.add(cmd, dir)
}

func (r *redis) client(connections int) *goredis.Client {
	return goredis.NewClient(&goredis.Options{Addr: r.addr, PoolSize: connections, ReadTimeout: 10 * time.Second})
}

func (r *redis) version() string {
	for line := range strings.Lines(r.info) {
		if v, ok := strings.CutPrefix(line, "redis_version:"); ok {
			return "Redis " + strings.TrimSpace(v)
		}
	}
	return "Redis of unknown version"
}

func (r *redis) connect(_ context.Context, clients int) (connection, error) {
	return redisConnection{r.client(clients)}, nil
}

// redisConnection has a connection for each client, as applications use Redis.
type redisConnection struct{ c *goredis.Client }

func (r redisConnection) put(ctx context.Context, req request) error {
	return r.c.Set(ctx, req.key, req.value, 0).Err()
}

func (r redisConnection) get(ctx context.Context, req request) error {
	value, err := r.c.Get(ctx, req.key).Bytes()
	if err != nil && !errors.Is(err, goredis.Nil) {
		return err
	}
	return req.check(value)
}

func (r redisConnection) staleGet(ctx context.Context, req request) error { return r.get(ctx, req) }

func (r redisConnection) fill(ctx context.Context, puts []request) error {
	_, err := r.c.Pipelined(ctx, func(p goredis.Pipeliner) error {
		for _, r := range puts {
			p.Set(ctx, r.key, r.value, 0)
		}
		return nil
	})
	return err
}

func (r redisConnection) close() { _ = r.c.Close() }
