package client

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Increment adds delta to the decimal integer of a key and returns the sum. An absent key counts as
// 0. If the value is no integer, or the sum has more than 64 bits, the call returns Invalid and
// changes nothing. Retries count once. On cp the key keeps its TTL or lease, unless the call has WithTTL.
//
// It works on cp keyspaces and on ap keyspaces with the policy counter. On ap, the sum is that of
// the replica that accepted the increment; concurrent increments are added later. Delete removes
// the increments that its replica had applied. After a partition the sum may exceed 64 bits, and
// Get returns it exactly.
func (k *Keyspace) Increment(ctx context.Context, key string, delta int64, opts ...Option) (int64, Result, error) {
	r, err := k.Write(ctx, store.Command{Op: store.Increment, Key: key, Delta: delta}, opts...)
	if err != nil {
		return 0, resultOf(&r), err
	}
	sum, err := strconv.ParseInt(string(r.Value), 10, 64)
	if err != nil {
		err = &store.Error{Code: store.Unknown, Op: store.Increment.String(), Keyspace: k.name, Msg: "the sum in the response cannot be read", Cause: err}
	}
	return sum, resultOf(&r), err
}

// TxnResult is the result of a transaction.
type TxnResult struct {
	Held     bool               // true if the comparisons held and Then ran, false if Else ran
	Steps    []store.StepResult // one for each step that was done
	Revision uint64
	Proof    store.Proof
}

// Txn applies t.Then if every comparison of t.If holds, and t.Else otherwise, at one revision. If a comparison does not
// hold, Held is false; that is not an error. Values are compared byte by byte, so "10" is less than "9". All keys must
// be in one group, or the transaction is Invalid: give them the same {tag}. cp only.
//
//	r, err := accounts.Txn(ctx, store.Txn{
//		If:   []store.Compare{client.ValueIs("{u42}/state", []byte("open"))},
//		Then: []store.Step{client.IncrementStep("{u42}/balance", -30), client.PutStep("{u42}/paid", order)},
//		Else: []store.Step{client.GetStep("{u42}/state")},
//	})
func (k *Keyspace) Txn(ctx context.Context, t store.Txn, opts ...Option) (TxnResult, error) {
	r, err := k.Write(ctx, store.Command{Op: store.Transact, Txn: &t}, opts...)
	return TxnResult{Held: r.Held, Steps: r.Steps, Revision: r.Revision, Proof: r.Proof}, err
}

// Comparisons of a Txn. Others are written as store.Compare.

// Absent holds if the key does not exist.
func Absent(key string) store.Compare {
	return store.Compare{Key: key, Target: store.TargetVersion, Relation: store.Equal}
}

// Present holds if the key exists.
func Present(key string) store.Compare {
	return store.Compare{Key: key, Target: store.TargetVersion, Relation: store.NotEqual}
}

// ValueIs holds if the key has this value.
func ValueIs(key string, value []byte) store.Compare {
	return store.Compare{Key: key, Target: store.TargetValue, Relation: store.Equal, Value: value}
}

// ChangedAt holds if the key was last written at this revision. A change of its TTL is a write. For an
// absent key see IfRevision.
func ChangedAt(key string, revision uint64) store.Compare {
	return store.Compare{Key: key, Target: store.TargetChanged, Relation: store.Equal, Number: revision}
}

// CreatedAt holds if the key was created at this revision and still exists.
func CreatedAt(key string, revision uint64) store.Compare {
	return store.Compare{Key: key, Target: store.TargetCreated, Relation: store.Equal, Number: revision}
}

// Steps of a transaction. To give a put or an increment a TTL, or to attach a key to a lease, use store.Step.

// GetStep reads a key, including the changes of earlier steps.
func GetStep(key string) store.Step { return store.Step{Op: store.Get, Key: key} }

// PutStep sets a key.
func PutStep(key string, value []byte) store.Step {
	return store.Step{Op: store.Put, Key: key, Value: value}
}

// DeleteStep removes a key.
func DeleteStep(key string) store.Step { return store.Step{Op: store.Delete, Key: key} }

// IncrementStep adds delta to the decimal integer of a key. If that fails, the whole transaction is
// Invalid and changes nothing.
func IncrementStep(key string, delta int64) store.Step {
	return store.Step{Op: store.Increment, Key: key, Delta: delta}
}

// Fence is the fencing token of a lock or a leadership (Kleppmann, "How to do distributed locking", 2016). Revision
// grows from holder to holder, so other systems can reject a lower one than they have seen. Within the keyspace use the
// option Fenced, which checks that the fence is current at the moment of the write.
type Fence struct {
	Key      string // the holder's key in the queue
	Revision uint64 // the revision that created Key
}

// fenced returns the command as a transaction that first checks the fence. A DeletePrefix checks it itself.
func fenced(f Fence, c store.Command) (store.Command, error) {
	if f.Key == "" || f.Revision == 0 {
		return c, invalid("the fencing token is empty", "the Fence of a Lock or a Leadership")
	}
	if c.Op == store.DeletePrefix && c.Txn == nil {
		c.Txn = &store.Txn{If: []store.Compare{CreatedAt(f.Key, f.Revision)}}
		return c, contract.CheckCommand(c)
	}
	t, err := fencedTxnOf(f, c)
	if err != nil {
		return c, err
	}
	out := store.Command{Op: store.Transact, Txn: t}
	return out, contract.CheckCommand(out)
}

// result converts the result of what fenced has returned to one of the command.
func (f Fence) result(keyspace string, c store.Command, r store.Result, err error) (store.Result, error) {
	switch {
	case c.Op == store.DeletePrefix && errors.Is(err, store.Conflict):
		return r, f.superseded(keyspace, r)
	case err != nil:
		return store.Result{}, err
	case c.Op == store.DeletePrefix:
		return r, nil
	case c.Op == store.Transact:
		return f.txnResult(keyspace, r)
	}
	return f.writeResult(keyspace, c, r)
}

// fencedTxnOf adds the check of the fence to the comparisons. The Else branch shows whether the
// fence did not hold.
func fencedTxnOf(f Fence, c store.Command) (*store.Txn, error) {
	t := &store.Txn{If: []store.Compare{CreatedAt(f.Key, f.Revision)}}
	switch {
	case c.Op == store.Transact:
		for _, s := range c.Txn.Else {
			if s.Op != store.Get {
				return nil, invalid("a fenced transaction cannot write in its Else, which also runs when the fencing token is stale", "a second transaction, fenced as well")
			}
		}
		t.If = append(t.If, c.Txn.If...)
		t.Then = c.Txn.Then
		t.Else = append(append(t.Else, c.Txn.Else...), GetStep(f.Key))
	case contract.Has(c.Op, contract.OpIsStep|contract.OpNeedsWrite):
		if c.Context != nil || c.Blind || c.InheritExpiry || c.Field != "" || c.W != store.WDefault {
			return nil, invalid("a fenced write has no w, no context, no inherited expiry time and no member or field, and is not blind", "")
		}
		t.If = append(t.If, compares(c)...)
		t.Then = []store.Step{{Op: c.Op, Key: c.Key, Value: c.Value, Delta: c.Delta, Lease: c.Lease, TTL: c.TTL, KeepTTL: c.KeepTTL}}
		t.Else = []store.Step{GetStep(c.Key), GetStep(f.Key)}
	default:
		return nil, invalid(fmt.Sprintf("a %v cannot be fenced", c.Op), "a write of a key, or a transaction")
	}
	return t, nil
}

// compares returns a command's own condition as comparisons.
func compares(c store.Command) []store.Compare {
	switch c.If.Kind {
	case store.IfValue:
		return []store.Compare{ValueIs(c.Key, c.If.Value)}
	case store.IfRevision:
		return []store.Compare{Present(c.Key), ChangedAt(c.Key, c.If.Revision)}
	case store.IfAbsent:
		return []store.Compare{Absent(c.Key)}
	default:
		return nil
	}
}

func (f Fence) txnResult(keyspace string, r store.Result) (store.Result, error) {
	if r.Held {
		return r, nil
	}
	last := len(r.Steps) - 1
	if last < 0 || !r.Steps[last].Found {
		return store.Result{Revision: r.Revision, Entry: r.Entry, Proof: r.Proof}, f.superseded(keyspace, r)
	}
	r.Steps = r.Steps[:last]
	return r, nil
}

// writeResult returns the result of the transaction as that of a plain write.
func (f Fence) writeResult(keyspace string, c store.Command, r store.Result) (store.Result, error) {
	out := store.Result{Revision: r.Revision, Entry: r.Entry, Proof: r.Proof, Lease: r.Lease, TTL: r.TTL}
	if len(r.Steps) == 0 {
		return out, &store.Error{Code: store.Unknown, Op: c.Name(), Keyspace: keyspace, Msg: "the response has no steps"}
	}
	step := r.Steps[0]
	out.Found, out.Value, out.Replaced = step.Found, step.Value, step.Replaced
	if r.Held {
		return out, nil
	}
	if step.Found {
		out.Revision = step.Revision
	}
	if len(r.Steps) < 2 || !r.Steps[1].Found {
		return out, f.superseded(keyspace, r)
	}
	return out, &store.Error{
		Code: store.Conflict, Op: c.Name(), Keyspace: keyspace, Group: r.Proof.Group, Node: r.Proof.Node,
		Msg: "the fencing token is current, but the condition on the key does not hold",
	}
}

// fencedWrite is the Op of the Conflict that a lost fence causes.
const fencedWrite = "fenced write"

func (f Fence) superseded(keyspace string, r store.Result) error {
	return &store.Error{
		Code: store.Conflict, Op: fencedWrite, Keyspace: keyspace, Group: r.Proof.Group, Node: r.Proof.Node,
		Msg: fmt.Sprintf("fencing token %d is stale: %s no longer exists, and another client may hold the lock", f.Revision, format.Quote(f.Key)),
		Try: "stop, and acquire it again",
	}
}

// absentSlots is how many reads of absent keys a client remembers at most.
const absentSlots = 8192

// absentReads remembers the latest Gets that found no key.
//
// Such a Get returns the revision of the group, after which a watch can begin. The key was not
// written at that revision, so the group would refuse every write that names it in a condition. The
// client sends the condition "the key is absent" instead. If the read is forgotten, the write gets
// Conflict, and the caller reads again.
type absentReads struct {
	router *route.Router
	seed   maphash.Seed
	slots  func() *[absentSlots]atomic.Uint64 // hashes of absentRead; allocated on first use
}

type absentRead struct {
	keyspaceID    uint64 // tells apart keyspaces that had the same name
	keyspace, key string
	revision      uint64
}

func newAbsentReads(router *route.Router) absentReads {
	return absentReads{
		router: router,
		seed:   maphash.MakeSeed(),
		slots:  sync.OnceValue(func() *[absentSlots]atomic.Uint64 { return new([absentSlots]atomic.Uint64) }),
	}
}

// slot returns the hash of a read, and the slot for it.
func (a *absentReads) slot(keyspace, key string, revision uint64) (*atomic.Uint64, uint64) {
	ks, _ := a.router.Topology().Keyspace(keyspace)
	hash := maphash.Comparable(a.seed, absentRead{ks.ID, keyspace, key, revision})
	return &a.slots()[hash%absentSlots], hash
}

// noteIfAbsent remembers a Get that found no key in a cp keyspace.
func (a *absentReads) noteIfAbsent(keyspace string, item *Item) {
	if !item.Found && item.Revision > 0 {
		slot, hash := a.slot(keyspace, item.Key, item.Revision)
		slot.Store(hash)
	}
}

// wasAbsent reports whether a remembered Get found no key at the revision.
func (a *absentReads) wasAbsent(keyspace, key string, revision uint64) bool {
	slot, hash := a.slot(keyspace, key, revision)
	return slot.Load() == hash
}

// rewrite changes the conditions of c that name a revision at which their key was absent. It
// does not change the Txn that c pointed to.
func (a *absentReads) rewrite(keyspace string, c *store.Command) {
	if c.If.Kind == store.IfRevision && a.wasAbsent(keyspace, c.Key, c.If.Revision) {
		c.If = store.Condition{Kind: store.IfAbsent}
	}
	if c.Txn == nil {
		return
	}
	for i, x := range c.Txn.If {
		if x.Target == store.TargetChanged && x.Relation == store.Equal && a.wasAbsent(keyspace, x.Key, x.Number) {
			t := *c.Txn
			t.If = slices.Clone(t.If)
			t.If[i].Number = 0
			c.Txn = &t
		}
	}
}
