package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// sustain writes the keys of each system, and then runs so many requests once. The median of short rounds would leave
// out the compactions.
func sustain(ctx context.Context, all []*contender, requests int) error {
	for _, c := range all {
		if err := c.fill(ctx); err != nil {
			return err
		}
	}
	for _, c := range all {
		order := make([]int, requests)
		for i := range order {
			order[i] = rand.IntN(c.row.Keys)
		}
		res, err := c.run(ctx, plan{order: order})
		if err != nil {
			return err
		}
		c.awaitIdle(ctx)
		c.record(res)
	}
	return ctx.Err()
}

// cacheFiller is a system whose servers can each be made to read a range.
type cacheFiller interface {
	readEverywhere(ctx context.Context, from, to string) error
}

// warm writes the keys, and brings the system into the state that it has after hours of reads. It runs the load for
// the given time, and then each server reads all keys.
func (c *contender) warm(ctx context.Context, length time.Duration) error {
	if err := c.fill(ctx); err != nil {
		return err
	}
	if _, err := c.run(ctx, forTime(length)); err != nil {
		return err
	}
	c.awaitIdle(ctx)
	const step = 50_000 // etcd answers a range with one message
	for n := 0; n < c.row.Keys; n += step {
		if err := c.system.(cacheFiller).readEverywhere(ctx, key(c.row.Value, n), key(c.row.Value, n+step)); err != nil {
			return fmt.Errorf("%s, reading all keys: %w", c.name, err)
		}
	}
	c.awaitIdle(ctx)
	return nil
}

// readEverywhere counts the keys, which reads the blocks that hold their values.
func (d *dialkv) readEverywhere(ctx context.Context, from, to string) error {
	for i := range d.seeds {
		conn, err := d.connectAt(ctx, fmt.Sprint("n", i+1))
		if err != nil {
			return err
		}
		_, err = conn.keyspaces[0].Count(ctx, store.Query{Key: from, To: to}, client.At(store.Eventual))
		if conn.close(); err != nil {
			return err
		}
	}
	return nil
}

func (e *etcd) readEverywhere(ctx context.Context, from, to string) error {
	for _, endpoint := range e.endpoints {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
		if err != nil {
			return err
		}
		_, err = c.Get(ctx, from, clientv3.WithRange(to), clientv3.WithSerializable())
		if err := errors.Join(err, c.Close()); err != nil {
			return err
		}
	}
	return nil
}

// queue is a connection for the rows about queues.
type queue interface {
	// first reads the first key with the prefix r.key.
	first(ctx context.Context, r request) error
	deleteAll(ctx context.Context, keys []string) error
}

// drainQueue leaves a queue with one key. If used is set, all keys of the row have passed through it before.
func (c *contender) drainQueue(ctx context.Context, used bool) error {
	conn, err := c.connect(ctx, 1)
	if err != nil {
		return err
	}
	defer conn.close()
	const batch = 250
	for from := 0; used && from < c.row.Keys; from += batch {
		var keys []string
		var puts []request
		for n := from; n < min(from+batch, c.row.Keys); n++ {
			keys = append(keys, key(c.row.Value, n))
			puts = append(puts, request{key: key(c.row.Value, n), value: make([]byte, c.row.Value)})
		}
		if err := errors.Join(conn.fill(ctx, puts), conn.(queue).deleteAll(ctx, keys)); err != nil {
			return err
		}
	}
	return conn.fill(ctx, []request{{key: key(c.row.Value, c.row.Keys), value: make([]byte, c.row.Value)}})
}

func (d dialkvConnection) first(ctx context.Context, r request) error {
	page, err := d.keyspace(r).Read(ctx, store.Query{Prefix: r.key, Limit: 1})
	if err == nil && len(page.Items) != 1 {
		return errNoValue
	}
	return err
}

func (d dialkvConnection) deleteAll(ctx context.Context, keys []string) error {
	commands := make([]store.Command, len(keys))
	for i, key := range keys {
		commands[i] = store.Command{Op: store.Delete, Key: key}
	}
	done, err := d.keyspaces[0].Batch(ctx, commands, d.everywhere...)
	for _, one := range done {
		err = errors.Join(err, one.Err)
	}
	return err
}
