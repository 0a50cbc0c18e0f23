package call

import (
	"testing"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// flags describes an operation as release 0.7.0 does, with the predicates of that release.
type flags struct {
	name                                         string
	level                                        store.Level
	mode                                         store.Mode
	prefersLeader, needsLeader, needsAcks, hosts bool
	repeatable                                   repeats
}

func (f flags) binds() bool { return f.repeatable == atSameNode || f.repeatable == nowhere }

func (f flags) awaitsQuorum(noMajority bool) bool {
	return (f.needsLeader && !f.binds()) || (f.prefersLeader && LedBest(f.level, f.mode) && !noMajority)
}

func (f flags) extends(minority bool, o observation) bool {
	switch {
	case o.inTransit:
		return true
	case f.awaitsQuorum(minority):
		return o.answered || o.present
	case !o.remote:
		return false
	}
	return f.repeatable == anywhere && (!f.hosts || f.prefersLeader) && o.answered
}

func (f flags) late(minority bool, o observation) (s step) {
	switch {
	case f.repeatable == inGroup:
		s.pingsNode = !o.answered
	case f.awaitsQuorum(minority):
		if o.otherLeader && !o.inTransit {
			if o.otherAble {
				return step{leaves: notLeader}
			}
			s.pingsLeader = true
		}
		if o.unable {
			s.leaves = noMajority
			return s
		}
		s.pingsNode = !o.justPresent
		s.reviews = true
	case !o.answeredAtAll && !o.arriving:
		s.leaves = silentNode
	}
	return s
}

func allOperations() map[flags]Kind {
	all := map[flags]Kind{
		{mode: store.CP, prefersLeader: true, needsLeader: true}:                                   WriteSession,
		{mode: store.CP, prefersLeader: true, needsLeader: true, repeatable: nowhere}:              CatalogChange,
		{mode: store.CP, prefersLeader: true, needsLeader: true, repeatable: inGroup, hosts: true}: OfWrite(&shard.Keyspace{Mode: store.CP}, store.WDefault),
		{mode: store.AP, repeatable: atSameNode, hosts: true}:                                      OfWrite(&shard.Keyspace{Mode: store.AP, W: store.WAll}, store.WLocal),
		{mode: store.AP, repeatable: atSameNode, hosts: true, needsAcks: true}:                     OfWrite(&shard.Keyspace{Mode: store.AP, W: store.WAll}, store.WDefault),
	}
	for _, mode := range []store.Mode{store.CP, store.AP} {
		all[flags{mode: mode}] = Inquiry
		all[flags{mode: mode, prefersLeader: true}] = Inquiry.AtLeader()
		all[flags{mode: mode, repeatable: nowhere}] = Transfer
		all[flags{mode: mode, repeatable: nowhere, prefersLeader: true}] = Transfer.AtLeader()
		for asked := store.LevelDefault; asked <= store.Strong; asked++ {
			for _, name := range []string{"get", "scan"} {
				f := flags{name: name, mode: mode, level: asked.Or(mode), hosts: asked != store.Eventual}
				f.prefersLeader = LedBest(f.level, mode)
				kind := OfRead(f.level, mode, !f.hosts)
				all[f] = kind
				f.prefersLeader = true
				all[f] = kind.AtLeader()
			}
		}
	}
	return all
}

func TestKindsAgreeWithTheFlags(t *testing.T) {
	for f, kind := range allOperations() {
		k := &Call{Operation: Operation{Kind: kind, Name: f.name}}
		majority := f.needsLeader || f.needsAcks || f.level == store.Strong || f.level == store.Quorum
		got := [...]bool{kind.prefersLeader(), kind.routing == toLeader, kind.needsAcks(), k.need().Class&health.Majority != 0, k.isLocalGet(), kind.waits == untilDeadline, kind.repeats == f.repeatable}
		want := [...]bool{f.prefersLeader, f.needsLeader, f.needsAcks, majority, f.name == "get" && !f.prefersLeader, f.binds(), true}
		if got != want || (k.isLocalGet() && (kind.waits == whileBusy) == f.hosts) {
			t.Errorf("%+v: got %v, want %v", f, got, want)
		}
		for bits := range 1 << 11 {
			bit := func(n int) bool { return bits>>n&1 == 1 }
			o := observation{bit(0), bit(1), bit(2), bit(3), bit(4), bit(5), bit(6), bit(7), bit(8), bit(9)}
			k.noMajority = majority && bit(10)
			if k.waits().forQuorum() != f.awaitsQuorum(k.noMajority) ||
				review(k.waits(), timeIsUp, o).extends != f.extends(k.noMajority, o) || review(k.waits(), isLate, o) != f.late(k.noMajority, o) {
				t.Fatalf("%+v differs after %+v", f, o)
			}
		}
	}
}
