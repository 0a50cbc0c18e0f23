package liveness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

const (
	// backlogWriters is how many large writes are in progress at once.
	backlogWriters = 10
	// keyRoom is left for the keys of a transaction or the field of a map, which count toward the limit.
	keyRoom = 100
)

// writeBacklog makes the large writes, and reads the first one back. It starts no write after the timeout of a call.
func (c *caller) writeBacklog(b backlog) {
	k, level := c.cp, store.Strong
	if b.mode == store.AP {
		k, level = c.ap, store.Quorum
	}
	if b.size > store.MaxValue || k.Policy == store.Map {
		b.size -= keyRoom
	}
	value, end := make([]byte, b.size), time.Now().Add(c.timeout+c.allowed())
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails; compression must not help
	var writers sync.WaitGroup
	for first := range min(b.count, backlogWriters) {
		writers.Go(func() {
			for i := first; i < b.count && time.Now().Before(end); i += backlogWriters {
				key := k.nextKey()
				k.large.Store(key, true)
				if c.writeValue(k, key, value, b.w) && i == 0 && b.w != store.WLocal {
					c.read(k, key, level)
				}
			}
		})
	}
	writers.Wait()
}

// awaitCatchUp waits until the calls in progress have returned and all observers show the writes so far, or for limit.
// So a run takes as long as its transfers do, and waits out a long grace period only if something is missing.
func (l *load) awaitCatchUp(limit time.Duration) {
	var pending []func() bool
	for id := range l.unfinished.Range {
		pending = append(pending, func() bool { _, open := l.unfinished.Load(id); return open })
	}
	for each := range l.observers.Range {
		o := each.(*observer)
		for key := range o.keyspace.acknowledged.Range {
			pending = append(pending, func() bool { return o.lacks(key.(string)) })
		}
	}
	ctx, cancel := context.WithTimeout(l.ctx, limit)
	defer cancel()
	for range sleep.Ticks(ctx, pollInterval) {
		if pending = slices.DeleteFunc(pending, func(still func() bool) bool { return !still() }); len(pending) == 0 {
			return
		}
	}
}

// putInParts writes a value above the limit in one transaction, to the key and to further keys of its group.
func putInParts(ctx context.Context, ks *client.Keyspace, key string, value []byte) (history.Answer, error) {
	var txn store.Txn
	for name := key; len(value) > 0; name = fmt.Sprintf("%s-{%s}%d", keyPrefix, key, len(txn.Then)) {
		n := min(len(value), store.MaxValue)
		txn.Then, value = append(txn.Then, client.PutStep(name, value[:n])), value[n:]
	}
	res, err := ks.Txn(ctx, txn)
	return history.AnswerOf(res.Proof, err), err
}
