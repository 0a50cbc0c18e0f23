package redis

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// maxQueued is how many commands a transaction may have.
const maxQueued = 1 << 14

// maxExecTime is how long the commands of a transaction may take in all, like those of a script.
const maxExecTime = 6 * time.Second

// shortTransaction is how many commands of a transaction run without a pause.
const shortTransaction = 128

// watchBytes is the memory of a watched key besides its name.
const watchBytes = 128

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

// watchedKey names a key of WATCH.
type watchedKey struct{ keyspace, key string }

// watch is the state of a key when WATCH has read it.
type watch struct {
	txn.Watch
	changed atomic.Bool // a later read of the connection has shown another state
}

func (t *transaction) held() int64 { return max(0, t.bytes-bulkStep) }

// add queues a command.
func (t *transaction) add(k *call) error {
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
		return noMemory(k.conn.memory, "transaction", t.held()+k.reserved, more)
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
	k.conn.txn = nil
	k.endWatch()
}

// endWatch drops the watched keys. The call holds their memory until it is answered.
func (k *call) endWatch() {
	k.reserved += max(0, k.conn.watchSize-bulkStep)
	k.conn.watch, k.conn.watchSize = nil, 0
}

// chargeWatch takes the memory for another watched key.
func (k *call) chargeWatch(key string) error {
	c := k.conn
	size := c.watchSize + int64(len(key)) + watchBytes
	held := max(0, c.watchSize-bulkStep)
	if more := size - bulkStep - held; more > 0 && !c.memory.Take(more) {
		return noMemory(c.memory, "transaction", held+k.reserved, more)
	}
	c.watchSize = size
	return nil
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
	if err := k.onlyCP(k.ctx, "WATCH", "a cp keyspace for transactions"); err != nil {
		return err
	}
	if len(k.conn.watch)+len(k.args)-1 > store.MaxTxnSteps {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("a transaction watches at most %d keys", store.MaxTxnSteps), Try: "UNWATCH"}
	}
	for _, key := range k.args.texts(1) {
		name := watchedKey{k.keyspace.Name(), key}
		if k.conn.watch[name] != nil {
			continue
		}
		item, err := k.keyspace.Get(k.ctx, key, client.In(k.session), client.At(client.Strong))
		if err == nil {
			err = k.chargeWatch(key)
		}
		if err != nil {
			return err
		}
		if k.conn.watch == nil {
			k.conn.watch = make(map[watchedKey]*watch)
		}
		k.conn.watch[name] = &watch{Watch: txn.Watch{Found: item.Found, Revision: item.Revision}}
	}
	k.out.ok()
	return nil
}

// noteRead makes the next EXEC fail if a read shows a watched key in another state than WATCH did. The commit
// cannot tell that after a stale read.
func (k *call) noteRead(key string, item client.Item) {
	w := k.conn.watch[watchedKey{k.keyspace.Name(), key}]
	if w != nil && !w.Matches(item.Found, item.Revision) && !mutant.WatchMissesDeletes {
		w.changed.Store(true)
	}
}

func (k *call) unwatch() error {
	k.endWatch()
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
		keyed, job.Keys = keyed || c.keyed, appendKeys(job.Keys, c.keysOf(c.args))
	}
	if !keyed {
		return k.applyQueued(nil, t.commands)
	}
	err := k.prepareExec(&job, watched)
	if err == nil {
		job.Reads = slices.ContainsFunc(t.commands, k.needsOverlay)
		err = k.transact(job)
	}
	if errors.Is(err, txn.ErrChanged) {
		k.out.b = k.out.b[:0]
		k.out.nullArray()
		return nil
	}
	return err
}

// prepareExec checks the caller and the keyspace of a transaction, and adds the watched keys to its job. It
// returns txn.ErrChanged if the connection has seen one of them change.
func (k *call) prepareExec(job *txn.Job, watched map[watchedKey]*watch) error {
	if err := k.authenticate(k.conn.token); err != nil {
		return err
	}
	if err := k.needKeyspace(); err != nil {
		return err
	}
	job.Watched = make(map[string]txn.Watch, len(watched))
	for name, w := range watched {
		if name.keyspace != k.keyspace.Name() {
			return &store.Error{Code: store.Invalid, Msg: "the transaction watches keys of the keyspace " + name.keyspace, Try: "WATCH after SELECT"}
		}
		if w.changed.Load() {
			return txn.ErrChanged
		}
		job.Watched[name.key] = w.Watch
	}
	return k.onlyCP(k.ctx, "a transaction", "the commands without MULTI")
}

// needsOverlay reports whether a queued command makes its transaction run on an overlay.
func (op *operation) needsOverlay(c queued) bool {
	w, _ := op.within(c.command, c.args).chooseWay() // the command reports the error, unless one before it fails
	return w.reads()
}

func (op *operation) applyQueued(tx txn.Tx, commands []queued) error {
	op.out.array(len(commands))
	began := time.Now()
	for i, c := range commands {
		if i >= shortTransaction { // otherwise other requests would wait for whole time slices of Go's scheduler
			runtime.Gosched()
		}
		if time.Since(began) > maxExecTime {
			return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the commands of the transaction took more than %v", maxExecTime), Try: "several transactions"}
		}
		if err := op.applyWithin(tx, c.command, c.args, &op.out); err != nil {
			return err
		}
	}
	return nil
}
