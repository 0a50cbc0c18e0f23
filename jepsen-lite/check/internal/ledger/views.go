package ledger

import (
	"fmt"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Scans checks that each scan, count and prefix delete of a cp keyspace found exactly the state at its revision. It
// compares the result with the revisions of each key that all other operations report. A pass has no
// sentence, because the caller adds the scans of ap.
func (x *Index) Scans() verdict.Result {
	var c verdict.Compared
	for _, op := range x.r.Ops {
		if !record.ReadsRange(op) && op.Kind != history.DeletePrefix || !op.OK() || op.Mode != "cp" {
			continue
		}
		l := x.ofOp(op)
		if l == nil || op.Revision == nil {
			return verdict.Result{Verdict: verdict.Unknown, Compared: c, Sentence: fmt.Sprintf("the %s at %s lacks its revision or its group of %s", op.Kind, show.Time(op.Start), show.Text(op.Keyspace)), Witness: []int64{op.ID}}
		}
		c.Ops++
		x.r.CountInFault(&c, op.Begin)
		for _, item := range op.Items {
			if w := l.writerAt(op, item.Revision); w != nil && w.Session != op.Session {
				c.ReadsOfOthers++
			}
		}
		if v := l.checkScan(op); v != nil {
			return v.Result("revisions").With(c)
		}
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c}
}

// checkScan compares a scan, a count or a prefix delete with the state at its revision.
func (l *Ledger) checkScan(op *history.Op) *verdict.Violation {
	rev := record.Revision(op)
	for _, page := range op.Pages {
		if page != rev {
			return verdict.Violationf([]*history.Op{op}, "the %s at %s has a page of revision %d and one of %d", op.Kind, show.Time(op.Start), rev, page)
		}
	}
	if op.Kind != history.Scan {
		return l.checkCount(op)
	}
	items := map[string]history.Item{}
	for i, item := range op.Items {
		items[item.Key] = item
		v, ok := l.at(item.Key, rev)
		switch {
		case i > 0 && !record.ScannedBefore(op, op.Items[i-1].Key, item.Key):
			return verdict.Violationf([]*history.Op{op}, "the scan at %s shows %s after %s", show.Time(op.Start), show.Text(item.Key), show.Text(op.Items[i-1].Key))
		case item.Revision > rev:
			return verdict.Violationf([]*history.Op{op}, "the scan at %s reads revision %d and shows revision %d of %s", show.Time(op.Start), rev, item.Revision, show.Text(item.Key))
		case !l.r.InScan(op, item.Key):
			return verdict.Violationf([]*history.Op{op}, "the scan of %s at %s shows %s", show.Text(op.Prefix), show.Time(op.Start), show.Text(item.Key))
		case ok && item.Revision != 0 && v.rev != item.Revision:
			return verdict.Violationf([]*history.Op{v.op(), op}, "the scan at %s reads revision %d and shows %s for %s (revision %d), but revision %d (%s) was there",
				show.Time(op.Start), rev, show.Text(item.Value), show.Text(item.Key), item.Revision, v.rev, v.describe())
		}
	}
	for _, key := range l.order {
		v, ok := l.at(key, rev)
		if _, shown := items[key]; shown || !ok || v.gone || !l.r.InScan(op, key) {
			continue
		}
		return verdict.Violationf([]*history.Op{v.op(), op}, "the scan at %s reads revision %d and does not show %s, which held %s (revision %d)",
			show.Time(op.Start), rev, show.Text(key), v.describe(), v.rev)
	}
	return nil
}

// checkCount checks the number of keys that a count has found or a prefix delete has deleted.
func (l *Ledger) checkCount(op *history.Op) *verdict.Violation {
	rev := record.Revision(op)
	if op.Write() {
		rev--
	}
	var least, most uint64
	for key := range l.r.KeysIn(op) {
		must, may := l.presence(key, rev, l.r.Until(op))
		if must {
			least++
		}
		if may {
			most++
		}
	}
	if op.Count >= least && (op.Count <= most || record.MayIncludeOpaque(op)) {
		return nil
	}
	return verdict.Violationf([]*history.Op{op}, "the %s of %s at %s reports %d keys, but revision %d has at least %d and at most %d",
		op.Kind, show.Text(op.Prefix), show.Time(op.Start), op.Count, rev, least, most)
}

// presence reports whether a key must, and whether it may, exist at a revision that was reached before seq.
func (l *Ledger) presence(key string, rev uint64, seq int64) (must, may bool) {
	v, known := l.at(key, rev)
	if !known || v.gone {
		return false, l.mayHide(key, seq)
	}
	next, _ := l.next(key, rev)
	return next.replaced != nil && *next.replaced == v.rev || !l.mayRemove(key, seq), true
}

// mayHaveSkipped reports whether a version is that of a prefix delete that may not have found the key.
func (l *Ledger) mayHaveSkipped(key string, v version) bool {
	if v.by == nil || v.by.Kind != history.DeletePrefix {
		return false
	}
	found, _ := l.presence(key, v.rev-1, l.r.Until(v.by))
	return !found
}

// Watches checks each watch of a cp keyspace against the revisions. Its changes must be in order,
// without duplicates, and correct. None may be missing between the start of the watch and the last
// revision that it reported. The start is the revision that was asked for or, without one, the first
// reported revision. A pass has no sentence, because the caller adds the watches of ap.
func (x *Index) Watches() (watches int, res verdict.Result) {
	var c verdict.Compared
	for _, op := range x.r.Ops {
		if op.Kind != history.Watch || op.Mode != "cp" {
			continue
		}
		l := x.ofOp(op)
		if l == nil {
			return watches, verdict.Result{Verdict: verdict.Unknown, Compared: c, Sentence: fmt.Sprintf("the watch of %s at %s does not name its group", show.Text(op.Keyspace), show.Time(op.Start)), Witness: []int64{op.ID}}
		}
		if l.conflict != nil {
			return watches, l.conflict.Result("revisions").With(c)
		}
		watches++
		c.Ops += len(op.Changes)
		for i := range op.Changes {
			x.r.CountInFault(&c, op.Changes[i].Seq)
		}
		if v := l.checkWatch(op); v != nil {
			return watches, v.Result("revisions").With(c)
		}
	}
	return watches, verdict.Result{Verdict: verdict.Pass, Compared: c}
}

func (l *Ledger) checkWatch(op *history.Op) *verdict.Violation {
	reported := map[uint64]map[string]bool{}
	first, last := op.From, uint64(0)
	for i, ch := range op.Changes {
		progress := len(ch.Events) == 0
		switch {
		case ch.Revision < last || ch.Revision == last && !progress && i > 0:
			return verdict.Violationf([]*history.Op{op}, "the watch begun at %s reported revision %d at %s, after revision %d", show.Time(op.Start), ch.Revision, show.Time(ch.T), last)
		case op.From > 0 && ch.Revision < op.From && !progress:
			return verdict.Violationf([]*history.Op{op}, "the watch begun at %s from revision %d reported revision %d", show.Time(op.Start), op.From, ch.Revision)
		case first == 0 && i == 0:
			first = ch.Revision
			if progress {
				first++
			}
		}
		last = ch.Revision
		keys := reported[ch.Revision]
		if keys == nil {
			keys = map[string]bool{}
			reported[ch.Revision] = keys
		}
		for _, e := range ch.Events {
			if v := l.checkEvent(op, ch, e, keys); v != nil {
				return v
			}
		}
	}
	return l.checkComplete(op, reported, first, last)
}

// checkEvent checks one event: its key must match the watch, it must be reported once, and it must
// come from a write.
func (l *Ledger) checkEvent(op *history.Op, ch history.Change, e history.Changed, keys map[string]bool) *verdict.Violation {
	k := record.Ref{Keyspace: l.keyspace, Key: e.Key}
	switch {
	case !record.Watching(op, e.Key):
		return verdict.Violationf([]*history.Op{op}, "the watch of %s reported %s", show.Text(op.Key+op.Prefix), k)
	case keys[e.Key]:
		return verdict.Violationf([]*history.Op{op}, "the watch begun at %s reported revision %d of %s twice", show.Time(op.Start), ch.Revision, k)
	}
	keys[e.Key] = true
	v, ok := l.at(e.Key, ch.Revision)
	if !ok || v.rev != ch.Revision {
		return nil // an opaque key
	}
	return l.checkSource(e.Key, &v)
}

// checkComplete looks for a change between the revisions first and last that the watch did not
// report.
func (l *Ledger) checkComplete(op *history.Op, reported map[uint64]map[string]bool, first, last uint64) *verdict.Violation {
	for _, key := range l.order {
		if !record.Watching(op, key) {
			continue
		}
		for _, v := range l.keys[key] {
			if v.assumed || v.foundNothing() || v.rev < first || v.rev > last || reported[v.rev][key] || l.mayHaveSkipped(key, v) {
				continue
			}
			how := "did not report"
			if len(reported[v.rev]) > 0 {
				how = "reported a part of revision " + fmt.Sprint(v.rev) + ", but not"
			}
			return verdict.Violationf([]*history.Op{v.op(), op}, "the watch begun at %s %s %s of %s (revision %d), but reported revision %d",
				show.Time(op.Start), how, v.describe(), record.Ref{Keyspace: l.keyspace, Key: key}, v.rev, last)
		}
	}
	return nil
}
