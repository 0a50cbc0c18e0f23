package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// Limits of a GetMulti and of a Batch.
const (
	MaxBatch      = 1024     // keys, or commands
	MaxBatchBytes = 16 << 20 // of the keys and values of a Batch; of the values that a GetMulti finds
)

// batchInFlight is how many calls of one batch are in progress at a time. Each group has its own
// share, so that one that does not answer does not delay the others.
const batchInFlight = 128

// Got is the result of GetMulti for one key: the Item, or an error.
type Got struct {
	Item
	Err error
}

// Done is the result of one command of a Batch, as its method would have returned it.
type Done struct {
	Result
	Err error
}

// GetMulti reads several keys at the same time, and returns the results in the order of the keys. Check the Err of each
// result: GetMulti returns nil even if every read has failed, as after Close, and such a key looks absent.
//
// Each read is a Get: during a partition some groups respond and others do not. The values need not have existed
// together; on cp a Txn with GetStep reads keys of one group at one revision.
//
// GetMulti returns an error only if it has sent nothing: a key is Invalid, there are more than MaxBatch, or the
// keyspace does not exist. After values of MaxBatchBytes, the remaining keys are TooLarge. All reads share one timeout.
func (k *Keyspace) GetMulti(ctx context.Context, keys []string, opts ...Option) (_ []Got, err error) {
	ctx, traced := k.begin(ctx, "multi-get")
	defer func() { tracing.End(traced, err) }()
	defer k.describe(&err, store.Call{Name: "get of several keys"})
	o, err := k.readOptions(ctx, opts)
	if err != nil {
		return nil, err
	}
	if err := checkCount("keys", len(keys), o); err != nil {
		return nil, err
	}
	for i, key := range keys {
		if err := contract.CheckQuery(store.Query{Key: key, Level: o.level, Bound: o.bound}); err != nil {
			return nil, numbered("key", i, err)
		}
	}
	timed := k.c.timeout.limit(ctx, o.timeout)
	defer timed.End()
	ctx = timed
	seen, end := k.beginBatch(ctx, o.session)
	defer end()
	got := make([]Got, len(keys))
	values := valueCounter{check: protocol.ValueCheckOf(ctx)}
	err = k.spread(ctx, len(keys), o.session, func(i int) string { return keys[i] }, func(i int) {
		if err := values.exceeded(); err != nil {
			got[i] = Got{Item{Key: keys[i]}, k.explain(err)}
			return
		}
		err := k.branch(o.session, seen, func(in Option) (err error) {
			got[i].Item, err = k.Get(ctx, keys[i], append(slices.Clone(opts), in)...)
			return err
		})
		if rejected := values.add(got[i].Values); rejected != nil {
			got[i].Item, err = Item{}, rejected
		}
		got[i].Key, got[i].Err = keys[i], k.explain(transport.AsRead(err))
	})
	return got, err
}

// valueCounter counts the values that a GetMulti finds. It is safe for concurrent use.
type valueCounter struct {
	check    func(size int) error // see protocol.WithValueCheck; may be nil
	bytes    atomic.Int64
	rejected atomic.Pointer[store.Error] // by check
}

// add counts the values of a key. It returns an error if they must be dropped.
func (c *valueCounter) add(values [][]byte) error {
	size := 0
	for _, v := range values {
		size += len(v)
	}
	if c.check != nil && size > 0 {
		if err := c.check(size); err != nil {
			c.rejected.Store(store.AsError(err))
			return err
		}
	}
	c.bytes.Add(int64(size))
	return nil
}

// exceeded returns an error if no further key may be read.
func (c *valueCounter) exceeded() error {
	if err := c.rejected.Load(); err != nil {
		return err
	}
	if bytes := c.bytes.Load(); bytes > MaxBatchBytes {
		return tooMuch("the result so far", bytes)
	}
	return nil
}

// Batch makes several writes at the same time, and returns the results in the order of the commands. Check the Err of
// each result: Batch returns nil even if every write has failed, as after Close.
//
//	done, err := carts.Batch(ctx, []store.Command{
//		{Op: store.Put, Key: "u1", Value: tea},
//		{Op: store.Delete, Key: "u2"},
//	})
//	for _, d := range done {
//		err = errors.Join(err, d.Err)
//	}
//
// A Batch is not a transaction, even if all keys are in one group: see Txn. The options apply to all commands.
//
// The writes have no order, so two of them may not have the same key, unless they change different members or fields.
// Batch returns an error only if it has sent nothing: a command is Invalid or has no single key (a transaction, a
// lease), there are more than MaxBatch or MaxBatchBytes, or the keyspace does not exist. All writes share one timeout.
func (k *Keyspace) Batch(ctx context.Context, commands []store.Command, opts ...Option) (_ []Done, err error) {
	ctx, traced := k.begin(ctx, "batch")
	defer func() { tracing.End(traced, err) }()
	defer k.describe(&err, store.Call{Name: "batch", Write: true})
	o, err := k.writeOptions(ctx, opts)
	if err != nil {
		return nil, err
	}
	if err := checkBatch(commands, o); err != nil {
		return nil, err
	}
	timed := k.c.timeout.limit(ctx, o.timeout)
	defer timed.End()
	ctx = timed
	seen, end := k.beginBatch(ctx, o.session)
	defer end()
	done := make([]Done, len(commands))
	err = k.spread(ctx, len(commands), o.session, func(i int) string { return commands[i].Key }, func(i int) {
		done[i].Err = k.branch(o.session, seen, func(in Option) error {
			r, err := k.Write(ctx, commands[i], append(slices.Clone(opts), in)...)
			done[i].Result = resultOf(&r)
			return err
		})
	})
	return done, err
}

// spread runs do for 0 to n-1. In each group as many run at a time as its share allows.
func (k *Keyspace) spread(ctx context.Context, n int, s *Session, key func(i int) string, do func(i int)) error {
	if n == 0 {
		return nil
	}
	// Each call finds its group itself. This fetches the topology once for all, and gives the groups.
	ks, err := k.c.resolve(ctx, k.name)
	if err == nil {
		ks, err = k.meetRequirement(ctx, ks)
	}
	if err != nil {
		return k.explain(transport.AsRead(err))
	}
	groups := byGroup(ks, n, key)
	share := max(1, batchInFlight/len(groups))
	var all sync.WaitGroup
	for _, list := range groups {
		var next atomic.Int64
		for range min(share, len(list)) {
			all.Go(func() {
				for at := next.Add(1); at <= int64(len(list)); at = next.Add(1) {
					do(list[at-1])
				}
			})
		}
	}
	all.Wait()
	k.c.compactIfDue(ctx, s, 0)
	return nil
}

func byGroup(ks *shard.Keyspace, n int, key func(i int) string) map[store.GroupID][]int {
	groups := make(map[store.GroupID][]int)
	for i := range n {
		group := ks.Group(key(i))
		groups[group] = append(groups[group], i)
	}
	return groups
}

// branch makes one call of a batch, in the session as it was when the batch began, so that the
// calls do not depend on each other. Afterwards the session has also seen what the call has seen.
func (k *Keyspace) branch(s, seen *Session, do func(in Option) error) error {
	branch := seen.branch()
	branch.batch = seen.batch
	return k.explain(s.absorb(branch, do(In(branch))))
}

func checkCount(of string, n int, o options) error {
	switch {
	case o.shard != nil:
		return invalidWith(hint.GoCall, "each operation of a batch goes to the group of its key", "client.InGroup with a range")
	case n <= MaxBatch:
		return nil
	}
	return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("there are %d %s, the limit is %d", n, of, MaxBatch), Try: "several calls"}
}

func tooMuch(of string, n int64) error {
	return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("%s has %d bytes, the limit is %d", of, n, MaxBatchBytes), Try: "several calls, of fewer keys each"}
}

// checkBatch returns an error if the batch must not be sent.
func checkBatch(commands []store.Command, o options) error {
	if err := checkCount("commands", len(commands), o); err != nil {
		return err
	}
	bytes := 0
	seen := make(map[string]map[string]bool, len(commands)) // the members or fields of each key, "" for all of it
	for i, c := range commands {
		if c.Key == "" || c.Op == store.Transact {
			return numbered("command", i, invalid(fmt.Sprintf("it is a %v, which has no key of its own", c.Op), "a call of its own"))
		}
		if err := o.write.addTo(&c); err != nil {
			return numbered("command", i, err)
		}
		if err := contract.CheckCommand(c); err != nil {
			return numbered("command", i, err)
		}
		fields := seen[c.Key]
		if fields[""] || fields[c.Field] || c.Field == "" && len(fields) > 0 {
			return numbered("command", i, invalid(fmt.Sprintf("the key %.60q is in the batch twice, and the operations of a batch have no order", c.Key), "two batches, one after the other, or on cp a Txn"))
		}
		if fields == nil {
			fields = make(map[string]bool, 1)
			seen[c.Key] = fields
		}
		fields[c.Field] = true
		bytes += len(c.Key) + len(c.Field) + len(c.Value)
	}
	if bytes > MaxBatchBytes {
		return tooMuch("the batch", int64(bytes))
	}
	return nil
}

// numbered adds the position in the batch to an error.
func numbered(of string, i int, err error) error {
	e := storeerr.Copy(err)
	e.Msg = fmt.Sprintf("%s %d of the batch: %s", of, i, e.Msg)
	return e
}
