package main

import (
	"context"
	"fmt"
	"time"
)

// caller is a connection with the calls beyond puts and gets. Those of dialkv and of etcd are callers.
type caller interface {
	// scan reads the keys with the prefix r.key and their values, and returns how many have the expected size.
	scan(ctx context.Context, r request) (int, error)
	// count returns the number of keys with the prefix r.key.
	count(ctx context.Context, r request) (int, error)
	// lockAndUnlock waits for the lock r.key, and releases it.
	lockAndUnlock(ctx context.Context, r request) error
	// update reads a key and replaces its value, and begins again if the key has changed in between.
	update(ctx context.Context, r request) error
	// keepAlive renews the lease of r.client, which its first call grants.
	keepAlive(ctx context.Context, r request) error
	putWithTTL(ctx context.Context, r request) error
	// watch returns an established watch of the prefix r.key, which lasts until ctx ends.
	watch(ctx context.Context, r request) (watcher, error)
}

// defaultReader is a connection to dialkv that reads at the default level of its keyspace.
type defaultReader interface {
	defaultGet(ctx context.Context, r request) error
}

const (
	// ttl is that of all leases, locks and keys. It is etcd's default for a session.
	ttl = time.Minute
	// txnPuts is the number of puts in a transaction.
	txnPuts = 10
	// shortScan is the number of keys that differ only in their last two digits.
	shortScan = 100
)

// method is the call that a load makes.
type method int

const (
	put method = iota
	get
	staleGet
	defaultGet
	scanShort
	scanFirst
	scanAll
	countAll
	lockOwn
	lockShared
	updateShared
	putTxn
	keepAlive
	putWithTTL
)

// values returns how many values one request writes.
func (m method) values() int {
	switch m {
	case put, updateShared, putWithTTL:
		return 1
	case putTxn:
		return txnPuts
	}
	return 0
}

// send makes the request r, whose key is number n of the row.
func (m method) send(ctx context.Context, c connection, of row, n int, r request) error {
	switch m {
	case put:
		return c.put(ctx, r)
	case get:
		return c.get(ctx, r)
	case staleGet:
		return c.staleGet(ctx, r)
	case defaultGet:
		return c.(defaultReader).defaultGet(ctx, r)
	case scanFirst:
		r.key = keyPrefix(of.Value)
		return c.(queue).first(ctx, r)
	case putTxn:
		return c.fill(ctx, splitPuts(r, n))
	}
	return m.call(ctx, c.(caller), of, n, r)
}

// call is send for the methods that need a caller.
func (m method) call(ctx context.Context, c caller, of row, n int, r request) error {
	switch m {
	case scanShort:
		r.key = r.key[:len(r.key)-2]
		return expectKeys(ctx, c.scan, r, min(shortScan, of.Keys-n/shortScan*shortScan))
	case scanAll:
		r.key = keyPrefix(of.Value)
		return expectKeys(ctx, c.scan, r, of.Keys)
	case countAll:
		r.key = keyPrefix(of.Value)
		return expectKeys(ctx, c.count, r, of.Keys)
	case lockOwn:
		r.key = fmt.Sprint("own-", r.client)
		return c.lockAndUnlock(ctx, r)
	case lockShared:
		r.key = "shared"
		return c.lockAndUnlock(ctx, r)
	case updateShared:
		r.key = key(of.Value, 0)
		return c.update(ctx, r)
	case keepAlive:
		return c.keepAlive(ctx, r)
	}
	return c.putWithTTL(ctx, r)
}

// expectKeys returns errNoValue if a read of a range does not find want keys.
func expectKeys(ctx context.Context, read func(context.Context, request) (int, error), r request, want int) error {
	found, err := read(ctx, r)
	if err == nil && found != want {
		return errNoValue
	}
	return err
}

// splitPuts divides the bytes of r.value among txnPuts neighbors of key number n.
func splitPuts(r request, n int) []request {
	size := len(r.value) / txnPuts
	puts := make([]request, txnPuts)
	for i := range puts {
		puts[i] = request{client: r.client, key: key(size, n/txnPuts*txnPuts+i), value: r.value[i*size:][:size]}
	}
	return puts
}
