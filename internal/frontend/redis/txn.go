package redis

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// transaction holds the commands since MULTI.
type transaction struct {
	parts   []part
	steps   int
	bytes   int
	refused bool // a command was, so EXEC does nothing
}

// part is what a command does in a transaction.
type part struct {
	steps []store.Step
	ttl   time.Duration // of the key that is set; 0: none
	// answer encodes the answer from the results of the steps.
	answer func(*answer, []store.StepResult)
}

// watchedKey is the state of a key when WATCH has read it.
type watchedKey struct {
	keyspace string
	revision uint64 // 0: it was absent
}

// add queues a command, and answers that.
func (t *transaction) add(k *call) {
	next, err := part{}, error(nil)
	switch {
	case k.constant:
		next, err = k.constantSteps()
	case k.steps != nil:
		next, err = k.steps(k.args)
	default:
		err = &store.Error{Code: store.Unsupported, Msg: k.name + " is not possible in a transaction", Try: "the command before MULTI or after EXEC"}
	}
	t.steps += len(next.steps)
	for _, s := range next.steps {
		t.bytes += len(s.Key) + len(s.Value)
	}
	if err == nil && (t.steps > store.MaxSteps || t.bytes > store.MaxRequest || len(t.parts) >= maxParts) {
		err = &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the transaction has more than %d steps or %d bytes", store.MaxSteps, store.MaxRequest), Try: "several transactions"}
	}
	if err != nil {
		t.refused, t.parts = true, nil
		k.out.fail(err)
		return
	}
	if !t.refused {
		t.parts = append(t.parts, next)
	}
	k.out.status("QUEUED")
}

// maxParts limits the commands of a transaction, of which some have no steps.
const maxParts = 1024

func (k *call) multi() error {
	if k.conn.txn != nil {
		return refusal("ERR MULTI calls can not be nested")
	}
	k.conn.txn = new(transaction)
	k.out.ok()
	return nil
}

func (k *call) discard() error {
	if k.conn.txn == nil {
		return refusal("ERR DISCARD without MULTI")
	}
	k.conn.txn, k.conn.watch = nil, nil
	k.out.ok()
	return nil
}

func (k *call) watchKeys() error {
	if k.conn.txn != nil {
		return refusal("ERR WATCH inside MULTI is not allowed")
	}
	if err := k.onlyCP("WATCH", "a cp keyspace for transactions"); err != nil {
		return err
	}
	if len(k.conn.watch)+len(k.args)-1 > store.MaxSteps {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("a transaction watches at most %d keys", store.MaxSteps), Try: "UNWATCH"}
	}
	for _, key := range k.args.texts(1) {
		if _, known := k.conn.watch[key]; known {
			continue
		}
		item, err := k.keyspace.Get(k.ctx, key, client.In(k.session), client.At(client.Strong))
		if err != nil {
			return err
		}
		seen := &watchedKey{keyspace: k.keyspace.Name()}
		if item.Found {
			seen.revision = item.Revision
		}
		if k.conn.watch == nil {
			k.conn.watch = make(map[string]*watchedKey)
		}
		k.conn.watch[key] = seen
	}
	k.out.ok()
	return nil
}

func (k *call) unwatch() error {
	k.conn.watch = nil
	k.out.ok()
	return nil
}

// exec does the queued commands at one revision, if no watched key has changed.
func (k *call) exec() error {
	t, watched := k.conn.txn, k.conn.watch
	if t == nil {
		return refusal("ERR EXEC without MULTI")
	}
	k.conn.txn, k.conn.watch = nil, nil
	if t.refused {
		return refusal("EXECABORT Transaction discarded because of previous errors.")
	}
	result := client.TxnResult{Held: true}
	if t.steps+len(watched) > 0 {
		var err error
		if result, err = k.transact(t, watched); err != nil {
			return err
		}
	}
	if !result.Held {
		k.out.nullArray()
		return nil
	}
	k.out.array(len(t.parts))
	for _, p := range t.parts {
		p.answer(&k.out, result.Steps[:len(p.steps)])
		result.Steps = result.Steps[len(p.steps):]
	}
	return nil
}

func (k *call) transact(t *transaction, watched map[string]*watchedKey) (r client.TxnResult, err error) {
	if err := k.authenticate(k.conn.token); err != nil {
		return r, err
	}
	if k.keyspace == nil {
		if err := k.useKeyspace("0"); err != nil {
			return r, err
		}
	}
	if err := k.onlyCP("a transaction", "the commands without MULTI"); err != nil {
		return r, err
	}
	txn := store.Txn{}
	for key, seen := range watched {
		switch {
		case seen.keyspace != k.keyspace.Name():
			return r, &store.Error{Code: store.Invalid, Msg: "the transaction watches keys of the keyspace " + seen.keyspace, Try: "WATCH after SELECT"}
		case seen.revision == 0:
			txn.If = append(txn.If, client.Absent(key))
		default:
			txn.If = append(txn.If, client.ChangedAt(key, seen.revision))
		}
	}
	var leases []*client.Lease
	for _, p := range t.parts {
		if p.ttl > 0 {
			lease, err := k.keyspace.Grant(k.ctx, p.steps[0].Key, p.ttl, k.writes...)
			if err != nil {
				k.revoke(leases)
				return r, asRead(err) // a lease without keys changes nothing
			}
			leases = append(leases, lease)
			p.steps[len(p.steps)-1].Lease = lease.ID()
		}
		txn.Then = append(txn.Then, p.steps...)
	}
	r, err = k.keyspace.Txn(k.ctx, txn, k.writes...)
	if !r.Held && store.OutcomeOf(err) != store.Unclear {
		k.revoke(leases)
	}
	k.noteWrite(client.Result{Proof: r.Proof})
	return r, err
}

// revoke ends leases that have no keys. One that cannot be reached ends with its TTL.
func (k *call) revoke(leases []*client.Lease) {
	ctx, cancel := context.WithTimeout(k.ctx, time.Second)
	defer cancel()
	for _, l := range leases {
		_ = l.Revoke(ctx)
	}
}

// constantSteps answers a command that uses no key.
func (k *call) constantSteps() (part, error) {
	now := *k
	now.out = answer{resp3: k.out.resp3}
	err := k.command.run(&now)
	return part{answer: func(a *answer, _ []store.StepResult) { a.b = append(a.b, now.out.b...) }}, err
}
