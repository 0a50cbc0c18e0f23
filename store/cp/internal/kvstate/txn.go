package kvstate

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/decimal"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// transact checks the comparisons of a transaction and then executes one of its two lists of steps,
// all at one revision. Before the first step, it checks whether any of them must be refused.
func (t *tx) transact(c *logpb.Command) *logpb.Answer {
	held, refused := t.allHold(c.Txn.GetIf())
	if refused != nil {
		return refused
	}
	steps := c.Txn.GetElse()
	if held {
		steps = c.Txn.GetThen()
	}
	read := 0
	if mayBeRefused(steps) {
		read, refused = t.simulate(steps)
		if refused != nil {
			return refused
		}
	}
	if !t.returns(read) {
		t.omitted = read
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

// mayBeRefused reports whether the steps need the check of simulate, which takes about as long as they do. Puts and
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

// simulate returns how many bytes the gets among the steps return, or the answer if a step cannot be done.
func (t *tx) simulate(steps []*logpb.Step) (read int, refused *logpb.Answer) {
	p := &simulation{t: t, keys: make(map[string]simulatedKey), attached: make(map[uint64]int)}
	maxRead := store.MaxTxnRead
	if t.entry.budget == 0 {
		maxRead = maxUnbudgetedRead
	}
	for i, s := range steps {
		refused := p.step(s)
		refused = cmp.Or(refused, tooLarge("read", p.read, maxRead), tooLarge("write", p.written, store.MaxRequest))
		if refused != nil {
			refused.Msg = fmt.Sprintf("step %d, key %q: %s", i+1, s.Key, refused.Msg)
			return 0, refused
		}
	}
	return p.read, nil
}

// maxUnbudgetedRead replaces store.MaxTxnRead in entries without a budget, which replicas of 0.9.0 may have applied.
const maxUnbudgetedRead = 128 * store.MaxValue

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
	// value is that of the key if a step has set it. Otherwise the state has it.
	value []byte
	isSet bool
}

func (p *simulation) step(s *logpb.Step) (refused *logpb.Answer) {
	k, changed := p.keys[s.Key]
	if !changed {
		k.recordMeta = p.t.recordMeta(s.Key)
	}
	switch s.Op {
	case logpb.Command_OP_GET:
		p.read += k.size
		return nil
	case logpb.Command_OP_DELETE:
		p.attached[k.lease]--
		p.keys[s.Key] = simulatedKey{isSet: true}
		p.written += len(s.Key)
		return nil
	case logpb.Command_OP_INCREMENT:
		total, refused := p.sum(s, &k)
		if refused != nil {
			return refused
		}
		k.value, k.size, k.isSet = total, len(total), true
		p.written += len(s.Key) // not the sum, which would refuse stored log entries that other replicas have applied
		return p.write(s, k)
	case logpb.Command_OP_PUT:
		k.value, k.size, k.isSet = s.Value, len(s.Value), true
	}
	if doesNothing(s, &k.recordMeta) && !changed { // after a change the key may have a lease that the simulation lacks
		return nil
	}
	p.written += len(s.Key) + k.size
	return p.write(s, k)
}

// sum returns the result of an increment, or the answer if it fails.
func (p *simulation) sum(s *logpb.Step, k *simulatedKey) ([]byte, *logpb.Answer) {
	if !k.isSet {
		return p.t.sum(s.Key, s.Delta)
	}
	total, err := decimal.Sum(k.value, k.exists(), s.Delta)
	return total, sumRefusal(err, 0)
}

// write simulates what a step does to the lease of a key, and notes the key. k has the new value.
func (p *simulation) write(s *logpb.Step, k simulatedKey) (refused *logpb.Answer) {
	lease, own := leaseAfter(s, &k.recordMeta)
	if own {
		p.leases++
		refused = p.t.tooManyLeases(p.leases)
	}
	refused = cmp.Or(refused, p.attach(s.Key, k.lease, lease))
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
func (p *simulation) attach(key string, from, to uint64) *logpb.Answer {
	if to != 0 && to != from {
		if refused := p.t.checkRoom(to, key, p.attached[to]); refused != nil {
			return refused
		}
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
			if old := w.value(s.Key); len(old) > 0 && bytes.HasPrefix(v.bytes, old) {
				v = value{bytes: slices.Concat(v.bytes, v.bytes[len(old):])}
			}
		}
		old = w.write(s, w.recordMeta(s.Key), v)
	case logpb.Command_OP_SET_TTL, logpb.Command_OP_REMOVE_TTL:
		old = w.write(s, w.recordMeta(s.Key), value{})
	case logpb.Command_OP_DELETE:
		old = w.remove(s.Key, w.revision, false)
	case logpb.Command_OP_INCREMENT:
		answer.Value, _ = w.sum(s.Key, s.Delta) // simulate has checked this step
		old = w.write(s, w.recordMeta(s.Key), value{bytes: answer.Value})
	default:
		w.err = fmt.Errorf("cp: the log holds step %v, which this release does not know", s.Op)
	}
	answer.Found, answer.Replaced = old.found, old.revision
	answer.Revision = w.revision
}

func (t *tx) get(key string, answer *logpb.StepAnswer) {
	m := t.recordMeta(key)
	answer.Found, answer.Revision = m.exists(), m.modified
	if t.omitted == 0 {
		answer.Value = t.ownValue(key)
	}
	if l := t.s.leases[m.lease]; l != nil {
		answer.Lease, answer.RemainingMs = l.Id, max(1, t.s.timeLeft(l).Milliseconds())
	}
}
