package main

import (
	"context"
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

var _ caller = etcdConnection{}

// scan reads the whole range with one request, which takes no less memory than the range.
func (e etcdConnection) scan(ctx context.Context, r request) (found int, err error) {
	all, err := e.leader[r.client%shared].Get(ctx, r.key, clientv3.WithPrefix())
	if err != nil {
		return 0, err
	}
	for _, kv := range all.Kvs {
		if r.check(kv.Value) == nil {
			found++
		}
	}
	return found, nil
}

func (e etcdConnection) count(ctx context.Context, r request) (int, error) {
	all, err := e.leader[r.client%shared].Get(ctx, r.key, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(all.Count), nil
}

// session returns the session of r.client, which keeps one lease for the whole run.
func (e etcdConnection) session(r request) (_ *concurrency.Session, err error) {
	if e.sessions[r.client] == nil {
		e.sessions[r.client], err = concurrency.NewSession(e.leader[r.client%shared])
	}
	return e.sessions[r.client], err
}

func (e etcdConnection) lockAndUnlock(ctx context.Context, r request) error {
	session, err := e.session(r)
	if err != nil {
		return err
	}
	mutex := concurrency.NewMutex(session, r.key)
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	return mutex.Unlock(ctx)
}

func (e etcdConnection) update(ctx context.Context, r request) error {
	_, err := concurrency.NewSTM(e.leader[r.client%shared], func(stm concurrency.STM) error {
		stm.Get(r.key)
		stm.Put(r.key, string(r.value))
		return nil
	}, concurrency.WithAbortContext(ctx))
	return err
}

func (e etcdConnection) keepAlive(ctx context.Context, r request) error {
	session, err := e.session(r)
	if err != nil {
		return err
	}
	_, err = session.Client().KeepAliveOnce(ctx, session.Lease())
	return err
}

// putWithTTL grants a lease for the key, because etcd has no other TTL.
func (e etcdConnection) putWithTTL(ctx context.Context, r request) error {
	c := e.leader[r.client%shared]
	lease, err := c.Grant(ctx, int64(ttl/time.Second))
	if err != nil {
		return err
	}
	_, err = c.Put(ctx, r.key, string(r.value), clientv3.WithLease(lease.ID))
	return err
}

// watch spreads the watches over all servers.
func (e etcdConnection) watch(ctx context.Context, r request) (watcher, error) {
	responses := e.any[r.client%shared].Watch(ctx, r.key, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	next := func(deliver func([]byte)) error {
		response, ok := <-responses
		if !ok {
			return io.EOF
		}
		for _, event := range response.Events {
			deliver(event.Kv.Value)
		}
		return response.Err()
	}
	return next, next(nil) // the first response has no events, and confirms the watch
}
