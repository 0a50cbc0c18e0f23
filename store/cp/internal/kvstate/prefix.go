package kvstate

import (
	"bytes"
	"errors"
	"iter"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

// A delete of a prefix must read every record that it removes, to count it and to detach it from its lease
// and its value. The group applies nothing else meanwhile. So the command has a budget, and leaves the
// keys beyond it to another one.
//
// These constants decide which keys a log entry deletes and which events it has, so they must be equal in
// all releases. Only the budget may change, because it is in the entry.
const (
	// PrefixBudget is the budget that a leader proposes: 65,536 small keys, or 32 MiB of large ones.
	PrefixBudget = 1 << 16 * minKeyCost

	minKeyCost = 512 // a key costs its bytes and those of its value, but at least this
	// A key with a lease, or with a value of heavyValue bytes or more, has further rows to change. It costs
	// at least heavyKeyCost.
	heavyValue   = 1 << 10
	heavyKeyCost = 8 * minKeyCost
	// keyByteCost is the cost of each byte of a key, in an entry with a budget. Long keys are slow in the engine.
	keyByteCost = 8

	// The events of a revision must fit into one message to a watcher. A delete with more keys, or more
	// bytes of keys, has a single event for its prefix.
	maxEvents     = 4096
	maxEventBytes = 1 << 20
)

// NeedsOwnEntry reports whether a command must be alone in its log entry, because it reads and changes
// the rows directly, and not through the pending changes of other commands.
func NeedsOwnEntry(c *logpb.Command) bool {
	return c.Restore != nil || c.Op == logpb.Command_OP_IMPORT || c.Op == logpb.Command_OP_DELETE_PREFIX
}

// rowRange is the rows from lo up to, not including, hi.
type rowRange struct{ lo, hi []byte }

// deletePrefix deletes the keys that begin with c.Key, in order, until c.Budget is spent. It must be the
// only command of the transaction.
func (t *tx) deletePrefix(c *logpb.Command) *logpb.Answer {
	if !t.single {
		t.err = errors.New("cp: a log entry has other commands beside the delete of a prefix")
		return &logpb.Answer{}
	}
	held, refused := t.allHold(c.Txn.GetIf())
	if refused != nil {
		return refused
	}
	if !held {
		return &logpb.Answer{Code: string(store.Conflict), Revision: t.s.meta.Revision, Msg: "a comparison does not hold"}
	}
	keys := scan.RangeOf(store.Query{Prefix: c.Key}) // it has an end, because the prefix is UTF-8 and not empty
	all := rowRange{t.s.key(keyRecord, []byte(keys.From)), t.s.key(keyRecord, []byte(keys.To))}
	answer, covered := &logpb.Answer{Revision: t.nextRevision()}, all
	if few, ok := listFew(t.within(&covered, c.Budget)); ok {
		for _, key := range few {
			t.remove(key, answer.Revision, false)
		}
		answer.Deleted = uint64(len(few))
	} else {
		answer.Deleted = t.removeRange(&covered, c.Budget)
		t.changed(answer.Revision, &logpb.ChangeEvent{Key: c.Key, Deleted: true, Prefix: true})
	}
	answer.More = !bytes.Equal(covered.hi, all.hi)
	return answer
}

// listFew returns the keys of the records, or false if they are too many to have an event each.
func listFew(records iter.Seq2[[]byte, recordMeta]) (keys []string, ok bool) {
	size := 0
	for key := range records {
		if size += len(key); len(keys) == maxEvents || size > maxEventBytes {
			return nil, false
		}
		keys = append(keys, string(key))
	}
	return keys, true
}

// removeRange deletes the records that within yields with one range deletion, and returns their number.
func (t *tx) removeRange(r *rowRange, budget uint64) (n uint64) {
	for key, was := range t.within(r, budget) {
		if was.lease != 0 {
			t.detach(was.lease, string(key))
		}
		t.release(was)
		t.s.size.Add(string(key), -was.liveBytes(len(key)))
		t.s.index.forget(string(key)) // no other command follows before the commit
		n++
	}
	t.cleared = r
	return n
}

// within yields the keys and records in r until the budget is spent, and then moves the end of r to the
// next record. A key is valid until the next step.
func (t *tx) within(r *rowRange, budget uint64) iter.Seq2[[]byte, recordMeta] {
	return func(yield func([]byte, recordMeta) bool) {
		skip, spent := len(t.s.key(keyRecord, nil)), uint64(0)
		for key, row := range t.s.scan(r.lo, r.hi, &t.err) {
			if spent >= budget {
				r.hi = bytes.Clone(key)
				return
			}
			m, err := decodeMeta(row)
			if err != nil {
				t.err = err
				return
			}
			spent += t.costOf(key[skip:], m)
			if !yield(key[skip:], m) {
				return
			}
		}
	}
}

// costOf returns the part of a budget that the delete of a key takes. It is equal on all replicas, however
// they store the value.
func (t *tx) costOf(key []byte, m recordMeta) uint64 {
	least := minKeyCost
	if m.lease != 0 || m.size >= heavyValue {
		least = heavyKeyCost
	}
	keyCost := len(key)
	if t.entry.budget > 0 {
		keyCost *= keyByteCost
	}
	return uint64(max(least, keyCost+m.size))
}
