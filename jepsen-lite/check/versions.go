package check

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// versions checks the revisions, dots and stamps of writes. On cp, each revision must belong to one
// write of a key and each write must have one revision, in all reads at any level. Each write must
// replace the one before it, and the order of the revisions must explain the values of the key. On
// ap, each dot must belong to one write, and stamps must follow causality. If versions fails and
// linearizable passes, the values are right and only the revisions are wrong.
func versions(r *record) Result {
	var c Compared
	for _, k := range r.sortedKeys {
		ops := r.keys[k]
		c.Ops += len(ops)
		if ops[0].Mode != "cp" {
			continue
		}
		v := r.checkRevisions(k)
		if v == nil && slices.ContainsFunc(ops, hasRevision) && r.realTime() && len(r.unsupported[k.keyspace]) == 0 && !r.opaque(k) {
			v = r.misordered(k)
		}
		if v != nil {
			return withCompared(v.result("revisions"), c)
		}
	}
	for _, space := range slices.Sorted(maps.Keys(r.rich)) {
		c.Ops += r.size(space)
		if v := r.revisionError(space); v != nil {
			return withCompared(v.result("revisions"), c)
		}
	}
	if v := r.checkDots(); v != nil {
		return withCompared(v.result("dots"), c)
	}
	if v := r.checkStamps(); v != nil {
		return withCompared(v.result("stamps"), c)
	}
	return Result{Verdict: Pass, Compared: c, Sentence: fmt.Sprintf("every revision and dot seen by %d operations names one write", c.Ops)}
}

func hasRevision(op *history.Op) bool { return op.Revision != nil || op.Replaced != nil }

func (r *record) size(space string) int {
	n := 0
	for _, op := range r.ops {
		if op.Keyspace == space {
			n++
		}
	}
	return n
}

// revisionError looks for an error in the revisions of a rich keyspace whose values are right.
func (r *record) revisionError(space string) *violation {
	for _, l := range r.ledgersOf(space) {
		if v := l.checkVersions(); v != nil {
			return v
		}
	}
	if !r.realTime() {
		return nil
	}
	for _, k := range r.actKeys {
		if k.keyspace == space && !r.opaque(k) && r.judgeKey(k).verdict == Fail {
			return nil
		}
	}
	return r.proveOrder(space).wrong
}

// checkRevisions looks for a revision with two writes, or a write with two revisions.
func (r *record) checkRevisions(k ref) *violation {
	byRevision := map[uint64]*history.Op{}
	byValue := map[string]*history.Op{}
	for _, op := range r.keys[k] {
		id, ok := revisionValue(op)
		if !ok || op.Revision == nil || *op.Revision == 0 {
			continue
		}
		rev := *op.Revision
		if old := byRevision[rev]; old != nil {
			if was, _ := revisionValue(old); was != id {
				return violationf([]*history.Op{old, op}, "revision %d of %s is both %s and %s", rev, k, show(was), show(id))
			}
			if old.Write() && old.OK() && op.Write() && op.OK() {
				return violationf([]*history.Op{old, op}, "revision %d of %s was given to two writes", rev, k)
			}
		}
		if byRevision[rev] == nil || op.Write() && op.OK() {
			byRevision[rev] = op
		}
		if _, ambiguous := r.ambiguous[k]; ambiguous {
			continue
		}
		if old := byValue[id]; old != nil && *old.Revision != rev {
			return violationf([]*history.Op{old, op}, "%s of %s has revision %d, and also %d", show(id), k, *old.Revision, rev)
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
func (r *record) misordered(k ref) *violation {
	acts := registerOf(r.keys[k])
	hidden := slices.ContainsFunc(acts, func(a act) bool { return a.writes && !a.sure })
	acts = prune(acts)
	for _, a := range acts {
		if a.writes && a.sure && a.op.Replaced != nil && a.rev != 0 && *a.op.Replaced >= a.rev {
			return violationf([]*history.Op{a.op}, "%s of %s at %s has revision %d and says it replaced %d, which is not older",
				a.op.Kind, a.name(), at(a.op.Start), a.rev, *a.op.Replaced)
		}
	}
	l, wrong := orderByRevision(acts)
	if l != nil {
		if v := l.checkReplaced(hidden); v != nil {
			return v
		}
		wrong = l.prove().wrong
	}
	if wrong == nil {
		return nil
	}
	return r.judgeKey(k).revisionError
}

// checkReplaced checks the revision that each write reports as replaced. It must be that of the
// previous write, unless a write without outcome can have come in between.
func (l *revisionOrder) checkReplaced(hidden bool) *violation {
	prev := &act{} // none
	for _, a := range l.ordered {
		if !a.writes {
			continue
		}
		// A write that only a cas has read has no revision of its own.
		if a.op.Replaced != nil && a.op.OK() && prev.rank.step == 0 {
			if v := a.checkPrevious(prev, *a.op.Replaced, hidden, len(l.openDeletes) > 0); v != nil {
				return v
			}
		}
		prev = a
	}
	return nil
}

// checkPrevious checks one write against the previous one in the order of revisions.
func (a *act) checkPrevious(prev *act, says uint64, hidden, deletes bool) *violation {
	there := prev.rank.rev
	if prev.op == nil || prev.deletes {
		there = 0
	}
	switch {
	case says == there, says > prev.rank.rev && hidden, says == 0 && deletes:
		return nil
	case prev.deletes && says == prev.rank.rev:
		return nil // the write reports the revision of the delete as replaced
	}
	if prev.op == nil {
		return violationf([]*history.Op{a.op}, "%s of %s at %s (revision %d) says it replaced revision %d, which no write has",
			a.op.Kind, a.name(), at(a.op.Start), a.rev, says)
	}
	return violationf([]*history.Op{prev.op, a.op}, "%s of %s at %s (revision %d) says it replaced revision %d, but revision %d (%s) came before it",
		a.op.Kind, a.name(), at(a.op.Start), a.rev, says, prev.rank.rev, describeWrite(prev.op))
}

// checkDots looks in all dumps for a dot with two writes, or a write with two dots.
func (r *record) checkDots() *violation {
	type dot struct{ keyspace, dot string }
	type write struct{ key, value, stamp string }
	type value struct{ keyspace, key, value string }
	writes, dots := map[dot]write{}, map[value]string{}
	for _, rep := range r.h.Replicas {
		for _, d := range rep.Keys {
			for _, s := range d.Siblings {
				id, w := dot{rep.Keyspace + "\x00" + rep.Group, s.Dot}, write{d.Key, s.Value, s.Stamp}
				if was, ok := writes[id]; ok && was != w {
					return violationf(r.writersOf(d, was.value, s.Value), "dot %s of %s is both %s=%s and %s=%s (stamps %s and %s)",
						show(s.Dot), show(rep.Keyspace), show(was.key), show(was.value), show(w.key), show(w.value), show(was.stamp), show(w.stamp))
				}
				writes[id] = w
				v := value{rep.Keyspace, d.Key, s.Value}
				if was, ok := dots[v]; ok && was != s.Dot && r.ambiguous[ref{v.keyspace, v.key}][0] == nil && r.types[ref{v.keyspace, v.key}] == nil {
					return violationf(r.writersOf(d, s.Value), "%s of %s has dot %s, and also %s", show(s.Value), ref{v.keyspace, v.key}, show(was), show(s.Dot))
				}
				dots[v] = s.Dot
			}
		}
	}
	return nil
}

func (r *record) writersOf(d history.Dump, values ...string) []*history.Op {
	var ops []*history.Op
	for _, v := range values {
		if w := r.writers[ref{d.Keyspace, d.Key}][v]; w != nil {
			ops = append(ops, w)
		}
	}
	return ops
}
