// Package ledger reconstructs each group of a cp keyspace from the revisions in the answers: the state
// of every key after every revision. It checks transactions, scans, watches, counters and dumps
// against these states, and proves an order of all operations of a group.
package ledger

import (
	"cmp"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Index has the ledgers of a history. It builds those of a keyspace at their first use.
type Index struct {
	r       *record.Record
	ledgers map[string][]*Ledger // by keyspace
}

// NewIndex returns the index of a record.
func NewIndex(r *record.Record) *Index { return &Index{r: r, ledgers: map[string][]*Ledger{}} }

// Of returns the ledgers of a keyspace, one for each group named in answers, because
// revisions of different groups are not comparable. If no answer names a group, or if the keyspace was
// migrated, there is one ledger.
func (x *Index) Of(keyspace string) []*Ledger {
	if ls, known := x.ledgers[keyspace]; known {
		return ls
	}
	groups := x.r.GroupsOf(keyspace)
	if len(groups) == 0 || x.r.Migrated[keyspace] > 0 {
		groups = []string{""}
	}
	var ls []*Ledger
	for _, group := range groups {
		ls = append(ls, newLedger(x.r, keyspace, group, len(groups) == 1))
	}
	x.ledgers[keyspace] = ls
	return ls
}

// ofOp returns the ledger of an operation's group, or nil if the group is not known.
func (x *Index) ofOp(op *history.Op) *Ledger {
	for _, l := range x.Of(op.Keyspace) {
		if l.belongs(op) {
			return l
		}
	}
	return nil
}

// At returns the ledger that has the key, or nil if there is none.
func (x *Index) At(k record.Ref) *Ledger {
	for _, l := range x.Of(k.Keyspace) {
		if len(l.keys[k.Key]) > 0 {
			return l
		}
	}
	return nil
}

// ProveOrder proves that a keyspace is linearizable, including operations on several keys, by
// constructing the order of each of its groups.
func (x *Index) ProveOrder(keyspace string) verdict.Proof {
	all := verdict.Proof{Proved: true}
	for _, l := range x.Of(keyspace) {
		proof := l.proveOrder()
		if proof.Wrong != nil {
			return proof
		}
		all.Proved = all.Proved && proof.Proved
	}
	return all
}

// Ledger has what is known of one group of a cp keyspace: for each key, the state after each
// revision. All of it is certain, because it comes from acknowledged writes and from reads. So a
// write without outcome is included only if its effect was seen.
type Ledger struct {
	r        *record.Record
	keyspace string
	group    string
	only     bool                          // the keyspace has no other group
	migrated bool                          // the ledger has all groups: see migration.go
	keys     map[string][]version          // versions, sorted by revision
	order    []string                      // the keys, sorted
	open     map[string][]*history.Op      // writes without outcome that may have changed the key
	leased   map[string]bool               // keys that a lease may have deleted
	writers  map[groupRevision]*history.Op // the acknowledged write with a revision
	conflict *verdict.Violation            // a revision with two different states or writes
	sources  map[*history.Op]bool          // writes without outcome that must have happened
}

// version is the state of a key after one revision.
type version struct {
	rev      uint64
	gone     bool
	value    string
	by, seen *history.Op // the acknowledged write; an operation that saw the version
	replaced *uint64
	adds     bool
	delta    int64
	// assumed is set if the delete of the key is not known, but the key was absent at this
	// revision, and a delete without outcome or a lease can be the reason.
	assumed bool
	unread  bool // only the revision is known, from the write that replaced it
}

// op returns the operation from which the version is known.
func (v *version) op() *history.Op { return cmp.Or(v.by, v.seen) }

// before returns op and, if it is known, the operation from which the version is known.
func (v *version) before(op *history.Op) []*history.Op {
	if v.op() == nil {
		return []*history.Op{op}
	}
	return []*history.Op{op, v.op()}
}

// foundNothing reports whether the version is a delete that found nothing. Such a delete has a
// revision but changed nothing.
func (v *version) foundNothing() bool {
	return v.gone && v.by != nil && v.replaced != nil && *v.replaced == 0
}

func (v *version) describe() string {
	switch {
	case v.gone:
		return "nothing"
	case v.unread:
		return "a value that was never read"
	}
	return show.Text(v.value)
}

// newLedger builds the ledger of a group. only is set if the keyspace has no other group. Then
// operations that name no group belong to it, too.
func newLedger(r *record.Record, keyspace, group string, only bool) *Ledger {
	l := &Ledger{
		r: r, keyspace: keyspace, group: group, only: only, keys: map[string][]version{}, open: map[string][]*history.Op{},
		leased: map[string]bool{}, writers: map[groupRevision]*history.Op{}, sources: map[*history.Op]bool{},
		migrated: r.Migrated[keyspace] > 0,
	}
	facts := map[string]map[uint64]version{}
	for _, op := range r.Ops {
		if op.Keyspace != keyspace {
			continue
		}
		l.addOpenWrite(op)
		if l.belongs(op) {
			l.addVersions(op, func(key string, v version) { l.addVersion(facts, key, v) })
		}
	}
	l.order = slices.Sorted(maps.Keys(facts))
	for _, key := range l.order {
		l.keys[key] = slices.SortedFunc(maps.Values(facts[key]), func(a, b version) int { return cmp.Compare(a.rev, b.rev) })
	}
	l.assumeDeletes()
	return l
}

// belongs reports whether the operation belongs to this group.
func (l *Ledger) belongs(op *history.Op) bool {
	if l.migrated {
		return op.Keyspace == l.keyspace && (op.Group != "" || op.Kind == history.Watch)
	}
	return op.Keyspace == l.keyspace && (op.Group == l.group || op.Group == "" && l.only)
}

// addOpenWrite records the possible effects of a write without outcome or with a lease.
func (l *Ledger) addOpenWrite(op *history.Op) {
	if op.TTL > 0 || op.Call.Lease > 0 {
		l.leased[op.Key] = true
	}
	if !op.Write() || !op.Unclear() {
		return
	}
	if op.Kind == history.DeletePrefix {
		for key := range l.r.KeysIn(op) {
			l.open[key] = append(l.open[key], op)
		}
		return
	}
	if op.Kind != history.Txn {
		l.open[op.Key] = append(l.open[op.Key], op)
		return
	}
	touched := map[string]bool{}
	for _, s := range slices.Concat(op.Then, op.Else) {
		if s.Kind != history.Get && !touched[s.Key] {
			touched[s.Key] = true
			l.open[s.Key] = append(l.open[s.Key], op)
		}
	}
}

// addVersions calls note for each version that the operation proves.
func (l *Ledger) addVersions(op *history.Op, note func(key string, v version)) {
	rev := record.Revision(op)
	switch op.Kind {
	case history.Watch:
		for _, c := range op.Changes {
			for _, e := range c.Events {
				note(e.Key, version{rev: c.Revision, gone: e.Deleted, value: e.Value, seen: op, replaced: &e.Replaced})
			}
		}
	case history.Scan:
		for _, item := range op.Items {
			if op.OK() {
				note(item.Key, version{rev: item.Revision, value: item.Value, seen: op})
			}
		}
	case history.DeletePrefix:
		for key := range l.r.KeysIn(op) {
			if op.OK() {
				note(key, version{rev: rev, gone: true, by: op})
			}
		}
	case history.Txn:
		l.addTxnVersions(op, note)
	case history.Get, history.CAS, history.Put, history.Delete, history.Incr:
		if seen, answered := op.Seen(); answered {
			if len(seen) > 0 {
				note(op.Key, version{rev: rev, value: seen[0], seen: op})
			}
			return
		}
		if !op.Write() || !op.OK() || op.Kind == history.Incr && !record.HasSum(op) {
			return
		}
		v := version{rev: rev, value: op.Call.Value, by: op, replaced: op.Replaced, gone: op.Kind == history.Delete}
		if op.Kind == history.Incr {
			v.value, v.adds, v.delta = op.Answer.Value, true, op.Delta
		}
		note(op.Key, v)
	}
}

// addTxnVersions does the same for a transaction: for the last write to each key, and for gets of
// keys that it had not written.
func (l *Ledger) addTxnVersions(op *history.Op, note func(key string, v version)) {
	branch, seen, ok := op.Branch()
	if !ok {
		return
	}
	last := map[string]version{}
	for i, s := range branch {
		own, wrote := last[s.Key]
		v := version{rev: record.Revision(op), by: op, replaced: &seen[i].Replaced}
		if wrote {
			v.replaced = own.replaced
		}
		switch s.Kind {
		case history.Get:
			if seen[i].Found && !wrote {
				note(s.Key, version{rev: seen[i].Revision, value: seen[i].Value, seen: op})
			}
			continue
		case history.Delete:
			v.gone = true
		case history.Put:
			v.value = s.Value
		case history.Incr:
			v.value, v.adds, v.delta = seen[i].Value, !wrote, s.Delta
		}
		last[s.Key] = v
	}
	for _, key := range slices.Sorted(maps.Keys(last)) {
		note(key, last[key])
	}
}

func (l *Ledger) addVersion(facts map[string]map[uint64]version, key string, v version) {
	if v.rev == 0 || l.r.Opaque(record.Ref{Keyspace: l.keyspace, Key: key}) {
		return
	}
	if v.gone {
		v.value = "" // a delete's names the delete
	}
	if v.by != nil {
		if first := l.writerAt(v.by, v.rev); first != nil && first != v.by && l.conflict == nil {
			l.conflict = verdict.Violationf([]*history.Op{first, v.by}, "revision %d of %s was given to two writes", v.rev, show.Text(l.keyspace))
		}
		l.writers[groupRevision{l.groupOf(v.by), v.rev}] = v.by
	}
	if facts[key] == nil {
		facts[key] = map[uint64]version{}
	}
	old, known := facts[key][v.rev]
	if !known {
		facts[key][v.rev] = v
		return
	}
	if (old.gone != v.gone || old.value != v.value) && l.conflict == nil {
		l.conflict = verdict.Violationf([]*history.Op{old.op(), v.op()}, "revision %d of %s is both %s and %s", v.rev, record.Ref{Keyspace: l.keyspace, Key: key}, old.describe(), v.describe())
	}
	if old.by == nil && v.by != nil {
		v.seen = old.seen
		old, v = v, old
	}
	old.replaced = cmp.Or(old.replaced, v.replaced)
	old.seen = cmp.Or(old.seen, v.seen)
	facts[key][v.rev] = old
}

// at returns the version of a key at a revision of the group: the last one up to it.
func (l *Ledger) at(key string, rev uint64) (version, bool) {
	vs := l.keys[key]
	i, exact := slices.BinarySearchFunc(vs, rev, func(v version, rev uint64) int { return cmp.Compare(v.rev, rev) })
	if !exact {
		i--
	}
	if i < 0 {
		return version{}, false
	}
	return vs[i], true
}

// next returns the first version of a key after a revision.
func (l *Ledger) next(key string, rev uint64) (version, bool) {
	vs := l.keys[key]
	i, exact := slices.BinarySearchFunc(vs, rev, func(v version, rev uint64) int { return cmp.Compare(v.rev, rev) })
	if exact {
		i++
	}
	if i >= len(vs) {
		return version{}, false
	}
	return vs[i], true
}

// mayHide reports whether a write without outcome that was called before a seq may have changed the
// key unseen.
func (l *Ledger) mayHide(key string, before int64) bool {
	return slices.ContainsFunc(l.open[key], func(op *history.Op) bool { return op.Begin < before })
}

// mayRemove reports whether a lease, or a write without outcome that was called before a seq, may
// have removed the key.
func (l *Ledger) mayRemove(key string, before int64) bool {
	return l.leased[key] || slices.ContainsFunc(l.open[key], func(op *history.Op) bool { return op.Begin < before && removes(op, key) })
}

func removes(op *history.Op, key string) bool {
	if op.Kind == history.Delete || op.Kind == history.DeletePrefix {
		return true
	}
	return slices.ContainsFunc(slices.Concat(op.Then, op.Else), func(s history.Step) bool { return s.Kind == history.Delete && s.Key == key })
}

// explains reports whether a write without outcome may have produced the version.
func explains(op *history.Op, key string, v version) bool {
	if v.gone {
		return removes(op, key)
	}
	switch op.Kind {
	case history.Incr:
		return true
	case history.Put, history.CAS:
		return op.Call.Value == v.value
	}
	return slices.ContainsFunc(slices.Concat(op.Then, op.Else), func(s history.Step) bool {
		return s.Key == key && (s.Kind == history.Incr || s.Kind == history.Put && s.Value == v.value)
	})
}
