package epoch

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// noticeTime is the time without a fault within which a watch or the holder of a lock must notice a restore.
const noticeTime = 5 * time.Second

// maxRefusals is the number of calls in a row that may be refused because of a restore that has ended.
const maxRefusals = 20

// Check checks what must hold across epochs: no revision or fence is used again, no watch goes on past a loss,
// and clients notice a restore and go on.
func (x *Index) Check() verdict.Result {
	switch {
	case x.unfit != nil:
		return verdict.Result{Verdict: verdict.Invalid, Sentence: x.unfit.Text(), Witness: x.unfit.Witness()}
	case x.reused != nil:
		return x.reused.Result("revisions")
	}
	var c verdict.Compared
	lost := 0
	for op, k := range x.ops {
		rev, numbered := revisionOf(op)
		if !numbered {
			continue
		}
		if v := k.checkGap(op); v != nil {
			return v.Result("revisions").With(c)
		}
		if v := x.checkNoticed(op, k); v != nil {
			return v.Result("time").With(c)
		}
		if k.epochAt(op.Begin) > 0 {
			c.Ops++
		}
		if op.OK() && op.Write() && k.groupOf(op).lacks(len(k.restores), rev) {
			lost++
		}
	}
	if v := x.checkClientsGoOn(); v != nil {
		return v.Result("calls").With(c)
	}
	sentence := fmt.Sprintf("%d restores took %d acknowledged writes back; no revision was used again, and the clients noticed", len(x.h.Restores), lost)
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "revisions", Sentence: sentence}
}

// checkRevisions checks that the revisions of each epoch are above all earlier ones.
func (x *Index) checkRevisions() *verdict.Violation {
	before := map[string][]history.RestoredGroup{}
	for _, r := range x.h.Restores {
		for shard, g := range r.Groups {
			used := g.Kept
			if earlier := before[r.Keyspace]; earlier != nil {
				used = max(used, earlier[shard].Next)
			}
			if g.Next <= used {
				return verdict.Violationf(nil, "after %s group %d goes on at revision %d, but it had reached %d before", describe(r), shard, g.Next, used)
			}
		}
		before[r.Keyspace] = r.Groups
	}
	for op, k := range x.ops {
		if v := k.checkRevision(op); v != nil {
			return v
		}
	}
	return nil
}

// checkRevision checks that the revision of an operation belongs to an epoch that can have answered it.
func (k *keyspace) checkRevision(op *history.Op) *verdict.Violation {
	rev, numbered := revisionOf(op)
	if !numbered {
		return nil
	}
	g, number := k.groupOf(op), "revision"
	if op.Kind == history.Lock {
		number = "fence"
	}
	what := fmt.Sprintf("the %s at %s has %s %d", op.Kind, show.Time(op.Start), number, rev)
	first, last := k.epochsDuring(op)
	switch epoch := g.epochOf(rev); {
	case epoch > last:
		return verdict.Violationf([]*history.Op{op}, "%s, and after %s its group goes on at %d, so numbers are used again",
			what, describe(k.restores[last]), g[last].next)
	case epoch < first && !namesKeyRevision(op):
		return verdict.Violationf([]*history.Op{op}, "%s, although its group has gone on at %d since %s",
			what, g[first-1].next, describe(k.restores[first-1]))
	}
	return nil
}

// checkGap looks for a watch that goes on in a later epoch, although it has passed a revision that is lost
// there. Its client would keep what the restore has taken back.
func (k *keyspace) checkGap(op *history.Op) *verdict.Violation {
	if op.Kind != history.Watch {
		return nil
	}
	g, passed := k.groupOf(op), max(op.From, 1)-1
	for _, ch := range op.Changes {
		if epoch := g.epochOf(ch.Revision); epoch > g.epochOf(passed) && g.lacks(epoch, passed) {
			return verdict.Violationf([]*history.Op{op}, "the watch begun at %s went on from revision %d to %d without an error, although %s had taken the first back",
				show.Time(op.Start), passed, ch.Revision, describe(k.restores[epoch-1]))
		}
		passed = ch.Revision
	}
	return nil
}

// checkNoticed checks that a watch or a hold ends soon after a restore has taken its revision back.
func (x *Index) checkNoticed(op *history.Op, k *keyspace) *verdict.Violation {
	if op.Kind != history.Watch && op.Kind != history.Hold {
		return nil
	}
	rev, _ := revisionOf(op)
	g := k.groupOf(op)
	for i := g.epochOf(rev); i < len(k.restores); i++ {
		r := k.restores[i]
		since := x.calmFrom(max(r.T, op.Start))
		replaced := i+1 < len(k.restores) && k.restores[i+1].T <= since+noticeTime // the next may bring it back
		if op.Stop <= since+noticeTime || replaced || !g.lacks(i+1, rev) {
			continue
		}
		what := fmt.Sprintf("the watch begun at %s stayed at revision %d", show.Time(op.Start), rev)
		if op.Kind == history.Hold {
			what = fmt.Sprintf("the holder of lock %s with fence %d was not told of its loss", record.KeyOf(op), rev)
		}
		return verdict.Violationf([]*history.Op{op}, "%s until %s, although %s had taken that back, and there was no fault for %v from %s",
			what, show.Time(op.Stop), describe(r), noticeTime, show.Time(since))
	}
	return nil
}

// calmFrom returns the first time, not before t, after which no fault is in force for noticeTime.
func (x *Index) calmFrom(t time.Duration) time.Duration {
	for _, w := range x.h.Faults {
		if w.Start < t+noticeTime {
			t = max(t, w.Stop)
		}
	}
	return t
}

// checkClientsGoOn looks for a client whose calls keep being refused because of a restore. A request that is
// sent again may be refused for good.
func (x *Index) checkClientsGoOn() *verdict.Violation {
	refused := map[int][]*history.Op{} // by process
	for op := range x.ops {
		stale := op.Code == store.TokenMismatch || op.Code == store.NoSuchKeyspace || op.Code == store.SessionExpired
		switch {
		case op.OK() && op.Write() || len(op.Changes) > 0:
			refused[op.Process] = nil
		case stale && op.Request == "" && op.Kind != history.Unlock && !x.h.InFault(op.Begin):
			refused[op.Process] = append(refused[op.Process], op)
		}
		calls := refused[op.Process]
		if len(calls) >= maxRefusals && calls[len(calls)-1].Start-calls[0].Start >= noticeTime {
			return verdict.Violationf([]*history.Op{calls[0], op}, "client %d has not gone on after a restore: from %s to %s it wrote and watched nothing, and %d calls were refused, the last with %s",
				op.Process, show.Time(calls[0].Start), show.Time(op.Start), len(calls), show.Code(op))
		}
	}
	return nil
}
