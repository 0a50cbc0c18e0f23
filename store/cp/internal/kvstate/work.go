package kvstate

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A short command can be expensive, because it may load large values or delete the keys of a lease. The leader cannot
// know that cost, which depends on the commands before it. So the state machine counts the work of each command, in
// bytes. Once the budget of an entry is spent, it postpones expensive commands, and the leader proposes them again.
//
// The work of a command decides whether it is applied, so it must be equal on all replicas and in all releases. It
// depends only on the replicated state. Only the budget may change, because it is in the entry.
const (
	// EntryBudget is the budget that a leader proposes. It is also the work after which a replica commits, before it
	// applies further entries.
	EntryBudget = 8 << 20

	// cheapWork is the most work of a command that is never postponed.
	cheapWork = 4 << 10
	// leaseKeyWork is the work of deleting a key with its lease. Its length is not known beforehand.
	leaseKeyWork = store.MaxKey
	// keptStepWork is the work of storing the result of a step again.
	keptStepWork = 16
)

// postpone counts the work of a command and returns nil, or returns the answer that postpones it.
func (t *tx) postpone(c *logpb.Command) *logpb.Answer {
	work := t.workOf(c)
	if t.entry.budget > 0 && t.entry.work >= t.entry.budget && work > cheapWork && !mutant.ExpandWithoutBound {
		return &logpb.Answer{Code: string(store.Overloaded), Msg: "too many expensive writes wait at this node", PostponedWork: work}
	}
	t.entry.work += work
	t.work += work
	return nil
}

// isFull reports whether the transaction must be committed before another entry is applied.
func (t *tx) isFull() bool {
	return t.work+uint64(len(t.records))*minKeyCost >= EntryBudget && !mutant.ExpandWithoutBound
}

// workOf returns an upper bound of the work of a command, beyond that for its own bytes. It needs only metadata. A
// delete of a prefix has a budget of its own.
func (t *tx) workOf(c *logpb.Command) uint64 {
	work := 0
	switch c.Op {
	case logpb.Command_OP_TRANSACT:
		work = t.comparedBytes(t.undecided(c.Txn.GetIf())) + max(t.workOfSteps(c.Txn.GetThen()), t.workOfSteps(c.Txn.GetElse()))
	case logpb.Command_OP_REVOKE, logpb.Command_OP_EXPIRE:
		work = int(t.s.leases[c.Lease].GetKeys()) * leaseKeyWork
	case logpb.Command_OP_SET_TTL, logpb.Command_OP_REMOVE_TTL:
		work = t.recordMeta(c.Key).size
	}
	if c.Condition != logpb.Command_CONDITION_ALWAYS {
		work += t.recordMeta(c.Key).size
	}
	if s := t.s.sessions[c.Session]; s != nil && c.Number != 0 {
		work += s.workOfRow(c.Number)
	}
	return uint64(work)
}

// workOfRow returns the work of writing the row with the answer to a request again.
func (s *session) workOfRow(number uint64) (work int) {
	first := number - number%answersInRow
	for i := range uint64(answersInRow) {
		size := s.answers[first+i]
		work += int(size.steps)*keptStepWork + int(size.values)
	}
	return work
}

// workOfSteps returns an upper bound of the bytes of the values that steps return or write again.
func (t *tx) workOfSteps(steps []*logpb.Step) (work int) {
	largestPut := 0
	for _, s := range steps {
		largestPut = max(largestPut, len(s.Value))
		if s.Op == logpb.Command_OP_GET || changesOnlyTTL(s) {
			work = min(work+max(t.recordMeta(s.Key).size, largestPut), store.MaxTxnRead+store.MaxRequest)
		}
	}
	return work
}

// returns reports whether the answer to a command has its values, which have size bytes together. They are loaded
// only if a session keeps them, or if a caller waits for them and can receive them.
func (t *tx) returns(size int) bool {
	return size <= maxKeptValue || (!t.entry.unawaited && size <= store.MaxTxnRead) || mutant.ExpandWithoutBound
}

// withoutResults returns the error that replaces an answer which lacks size bytes of values.
func withoutResults(c *logpb.Command, a *logpb.Answer, size int) *logpb.Answer {
	msg := fmt.Sprintf("its gets read %d bytes, the limit is %d", size, store.MaxTxnRead)
	if onlyReads(c) {
		return &logpb.Answer{Code: string(store.TooLarge), Msg: msg}
	}
	return &logpb.Answer{Code: string(store.Unknown), Revision: a.Revision, Msg: fmt.Sprintf("it was applied at revision %d, but %s", a.Revision, msg)}
}

// onlyReads reports whether a command is a transaction whose steps are all gets.
func onlyReads(c *logpb.Command) bool {
	writes := func(s *logpb.Step) bool { return s.Op != logpb.Command_OP_GET }
	return c.Op == logpb.Command_OP_TRANSACT && !slices.ContainsFunc(c.Txn.GetThen(), writes) && !slices.ContainsFunc(c.Txn.GetElse(), writes)
}
