package client

import (
	"fmt"

	"github.com/dialkv/dialkv/store"
)

// Fence is the fencing token of a lock or a leadership (Kleppmann, "How to do distributed locking",
// 2016). Revision grows from holder to holder, so other systems can refuse a lower one than they
// have seen. Within the keyspace use the option Fenced, which checks that the fence is current at
// the moment of the write.
type Fence struct {
	Key      string // the holder's own
	Revision uint64 // that created it
}

// fenced returns the command as a transaction that first checks the fence.
func fenced(f Fence, c store.Command) (store.Command, error) {
	if f.Key == "" || f.Revision == 0 {
		return c, invalid("the fence is empty", "the Fence of a Lock or a Leadership")
	}
	t, err := fencedTxnOf(f, c)
	if err != nil {
		return c, err
	}
	out := store.Command{Op: store.Transact, Txn: t}
	return out, out.Check()
}

// result converts the result of that transaction to one of the command.
func (f Fence) result(keyspace string, c store.Command, r store.Result, err error) (store.Result, error) {
	switch {
	case err != nil:
		return store.Result{}, err
	case c.Op == store.Transact:
		return f.txnResult(keyspace, r)
	}
	return f.writeResult(keyspace, c, r)
}

// fencedTxnOf adds the check of the fence to the comparisons. The Else branch shows whether the
// fence did not hold.
func fencedTxnOf(f Fence, c store.Command) (*store.Txn, error) {
	t := &store.Txn{If: []store.Compare{CreatedAt(f.Key, f.Revision)}}
	switch c.Op {
	case store.Transact:
		for _, s := range c.Txn.Else {
			if s.Op != store.Get {
				return nil, invalid("a fenced transaction writes in its Else, which would be done without the fence, too", "a second transaction, fenced as well")
			}
		}
		t.If = append(t.If, c.Txn.If...)
		t.Then = c.Txn.Then
		t.Else = append(append(t.Else, c.Txn.Else...), GetStep(f.Key))
	case store.Put, store.Delete, store.Increment:
		if c.TTL != 0 || c.Context != nil || c.Blind || c.Field != "" || c.W != store.WDefault {
			return nil, invalid("a fenced write has no TTL, no w, no context and no member or field, and is not blind", "a lease in place of the TTL")
		}
		t.If = append(t.If, compares(c)...)
		t.Then = []store.Step{{Op: c.Op, Key: c.Key, Value: c.Value, Delta: c.Delta, Lease: c.Lease}}
		t.Else = []store.Step{GetStep(c.Key), GetStep(f.Key)}
	default:
		return nil, invalid(fmt.Sprintf("a %v cannot be fenced", c.Op), "a put, a delete, an increment or a transaction")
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
	out := store.Result{Revision: r.Revision, Entry: r.Entry, Proof: r.Proof}
	if len(r.Steps) == 0 {
		return out, &store.Error{Code: store.Unknown, Op: c.Name(), Keyspace: keyspace, Msg: "the answer has no steps"}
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
		Msg: "the fence is current, but the condition on the key does not hold",
	}
}

// fencedWrite is the Op of the Conflict that a lost fence causes.
const fencedWrite = "fenced write"

func (f Fence) superseded(keyspace string, r store.Result) error {
	return &store.Error{
		Code: store.Conflict, Op: fencedWrite, Keyspace: keyspace, Group: r.Proof.Group, Node: r.Proof.Node,
		Msg: fmt.Sprintf("fence %d is not current any more: %s is gone, and another may hold the name", f.Revision, f.Key),
		Try: "stop, and acquire it again",
	}
}
