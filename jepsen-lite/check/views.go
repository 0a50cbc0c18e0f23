package check

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

func (r *record) hasScans() bool {
	return r.any(func(op *history.Op) bool { return op.Kind == history.Scan && (op.Mode == "cp" || len(op.Vectors) > 0) })
}

// scan checks that each scan of a cp keyspace returned exactly the state at its revision. It
// compares the scan with the revisions of each key that all other operations report. For ap
// keyspaces, see scanAP.
func scan(r *record) Result {
	var c Compared
	for _, op := range r.ops {
		if op.Kind != history.Scan || !op.OK() || op.Mode != "cp" {
			continue
		}
		l := r.ledger(op)
		if l == nil || op.Revision == nil {
			return Result{Verdict: Unknown, Compared: c, Sentence: fmt.Sprintf("the scan at %s names no revision, or not its group of %s", at(op.Start), show(op.Keyspace)), Witness: []int64{op.ID}}
		}
		c.Ops++
		if r.h.InFault(op.Begin) {
			c.ReadsInFault++
		}
		for _, item := range op.Items {
			if w := l.writers[item.Revision]; w != nil && w.Session != op.Session {
				c.ReadsOfOthers++
			}
		}
		if v := l.checkScan(op); v != nil {
			return withCompared(v.result("revisions"), c)
		}
	}
	ap, v, err := r.scanAP(&c)
	switch {
	case err != nil:
		return Result{Verdict: Unknown, Compared: c, Sentence: err.Error()}
	case v != nil:
		return withCompared(v.result("vectors"), c)
	case ap > 0 && ap == c.Ops:
		return Result{Verdict: Pass, Compared: c, Stage: "vectors", Sentence: fmt.Sprintf("%d scans, each a causal cut, and what the writes of its vector leave; %d items of others' writes", ap, c.ReadsOfOthers)}
	}
	return Result{Verdict: Pass, Compared: c, Stage: "revisions", Sentence: fmt.Sprintf("%d scans, each the state at one revision or vector; %d items of others' writes", c.Ops, c.ReadsOfOthers)}
}

func (r *record) hasWatches() bool {
	return r.any(func(op *history.Op) bool { return op.Kind == history.Watch && watchHasOrder(op) })
}

// watchHasOrder reports whether the changes of a watch have revisions or vectors to be judged by.
func watchHasOrder(op *history.Op) bool {
	return op.Mode == "cp" || op.Since != "" || slices.ContainsFunc(op.Changes, func(ch history.Change) bool { return ch.Vector != "" })
}

// watch checks each watch against the revisions. Its changes must be in order, without duplicates,
// and correct. None may be missing between the start of the watch and the last revision that it
// reported. The start is the revision that was asked for or, without one, the first reported
// revision.
func watch(r *record) Result {
	var c Compared
	sessions := 0
	for _, op := range r.ops {
		if op.Kind != history.Watch || op.Mode != "cp" {
			continue
		}
		l := r.ledger(op)
		if l == nil {
			return Result{Verdict: Unknown, Compared: c, Sentence: fmt.Sprintf("the watch of %s at %s does not name its group", show(op.Keyspace), at(op.Start)), Witness: []int64{op.ID}}
		}
		if l.conflict != nil {
			return withCompared(l.conflict.result("revisions"), c)
		}
		sessions++
		c.Ops += len(op.Changes)
		for i := range op.Changes {
			if r.h.InFault(op.Changes[i].Seq) {
				c.ReadsInFault++
			}
		}
		if v := l.checkWatch(op); v != nil {
			return withCompared(v.result("revisions"), c)
		}
	}
	ap, v, err := r.watchAP(&c)
	switch {
	case err != nil:
		return Result{Verdict: Unknown, Compared: c, Sentence: err.Error()}
	case v != nil:
		return withCompared(v.result("vectors"), c)
	}
	return Result{Verdict: Pass, Compared: c, Stage: "revisions", Sentence: fmt.Sprintf("%d changes reported to %d watches in order, each once, and none is missing", c.Ops, sessions+ap)}
}

func (l *ledger) checkWatch(op *history.Op) *violation {
	reported := map[uint64]map[string]bool{}
	first, last := op.From, uint64(0)
	for i, ch := range op.Changes {
		progress := len(ch.Events) == 0
		switch {
		case ch.Revision < last || ch.Revision == last && !progress && i > 0:
			return violationf([]*history.Op{op}, "the watch begun at %s reported revision %d at %s, after revision %d", at(op.Start), ch.Revision, at(ch.T), last)
		case op.From > 0 && ch.Revision < op.From && !progress:
			return violationf([]*history.Op{op}, "the watch begun at %s from revision %d reported revision %d", at(op.Start), op.From, ch.Revision)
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
func (l *ledger) checkEvent(op *history.Op, ch history.Change, e history.Changed, keys map[string]bool) *violation {
	k := ref{l.keyspace, e.Key}
	switch {
	case !watching(op, e.Key):
		return violationf([]*history.Op{op}, "the watch of %s reported %s", show(op.Key+op.Prefix), k)
	case keys[e.Key]:
		return violationf([]*history.Op{op}, "the watch begun at %s reported revision %d of %s twice", at(op.Start), ch.Revision, k)
	}
	keys[e.Key] = true
	v, ok := l.at(e.Key, ch.Revision)
	if !ok || v.rev != ch.Revision {
		return nil // an opaque key
	}
	return l.checkSource(e.Key, &v)
}

func watching(op *history.Op, key string) bool {
	if op.Key != "" {
		return key == op.Key
	}
	return len(key) >= len(op.Prefix) && key[:len(op.Prefix)] == op.Prefix
}

// checkComplete looks for a change between the revisions first and last that the watch did not
// report.
func (l *ledger) checkComplete(op *history.Op, reported map[uint64]map[string]bool, first, last uint64) *violation {
	for _, key := range l.order {
		if !watching(op, key) {
			continue
		}
		for _, v := range l.keys[key] {
			if v.assumed || v.foundNothing() || v.rev < first || v.rev > last || reported[v.rev][key] {
				continue
			}
			how := "did not report"
			if len(reported[v.rev]) > 0 {
				how = "reported a part of revision " + fmt.Sprint(v.rev) + ", but not"
			}
			return violationf([]*history.Op{v.op(), op}, "the watch begun at %s %s %s of %s (revision %d), but reported revision %d",
				at(op.Start), how, v.describe(), ref{l.keyspace, key}, v.rev, last)
		}
	}
	return nil
}
