package main

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

var _ caller = dialkvConnection{}

// keyspace returns the keyspace of the Go client that sends the request.
func (d dialkvConnection) keyspace(r request) *client.Keyspace {
	return d.keyspaces[r.client%len(d.keyspaces)]
}

func (d dialkvConnection) scan(ctx context.Context, r request) (found int, err error) {
	for item, err := range d.keyspace(r).Scan(ctx, store.Query{Prefix: r.key}) {
		if err != nil {
			return 0, err
		}
		if r.check(item.Value) == nil {
			found++
		}
	}
	return found, nil
}

func (d dialkvConnection) count(ctx context.Context, r request) (int, error) {
	n, err := d.keyspace(r).Count(ctx, store.Query{Prefix: r.key})
	return int(n), err
}

func (d dialkvConnection) lockAndUnlock(ctx context.Context, r request) error {
	lock, err := d.keyspace(r).Lock(ctx, r.key, ttl)
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}

func (d dialkvConnection) update(ctx context.Context, r request) error {
	_, err := d.keyspace(r).Update(ctx, r.key, func(client.Item) ([]byte, error) { return r.value, nil })
	return err
}

func (d dialkvConnection) keepAlive(ctx context.Context, r request) (err error) {
	if d.leases[r.client] == nil {
		if d.leases[r.client], err = d.keyspace(r).Grant(ctx, "", ttl); err != nil {
			return err
		}
	}
	return d.leases[r.client].KeepAlive(ctx)
}

func (d dialkvConnection) putWithTTL(ctx context.Context, r request) error {
	_, err := d.keyspace(r).Put(ctx, r.key, r.value, client.WithTTL(ttl))
	return err
}

func (d dialkvConnection) watch(ctx context.Context, r request) (watcher, error) {
	w, err := d.keyspace(r).Watch(ctx, store.WatchQuery{Prefix: r.key})
	if err != nil {
		return nil, err
	}
	return func(deliver func([]byte)) error {
		change, err := w.Next(ctx)
		for _, e := range change.Events {
			deliver(e.Value)
		}
		return err
	}, nil
}
