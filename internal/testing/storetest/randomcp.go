package storetest

import (
	"maps"
	"slices"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/store"
)

// plain draws a put or a delete, with or without a condition.
func (d *comparison) plain() commandPair { return d.conditional(d.command()) }

func (d *comparison) conditional(c store.Command) commandPair {
	c.If.Kind = rapid.SampledFrom([]store.ConditionKind{store.Always, store.IfValue, store.IfRevision, store.IfAbsent}).Draw(d.T, "condition")
	if c.If.Kind == store.IfValue {
		c.If.Value = d.value()
	}
	both := commandPair{c, c}
	if c.If.Kind == store.IfRevision {
		revision := d.revision()
		both.group.If.Revision, both.model.If.Revision = revision.group, revision.model
	}
	return both
}

// revision draws one of the revisions that both have returned.
func (d *comparison) revision() numberPair {
	known := slices.Sorted(maps.Keys(d.revisions))
	model := rapid.SampledFrom(known).Draw(d.T, "revision")
	return numberPair{group: d.revisions[model], model: model}
}

func (d *comparison) delta() int64 {
	return rapid.SampledFrom([]int64{1, -1, 0, 9223372036854775807, -9223372036854775808}).Draw(d.T, "delta")
}

func (d *comparison) increment() commandPair {
	c := store.Command{Op: store.Increment, Key: d.key(), Delta: d.delta()}
	if rapid.Bool().Draw(d.T, "conditional") {
		return d.conditional(c)
	}
	return commandPair{c, c}
}

// lease draws one of the leases, which may have expired, or none.
func (d *comparison) lease() numberPair {
	return rapid.SampledFrom(append([]numberPair{{}}, d.leases...)).Draw(d.T, "lease")
}

func (d *comparison) grant() commandPair {
	c := store.Command{Op: store.Grant, TTL: longLease}
	if rapid.Bool().Draw(d.T, "short") && d.group.cfg.In != nil {
		c.TTL = shortLease
	}
	return commandPair{c, c}
}

// leased draws a put with a lease, or with its own TTL.
func (d *comparison) leased() commandPair {
	c := store.Command{Op: store.Put, Key: d.key(), Value: d.value()}
	lease := d.lease()
	if lease.group == 0 {
		c.TTL = d.grant().group.TTL
	}
	both := commandPair{c, c}
	both.group.Lease, both.model.Lease = lease.group, lease.model
	return both
}

// ttlStep draws a write that sets, keeps or removes the TTL of a key.
func (d *comparison) ttlStep() store.Step {
	s := store.Step{Op: rapid.SampledFrom([]store.Op{store.SetTTL, store.RemoveTTL, store.Put, store.Increment}).Draw(d.T, "write"), Key: d.key()}
	if s.Op == store.Put {
		s.Value = d.value()
	}
	s.KeepTTL = (s.Op == store.Put || s.Op == store.Increment) && rapid.Bool().Draw(d.T, "keep")
	if s.Op != store.RemoveTTL && (!s.KeepTTL || rapid.Bool().Draw(d.T, "if new")) {
		s.TTL = d.grant().group.TTL
	}
	return s
}

func (d *comparison) ttlWrite() commandPair {
	s := d.ttlStep()
	return d.conditional(store.Command{Op: s.Op, Key: s.Key, Value: s.Value, TTL: s.TTL, KeepTTL: s.KeepTTL})
}

func (d *comparison) renewal() commandPair {
	if len(d.leases) == 0 {
		return d.grant()
	}
	lease := rapid.SampledFrom(d.leases).Draw(d.T, "lease")
	op := rapid.SampledFrom([]store.Op{store.KeepAlive, store.Revoke}).Draw(d.T, "keep or end")
	return commandPair{store.Command{Op: op, Lease: lease.group}, store.Command{Op: op, Lease: lease.model}}
}

// deletePrefix draws a delete of all keys of the case or of some, with or without a comparison.
func (d *comparison) deletePrefix() commandPair {
	c := store.Command{Op: store.DeletePrefix, Prefix: d.prefix + rapid.SampledFrom([]string{"", "b", "bb", "d"}).Draw(d.T, "prefix")}
	both := commandPair{c, c}
	if rapid.Bool().Draw(d.T, "compares") {
		theirs, ours := d.compare()
		both.group.Txn, both.model.Txn = &store.Txn{If: []store.Compare{theirs}}, &store.Txn{If: []store.Compare{ours}}
	}
	return both
}

// txn draws a transaction with up to three comparisons, and branches of up to four steps.
func (d *comparison) txn() commandPair {
	var theirs, ours store.Txn
	for range rapid.IntRange(0, 3).Draw(d.T, "comparisons") {
		x, y := d.compare()
		theirs.If, ours.If = append(theirs.If, x), append(ours.If, y)
	}
	for range rapid.IntRange(1, 4).Draw(d.T, "then") {
		x, y := d.step()
		theirs.Then, ours.Then = append(theirs.Then, x), append(ours.Then, y)
	}
	for range rapid.IntRange(0, 2).Draw(d.T, "else") {
		x, y := d.step()
		theirs.Else, ours.Else = append(theirs.Else, x), append(ours.Else, y)
	}
	return commandPair{store.Command{Op: store.Transact, Txn: &theirs}, store.Command{Op: store.Transact, Txn: &ours}}
}

func (d *comparison) compare() (theirs, ours store.Compare) {
	c := store.Compare{
		Key:      d.key(),
		Target:   store.Target(rapid.IntRange(int(store.TargetValue), int(store.TargetLease)).Draw(d.T, "target")),
		Relation: rapid.SampledFrom(relations).Draw(d.T, "relation"),
	}
	theirs, ours = c, c
	switch c.Target {
	case store.TargetValue:
		theirs.Value = d.value()
		ours.Value = theirs.Value
	case store.TargetVersion:
		theirs.Number = uint64(rapid.IntRange(0, 3).Draw(d.T, "version"))
		ours.Number = theirs.Number
	default: // revisions grow in both, so comparisons have the same result
		n := d.revision()
		theirs.Number, ours.Number = n.group, n.model
	}
	return theirs, ours
}

func (d *comparison) step() (theirs, ours store.Step) {
	if rapid.IntRange(0, 2).Draw(d.T, "TTL if 0") == 0 {
		s := d.ttlStep()
		return s, s
	}
	s := store.Step{Op: rapid.SampledFrom([]store.Op{store.Put, store.Get, store.Delete, store.Increment}).Draw(d.T, "step"), Key: d.key()}
	theirs, ours = s, s
	switch s.Op {
	case store.Put:
		theirs.Value = d.value()
		ours.Value = theirs.Value
		lease := d.lease()
		theirs.Lease, ours.Lease = lease.group, lease.model
	case store.Increment:
		theirs.Delta = d.delta()
		ours.Delta = theirs.Delta
	}
	return theirs, ours
}

// list compares the leases that this comparison has created.
func (d *comparison) list() {
	got, want := d.read(store.Query{Leases: true, Limit: store.MaxPage, Level: store.Strong})
	before := func(began uint64) func(store.Lease) bool {
		return func(l store.Lease) bool { return l.ID < began }
	}
	theirs, ours := slices.DeleteFunc(got.Leases, before(d.sessions.group)), slices.DeleteFunc(want.Leases, before(d.sessions.model))
	if !slices.EqualFunc(theirs, ours, func(a, b store.Lease) bool {
		return a.ID == d.revisions[b.ID] && a.TTL == b.TTL && a.Keys == b.Keys
	}) {
		d.Fatalf("leases %+v; model: %+v", theirs, ours)
	}
}

// clean ends all leases, so that the leases of later cases fit in one page.
func (d *comparison) clean() {
	for _, key := range []string{"a", "b", "bb", "c"} {
		c := store.Command{Op: store.Delete, Key: d.prefix + key}
		d.write(commandPair{c, c}, true)
	}
	for _, lease := range d.leases {
		d.write(commandPair{store.Command{Op: store.Revoke, Lease: lease.group}, store.Command{Op: store.Revoke, Lease: lease.model}}, true)
	}
}
