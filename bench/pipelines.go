package main

import (
	"context"
	"errors"
	"sync"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

const (
	// pipelineDepth is how many clients of the load share a Redis connection.
	pipelineDepth = 16
	// pipelineWait is how long a pipeline waits for a missing client, as at the end of a run.
	pipelineWait = 10 * time.Millisecond
)

// pipelineService is an ap cluster whose clients read over the Redis protocol. Each pipeline has one GET of each client
// of its connection, so as many reads are in progress as with the Go client.
type pipelineService struct{ *redisNodes }

func startPipelineService(ctx context.Context, p programs, dir string) (system, error) {
	nodes, err := startRedisNodes(ctx, p, dir, "ap")
	if err != nil {
		return nil, err
	}
	return &pipelineService{nodes}, nil
}

func (s *pipelineService) connect(ctx context.Context, clients int) (connection, error) {
	plain, err := s.dialkv.connect(ctx, clients)
	if err != nil {
		return nil, err
	}
	conn := &pipelineConnection{connection: plain}
	for first := 0; first < clients; first += pipelineDepth {
		addr := s.addrs[len(conn.queues)%len(s.addrs)]
		gets := make(chan pipelinedGet, min(pipelineDepth, clients-first))
		conn.queues = append(conn.queues, gets)
		conn.senders.Go(func() { sendPipelines(ctx, addr, gets) })
	}
	return conn, nil
}

type pipelineConnection struct {
	connection
	// queues has one channel for each Redis connection. Its capacity is the number of its clients.
	queues  []chan pipelinedGet
	senders sync.WaitGroup
}

// pipelinedGet is a GET whose client waits for done.
type pipelinedGet struct {
	cmd  *goredis.StringCmd
	done chan struct{}
}

func (c *pipelineConnection) defaultGet(ctx context.Context, r request) error {
	get := pipelinedGet{goredis.NewStringCmd(ctx, "get", r.key), make(chan struct{})}
	c.queues[r.client/pipelineDepth] <- get
	<-get.done
	value, err := get.cmd.Bytes()
	if err != nil && !errors.Is(err, goredis.Nil) {
		return err
	}
	return r.check(value)
}

func (c *pipelineConnection) close() {
	for _, gets := range c.queues {
		close(gets)
	}
	c.senders.Wait()
	c.connection.close()
}

// sendPipelines sends the GETs over one connection, until their channel is closed.
func sendPipelines(ctx context.Context, addr string, gets <-chan pipelinedGet) {
	c := goredis.NewClient(&goredis.Options{Addr: addr, PoolSize: 1, ReadTimeout: 10 * time.Second})
	defer c.Close()
	for first := range gets {
		all, pipeline := fillPipeline(first, gets), c.Pipeline()
		for _, get := range all {
			_ = pipeline.Process(ctx, get.cmd) // it only queues the command
		}
		_, _ = pipeline.Exec(ctx) // each command has its error
		for _, get := range all {
			close(get.done)
		}
	}
}

// fillPipeline returns the first GET and those of the connection's other clients.
func fillPipeline(first pipelinedGet, gets <-chan pipelinedGet) []pipelinedGet {
	all, late := []pipelinedGet{first}, time.After(pipelineWait)
	for len(all) < cap(gets) {
		select {
		case get := <-gets:
			all = append(all, get)
		case <-late:
			return all
		}
	}
	return all
}
