package workload

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// otherTTL is a TTL that a later step replaces. If it stayed, its key would end too early.
const otherTTL = time.Millisecond

// ttlSteps returns the steps of one of several transactions that have the effect of a put. They set, keep and
// remove TTLs. The history records the put, so its checkers judge them.
func (m *leasedKeys) ttlSteps(put step) []store.Step {
	key := put.key
	write := func(ttl time.Duration, keep bool) store.Step {
		return store.Step{Op: store.Put, Key: key, Value: []byte(put.value), TTL: ttl, KeepTTL: keep}
	}
	change := client.RemoveTTLStep(key)
	if put.ttl > 0 {
		change = client.SetTTLStep(key, put.ttl)
	}
	forms := [][]store.Step{
		{write(put.ttl, false)},
		{write(otherTTL, false), change},
		{change, write(put.ttl, true)},
		{client.PutStep(key, []byte("0")), {Op: store.Increment, Key: key, TTL: put.ttl}, write(otherTTL, true)},
	}
	return forms[m.rng.IntN(len(forms))]
}

// putBySteps sends the transaction that stands for a put, and returns its result as that of the put.
func (s step) putBySteps(ctx context.Context, k keyspace, opts []client.Option) (store.Result, error) {
	txn := store.Command{Op: store.Transact, Txn: &store.Txn{Then: s.ttlSteps}}
	r, err := k.Write(ctx, txn, opts...)
	for _, done := range r.Steps {
		if done.Replaced != r.Revision { // else it has replaced an earlier step
			r.Replaced = max(r.Replaced, done.Replaced)
		}
	}
	if s.ttl == 0 {
		r.Lease = 0 // it has ended
	}
	return r, err
}
