package txn

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/decimal"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/batch"
	"github.com/dialkv/dialkv/store"
)

const (
	// uncommitted is the revision of a key that was written in the overlay.
	uncommitted = math.MaxUint64
	// maxSnapshot is how many bytes of values a failed check may return.
	maxSnapshot = 64 << 10
	// entryBytes is the memory of an entry, and of its part in the commit.
	entryBytes = 1 << 10
)

// overlay is a Tx that reads keys from the group, and keeps writes in memory. Several jobs may run on it,
// one after the other.
type overlay struct {
	ctx      context.Context
	keyspace *client.Keyspace
	session  *client.Session
	deadline time.Time // for reading further keys
	memory   *budget.Meter

	entries  map[string]*entry
	order    []*entry
	keyBytes int              // of the entries and their keys
	bytes    int              // of the values that were read
	written  int              // the same for those that finished jobs have set
	undo     map[*entry]state // before the current job
	// isSnapshot reports that all keys were read at one revision. Their leases are not known then.
	isSnapshot bool
}

// entry is a key in an overlay.
type entry struct {
	key    string
	loaded bool
	stored client.Item // as it was read
	err    error       // of that read
	watch  *Watch      // nil unless a job watches the key
	// The results of the jobs depend on the stored value, or only on the existence and the TTL of the key.
	usedValue, usedTTL bool
	state
}

// state is what the jobs have made of a key. Unless they have set the value or the TTL, that is the stored one.
type state struct {
	setValue, setTTL bool
	deleted          bool
	value            []byte // the last one that was set, also if the key is deleted
	ttl              time.Duration
}

func newOverlay(ctx context.Context, j Job, deadline time.Time, memory *budget.Meter) *overlay {
	return &overlay{
		ctx: ctx, keyspace: j.Keyspace, session: j.Session, deadline: deadline, memory: memory,
		entries: make(map[string]*entry), undo: make(map[*entry]state),
	}
}

// run runs a job, and reports whether it has written. After an error its writes are undone.
func (o *overlay) run(j Job) (wrote bool, err error) {
	for key, watch := range j.Watched {
		now, err := o.Read(key)
		if err != nil {
			return false, err
		}
		if !watch.Matches(now.Found, now.Revision) {
			return false, ErrChanged
		}
		o.entry(key).watch = &watch
	}
	clear(o.undo)
	err = j.Func(o)
	written := o.WrittenBytes()
	if err == nil {
		err = o.charge(written)
	}
	if err != nil {
		for e, before := range o.undo {
			e.state = before
		}
		return false, err
	}
	o.written += written
	return len(o.undo) > 0, nil
}

// charge takes memory for the content of the overlay, and n more bytes.
func (o *overlay) charge(n int) error {
	return o.memory.Grow(int64(o.keyBytes + o.bytes + o.written + n))
}

func (o *overlay) Written() map[string]bool {
	exists := make(map[string]bool)
	for _, e := range o.order {
		if e.setValue {
			exists[e.key] = !e.deleted
		}
	}
	return exists
}

func (o *overlay) WrittenBytes() (n int) {
	for e := range o.undo {
		n += len(e.value)
	}
	return n
}

func (o *overlay) entry(key string) *entry {
	e := o.entries[key]
	if e == nil {
		e = &entry{key: key}
		o.entries[key], o.order = e, append(o.order, e)
		o.keyBytes += entryBytes + len(key)
	}
	return e
}

// prefetch reads keys at the same time. The error of a key is returned when the key is used.
func (o *overlay) prefetch(keys []string) {
	slices.Sort(keys)
	keys = slices.Compact(keys)
	if len(keys) == 1 {
		_ = o.load(o.entry(keys[0]))
		return
	}
	r := batch.Reader{Keyspace: o.keyspace, Options: []client.Option{client.In(o.session), client.At(client.Strong)}, Memory: o.memory}
	_ = r.Read(o.ctx, keys[:min(len(keys), store.MaxTxnSteps)], func(g client.Got) error { // load reads the remaining keys
		if errors.Is(g.Err, store.TooLarge) {
			return g.Err
		}
		o.store(o.entry(g.Key), g.Item, g.Err)
		return nil
	})
}

func (o *overlay) load(e *entry) error {
	switch {
	case e.loaded:
		return e.err
	case o.bytes > client.MaxBatchBytes:
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the transaction reads more than %d bytes", client.MaxBatchBytes), Try: "fewer keys"}
	case time.Now().After(o.deadline):
		return &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("the transaction took more than %v", maxWait), Try: "again"}
	}
	o.isSnapshot = false
	item, err := o.keyspace.Get(o.ctx, e.key, client.In(o.session), client.At(client.Strong))
	if err == nil {
		err = o.charge(len(item.Value))
	}
	if err != nil {
		item = client.Item{}
	}
	o.store(e, item, err)
	return e.err
}

func (o *overlay) store(e *entry, item client.Item, err error) {
	if !item.Found {
		item.Revision = 0
	}
	item.Value = slices.Clip(item.Value) // see Key.Value
	e.loaded, e.stored, e.err = true, item, AsRead(err)
	o.bytes += len(item.Value)
}

// use returns the entry of a key, and notes what the caller needs of the stored key.
func (o *overlay) use(key string, value bool) (*entry, error) {
	if err := o.checkRoom(key); err != nil {
		return nil, err
	}
	e := o.entry(key)
	if e.setValue && e.setTTL {
		return e, nil
	}
	if err := o.load(e); err != nil {
		return nil, err
	}
	e.usedTTL, e.usedValue = true, e.usedValue || value && !e.setValue
	return e, nil
}

func (o *overlay) checkRoom(key string) error {
	if len(o.entries) >= store.MaxTxnSteps && o.entries[key] == nil {
		return ErrTooManyKeys
	}
	return nil
}

func (e *entry) current() Key {
	k := Key{Found: e.stored.Found, Value: e.stored.Value, TTL: e.stored.TTL(), Revision: e.stored.Revision}
	if e.setValue {
		k.Found, k.Value, k.Revision = true, e.value, uncommitted
	}
	if e.deleted {
		k.Found, k.Value = false, nil
	}
	if e.setTTL {
		k.TTL, k.Revision = e.ttl, uncommitted
	}
	return k
}

func (o *overlay) Read(key string) (Key, error) {
	e, err := o.use(key, true)
	if err != nil {
		return Key{}, err
	}
	return e.current(), nil
}

func (o *overlay) Stat(key string) (Key, error) {
	e, err := o.use(key, false)
	if err != nil {
		return Key{}, err
	}
	k := e.current()
	return Key{Found: k.Found, TTL: k.TTL}, nil
}

// change returns the state of a key for a write.
func (o *overlay) change(key string) *state {
	e := o.entry(key)
	if _, saved := o.undo[e]; !saved {
		o.undo[e] = e.state
	}
	return &e.state
}

func (o *overlay) Do(s store.Step) (store.StepResult, error) {
	if s.Op == store.Put {
		return store.StepResult{}, o.put(s)
	}
	e, err := o.use(s.Key, s.Op == store.Get || s.Op == store.Increment)
	if err != nil {
		return store.StepResult{}, err
	}
	was := e.current()
	r := store.StepResult{Found: was.Found}
	switch {
	case s.Op == store.Get:
		r.Value, r.Remaining = was.Value, was.TTL
	case s.Op == store.Increment:
		if r.Value, err = decimal.Sum(was.Value, was.Found, s.Delta); err == nil {
			err = o.put(store.Step{Key: s.Key, Value: r.Value, KeepTTL: true})
		}
	case !was.Found || s.Op == store.RemoveTTL && was.TTL == 0:
	case s.Op == store.Delete:
		*o.change(s.Key) = state{setValue: true, setTTL: true, deleted: true, value: e.value}
	default:
		next := o.change(s.Key)
		next.setTTL, next.ttl, r.Replaced = true, s.TTL, uncommitted
	}
	return r, err
}

func (o *overlay) put(s store.Step) error {
	if err := errors.Join(contract.CheckKey(s.Key), contract.CheckValue(s.Value), o.checkRoom(s.Key)); err != nil {
		return store.AsError(err)
	}
	if s.KeepTTL {
		if _, err := o.use(s.Key, false); err != nil {
			return err
		}
	}
	next := o.change(s.Key)
	next.setValue, next.deleted, next.value = true, false, s.Value
	if !s.KeepTTL {
		next.setTTL, next.ttl = true, s.TTL
	}
	return nil
}

// commit applies the writes if the keys that were used are unchanged, and reports whether they are. If there
// are no writes and some keys have changed, it may return an overlay with a snapshot of the keys.
func (o *overlay) commit() (r client.TxnResult, snapshot *overlay, err error) {
	var t store.Txn
	var reads []store.Step
	for _, e := range o.order {
		if e.usedTTL {
			t.If, reads = e.appendConditions(t.If, len(o.order) <= store.MaxTxnSteps/2), append(reads, client.GetStep(e.key))
		}
		if e.deleted && !e.stored.Found { // deleting an absent key is no write, so others that watch it need the put
			t.Then = append(t.Then, client.PutStep(e.key, e.value))
		}
		if e.setValue || e.setTTL {
			t.Then = append(t.Then, e.step())
		}
	}
	switch {
	case len(t.Then) == 0 && (len(reads) <= 1 || o.isSnapshot):
		return client.TxnResult{Held: true}, nil, nil // one strong read is linearizable
	case slices.ContainsFunc(o.order, (*entry).lacksLease):
		return r, nil, nil
	case len(t.Then) == 0 && o.bytes <= maxSnapshot:
		t.Else = reads
	}
	r, err = o.keyspace.Txn(o.ctx, t, client.In(o.session))
	if err == nil && !r.Held && t.Else != nil {
		snapshot = o.snapshotOf(reads, r.Steps)
	}
	return r, snapshot, err
}

// lacksLease reports whether the key has a TTL whose lease is not known, because it is from a snapshot.
func (e *entry) lacksLease() bool { return e.stored.Lease == 0 && e.stored.TTL() > 0 }

// appendConditions appends the comparisons that hold while the key is as it was used. Unless they may be
// two, any write of the key is a conflict.
func (e *entry) appendConditions(list []store.Compare, mayBeTwo bool) []store.Compare {
	if e.watch != nil {
		return append(list, e.watch.condition(e.key))
	}
	if e.usedValue || !e.stored.Found || !mayBeTwo {
		return append(list, unchanged(e.key, e.stored.Revision))
	}
	return append(list, client.Present(e.key), store.Compare{Key: e.key, Target: store.TargetLease, Relation: store.Equal, Number: e.stored.Lease})
}

// step returns the step that gives a changed key its state.
func (e *entry) step() store.Step {
	switch {
	case e.deleted:
		return client.DeleteStep(e.key)
	case e.setValue:
		return store.Step{Op: store.Put, Key: e.key, Value: e.value, TTL: e.ttl, KeepTTL: !e.setTTL && e.stored.Lease != 0}
	case e.ttl > 0:
		return client.SetTTLStep(e.key, e.ttl)
	}
	return client.RemoveTTLStep(e.key)
}

func (o *overlay) snapshotOf(reads []store.Step, results []store.StepResult) *overlay {
	s := newOverlay(o.ctx, Job{Keyspace: o.keyspace, Session: o.session}, o.deadline, o.memory)
	for i, r := range results {
		s.store(s.entry(reads[i].Key), client.Item{Found: r.Found, Value: r.Value, Revision: r.Revision, Remaining: []time.Duration{r.Remaining}}, nil)
	}
	s.isSnapshot = true
	return s
}
