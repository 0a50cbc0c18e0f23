package redis

import (
	"errors"
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/store"
)

// The meaning of a command is its function apply, which uses keys through a txn.Tx. So it is the same alone,
// after MULTI and in a script. This file provides the Tx.

// applyAlone runs a command that is no part of a transaction. It makes a plain call of the client if one
// step is enough.
func (k *call) applyAlone() error {
	k.tx = direct{k}
	err := k.apply(k)
	if !errors.Is(err, txn.ErrNeedsOverlay) {
		return err
	}
	what := strings.ToUpper(k.name)
	if k.name == "set" {
		what = "SET with NX, XX, GET or KEEPTTL"
	}
	if err := k.onlyCP(what, "a cp keyspace, or GET, DEL, and SET with EX or PX"); err != nil {
		return err
	}
	return k.transact(txn.Job{Keys: k.keysOf(k.args).texts(0), Func: func(tx txn.Tx) error {
		k.tx = tx
		return k.apply(k)
	}})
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
	proof, err := k.conn.server.queues.Run(k.ctx, job)
	k.noteWrite(client.Result{Proof: proof})
	return err
}

// applyWithin runs a command as a part of the call's transaction, and adds its answer to out.
func (k *call) applyWithin(tx txn.Tx, c *command, args arguments, out *answer) error {
	inner := call{conn: k.conn, command: c, ctx: k.ctx, args: args, target: k.target, tx: tx, out: *out}
	err := c.apply(&inner)
	if *out = inner.out; err == nil && len(out.b) > maxBytes {
		return errLargeAnswer
	}
	return err
}

var errLargeAnswer = &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the answer has more than %d bytes", maxBytes), Try: "fewer keys"}

// severalSteps returns ErrNeedsOverlay unless the call is in a transaction. Commands call it before the first
// of several steps.
func (k *call) severalSteps() error {
	if _, plain := k.tx.(direct); plain {
		return txn.ErrNeedsOverlay
	}
	return nil
}

// direct is a Tx for one step, on cp or ap.
type direct struct{ *call }

func (direct) Read(string) (txn.Key, error) { return txn.Key{}, txn.ErrNeedsOverlay }
func (direct) Stat(string) (txn.Key, error) { return txn.Key{}, txn.ErrNeedsOverlay }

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
		return store.StepResult{}, txn.ErrNeedsOverlay
	}
	d.conn.server.queues.GiveWay(d.keyspace.Name(), s.Key)
	c := store.Command{Op: s.Op, Key: s.Key, Value: s.Value, Delta: s.Delta, TTL: s.TTL, KeepTTL: s.KeepTTL}
	r, err := d.replace(c)
	if onlyCP && clusterversion.Refused(c, err) {
		return store.StepResult{}, txn.ErrNeedsOverlay
	}
	d.noteWrite(client.Result{Acked: r.Acked, Proof: r.Proof})
	return store.StepResult{Found: r.Found, Value: r.Value, Replaced: r.Replaced}, err
}

// read reads a key outside of a transaction, at the level of the connection.
func (k *call) read(key string) (client.Item, error) {
	item, err := k.keyspace.Get(k.ctx, key, k.reads...)
	if err == nil {
		k.noteRead(key, item)
	}
	return item, err
}

// replace does a write. Where the policy is siblings, it replaces the values that a read shows.
func (k *call) replace(c store.Command) (store.Result, error) {
	r, err := k.keyspace.Write(k.ctx, c, k.writes...)
	if k.policy != store.Siblings || !errors.Is(err, store.Conflict) {
		return r, err
	}
	item, err := k.keyspace.Get(k.ctx, c.Key, client.In(k.session))
	if err != nil {
		return r, txn.AsRead(err)
	}
	c.Context = item.Context
	return k.keyspace.Write(k.ctx, c, k.writes...)
}

// asRedis returns the error that Redis has for a failed increment, or else err.
func asRedis(err error) error {
	switch {
	case errors.Is(err, txn.ErrNoInteger), errors.Is(err, store.NotInteger):
		return errNoInteger
	case errors.Is(err, txn.ErrOverflow), errors.Is(err, store.Overflow):
		return refusal("ERR increment or decrement would overflow")
	}
	return err
}
