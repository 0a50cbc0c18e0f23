package linear

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// witness proves that a key is linearizable without a search, by constructing the order from the
// revisions. It replays the operations on a register in that order. Then it checks that no
// operation comes after one that was called only after it had been answered. An order that passes
// these checks is a proof, so a server cannot cheat with false revisions. If a check fails, the
// values or the revisions are wrong, and only a search can tell which. O(n log n). acts must be
// pruned.
func witness(acts []record.Act) verdict.Proof {
	l, wrong := orderByRevision(acts)
	if l == nil {
		return verdict.Proof{Wrong: wrong}
	}
	return l.prove()
}

func (l *revisionOrder) prove() verdict.Proof {
	line, placed := placeReads(l.ordered, l.unplaced)
	if !placed {
		return verdict.Proof{}
	}
	wrong := l.refute(line)
	if wrong != nil && len(l.unplaced) > 0 && len(l.openDeletes) > 0 {
		// A delete without outcome may explain those reads at other positions, so they are no evidence.
		return verdict.Proof{Wrong: l.refute(l.ordered)}
	}
	return verdict.Proof{Proved: wrong == nil, Wrong: wrong}
}

// refute returns how an order of the acts contradicts their values or real time, or nil.
func (l *revisionOrder) refute(line []*ranked) *verdict.Violation {
	line, wrong := replay(line, l.openDeletes)
	if wrong != nil {
		return wrong
	}
	return realTime(line)
}

// rank is the position of a write in the order: its revision and a step. The step is 0, except for
// a write whose value only a cas has read. Such a write has the revision of the cas, and the step
// is minus the number of steps before it.
type rank struct {
	rev  uint64
	step int
}

func (a rank) compare(b rank) int {
	return cmp.Or(cmp.Compare(a.rev, b.rev), cmp.Compare(a.step, b.step))
}

// ranksOf returns the rank of each value, from its write or its reads. It returns nil if an
// operation has no known position. If two operations contradict each other, it also returns the
// violation.
func ranksOf(acts []record.Act) (ranks map[string]rank, wrong *verdict.Violation) {
	n := revisionIndex{ranks: map[string]rank{}, named: map[uint64]*record.Act{}}
	for i := range acts {
		if wrong = n.add(&acts[i]); wrong != nil {
			return nil, wrong
		}
	}
	n.rankBeforeCAS(acts)
	for i := range acts {
		a := &acts[i]
		if a.Writes && a.Sure && a.Rev == 0 && (a.Deletes || n.ranks[a.Value] == rank{}) {
			return nil, nil
		}
		if a.Reads && !a.Absent && n.ranks[a.Seen] == (rank{}) {
			return nil, nil
		}
	}
	return n.ranks, nil
}

// revisionIndex has the known revisions of a key.
type revisionIndex struct {
	ranks map[string]rank
	named map[uint64]*record.Act
}

func (n *revisionIndex) add(a *record.Act) *verdict.Violation {
	if a.Rev == 0 || a.Absent && !a.Writes {
		return nil // the revision is that of the group, not of the key
	}
	s := subjectOf(a)
	if old, ok := n.named[a.Rev]; ok && subjectOf(old) != s {
		return verdict.Violationf([]*history.Op{old.Op, a.Op}, "revision %d of %s is both %s and %s", a.Rev, a.Ref(), wroteOrSaw(old), wroteOrSaw(a))
	}
	n.named[a.Rev] = a
	if s.gone {
		return nil
	}
	if old, ok := n.ranks[s.value]; ok && old.rev != a.Rev {
		return verdict.Violationf([]*history.Op{n.named[old.rev].Op, a.Op}, "%s of %s has revision %d, and also %d", show.Text(s.value), a.Ref(), old.rev, a.Rev)
	}
	n.ranks[s.value] = rank{rev: a.Rev}
	return nil
}

// rankBeforeCAS places each value that only a cas has read right before that cas. If its write is a
// cas, too, the same applies to the value which that one has read, and so on.
func (n *revisionIndex) rankBeforeCAS(acts []record.Act) {
	cas := map[string]*record.Act{} // by the value that it wrote
	for i := range acts {
		if a := &acts[i]; a.Writes && a.Reads {
			cas[a.Value] = a
		}
	}
	for i := range acts {
		a := &acts[i]
		if !a.Writes || !a.Reads {
			continue
		}
		for at := n.ranks[a.Value]; a != nil && at.rev > 0 && n.ranks[a.Seen].rev == 0; a = cas[a.Seen] {
			at.step--
			n.ranks[a.Seen] = at
		}
	}
}

// subject is what a revision stands for: a value, or the delete that removed it.
type subject struct {
	value string
	gone  bool
}

func subjectOf(a *record.Act) subject {
	if a.Writes {
		return subject{a.Value, a.Deletes}
	}
	return subject{value: a.Seen}
}

func wroteOrSaw(a *record.Act) string {
	if a.Writes {
		return show.Write(a.Op)
	}
	return show.Text(a.Seen)
}

// ranked is an act with its position in the order of revisions.
type ranked struct {
	*record.Act
	rank rank
}

// revisionOrder has the acts of a key in the order of their ranks, each write before its reads.
type revisionOrder struct {
	ordered     []*ranked
	unplaced    []*ranked // reads of absence without a revision, by call
	openDeletes []*ranked // deletes without outcome, by call
}

// orderByRevision builds the revisionOrder. It returns nil if ranksOf does.
func orderByRevision(acts []record.Act) (l *revisionOrder, wrong *verdict.Violation) {
	ranks, wrong := ranksOf(acts)
	if ranks == nil {
		return nil, wrong
	}
	l = &revisionOrder{ordered: make([]*ranked, 0, len(acts))}
	all := make([]ranked, len(acts))
	for i := range acts {
		all[i] = ranked{&acts[i], rank{rev: acts[i].Rev}}
		a := &all[i]
		if !a.Deletes && (a.Writes || !a.Absent) {
			a.rank = ranks[subjectOf(a.Act).value]
		}
		switch {
		case a.Deletes && !a.Sure:
			l.openDeletes = append(l.openDeletes, a)
		case a.rank.rev == 0:
			l.unplaced = append(l.unplaced, a)
		default:
			l.ordered = append(l.ordered, a)
		}
	}
	byCall := func(a, b *ranked) int { return cmp.Compare(a.Call, b.Call) }
	slices.SortFunc(l.ordered, func(a, b *ranked) int {
		return cmp.Or(a.rank.compare(b.rank), cmp.Compare(readsOnly(a), readsOnly(b)), byCall(a, b))
	})
	slices.SortFunc(l.unplaced, byCall)
	slices.SortFunc(l.openDeletes, byCall)
	return l, nil
}

func readsOnly(a *ranked) int {
	if a.Writes {
		return 0
	}
	return 1
}

// placeReads inserts each read of absence without a revision at the first position where the key is
// absent and no later act had been answered before the read was called. It returns false if there
// is no such position.
func placeReads(line, floating []*ranked) ([]*ranked, bool) {
	if len(floating) == 0 {
		return line, true
	}
	soonest := make([]int64, len(line)+1) // smallest ret from each position on
	soonest[len(line)] = math.MaxInt64
	for i := len(line) - 1; i >= 0; i-- {
		soonest[i] = min(soonest[i+1], line[i].Return)
	}
	var absent []int // positions at which the key is absent
	here := false
	for i := 0; i <= len(line); i++ {
		if !here {
			absent = append(absent, i)
		}
		if i < len(line) && line[i].Writes {
			here = !line[i].Deletes
		}
	}
	behind := make([][]*ranked, len(line)+1)
	for _, f := range floating {
		k := sort.Search(len(absent), func(k int) bool { return soonest[absent[k]] >= f.Call })
		if k == len(absent) {
			return nil, false
		}
		behind[absent[k]] = append(behind[absent[k]], f)
	}
	out := make([]*ranked, 0, len(line)+len(floating))
	for i := 0; i <= len(line); i++ {
		out = append(out, behind[i]...)
		if i < len(line) {
			out = append(out, line[i])
		}
	}
	return out, true
}

// replay applies the acts to a register. If a read of absence does not fit, it inserts a delete
// without outcome, the one that was called first.
func replay(line, spare []*ranked) ([]*ranked, *verdict.Violation) {
	out := make([]*ranked, 0, len(line)+len(spare))
	var state record.Register
	var last *ranked
	for _, a := range line {
		if a.Reads && a.Absent && state.Present && len(spare) > 0 {
			out = append(out, spare[0])
			state, spare = record.Register{}, spare[1:]
		}
		next, ok := a.Step(state)
		if !ok {
			return nil, mismatch(a, last)
		}
		if a.Writes {
			last = a
		}
		state = next
		out = append(out, a)
	}
	return out, nil
}

func mismatch(a, last *ranked) *verdict.Violation {
	if last == nil {
		return verdict.Violationf([]*history.Op{a.Op}, "%s (revision %d), but no write of that key has a revision up to it", a.DescribeRead(), a.rank.rev)
	}
	return verdict.Violationf([]*history.Op{last.Op, a.Op}, "%s (revision %d), but at that revision %s (revision %d) was there",
		a.DescribeRead(), a.rank.rev, show.Write(last.Op), last.rank.rev)
}

// RealTime looks for an act that comes after one which was called only after it had been answered.
func realTime(line []*ranked) *verdict.Violation {
	var late *ranked
	for _, a := range line {
		if late != nil && a.Return < late.Call {
			return verdict.Violationf([]*history.Op{a.Op, late.Op}, "%s at %s has revision %d of %s; revision %d was returned %s",
				late.Op.Kind, show.Time(late.Op.Start), late.rank.rev, a.Ref(), a.rank.rev, show.Before(late.Op.Start-a.Op.Stop))
		}
		if late == nil || a.Call > late.Call {
			late = a
		}
	}
	return nil
}
