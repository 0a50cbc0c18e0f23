package epoch

import (
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// checkGapAP looks for an ap watch that has passed writes of two epochs. Its client would keep what the restore
// has taken back.
func (k *keyspace) checkGapAP(op *history.Op) *verdict.Violation {
	if !k.ap || op.Kind != history.Watch {
		return nil
	}
	g, known := k.groupOf(op)
	if first, last, _ := k.epochsOfActors(op); known && first < last && first < len(g) {
		return verdict.Violationf([]*history.Op{op}, "the watch begun at %s continued without an error from writes before %s to later ones",
			show.Time(op.Start), g[first])
	}
	return nil
}

// tellsOfRestore has the errors after which the client of a watch does not continue at its position.
var tellsOfRestore = []store.Code{store.Compacted, store.TokenMismatch, store.NoSuchKeyspace, store.WritesLost}

// checkNoticedAP checks that an ap watch is told soon after a restore has ended the epoch of its position. A
// watch that ends in another way is continued, so its time counts from the restore or the last fault.
func (x *Index) checkNoticedAP(op *history.Op, k *keyspace) *verdict.Violation {
	if !k.ap || op.Kind != history.Watch {
		return nil
	}
	g, known := k.groupOf(op)
	_, epoch, placed := k.epochsOfActors(op)
	if !known || !placed || epoch >= len(g) {
		return nil
	}
	since := x.calmFrom(max(g[epoch].T, op.Start))
	closedAtOnce := op.OK() && op.Stop-op.Start < time.Second
	if !slices.Contains(tellsOfRestore, op.Code) && !closedAtOnce {
		since = min(since, max(g[epoch].T, x.lastHeal(op.Stop)))
	}
	if op.Stop <= since+noticeTime {
		return nil
	}
	return verdict.Violationf([]*history.Op{op}, "the watch begun at %s was not told of %s until %s, although there was no fault for %v from %s",
		show.Time(op.Start), g[epoch], show.Time(op.Stop), noticeTime, show.Time(since))
}

// checkRestoredValues looks for a read or a replica that lacks a restored ap key, although no write or fault can have
// removed it. That holds at every level.
func (x *Index) checkRestoredValues(timelines *record.Record) *verdict.Violation {
	h, present := timelines.History, x.restoredKeys()
	for i := range h.Ops {
		present.note(&h.Ops[i])
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		if key := present.missingIn(timelines, op); key != "" {
			return verdict.Violationf([]*history.Op{op}, "the %s at %s, served by %s, lacks %s, which was restored and not deleted since",
				op.Kind, show.Time(op.Start), show.Text(op.ServedBy), show.Key(op.Keyspace, key))
		}
	}
	// After a migration the group of a key may be unknown, so it must be in this replica or in another group.
	migrates := slices.ContainsFunc(x.h.Restores, func(r history.Restore) bool { return r.Migrates })
	for i, rep := range h.Replicas {
		scan := &history.Op{Call: history.Call{Kind: history.Scan, Keyspace: rep.Keyspace}, Answer: history.Answer{Outcome: store.OK}, End: rep.Seq}
		scan.Group = rep.Group
		for j, other := range h.Replicas {
			if j == i || migrates && other.Keyspace == rep.Keyspace && other.Group != rep.Group {
				for _, d := range other.Keys {
					scan.Items = append(scan.Items, history.Item{Key: d.Key})
				}
			}
		}
		if key := present.missingIn(timelines, scan); key != "" {
			return verdict.Violationf(nil, "%s lacks %s, which was restored and not deleted since", show.Text(rep.Node), show.Key(rep.Keyspace, key))
		}
	}
	return nil
}

// presentKeys has, by timeline and key, the seq until which a restored key must be present.
type presentKeys map[string]map[string]int64

// restoredKeys returns the keys that were restored with a value that does not expire.
func (x *Index) restoredKeys() presentKeys {
	p := presentKeys{}
	for k, g := range x.groups {
		for i, c := range g {
			timeline, until := k.timeline(g, i+1), x.keptUntil(g, i)
			if p[timeline] == nil {
				p[timeline] = map[string]int64{}
			}
			for _, v := range c.Start().Values {
				if v.Expires == 0 && (k.conflict != "counter" || v.Value != "0") {
					p[timeline][v.Key] = until
				}
			}
		}
	}
	return p
}

// note stops requiring the keys that an operation may remove.
func (p presentKeys) note(op *history.Op) {
	if op.Failed() || record.Initial(op) {
		return
	}
	keys := p[op.Keyspace]
	if op.Kind == history.DeletePrefix {
		for key, until := range keys {
			if strings.HasPrefix(key, op.Prefix) {
				keys[key] = min(until, op.Begin)
			}
		}
	}
	if until, restored := keys[op.Key]; restored && (op.Kind == history.Delete || op.Kind == history.Remove || op.TTL > 0) {
		keys[op.Key] = min(until, op.Begin)
	}
}

// missingIn returns the first key that a get or a scan must have found and has not, or "".
func (p presentKeys) missingIn(r *record.Record, op *history.Op) (first string) {
	keys := p[op.Keyspace]
	if seen, answered := op.Seen(); answered && len(seen) == 0 && op.End < keys[op.Key] {
		return op.Key
	}
	if op.Kind != history.Scan || !op.OK() || len(keys) == 0 {
		return ""
	}
	found := map[string]bool{}
	for _, item := range op.Items {
		found[item.Key] = true
	}
	for key, until := range keys {
		if !found[key] && op.End < until && r.InScan(op, key) && (first == "" || key < first) {
			first = key
		}
	}
	return first
}
