package kvstate

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// allHold reports whether all comparisons hold. It loads the value of a key at most once, and only if all comparisons
// that need no value hold. If these values exceed the limit, it returns the answer instead.
func (t *tx) allHold(list []*logpb.Compare) (held bool, refused *logpb.Answer) {
	for _, x := range list {
		if m := t.recordMeta(x.Key); !needsValue(x, m) && !t.holdsFor(x, m) {
			return false, nil
		}
	}
	undecided := t.undecided(list)
	if size := t.comparedBytes(undecided); t.entry.budget > 0 && size > store.MaxTxnCompared {
		msg := fmt.Sprintf("the comparisons read %d bytes of values, the limit is %d", size, store.MaxTxnCompared)
		return false, &logpb.Answer{Code: string(store.TooLarge), Msg: msg}
	}
	var stored []byte
	for i, x := range undecided {
		if i == 0 || x.Key != undecided[i-1].Key || mutant.ExpandWithoutBound {
			stored = t.value(x.Key)
		}
		if !t.relates(x, bytes.Compare(stored, x.Value)) {
			return false, nil
		}
	}
	return t.noneDeleted(absencesOf(list)), nil
}

// needsValue reports whether a comparison depends on the bytes of a record's value.
func needsValue(x *logpb.Compare, m recordMeta) bool {
	orders := x.Relation == logpb.Compare_RELATION_LESS || x.Relation == logpb.Compare_RELATION_GREATER
	return x.Target == logpb.Compare_TARGET_VALUE && m.exists() && (orders || m.size == len(x.Value) || mutant.ExpandWithoutBound)
}

// undecided returns the comparisons that need a value, sorted by their keys.
func (t *tx) undecided(list []*logpb.Compare) (undecided []*logpb.Compare) {
	for _, x := range list {
		if x.Target == logpb.Compare_TARGET_VALUE && needsValue(x, t.recordMeta(x.Key)) {
			undecided = append(undecided, x)
		}
	}
	slices.SortFunc(undecided, func(a, b *logpb.Compare) int { return strings.Compare(a.Key, b.Key) })
	return undecided
}

// comparedBytes returns the size of the values for a result of undecided.
func (t *tx) comparedBytes(undecided []*logpb.Compare) (size int) {
	for i, x := range undecided {
		if i == 0 || x.Key != undecided[i-1].Key {
			size += t.recordMeta(x.Key).size
		}
	}
	return size
}

// holdsFor reports whether a comparison that needs no value holds for a record. If the key does not exist, all its
// numbers are 0, and no comparison of its value holds.
func (t *tx) holdsFor(x *logpb.Compare, m recordMeta) bool {
	switch x.Target {
	case logpb.Compare_TARGET_VALUE:
		return m.exists() && t.relates(x, cmp.Compare(m.size, len(x.Value))) // the sizes differ, and so do the values
	case logpb.Compare_TARGET_VERSION:
		return t.relates(x, cmp.Compare(m.version, x.Number))
	case logpb.Compare_TARGET_CREATED:
		return t.relates(x, cmp.Compare(m.created, x.Number))
	case logpb.Compare_TARGET_CHANGED:
		return t.relates(x, cmp.Compare(m.modified, x.Number))
	case logpb.Compare_TARGET_LEASE:
		return t.relates(x, cmp.Compare(m.lease, x.Number))
	case logpb.Compare_TARGET_DELETED:
		return !m.exists() // allHold searches the history once for all keys
	}
	t.err = fmt.Errorf("cp: the log compares %v, which this release does not know", x.Target)
	return false
}

// relates reports whether the order of a comparison's two sides satisfies its relation.
func (t *tx) relates(x *logpb.Compare, order int) bool {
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

// checkCondition returns nil if the condition of a command holds, and otherwise the answer, which
// has the current value.
func (t *tx) checkCondition(c *logpb.Command) *logpb.Answer {
	if c.Condition == logpb.Command_CONDITION_ALWAYS {
		return nil
	}
	m, load := t.recordMeta(c.Key), t.ownValue
	if mutant.M8 {
		m, load = t.committedMeta(c.Key), t.committedValue
	}
	var stored []byte
	switch c.Condition {
	case logpb.Command_CONDITION_VALUE:
		if m.exists() && m.size == len(c.ExpectValue) {
			stored = load(c.Key)
			if bytes.Equal(stored, c.ExpectValue) {
				return nil
			}
		}
	case logpb.Command_CONDITION_REVISION:
		if m.exists() && m.modified == c.ExpectRevision {
			return nil
		}
	case logpb.Command_CONDITION_ABSENT:
		if !m.exists() {
			return nil
		}
	default:
		return nil
	}
	answer := conflictAnswer(c, m, t.s.meta.Revision)
	switch {
	case stored != nil:
		answer.Value = stored
	case t.returns(m.size):
		answer.Value = load(c.Key)
	default:
		t.omitted = m.size
	}
	return answer
}

// conflictAnswer returns the answer to a command whose condition does not hold for a record, without its value.
func conflictAnswer(c *logpb.Command, m recordMeta, revision uint64) *logpb.Answer {
	answer := &logpb.Answer{Code: string(store.Conflict), Revision: revision}
	if !m.exists() {
		answer.Msg = "the key is not there"
		return answer
	}
	answer.Found, answer.Revision = true, m.modified
	answer.Msg = fmt.Sprintf("the key is at revision %d", m.modified)
	if c.Condition == logpb.Command_CONDITION_VALUE {
		answer.Msg = fmt.Sprintf("the key holds another value, at revision %d", m.modified)
	}
	return answer
}
