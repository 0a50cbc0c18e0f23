package redis

import (
	"errors"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/batch"
	"github.com/dialkv/dialkv/store"
)

// Outside of a transaction, commands with several keys use them one by one, so they may be in any groups.

// eachKey does a step with each key of the command, and passes the results to use.
func (op *operation) eachKey(kind store.Op, use func(store.StepResult)) error {
	for _, key := range op.args.texts(1) {
		r, err := op.tx.Do(store.Step{Op: kind, Key: key})
		if err != nil {
			return err
		}
		use(r)
		if err := op.checkAnswer(); err != nil {
			return err
		}
	}
	return nil
}

// countFound answers with the number of keys that a step has found.
func (op *operation) countFound(kind store.Op) error {
	found := int64(0)
	err := op.eachKey(kind, func(r store.StepResult) { found += oneIf(r.Found) })
	op.out.integer(found)
	return err
}

func (op *operation) exists() error { return op.countFound(store.Get) }
func (op *operation) del() error    { return op.countFound(store.Delete) }

func (op *operation) mget() error {
	op.out.array(len(op.args) - 1)
	return op.eachKey(store.Get, func(r store.StepResult) { op.out.valueOr(r.Found, r.Value) })
}

// eachItem reads the keys of the command, and calls use with the items in the order of the keys. It ends at the first
// error. drops is set if use keeps no values.
func (k *call) eachItem(drops bool, use func(client.Item)) error {
	size := int64(0)
	r := batch.Reader{Keyspace: k.keyspace, Options: k.reads, Memory: k.memory, Drops: drops}
	err := r.Read(k.ctx, k.args.texts(1), func(g client.Got) error {
		if g.Err != nil {
			return g.Err
		}
		use(g.Item)
		k.noteRead(g.Key, g.Item)
		size += sizeOf(g.Item)
		return nil
	})
	k.conn.values.note(size)
	return err
}

func (k *call) mgetAlone() error {
	k.out.array(len(k.args) - 1)
	return k.eachItem(false, func(item client.Item) {
		value, err := k.valueOf(item)
		k.out.valueOr(item.Found && err == nil, value) // null, as Redis does for a key of another type
	})
}

func (k *call) existsAlone() error {
	found := int64(0)
	err := k.eachItem(true, func(item client.Item) { found += oneIf(item.Found) })
	k.out.integer(found)
	return err
}

func (k *call) delAlone() error {
	keys := k.args.texts(1)
	if len(keys) == 1 {
		return k.applyTo(direct{call: k})
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	found, err := k.writeMany(len(keys), func(i int) store.Command { return store.Command{Op: store.Delete, Key: keys[i]} })
	k.out.integer(found)
	return err
}

// writeMany writes n keys with the commands that command returns, and returns how many existed. If only some were
// written, the error is Unknown.
func (k *call) writeMany(n int, command func(i int) store.Command) (found int64, err error) {
	size, release := batch.Size(k.conn.memory, n)
	defer release()
	written := 0
	for first := 0; first < n; first += size {
		some := make([]store.Command, min(size, n-first))
		for i := range some {
			some[i] = command(first + i)
		}
		done, failed := k.keyspace.Batch(k.ctx, some, k.writes...)
		for i, d := range done {
			if k.policy == store.Siblings && errors.Is(d.Err, store.Conflict) {
				r, err := k.replace(k.ctx, some[i])
				d = client.Done{Result: client.Result{Found: r.Found, Acked: r.Acked, Proof: r.Proof}, Err: err}
			}
			if d.Err != nil {
				if store.OutcomeOf(failed) != store.Unclear { // which must not be hidden by a definite error
					failed = d.Err
				}
				continue
			}
			written++
			found += oneIf(d.Found)
			k.noteWrite(d.Result)
		}
		if err = failed; err != nil {
			break
		}
	}
	if err != nil && written > 0 {
		err = &store.Error{Code: store.Unknown, Msg: fmt.Sprintf("%d of %d keys were written, and then %s", written, n, store.AsError(err).Why()), Cause: err, Try: "the command again"}
	}
	return found, err
}

// checkPairs returns the way of MSET or MSETNX, and an error if a key has no value, or there are too many keys.
func (op *operation) checkPairs() (way, error) {
	_, err := op.args.pairs(store.MaxTxnSteps)
	return op.way, err
}

// mset sets all keys at one revision.
func (op *operation) mset() error {
	puts, err := op.args.pairs(store.MaxTxnSteps)
	if err == nil {
		err = op.doAll(puts)
	}
	op.out.ok()
	return err
}

func (op *operation) doAll(steps []store.Step) error {
	for _, s := range steps {
		if _, err := op.tx.Do(s); err != nil {
			return err
		}
	}
	return nil
}

// msetAlone is mset on cp. On ap it sets each key by itself.
func (k *call) msetAlone() error {
	if k.policy == 0 {
		return k.applyAlone()
	}
	puts, err := k.args.pairs(maxArguments)
	if err != nil {
		return err
	}
	_, err = k.writeMany(len(puts), func(i int) store.Command { return store.Command{Op: store.Put, Key: puts[i].Key, Value: puts[i].Value} })
	k.out.ok()
	return err
}

func (op *operation) msetNX() error {
	puts, err := op.args.pairs(store.MaxTxnSteps)
	if err != nil {
		return err
	}
	for _, s := range puts {
		if key, err := op.tx.Stat(s.Key); err != nil || key.Found {
			op.out.integer(0)
			return err
		}
	}
	op.out.integer(1)
	return op.doAll(puts)
}

func (op *operation) typeOf() error {
	r, err := op.tx.Do(client.GetStep(op.args.key()))
	op.answerType(r.Found)
	return err
}

// typeAlone is typeOf, also for keys with several values.
func (k *call) typeAlone() error {
	item, err := k.read(k.args.key())
	k.answerType(item.Found)
	return err
}

func (op *operation) answerType(found bool) {
	if found {
		op.out.status(op.typeName())
		return
	}
	op.out.status("none")
}

// typeName returns the type that all keys of the keyspace have.
func (t *target) typeName() string {
	switch t.policy {
	case store.Set:
		return "set"
	case store.Map:
		return "hash"
	}
	return "string"
}
