package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

// ErrDeleteKey is returned by the function of an Update to delete the key. Update never returns it.
var ErrDeleteKey = errors.New("delete the key")

// Update reads a key, calls change with the item, and writes the value that change returns. On a siblings keyspace
// change must merge Item.Values: with several siblings Item.Value is nil, and a result that is based on it discards them
// all. If change fails, Update returns Invalid whatever the code of that error is, so test for it with errors.Is.
//
// The item of an absent key has Found false. change may be called several times, so it should have no side effects. If
// it returns ErrDeleteKey, the key is deleted. If it returns another error, nothing is written.
//
//   - On cp the write succeeds only if the key has not changed since the read. Otherwise Update
//     waits for a random time and begins again, so no update is lost. The updates of one client then take turns.
//   - On a siblings keyspace change gets all concurrent values in Item.Values, and its result
//     replaces exactly these. Concurrent updates become siblings for the next one to merge. If the key has
//     too many of them, Update waits and begins again.
//   - On an lww keyspace conflicts are not detected: one of several concurrent updates wins. See RequireMode.
//   - Counters, sets and maps return Unsupported. Their own methods merge concurrent writes.
//
// The key keeps its lease or its expiry time, unless WithLease or WithTTL is given. If it expires between the read and
// a write that would keep them, Update begins again. Update also takes In, WithW and Fenced. It continues as long as
// ctx and WithTimeout allow, and then returns Unavailable. Without a deadline each read and write has the timeout of a
// call.
//
// Update never begins again after a write that may have been applied, because that could apply
// change twice. It returns the error of that write: see store.OutcomeOf.
func (k *Keyspace) Update(ctx context.Context, key string, change func(Item) ([]byte, error), opts ...Option) (_ Result, err error) {
	defer k.describe(&err, store.Call{Name: "update", Key: key, Write: true})
	o, err := k.unconditionalOptions(ctx, opts)
	if err != nil {
		return Result{}, asCall(err, "update")
	}
	timed := usualTimeout{}.limit(ctx, o.timeout)
	defer timed.End()
	ctx = timed
	if _, err := k.updateMode(ctx); err != nil {
		return Result{}, asCall(k.explain(err), "update")
	}
	var release func() // of its turn
	for conflicts := 0; ; conflicts++ {
		if id := (turnKey{k.name, key}); release == nil && (conflicts > 0 || k.c.turns.contended(id)) {
			release = k.awaitTurn(ctx, id)
			if release != nil {
				defer release()
			}
		}
		began := time.Now()
		item, err := k.Get(ctx, key, forReading(opts)...)
		if err != nil {
			return Result{}, err
		}
		r, again, err := k.replace(ctx, item, change, o.write, opts)
		if isOldGroup(err) {
			continue
		}
		if !again {
			return r, err
		}
		wait := conflictWait(conflicts, time.Since(began))
		// A write that the deadline interrupts has an unknown outcome, so a round needs enough time.
		if end, ok := ctx.Deadline(); ok && time.Until(end) < wait+2*time.Since(began) {
			return Result{}, k.contended(key)
		}
		_ = k.c.pause(ctx, wait) // if ctx or the client has ended, the next read says so
	}
}

// replace makes the write of an Update, and reports whether it has failed because of another writer.
func (k *Keyspace) replace(ctx context.Context, item Item, change func(Item) ([]byte, error), w writeOptions, opts []Option) (_ Result, again bool, _ error) {
	ctx = protocol.WithKeyspaceID(ctx, k.name, item.Proof.Group.Keyspace)
	mode, err := k.updateMode(ctx)
	if err != nil {
		return Result{}, false, k.explain(err)
	}
	cmd, err := replacement(mode, item, change)
	if err != nil {
		return Result{}, false, k.explain(err)
	}
	if cmd.Op == store.Delete && !item.Found {
		return Result{Proof: item.Proof}, false, nil
	}
	if cmd.Op == store.Put && w.ttl == nil && w.lease == nil && !w.keepTTL {
		cmd.KeepTTL = item.Lease != 0 // unlike naming the lease, this needs no permission for it
		cmd.InheritExpiry = item.Lease == 0 && item.TTL() != 0
	}
	r, err := k.Write(ctx, cmd, forCommand(cmd, opts)...)
	return resultOf(&r), keyChanged(err) || errors.Is(err, store.TooManySiblings), err
}

// awaitTurn is turns.take with a limit. After that the update goes on out of turn, so a function that is slow,
// or updates the same key, blocks nobody.
func (k *Keyspace) awaitTurn(ctx context.Context, id turnKey) (release func()) {
	ctx, cancel := context.WithTimeout(ctx, k.c.halfOfCall(ctx))
	defer cancel()
	return k.c.turns.take(ctx, id)
}

// conflictWait returns a random wait after some conflicts, whose last read and write have taken the time round.
// It grows slowly at first, or an update that has lost a few times would keep losing to new ones.
func conflictWait(conflicts int, round time.Duration) time.Duration {
	const slowConflicts, maxDoublings = 8, 10
	rounds := (conflicts + 1) << min(max(conflicts-slowConflicts, 0), maxDoublings)
	return rand.N(min(time.Duration(rounds)*max(round, time.Millisecond), time.Second))
}

// updateMode returns the mode of the keyspace, or Unsupported if its keys are not plain values.
func (k *Keyspace) updateMode(ctx context.Context) (store.Mode, error) {
	ks, err := k.current(ctx, 0)
	if err != nil {
		return 0, err
	}
	if ks.Mode != store.CP && ks.Policy != store.LWW && ks.Policy != store.Siblings {
		err = &store.Error{Code: store.Unsupported, Msg: fmt.Sprintf("a key of a %v keyspace cannot be replaced", ks.Policy), Try: "Increment, Add or PutField"}
	}
	return ks.Mode, err
}

func (k *Keyspace) contended(key string) error {
	return &store.Error{
		Code: store.Unavailable, Op: "update", Keyspace: k.name, Cause: context.DeadlineExceeded,
		Msg: fmt.Sprintf("other writers changed %.60q during every attempt", key), Try: "a later deadline, or Increment for a number",
	}
}

// replacement calls change and returns the write that replaces the item with its result.
func replacement(mode store.Mode, item Item, change func(Item) ([]byte, error)) (store.Command, error) {
	cmd := superseding(mode, item)
	value, err := change(item)
	switch {
	case errors.Is(err, ErrDeleteKey):
		cmd.Op = store.Delete
	case err != nil:
		return cmd, notChanged(item.Key, err)
	default:
		cmd.Op, cmd.Value = store.Put, value
	}
	return cmd, nil
}

// notChanged returns the error of an Update whose function has failed.
func notChanged(key string, cause error) error {
	e := &store.Error{Code: store.Invalid, Op: "update", Msg: fmt.Sprintf("%.60q was not changed", key), Cause: cause}
	if errors.As(cause, new(*store.Error)) || errors.As(cause, new(store.Code)) { // a message shows only other causes
		e.Msg += ": " + cause.Error()
	}
	return e
}

// superseding returns a command without an Op that affects only what the item shows of its key.
func superseding(mode store.Mode, item Item) store.Command {
	switch {
	case mode == store.AP:
		return store.Command{Key: item.Key, Context: item.Context}
	case item.Found:
		return store.Command{Key: item.Key, If: store.Condition{Kind: store.IfRevision, Revision: item.Revision}}
	}
	return store.Command{Key: item.Key, If: store.Condition{Kind: store.IfAbsent}}
}

// keyChanged reports whether a write failed because of its condition on the key, and not because
// its fence was lost.
func keyChanged(err error) bool {
	e := store.AsError(err)
	return e != nil && e.Code == store.Conflict && e.Op != fencedWrite
}

// unconditionalOptions evaluates the options of a call that sets the conditions of its writes itself.
func (k *Keyspace) unconditionalOptions(ctx context.Context, opts []Option) (options, error) {
	o, err := k.writeOptions(ctx, opts)
	if w := o.write; err == nil && (w.If.Kind != store.Always || w.context != nil || w.blind || o.shard != nil) {
		err = invalid("the call sets the conditions, contexts and groups of its writes itself", "Put or Delete")
	}
	return o, err
}

// forReading returns the options without those that only a write takes, and without the default level.
func forReading(opts []Option) []Option {
	return append(slices.Clip(opts), func(o *options) { o.write, o.hasLevel = writeOptions{}, true })
}

// forCommand returns the options without a TTL or a lease if the command is a delete.
func forCommand(cmd store.Command, opts []Option) []Option {
	if cmd.Op != store.Delete {
		return opts
	}
	return append(slices.Clip(opts), func(o *options) { o.write = writeOptions{w: o.write.w, fence: o.write.fence} })
}

// turns lets the updates of a contended key take turns within a client. Otherwise all but one of them would
// fail in each round, and an unlucky one in many rounds.
type turns struct {
	mu    sync.Mutex
	byKey map[turnKey]*turn
}

type turnKey struct{ keyspace, key string }

// turn is the queue of one key. It exists while an update holds it or waits for it.
type turn struct {
	held  chan struct{} // has room for one; its senders are served in order
	users int
}

// contended reports whether updates of the key take turns at present.
func (ts *turns) contended(key turnKey) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.byKey[key] != nil
}

// take waits for the turn of the caller, who must then call release. It returns nil if ctx ends first.
func (ts *turns) take(ctx context.Context, key turnKey) (release func()) {
	ts.mu.Lock()
	t := ts.byKey[key]
	if t == nil {
		if ts.byKey == nil {
			ts.byKey = make(map[turnKey]*turn)
		}
		t = &turn{held: make(chan struct{}, 1)}
		ts.byKey[key] = t
	}
	t.users++
	ts.mu.Unlock()
	select {
	case t.held <- struct{}{}:
		return func() {
			<-t.held
			ts.leave(key, t)
		}
	case <-ctx.Done():
		ts.leave(key, t)
		return nil
	}
}

func (ts *turns) leave(key turnKey, t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.users--
	if t.users == 0 {
		delete(ts.byKey, key)
	}
}
