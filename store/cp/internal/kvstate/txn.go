package kvstate

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// transact checks the comparisons of a transaction and then executes one of its two lists of steps,
// all at one revision. Before the first step, it checks whether any of them must be refused.
func (t *tx) transact(c *logpb.Command) *logpb.Answer {
	held := t.allHold(c.Txn.GetIf())
	steps := c.Txn.GetElse()
	if held {
		steps = c.Txn.GetThen()
	}
	if mayBeRefused(steps) {
		if refused := t.refuses(steps); refused != nil {
			return refused
		}
	}
	w := t.newWriter(c, countTTLs(steps))
	answer := &logpb.Answer{Revision: w.revision, Held: held, Steps: make([]*logpb.StepAnswer, len(steps))}
	results := make([]logpb.StepAnswer, len(steps))
	for i, s := range steps {
		answer.Steps[i] = &results[i]
		w.step(s, answer.Steps[i])
	}
	answer.Lease, answer.TtlMs = w.made.GetId(), w.made.GetTtlMs()
	return answer
}

func countTTLs(steps []*logpb.Step) (n int) {
	for _, s := range steps {
		if s.TtlMs > 0 {
			n++
		}
	}
	return n
}

// allHold reports whether all comparisons hold.
func (t *tx) allHold(list []*logpb.Compare) bool {
	for _, x := range list {
		if !t.compare(x) {
			return false
		}
	}
	return t.noneDeleted(absencesOf(list))
}

// compare reports whether a comparison holds. If the key does not exist, all its numbers are 0, and
// no comparison of its value holds.
func (t *tx) compare(x *logpb.Compare) bool {
	m := t.recordMeta(x.Key)
	var order int
	switch x.Target {
	case logpb.Compare_TARGET_VALUE:
		if !m.exists() {
			return false
		}
		order = bytes.Compare(t.record(x.Key).GetValue(), x.Value)
	case logpb.Compare_TARGET_VERSION:
		order = cmp.Compare(m.version, x.Number)
	case logpb.Compare_TARGET_CREATED:
		order = cmp.Compare(m.created, x.Number)
	case logpb.Compare_TARGET_CHANGED:
		order = cmp.Compare(m.modified, x.Number)
	case logpb.Compare_TARGET_LEASE:
		order = cmp.Compare(m.lease, x.Number)
	case logpb.Compare_TARGET_DELETED:
		return !m.exists() // allHold searches the history once for all keys
	default:
		t.err = fmt.Errorf("cp: the log compares %v, which this release does not know", x.Target)
	}
	switch x.Relation {
	case logpb.Compare_RELATION_EQUAL:
		return order == 0
	case logpb.Compare_RELATION_NOT_EQUAL:
		return order != 0
	case logpb.Compare_RELATION_LESS:
		return order < 0
	case logpb.Compare_RELATION_GREATER:
		return order > 0
	}
	t.err = fmt.Errorf("cp: the log compares by %v, which this release does not know", x.Relation)
	return false
}

// mayBeRefused reports whether the steps need the check of refuses, which takes about as long as they do. Puts and
// deletes without a lease or a TTL can be done in any state, if they are not too large.
func mayBeRefused(steps []*logpb.Step) bool {
	size := 0
	for _, s := range steps {
		if (s.Op != logpb.Command_OP_PUT && s.Op != logpb.Command_OP_DELETE) || s.Lease != 0 || s.TtlMs != 0 {
			return true
		}
		size += len(s.Key) + len(s.Value)
	}
	return size > store.MaxRequest
}

// refuses simulates the steps. It returns the answer if one of them cannot be done, and otherwise
// nil.
func (t *tx) refuses(steps []*logpb.Step) *logpb.Answer {
	p := &simulation{t: t, keys: make(map[string]simulatedKey), attached: make(map[uint64]int)}
	for i, s := range steps {
		refused := p.step(s)
		refused = cmp.Or(refused, tooLarge("write", p.written, store.MaxRequest))
		if refused != nil {
			refused.Msg = fmt.Sprintf("step %d, key %q: %s", i+1, s.Key, refused.Msg)
			return refused
		}
	}
	return nil
}

// maxTxnRead limits the bytes that the gets of a transaction copy. Earlier releases have no such limit, and
// none of their transactions exceeds it.
const maxTxnRead = store.MaxSteps * store.MaxValue

// simulation is the simulated state after some of a transaction's steps.
type simulation struct {
	t        *tx
	keys     map[string]simulatedKey // that steps have changed
	attached map[uint64]int          // by how much a lease's number of keys changes
	leases   int                     // made for TTLs

	read    int // bytes of values that gets return
	written int // bytes of keys and values in the events, which must fit into one message to a watcher
}

// simulatedKey is a key during a simulation. Of recordMeta it keeps the size, whether the key exists, and
// its lease, unless a step has made that.
type simulatedKey struct {
	recordMeta
	record *logpb.Record // with the value that a step has written; nil if none has
}

func (p *simulation) step(s *logpb.Step) (refused *logpb.Answer) {
	k, changed := p.keys[s.Key]
	if !changed {
		k.recordMeta = p.t.recordMeta(s.Key)
	}
	switch s.Op {
	case logpb.Command_OP_GET:
		p.read += k.size
		return tooLarge("read", p.read, maxTxnRead)
	case logpb.Command_OP_DELETE:
		p.attached[k.lease]--
		p.keys[s.Key] = simulatedKey{}
		p.written += len(s.Key)
		return nil
	case logpb.Command_OP_INCREMENT:
		if k.record == nil && k.exists() {
			k.record = p.t.record(s.Key)
		}
		value, refused := sum(k.record, s.Delta)
		if refused != nil {
			return refused
		}
		k.record, k.size = &logpb.Record{Value: value}, len(value)
		p.written += len(s.Key) // not the sum, so that no transaction of an earlier release is refused
		return p.write(s, k)
	case logpb.Command_OP_PUT:
		k.record, k.size = &logpb.Record{Value: s.Value}, len(s.Value)
	}
	if doesNothing(s, &k.recordMeta) && !changed { // after a change the key may have a lease that the simulation lacks
		return nil
	}
	p.written += len(s.Key) + k.size
	return p.write(s, k)
}

// write simulates what a step does to the lease of a key, and notes the key. k has the new value.
func (p *simulation) write(s *logpb.Step, k simulatedKey) (refused *logpb.Answer) {
	lease, own := leaseAfter(s, &k.recordMeta)
	if own {
		p.leases++
		refused = p.t.tooManyLeases(p.leases)
	}
	refused = cmp.Or(refused, p.attach(k.lease, lease))
	k.lease = lease
	if !changesOnlyTTL(s) {
		k.version++
	}
	p.keys[s.Key] = k
	return refused
}

// tooLarge returns the answer to a transaction whose steps read or write more bytes than the limit, or nil.
func tooLarge(verb string, size, limit int) *logpb.Answer {
	if size <= limit {
		return nil
	}
	return &logpb.Answer{Code: string(store.TooLarge), Msg: fmt.Sprintf("the steps up to this one %s %d bytes, the limit is %d", verb, size, limit)}
}

// attach simulates that a key moves from one lease to another, where 0 stands for none. It returns
// the answer if this is not possible.
func (p *simulation) attach(from, to uint64) *logpb.Answer {
	switch {
	case to == 0 || to == from:
	case p.t.s.leases[to] == nil:
		return noLease(to)
	case int(p.t.s.leases[to].Keys)+p.attached[to] >= maxLeaseKeys:
		return fullLease(to)
	}
	p.attached[from]--
	p.attached[to]++
	return nil
}

// step does a step, and fills in its empty answer.
func (w *writer) step(s *logpb.Step, answer *logpb.StepAnswer) {
	var old replacement
	switch s.Op {
	case logpb.Command_OP_GET:
		w.get(s.Key, answer)
		return
	case logpb.Command_OP_PUT:
		v := w.shared.valueOf(s)
		if mutant.AppendTwice {
			if old := w.record(s.Key).GetValue(); len(old) > 0 && bytes.HasPrefix(v.bytes, old) {
				v = value{bytes: slices.Concat(v.bytes, v.bytes[len(old):])}
			}
		}
		old = w.write(s, w.recordMeta(s.Key), v)
	case logpb.Command_OP_SET_TTL, logpb.Command_OP_REMOVE_TTL:
		old = w.write(s, w.recordMeta(s.Key), value{})
	case logpb.Command_OP_DELETE:
		old = w.remove(s.Key, w.revision, false)
	case logpb.Command_OP_INCREMENT:
		answer.Value, _ = sum(w.record(s.Key), s.Delta) // refuses has checked this step
		old = w.write(s, w.recordMeta(s.Key), value{bytes: answer.Value})
	default:
		w.err = fmt.Errorf("cp: the log holds step %v, which this release does not know", s.Op)
	}
	answer.Found, answer.Replaced = old.found, old.revision
	answer.Revision = w.revision
}

func (t *tx) get(key string, answer *logpb.StepAnswer) {
	rec := t.record(key)
	*answer = logpb.StepAnswer{Found: rec != nil, Value: bytes.Clone(rec.GetValue()), Revision: rec.GetModifyRevision()}
	if l := t.s.leases[rec.GetLease()]; l != nil {
		answer.Lease, answer.RemainingMs = l.Id, max(1, t.s.timeLeft(l).Milliseconds())
	}
}
