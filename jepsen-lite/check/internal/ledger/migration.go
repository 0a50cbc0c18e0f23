package ledger

import (
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// A migration gives a keyspace a new generation of groups. Keys keep their revisions, and new revisions are above all
// old ones. So a migrated keyspace has one ledger for all groups, in which each key has one list of versions.

// groupRevision identifies a write within a ledger.
type groupRevision struct {
	group string
	rev   uint64
}

// groupOf returns the group of an operation if the ledger has several, and otherwise "".
func (l *Ledger) groupOf(op *history.Op) string {
	if l.migrated {
		return op.Group
	}
	return ""
}

// writerAt returns the acknowledged write that has a revision in the group of op, or nil.
func (l *Ledger) writerAt(op *history.Op, rev uint64) *history.Op {
	return l.writers[groupRevision{l.groupOf(op), rev}]
}

// checkGenerations checks that the orders of the groups can be joined, one generation after the other. An operation
// must follow all revisions of earlier generations, and must not begin after one of a later generation has ended.
func (l *Ledger) checkGenerations(places []placement) *verdict.Violation {
	if !l.migrated {
		return nil
	}
	generation := func(p placement) uint64 { return record.Generation(p.group) }
	places = slices.DeleteFunc(slices.Clone(places), func(p placement) bool { return p.op.Unclear() || p.absent })
	slices.SortStableFunc(places, func(a, b placement) int { return cmp.Compare(generation(a), generation(b)) })
	var highest, inherited placement
	for i, p := range places {
		if generation(p) > generation(highest) {
			inherited = highest
		}
		if inherited.op != nil && cmp.Or(p.hi, p.lo) <= inherited.lo {
			return verdict.Violationf([]*history.Op{inherited.op, p.op}, "%s at %s is at revision %d in group %s, but the keyspace had reached revision %d before its migration",
				p.op.Kind, atKey(p.op), p.lo, show.Text(p.group), inherited.lo)
		}
		if p.lo > highest.lo {
			highest = p
		}
		places[i].lo, places[i].hi = generation(p), generation(p)+1
	}
	if over, late := l.firstLate(places, func(*placement) any { return nil }); late != nil {
		return verdict.Violationf([]*history.Op{over.op, late.op}, "the old group %s served the %s at %s after the new group %s had served the %s at %s",
			show.Text(late.group), late.op.Kind, atKey(late.op), show.Text(over.group), over.op.Kind, atKey(over.op))
	}
	return nil
}
