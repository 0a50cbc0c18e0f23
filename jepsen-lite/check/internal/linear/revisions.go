package linear

import (
	"cmp"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// CheckRevisions checks the revisions of cp keyspaces, and adds the operations of all registers to c.
// Each revision must belong to one write of a key and each write must have one revision, in all reads
// at any level. Each write must replace the one before it, and the order of the revisions must explain
// the values of the key.
func (ck *Checker) CheckRevisions(c *verdict.Compared) *verdict.Violation {
	for _, k := range ck.r.Keys {
		ops := ck.r.ByKey[k]
		c.Ops += len(ops)
		if ops[0].Mode != "cp" {
			continue
		}
		v := ck.checkUnique(k)
		if v == nil && slices.ContainsFunc(ops, hasRevision) && ck.r.RealTime() && len(ck.r.Unsupported[k.Keyspace]) == 0 && !ck.r.Opaque(k) {
			v = ck.misordered(k)
		}
		if v != nil {
			return v
		}
	}
	for _, space := range slices.Sorted(maps.Keys(ck.r.Rich)) {
		c.Ops += size(ck.r, space)
		if v := ck.revisionError(space); v != nil {
			return v
		}
	}
	return nil
}

func hasRevision(op *history.Op) bool { return op.Revision != nil || op.Replaced != nil }

func size(r *record.Record, space string) int {
	n := 0
	for _, op := range r.Ops {
		if op.Keyspace == space {
			n++
		}
	}
	return n
}

// revisionError looks for an error in the revisions of a rich keyspace whose values are right.
func (ck *Checker) revisionError(space string) *verdict.Violation {
	for _, l := range ck.ledgers.Of(space) {
		if v := l.CheckVersions(); v != nil {
			return v
		}
	}
	if !ck.r.RealTime() {
		return nil
	}
	for _, k := range ck.r.ActKeys {
		if k.Keyspace == space && !ck.r.Opaque(k) && ck.judgeKey(k).verdict == verdict.Fail {
			return nil
		}
	}
	return ck.ledgers.ProveOrder(space).Wrong
}

// checkUnique looks for a revision with two writes, or a write with two revisions.
func (ck *Checker) checkUnique(k record.Ref) *verdict.Violation {
	byRevision := map[uint64]*history.Op{}
	byValue := map[string]*history.Op{}
	for _, op := range ck.r.ByKey[k] {
		id, ok := revisionValue(op)
		if !ok || op.Revision == nil || *op.Revision == 0 {
			continue
		}
		rev := *op.Revision
		if old := byRevision[rev]; old != nil {
			if was, _ := revisionValue(old); was != id {
				return verdict.Violationf([]*history.Op{old, op}, "revision %d of %s is both %s and %s", rev, k, show.Text(was), show.Text(id))
			}
			if old.Write() && old.OK() && op.Write() && op.OK() {
				return verdict.Violationf([]*history.Op{old, op}, "revision %d of %s was given to two writes", rev, k)
			}
		}
		if byRevision[rev] == nil || op.Write() && op.OK() {
			byRevision[rev] = op
		}
		if _, ambiguous := ck.r.Ambiguous[k]; ambiguous {
			continue
		}
		if old := byValue[id]; old != nil && *old.Revision != rev {
			return verdict.Violationf([]*history.Op{old, op}, "%s of %s has revision %d, and also %d", show.Text(id), k, *old.Revision, rev)
		}
		byValue[id] = op
	}
	return nil
}

// revisionValue returns the value to which the operation's revision belongs. ok is false if the key
// was absent, because then the revision is that of the group and belongs to no write of the key.
func revisionValue(op *history.Op) (value string, ok bool) {
	if seen, answered := op.Seen(); answered {
		if len(seen) == 0 {
			return "", false
		}
		return seen[0], true
	}
	return op.Call.Value, op.Write() && op.OK()
}

// misordered looks for revisions that are not the order of the key's writes. It returns nil if the
// values themselves are wrong, which linearizable reports.
func (ck *Checker) misordered(k record.Ref) *verdict.Violation {
	acts := record.StrongActs(ck.r.ByKey[k])
	hidden := slices.ContainsFunc(acts, func(a record.Act) bool { return a.Writes && !a.Sure })
	acts = prune(acts)
	for _, a := range acts {
		if a.Writes && a.Sure && a.Op.Replaced != nil && a.Rev != 0 && *a.Op.Replaced >= a.Rev {
			return verdict.Violationf([]*history.Op{a.Op}, "%s of %s at %s has revision %d and says it replaced %d, which is not older",
				a.Op.Kind, a.Ref(), show.Time(a.Op.Start), a.Rev, *a.Op.Replaced)
		}
	}
	l, wrong := orderByRevision(acts)
	if l != nil {
		if v := l.checkReplaced(hidden); v != nil {
			return v
		}
		wrong = l.prove().Wrong
	}
	if wrong == nil {
		return nil
	}
	return ck.judgeKey(k).revisionError
}

// checkReplaced checks the revision that each write reports as replaced. It must be that of the
// previous write, unless a write without outcome can have come in between.
func (l *revisionOrder) checkReplaced(hidden bool) *verdict.Violation {
	prev := &ranked{Act: new(record.Act)} // none
	for _, a := range l.ordered {
		if !a.Writes {
			continue
		}
		// A write that only a cas has read has no revision of its own.
		if a.Op.Replaced != nil && a.Op.OK() && prev.rank.step == 0 {
			if v := a.checkPrevious(prev, *a.Op.Replaced, hidden, len(l.openDeletes) > 0); v != nil {
				return v
			}
		}
		prev = a
	}
	return nil
}

// checkPrevious checks one write against the previous one in the order of revisions.
func (a *ranked) checkPrevious(prev *ranked, says uint64, hidden, deletes bool) *verdict.Violation {
	there := prev.rank.rev
	if prev.Op == nil || prev.Deletes {
		there = 0
	}
	switch {
	case says == there, says > prev.rank.rev && hidden, says == 0 && deletes:
		return nil
	case prev.Deletes && says == prev.rank.rev:
		return nil // the write reports the revision of the delete as replaced
	}
	if prev.Op == nil {
		return verdict.Violationf([]*history.Op{a.Op}, "%s of %s at %s (revision %d) says it replaced revision %d, which no write has",
			a.Op.Kind, a.Ref(), show.Time(a.Op.Start), a.Rev, says)
	}
	return verdict.Violationf([]*history.Op{prev.Op, a.Op}, "%s of %s at %s (revision %d) says it replaced revision %d, but revision %d (%s) came before it",
		a.Op.Kind, a.Ref(), show.Time(a.Op.Start), a.Rev, says, prev.rank.rev, show.Write(prev.Op))
}

// LastWrites returns the last write of a cp key that certainly happened, or nil if that is not known.
// final has the writes that may have left the final state: last, and writes without outcome that may
// have come after it.
func LastWrites(ops []*history.Op) (last *history.Op, final []*history.Op) {
	if last = lastAcknowledged(ops); last == nil {
		return nil, nil
	}
	seen := firstSeen(record.StrongActs(ops))
	for _, op := range ops {
		by, known := seen[op.Call.Value]
		if op == last || op.Write() && op.Unclear() && !(known && op.Kind != history.Delete && by < last.Begin) {
			final = append(final, op)
		}
	}
	return last, final
}

// lastAcknowledged returns the last write that certainly happened: it was acknowledged, or its
// value was read. The revisions determine the order. Without them, it is the write that began after
// all others had ended, or nil if there is none.
func lastAcknowledged(ops []*history.Op) *history.Op {
	acts := prune(record.StrongActs(ops))
	if l, _ := orderByRevision(acts); l != nil {
		for _, a := range slices.Backward(l.ordered) {
			if a.Writes && a.Sure {
				return a.Op
			}
		}
		return nil
	}
	acts = slices.DeleteFunc(acts, func(a record.Act) bool { return !a.Writes || !a.Sure })
	if len(acts) == 0 {
		return nil
	}
	last := slices.MaxFunc(acts, func(a, b record.Act) int { return cmp.Compare(a.Call, b.Call) })
	for _, a := range acts {
		if a.Op != last.Op && a.Return > last.Call {
			return nil
		}
	}
	return last.Op
}
