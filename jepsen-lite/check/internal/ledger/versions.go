package ledger

import (
	"cmp"
	"math"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// CheckVersions checks the revisions themselves. It finds a revision with two states, a version
// that no write can have produced, and a write that reports a wrong replaced revision.
func (l *Ledger) CheckVersions() *verdict.Violation {
	if l.conflict != nil {
		return l.conflict
	}
	torn := map[*history.Op]version{}
	for _, key := range l.order {
		vs := l.keys[key]
		for i := range vs {
			if v := l.splitTxn(torn, key, vs[i]); v != nil {
				return v
			}
			var prev *version
			if i > 0 {
				prev = &vs[i-1]
			}
			if v := l.checkSource(key, &vs[i]); v != nil {
				return v
			}
			if v := l.checkReplaced(key, prev, &vs[i]); v != nil {
				return v
			}
		}
		if v := cmp.Or(l.checkRemovals(key), checkCounter(l.r, record.Ref{Keyspace: l.keyspace, Key: key}, new(verdict.Compared), nil)); v != nil {
			return v
		}
	}
	return nil
}

// splitTxn looks for a transaction without outcome whose writes were seen at two revisions. Each
// value identifies its write.
func (l *Ledger) splitTxn(seen map[*history.Op]version, key string, v version) *verdict.Violation {
	w := l.r.Writers[record.Ref{Keyspace: l.keyspace, Key: key}][v.value]
	if v.gone || v.by != nil || w == nil || w.Kind != history.Txn || !w.Unclear() {
		return nil
	}
	if old, known := seen[w]; known && old.rev != v.rev {
		return verdict.Violationf([]*history.Op{w, old.seen, v.seen}, "the txn at %s was seen at revision %d (%s) and at revision %d (%s)",
			show.Time(w.Start), old.rev, show.Text(old.value), v.rev, show.Text(v.value))
	}
	seen[w] = v
	return nil
}

// checkSource checks that a version without an acknowledged write can come from a write without
// outcome.
func (l *Ledger) checkSource(key string, v *version) *verdict.Violation {
	if v.by != nil || v.assumed || v.gone && l.leased[key] {
		return nil
	}
	for _, op := range l.open[key] {
		if explains(op, key, *v) && op.Begin < l.r.Until(v.seen) {
			l.sources[op] = true
			return nil
		}
	}
	what := "%s of %s (revision %d), which operation %d saw, has no write"
	ops := []*history.Op{v.seen}
	if w := l.r.Writers[record.Ref{Keyspace: l.keyspace, Key: key}][v.value]; w != nil && !v.gone {
		ops = append(ops, w)
		what = "%s of %s has revision %d, which operation %d saw, but its write reports another"
	}
	return verdict.Violationf(ops, what, v.describe(), record.Ref{Keyspace: l.keyspace, Key: key}, v.rev, v.seen.ID)
}

// checkRemovals counts how often a key became absent without a known delete. This must not be more
// often than there were deletes without outcome.
func (l *Ledger) checkRemovals(key string) *verdict.Violation {
	if l.leased[key] {
		return nil
	}
	gone, there := 0, false
	for _, v := range l.keys[key] {
		if there && (v.gone && v.by == nil || v.replaced != nil && *v.replaced == 0) {
			gone++
			removers := 0
			for _, op := range l.open[key] {
				if op.Begin < l.r.Until(v.op()) && removes(op, key) {
					removers++
				}
			}
			if gone > removers {
				return verdict.Violationf([]*history.Op{v.op()}, "%s was absent at revision %d; it had disappeared %d times without an acknowledged delete, but only %d deletes had an unknown outcome",
					record.Ref{Keyspace: l.keyspace, Key: key}, v.rev, gone, removers)
			}
		}
		there = !v.gone
	}
	return nil
}

// checkReplaced checks a version against the previous one.
func (l *Ledger) checkReplaced(key string, prev, v *version) *verdict.Violation {
	there, k := version{gone: true}, record.Ref{Keyspace: l.keyspace, Key: key}
	ops := []*history.Op{v.op()}
	if prev != nil {
		there = *prev
		ops = append(ops, prev.op())
	}
	hidden := l.mayHide(key, l.r.Until(v.op()))
	if v.replaced != nil && v.by != nil || v.replaced != nil && v.seen != nil && v.seen.Kind == history.Watch {
		says := *v.replaced
		fits := says == there.rev || there.gone && says == 0 || says == 0 && l.mayRemove(key, l.r.Until(v.op())) || says > there.rev && says < v.rev && hidden
		if !fits {
			return verdict.Violationf(ops, "revision %d of %s says it replaced revision %d, but revision %d (%s) came before it", v.rev, k, says, there.rev, there.describe())
		}
		hidden = hidden && says != there.rev
	}
	if !v.adds || hidden || l.leased[key] {
		return nil
	}
	was, number := record.Register{Present: !there.gone, Value: there.value}.Number()
	if number && record.Sum(was, v.delta) == v.value {
		return nil
	}
	return verdict.Violationf(ops, "the incr of %s by %d gave %s (revision %d), but %s was there (revision %d)", k, v.delta, show.Text(v.value), v.rev, there.describe(), there.rev)
}

// seenAbsent is a key that an operation found absent at a revision.
type seenAbsent struct {
	key string
	rev uint64
	op  *history.Op
}

// assumeDeletes adds a delete for each absence that has no known delete, if an unknown one is
// possible.
func (l *Ledger) assumeDeletes() {
	var seen []seenAbsent
	for _, op := range l.r.Ops {
		if l.belongs(op) {
			seen = l.absences(seen, op)
		}
	}
	slices.SortStableFunc(seen, func(a, b seenAbsent) int { return cmp.Compare(a.rev, b.rev) })
	for _, a := range seen {
		v, ok := l.at(a.key, a.rev)
		if !ok || v.gone || v.rev == a.rev || !l.mayRemove(a.key, l.r.Until(a.op)) {
			continue
		}
		vs := l.keys[a.key]
		i, _ := slices.BinarySearchFunc(vs, a.rev, func(v version, rev uint64) int { return cmp.Compare(v.rev, rev) })
		l.keys[a.key] = slices.Insert(vs, i, version{rev: a.rev, gone: true, seen: a.op, assumed: true})
	}
}

// absences appends the keys that an operation found absent.
func (l *Ledger) absences(seen []seenAbsent, op *history.Op) []seenAbsent {
	rev := record.Revision(op)
	if values, answered := op.Seen(); answered && len(values) == 0 && op.Revision != nil {
		return append(seen, seenAbsent{op.Key, rev, op})
	}
	if op.Kind == history.Scan && op.OK() && op.Revision != nil {
		shown := map[string]bool{}
		for _, item := range op.Items {
			shown[item.Key] = true
		}
		for _, key := range l.order {
			if !shown[key] && l.r.InScan(op, key) {
				seen = append(seen, seenAbsent{key, rev, op})
			}
		}
	}
	branch, steps, ok := op.Branch()
	for i, s := range branch {
		if !ok || s.Kind != history.Get || steps[i].Found {
			continue
		}
		at := rev
		if l.writerAt(op, rev) == op {
			at--
		}
		seen = append(seen, seenAbsent{s.Key, at, op})
	}
	return seen
}

// Acknowledged returns the number of acknowledged deletes of a key, or of its other acknowledged
// writes.
func (l *Ledger) Acknowledged(key string, deletes bool) (n int) {
	for _, v := range l.keys[key] {
		if v.by != nil && v.gone == deletes {
			n++
		}
	}
	return n
}

// CheckResurrected looks for a value on a replica that is older than a revision at which the key was
// gone.
func (l *Ledger) CheckResurrected(k record.Ref, rep record.Dump) *verdict.Violation {
	d := rep.Entries[k.Key]
	have := record.ValuesIn(d)
	if len(have) == 0 || d.Revision == nil {
		return nil
	}
	for _, v := range l.keys[k.Key] {
		if v.gone && v.rev > *d.Revision {
			return verdict.Violationf(append(l.r.WritersOf(k, have), v.op()), "%s of %s (revision %d) is back: after the heal %s holds it, and at revision %d the key was absent",
				show.Text(have[0]), k, *d.Revision, show.Text(rep.Node), v.rev)
		}
	}
	return nil
}

// CheckOutdated compares the value on a replica after the heal with the last version of the key. The
// replica may also hold the effect of a write without outcome or of a lease. deleted reports
// whether the last version was a delete.
func (l *Ledger) CheckOutdated(k record.Ref, rep record.Dump) (v *verdict.Violation, deleted bool) {
	vs := slices.DeleteFunc(slices.Clone(l.keys[k.Key]), func(v version) bool { return v.assumed })
	if len(vs) == 0 {
		return nil, false
	}
	last := vs[len(vs)-1]
	now := version{gone: true, seen: last.op()}
	if d := rep.Entries[k.Key]; len(record.ValuesIn(d)) > 0 {
		now.gone, now.value = false, record.ValuesIn(d)[0]
		if d.Revision != nil {
			now.rev = *d.Revision
		}
	}
	same := now.gone == last.gone && now.value == last.value
	switch {
	case same && (now.rev == last.rev || now.rev == 0), now.gone && l.leased[k.Key]:
		return nil, false
	case now.rev == 0 || now.rev > last.rev:
		if slices.ContainsFunc(l.open[k.Key], func(op *history.Op) bool { return explains(op, k.Key, now) }) {
			return nil, false
		}
	}
	return verdict.Violationf([]*history.Op{last.op()}, "%s of %s (revision %d) was acknowledged or seen by %s, and after the heal %s holds %s (revision %d)",
		last.describe(), k, last.rev, show.Time(last.op().Stop), show.Text(rep.Node), now.describe(), now.rev), last.gone
}

// CheckPartialTxn looks for a transaction without outcome that a replica has applied only in part: the
// replica has its write to one key, but another key is older. A transaction must happen as a whole
// or not at all.
func (l *Ledger) CheckPartialTxn(k record.Ref, rep record.Dump) *verdict.Violation {
	d := rep.Entries[k.Key]
	if len(record.ValuesIn(d)) == 0 || d.Revision == nil {
		return nil
	}
	now, _ := l.at(k.Key, *d.Revision)
	if now.rev != *d.Revision {
		now = version{rev: *d.Revision, value: record.ValuesIn(d)[0]}
	}
	op := l.soleWriter(k.Key, now)
	if op == nil {
		return nil
	}
	for _, s := range op.Then {
		other := rep.Entries[s.Key]
		old := other == nil || other.Revision != nil && *other.Revision < *d.Revision
		last, _ := l.at(s.Key, math.MaxUint64)
		if s.Kind == history.Put && old && last.rev < *d.Revision && !l.mayRemove(s.Key, history.Open) {
			return verdict.Violationf([]*history.Op{op}, "the txn at %s wrote %s and %s at once, and after the heal %s holds %s (revision %d) and %s",
				show.Time(op.Start), k, show.Text(s.Key), show.Text(rep.Node), show.Text(record.ValuesIn(d)[0]), *d.Revision, show.All(record.ValuesIn(other)))
		}
	}
	return nil
}
