package client

import (
	"context"
	"strconv"

	"github.com/dialkv/dialkv/store"
)

// Increment adds delta to the decimal integer of a key and returns the sum. An absent key counts as
// 0. If the value is no integer, or the sum has more than 64 bits, the call returns Invalid and
// changes nothing. Retries count once.
//
// It works on cp keyspaces and on ap keyspaces with the policy counter. On ap, the sum is that of
// the replica that accepted the increment; concurrent increments are added later. Delete removes
// the increments that its replica had applied. After a partition the sum may exceed 64 bits, and
// Get returns it exactly.
func (k *Keyspace) Increment(ctx context.Context, key string, delta int64, opts ...Option) (int64, Result, error) {
	r, err := k.Write(ctx, store.Command{Op: store.Increment, Key: key, Delta: delta}, opts...)
	if err != nil {
		return 0, resultOf(r), err
	}
	sum, err := strconv.ParseInt(string(r.Value), 10, 64)
	if err != nil {
		err = &store.Error{Code: store.Unknown, Op: store.Increment.String(), Keyspace: k.name, Msg: "the answer's sum cannot be read", Cause: err}
	}
	return sum, resultOf(r), err
}

// TxnResult is the result of a transaction.
type TxnResult struct {
	Held     bool               // the comparisons held, and Then was done; else Else was
	Steps    []store.StepResult // one for each step that was done
	Revision uint64
	Proof    store.Proof
}

// Txn applies t.Then if every comparison of t.If holds, and t.Else otherwise, at one revision. If a
// comparison does not hold, Held is false; that is no error. Values are compared byte by byte, so
// "10" is less than "9". All keys must be in one group, or the transaction is Invalid: give them
// the same {tag}. cp only.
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

// ChangedAt holds if the key was last written at this revision. For an absent key see IfRevision.
func ChangedAt(key string, revision uint64) store.Compare {
	return store.Compare{Key: key, Target: store.TargetChanged, Relation: store.Equal, Number: revision}
}

// CreatedAt holds if the key was created at this revision and still exists.
func CreatedAt(key string, revision uint64) store.Compare {
	return store.Compare{Key: key, Target: store.TargetCreated, Relation: store.Equal, Number: revision}
}

// Steps of a transaction. To attach a key to a lease, use store.Step.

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
