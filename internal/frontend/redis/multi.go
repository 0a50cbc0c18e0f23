package redis

import (
	"errors"
	"fmt"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/store"
)

// maxQueued is how many commands a transaction may have.
const maxQueued = 1 << 14

// transaction holds the commands since MULTI.
type transaction struct {
	commands []queued
	bytes    int64 // of the commands; the account of the connection holds those above bulkStep
	refused  bool  // a command was refused, so EXEC does nothing
}

type queued struct {
	*command
	args arguments
}

// watchedKey is the state of a key when WATCH has read it.
type watchedKey struct {
	keyspace string
	revision uint64 // 0: it was absent
}

func (t *transaction) held() int64 { return max(0, t.bytes-bulkStep) }

// add queues a command.
func (t *transaction) add(k *call) error {
	const argumentBytes = 32 // besides its text
	size := int64(0)
	for _, arg := range k.args {
		size += int64(len(arg)) + argumentBytes
	}
	switch more := max(0, t.bytes+size-bulkStep) - t.held(); {
	case k.apply == nil:
		return &store.Error{Code: store.Unsupported, Msg: k.name + " is not possible in a transaction", Try: "the command before MULTI or after EXEC"}
	case t.refused:
	case len(t.commands) == maxQueued || t.bytes+size > maxBytes:
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the transaction has more than %d commands or %d bytes", maxQueued, maxBytes), Try: "several transactions"}
	case more > 0 && !k.conn.memory.Take(more):
		return errNoMemory
	default:
		t.commands, t.bytes = append(t.commands, queued{k.command, k.args}), t.bytes+size
	}
	k.out.status("QUEUED")
	return nil
}

// endTransaction drops the queued commands and the watched keys. The call holds their memory until it is answered.
func (k *call) endTransaction() {
	if k.conn.txn != nil {
		k.reserved += k.conn.txn.held()
	}
	k.conn.txn, k.conn.watch = nil, nil
}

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
	k.endTransaction()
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
	if len(k.conn.watch)+len(k.args)-1 > store.MaxTxnSteps {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("a transaction watches at most %d keys", store.MaxTxnSteps), Try: "UNWATCH"}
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

// exec does the queued commands at one revision, if no watched key has changed. If one fails, none is done.
func (k *call) exec() error {
	t, watched := k.conn.txn, k.conn.watch
	if t == nil {
		return refusal("ERR EXEC without MULTI")
	}
	k.endTransaction()
	if t.refused {
		return refusal("EXECABORT Transaction discarded because of previous errors.")
	}
	job := txn.Job{Func: func(tx txn.Tx) error { return k.applyQueued(tx, t.commands) }}
	keyed := len(watched) > 0
	for _, c := range t.commands {
		keyed, job.Keys = keyed || c.keyed, append(job.Keys, c.keysOf(c.args).texts(0)...)
	}
	if !keyed {
		return k.applyQueued(nil, t.commands)
	}
	if err := k.prepareExec(&job, watched); err != nil {
		return err
	}
	err := k.transact(job)
	if errors.Is(err, txn.ErrChanged) {
		k.out.b = k.out.b[:0]
		k.out.nullArray()
		return nil
	}
	return err
}

// prepareExec checks the caller and the keyspace of a transaction, and adds the watched keys to its job.
func (k *call) prepareExec(job *txn.Job, watched map[string]*watchedKey) error {
	if err := k.authenticate(k.conn.token); err != nil {
		return err
	}
	if k.keyspace == nil {
		if err := k.useKeyspace("0"); err != nil {
			return err
		}
	}
	job.Watched = make(map[string]uint64, len(watched))
	for key, seen := range watched {
		if seen.keyspace != k.keyspace.Name() {
			return &store.Error{Code: store.Invalid, Msg: "the transaction watches keys of the keyspace " + seen.keyspace, Try: "WATCH after SELECT"}
		}
		job.Watched[key] = seen.revision
	}
	return k.onlyCP("a transaction", "the commands without MULTI")
}

func (k *call) applyQueued(tx txn.Tx, commands []queued) error {
	k.out.array(len(commands))
	for _, c := range commands {
		if err := k.applyWithin(tx, c.command, c.args, &k.out); err != nil {
			return err
		}
	}
	return nil
}
