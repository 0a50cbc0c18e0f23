package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/store"
)

// The meaning of a command is its function apply, which uses keys through a txn.Tx. So it is the same alone,
// after MULTI and in a script. This file provides the Tx.

// way is how a command reaches its keys. The table of commands has it, and chooseWay returns it.
type way int

const (
	// oneStep is at most one step. Alone it is a plain call of the client.
	oneStep way = iota
	// fixedSteps are known before any is done. They are sent in one request.
	fixedSteps
	// ifAbsent is one step that is done unless the key exists. Alone it is a plain call with a condition.
	ifAbsent
	// readsFirst has steps that depend on reads. It runs on an overlay.
	readsFirst
)

// reads reports whether a transaction with such a command needs an overlay.
func (w way) reads() bool { return w == ifAbsent || w == readsFirst }

// chooseWay returns the way of the command. An error is one with which apply fails before it uses a key.
func (op *operation) chooseWay() (way, error) {
	if op.wayOf != nil {
		return op.wayOf(op)
	}
	return op.way, nil
}

// applyAlone runs a command that is no part of a transaction.
func (k *call) applyAlone() error {
	switch w, err := k.chooseWay(); {
	case err != nil:
		return err
	case w == oneStep, w == ifAbsent && k.policy == 0:
		return k.applyTo(direct{call: k})
	default:
		return k.transactAlone(w, k.applyTo)
	}
}

func (op *operation) applyTo(tx txn.Tx) error {
	op.tx = tx
	return op.apply(op)
}

// transactAlone runs f as a transaction on the keys of the command. It returns an error on ap.
func (k *call) transactAlone(w way, f func(txn.Tx) error) error {
	what := strings.ToUpper(k.name)
	if k.name == "set" {
		what = "SET with NX, XX, GET or KEEPTTL"
	}
	if err := k.onlyCP(k.ctx, what, "a cp keyspace, or GET, DEL, and SET with EX or PX"); err != nil {
		return err
	}
	return k.transact(txn.Job{Keys: appendKeys(nil, k.keysOf(k.args)), Reads: w.reads(), Func: f})
}

// appendKeys appends keys to those that a job is expected to use, up to as many as a transaction may have.
func appendKeys(expected []string, keys arguments) []string {
	return append(expected, keys[:min(len(keys), store.MaxTxnSteps-len(expected))].texts(0)...)
}

// transact runs a job in the keyspace and the session of the call. Each run of its function begins with an
// empty answer.
func (k *call) transact(job txn.Job) error {
	apply := job.Func
	job.Keyspace, job.Session = k.keyspace, k.session
	job.Func = func(tx txn.Tx) (err error) {
		defer k.recovered(&err) // it may run on the goroutine of another connection
		k.out.b = k.out.b[:0]
		return apply(tx)
	}
	proof, err := k.server.queues.Run(k.ctx, job)
	k.noteWrite(client.Result{Proof: proof})
	return err
}

// within returns a command that is a part of the same transaction.
func (op *operation) within(c *command, args arguments) *operation {
	return &operation{server: op.server, command: c, ctx: op.ctx, args: args, target: op.target, memory: op.memory}
}

// applyWithin runs a command as a part of the same transaction, and adds its answer to out.
func (op *operation) applyWithin(tx txn.Tx, c *command, args arguments, out *answer) error {
	inner := op.within(c, args)
	inner.out = *out
	err := inner.applyTo(tx)
	*out = inner.out
	if err != nil {
		return err
	}
	return inner.checkAnswer()
}

// checkAnswer charges the answer so far. It returns an error if that is too large, or if there is no memory for it.
func (op *operation) checkAnswer() error {
	if len(op.out.b) > maxBytes {
		return errLargeAnswer
	}
	return op.memory.Grow(int64(cap(op.out.b)))
}

var errLargeAnswer = &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the reply has more than %d bytes", maxBytes), Try: "fewer keys"}

// direct is a Tx for one step, on cp or ap.
type direct struct {
	txn.NoReads
	*call
}

func (d direct) Do(s store.Step) (store.StepResult, error) {
	if s.Op == store.Get {
		item, err := d.read(s.Key)
		if err != nil {
			return store.StepResult{}, err
		}
		value, err := d.valueOf(item)
		return store.StepResult{Found: item.Found, Value: value}, err
	}
	onlyCP := s.KeepTTL || s.Op == store.SetTTL || s.Op == store.RemoveTTL
	if onlyCP && d.policy != 0 {
		return d.doOnOverlay(s)
	}
	d.conn.server.queues.GiveWay(d.keyspace.Name(), s.Key)
	c := store.Command{Op: s.Op, Key: s.Key, Value: s.Value, Delta: s.Delta, TTL: s.TTL, KeepTTL: s.KeepTTL}
	r, err := d.replace(d.ctx, c)
	d.noteWrite(client.Result{Acked: r.Acked, Proof: r.Proof})
	return store.StepResult{Found: r.Found, Value: r.Value, Replaced: r.Replaced}, err
}

// doOnOverlay does a step that an ap keyspace does not allow as a plain write.
func (d direct) doOnOverlay(s store.Step) (r store.StepResult, err error) {
	err = d.transactAlone(readsFirst, func(tx txn.Tx) (err error) {
		r, err = tx.Do(s)
		return err
	})
	return r, err
}

// doIfAbsent does a step on cp unless the key exists, and reports whether it has done so.
func (d direct) doIfAbsent(s store.Step) (bool, error) {
	c := store.Command{Op: s.Op, Key: s.Key, Value: s.Value, TTL: s.TTL, If: store.Condition{Kind: store.IfAbsent}}
	r, err := d.keyspace.Write(d.ctx, c, d.writes...)
	if errors.Is(err, store.Conflict) {
		return false, nil
	}
	d.noteWrite(client.Result{Proof: r.Proof})
	return true, err
}

// read reads a key outside of a transaction, at the level of the connection.
func (k *call) read(key string) (client.Item, error) {
	item, err := k.keyspace.Get(k.ctx, key, k.reads...)
	if err == nil {
		k.noteRead(key, item)
		k.conn.values.note(sizeOf(item))
	}
	return item, err
}

// replace does a write. Where the policy is siblings, it replaces the values that a read shows, and reads again after a migration.
func (t *target) replace(ctx context.Context, c store.Command) (store.Result, error) {
	r, err := t.keyspace.Write(ctx, c, t.writes...)
	for read := t.policy == store.Siblings; read && errors.Is(err, store.Conflict); read = errors.Is(err, store.KeyspaceMigrated) {
		item, failed := t.keyspace.Get(ctx, c.Key, client.In(t.session))
		if failed != nil {
			return r, txn.AsRead(failed)
		}
		c.Context = item.Context
		r, err = t.keyspace.Write(ctx, c, t.writes...)
	}
	return r, err
}

// asRedis returns the error that Redis has for a failed increment, or else err.
func asRedis(err error) error {
	switch {
	case errors.Is(err, store.NotInteger):
		return errNoInteger
	case errors.Is(err, store.Overflow):
		return refusal("ERR increment or decrement would overflow")
	}
	return err
}
