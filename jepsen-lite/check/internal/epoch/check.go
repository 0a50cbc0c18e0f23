package epoch

import (
	"cmp"
	"fmt"
	"slices"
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
// restored values are served, and clients notice a restore and go on. timelines is the record of Timelines.
func (x *Index) Check(timelines *record.Record) verdict.Result {
	switch {
	case x.unfit != nil:
		return verdict.Result{Verdict: verdict.Invalid, Sentence: x.unfit.Text(), Witness: x.unfit.Witness()}
	case x.reused != nil:
		return x.reused.Result("revisions")
	}
	var c verdict.Compared
	for op, k := range x.ops {
		if v := cmp.Or(k.checkGap(op), k.checkGapAP(op)); v != nil {
			return v.Result("revisions").With(c)
		}
		if v := cmp.Or(x.checkNoticed(op, k), x.checkNoticedAP(op, k)); v != nil {
			return v.Result("time").With(c)
		}
		if _, numbered := revisionOf(op); (numbered || (k.ap || k.timed) && op.OK()) && k.all.epochAt(op.Begin) > 0 {
			c.Ops++
		}
	}
	if v := x.checkRestoredValues(timelines); v != nil {
		return v.Result("values").With(c)
	}
	if v := x.checkClientsGoOn(); v != nil {
		return v.Result("calls").With(c)
	}
	sentence := fmt.Sprintf("%s rolled back %s; no revision was reused, and the clients were notified", show.Count(len(x.h.Restores), "restore"), show.Count(x.takenBack(), "acknowledged write"))
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "revisions", Sentence: sentence}
}

// takenBack returns the number of acknowledged writes that are certainly not in the last timeline. Without revisions
// it counts those that were called after the save.
func (x *Index) takenBack() (n int) {
	for op, k := range x.ops {
		g, _ := k.groupOf(op)
		rev, numbered := revisionOf(op)
		switch {
		case !op.OK() || !op.Write():
		case numbered && g.lacks(len(g), rev):
			n++
		case (k.ap || k.timed) && slices.ContainsFunc(g, func(c cut) bool { return op.End <= c.Since && (c.Saved == nil || op.Begin > c.Saved.Until) }):
			n++
		}
	}
	return n
}

// checkRevisions checks that the revisions of each epoch are above all earlier ones. An estimate that is not
// above them proves nothing, and makes the history unfit.
func (x *Index) checkRevisions() (reused, unfit *verdict.Violation) {
	for k, g := range x.groups {
		if reused, unfit = g.checkCuts(); !k.ap && (reused != nil || unfit != nil) {
			return reused, unfit
		}
	}
	for op, k := range x.ops {
		if reused, unfit = k.checkRevision(op); reused != nil || unfit != nil {
			return reused, unfit
		}
	}
	return nil, nil
}

// checkCuts checks that each cut goes on above the revisions that the earlier ones name.
func (g group) checkCuts() (reused, unfit *verdict.Violation) {
	var earlier uint64
	for _, c := range g {
		switch used := max(c.Kept, earlier); {
		case c.Next <= used && c.Estimated:
			return nil, c.tooLow()
		case c.Next <= used:
			return verdict.Violationf(nil, "after %s group %d continues at revision %d, but it had reached %d before", c, c.Shard, c.Next, used), nil
		case c.Copied > 0 && c.Kept < earlier:
			return nil, verdict.Violationf(nil, "%s continues from a replica of group %d that had not applied the previous restore", c, c.Shard)
		}
		earlier = c.Next
	}
	return nil, nil
}

func (c cut) tooLow() *verdict.Violation {
	return verdict.Violationf(nil, "the revisions of group %d do not tell what came before %s, because a clock was wrong", c.Shard, c)
}

// checkRevision checks that the revision of an operation belongs to an epoch that can have answered it.
func (k *keyspace) checkRevision(op *history.Op) (reused, unfit *verdict.Violation) {
	rev, numbered := revisionOf(op)
	if !numbered {
		return nil, nil
	}
	g, _ := k.groupOf(op)
	number := "revision"
	if op.Kind == history.Lock {
		number = "fence"
	}
	what := fmt.Sprintf("the %s at %s has %s %d", op.Kind, show.Time(op.Start), number, rev)
	first, last := g.epochsDuring(op)
	switch epoch := g.epochOf(rev); {
	case epoch > last && g[last].Estimated:
		return nil, g[last].tooLow()
	case epoch > last:
		return verdict.Violationf([]*history.Op{op}, "%s, and after %s its group continues at %d, so revisions are reused", what, g[last], g[last].Next), nil
	case epoch < first && !namesKeyRevision(op):
		return verdict.Violationf([]*history.Op{op}, "%s, although its group has continued at %d since %s", what, g[first-1].Next, g[first-1]), nil
	}
	return nil, nil
}

// checkGap looks for a watch that goes on in a later epoch, although it has passed a revision that is lost
// there. Its client would keep what the restore has taken back.
func (k *keyspace) checkGap(op *history.Op) *verdict.Violation {
	if op.Kind != history.Watch || k.ap {
		return nil
	}
	g, _ := k.groupOf(op)
	passed := max(op.From, 1) - 1
	for _, ch := range op.Changes {
		if epoch := g.epochOf(ch.Revision); epoch > g.epochOf(passed) && g.lacks(epoch, passed) {
			return verdict.Violationf([]*history.Op{op}, "the watch begun at %s continued from revision %d to %d without an error, although %s had rolled back the first",
				show.Time(op.Start), passed, ch.Revision, g[epoch-1])
		}
		passed = ch.Revision
	}
	return nil
}

// checkNoticed checks that a watch or a hold ends soon after a restore has taken its revision back.
func (x *Index) checkNoticed(op *history.Op, k *keyspace) *verdict.Violation {
	rev, numbered := revisionOf(op)
	if !numbered || op.Kind != history.Watch && op.Kind != history.Hold {
		return nil
	}
	g, _ := k.groupOf(op)
	for i := g.epochOf(rev); i < len(g); i++ {
		r := g[i]
		since := x.calmFrom(max(r.T, op.Start))
		replaced := i+1 < len(g) && g[i+1].T <= since+noticeTime // the next may bring it back
		if op.Stop <= since+noticeTime || replaced || !g.lacks(i+1, rev) {
			continue
		}
		what := fmt.Sprintf("the watch begun at %s stayed at revision %d", show.Time(op.Start), rev)
		if op.Kind == history.Hold {
			what = fmt.Sprintf("the holder of lock %s with fencing token %d was not notified of its loss", record.KeyOf(op), rev)
		}
		return verdict.Violationf([]*history.Op{op}, "%s until %s, although %s had rolled that back, and there was no fault for %v from %s",
			what, show.Time(op.Stop), r, noticeTime, show.Time(since))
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
			return verdict.Violationf([]*history.Op{calls[0], op}, "client %d did not recover after a restore: from %s to %s it wrote and watched nothing, and %d calls were rejected, the last with %s",
				op.Process, show.Time(calls[0].Start), show.Time(op.Start), len(calls), show.Code(op))
		}
	}
	return nil
}
