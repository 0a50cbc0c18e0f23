package replicas

import (
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/linear"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Durability checks that after the heal, every replica of a group holds each acknowledged value, or
// a later write that superseded it.
func (ck *Checker) Durability() verdict.Result {
	values := func(k record.Ref) int { return ck.acknowledged(k, false) }
	return ck.checkReplicas(values, ck.lostWrite, "no acknowledged write was lost")
}

// checkReplicas checks what the replicas hold of each key after the heal. looked returns the number
// of writes that are checked for a key, and well is the sentence for a pass.
func (ck *Checker) checkReplicas(looked func(record.Ref) int, wrong func(record.Ref, record.Dump) *verdict.Violation, well string) verdict.Result {
	groups, unfit := ck.r.Groups()
	if unfit != nil || len(groups) == 0 {
		return unfitDump(unfit)
	}
	var c verdict.Compared
	for _, k := range slices.Concat(ck.r.Keys, ck.r.ActKeys) {
		if !ck.determines(k) {
			continue
		}
		n := looked(k)
		for _, rep := range record.ReplicasOf(groups, k) {
			c.Ops += n
			if v := wrong(k, rep); v != nil {
				return v.Result("dumps").With(c)
			}
		}
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "dumps", Sentence: well}
}

// determines reports whether the history determines what must be left of a key.
func (ck *Checker) determines(k record.Ref) bool {
	if ck.r.Rich[k.Keyspace] {
		return ck.ledgers.At(k) != nil && !ck.r.Opaque(k)
	}
	_, ambiguous := ck.r.Ambiguous[k]
	return !ambiguous && len(ck.r.Unsupported[k.Keyspace]) == 0 && !ck.mayBeWiped(k)
}

// acknowledged returns the number of acknowledged deletes of a key, or of its other acknowledged
// writes.
func (ck *Checker) acknowledged(k record.Ref, deletes bool) int {
	n := 0
	if ck.r.Rich[k.Keyspace] {
		n = ck.ledgers.At(k).Acknowledged(k.Key, deletes)
	}
	for _, op := range ck.r.ByKey[k] {
		if op.Write() && op.OK() && (op.Kind == history.Delete) == deletes {
			n++
		}
	}
	return n
}

// mayBeWiped reports whether a write of the key may have been on a single disk that was lost.
func (ck *Checker) mayBeWiped(k record.Ref) bool {
	return ck.wiped && slices.ContainsFunc(ck.r.ByKey[k], func(op *history.Op) bool {
		return op.Mode == "ap" && op.Write() && op.W != "majority" && op.W != "all"
	})
}

// lostWrite looks for an acknowledged value that a replica lacks, without a later write in its
// place.
func (ck *Checker) lostWrite(k record.Ref, rep record.Dump) *verdict.Violation {
	if ck.r.HoldsAPRegisters(k.Keyspace) {
		have := record.ValuesIn(rep.Entries[k.Key])
		for _, op := range ck.missing(k, have) {
			return verdict.Violationf(append(ck.r.WritersOf(k, have), op), "%s of %s was acknowledged at %s, and after the heal %s holds %s and nothing that superseded it",
				show.Write(op), k, show.Time(op.Stop), show.Text(rep.Node), show.All(have))
		}
		return nil
	}
	v, deleted := ck.outdated(k, rep)
	switch {
	case v != nil && !deleted:
		return v
	case ck.r.Rich[k.Keyspace]:
		return ck.ledgers.At(k).CheckPartialTxn(k, rep)
	}
	return nil
}

// outdated compares the value on a cp replica with the last acknowledged write of the key. deleted
// reports whether that write was a delete.
func (ck *Checker) outdated(k record.Ref, rep record.Dump) (v *verdict.Violation, deleted bool) {
	if ck.r.Rich[k.Keyspace] {
		return ck.ledgers.At(k).CheckOutdated(k, rep)
	}
	last, final := linear.LastWrites(ck.r.ByKey[k])
	if last == nil {
		return nil, false
	}
	have := record.ValuesIn(rep.Entries[k.Key])
	var now *history.Op
	if len(have) > 0 {
		if now = ck.r.Writers[k][have[0]]; now == nil {
			return verdict.Violationf(nil, "after the heal %s holds %s for %s, which nobody wrote", show.Text(rep.Node), show.Text(have[0]), k), false
		}
	}
	if slices.ContainsFunc(final, func(op *history.Op) bool { return now == op || now == nil && op.Kind == history.Delete }) {
		return nil, false
	}
	return verdict.Violationf([]*history.Op{last}, "%s of %s was acknowledged at %s, and after the heal %s holds %s",
		show.Write(last), k, show.Time(last.Stop), show.Text(rep.Node), show.All(have)), last.Kind == history.Delete
}

// missing returns the acknowledged writes that a replica of ap lacks and that nothing on it can
// have superseded. It starts at the values on the replica and follows the contexts of their writes.
//
// On siblings, a write supersedes exactly what its context covered. On lww it also supersedes
// values that no read returned: without a context, everything that its coordinator had, and with
// one, also the values that lost against the returned one. These can be any writes that began
// before it ended. A delete may have removed what it covered even if its outcome is unknown.
func (ck *Checker) missing(k record.Ref, have []string) (lost []*history.Op) {
	from := ck.r.WritersOf(k, have)
	for _, op := range ck.r.ByKey[k] {
		if (op.Kind == history.Delete || op.TTL > 0) && !op.Failed() {
			from = append(from, op) // its own value may be gone, and so may the values that it covered
		}
	}
	if !ck.r.HasSiblingsPolicy(k.Keyspace) {
		reach := int64(-1) // writes that began after this cannot have been superseded by a value here or by a delete
		for _, by := range from {
			switch {
			case by.Covers == nil:
				reach = max(reach, record.EffectEnd(by))
			case len(by.Covers) > 0:
				reach = max(reach, by.Begin)
			}
		}
		for _, op := range ck.r.ByKey[k] {
			if op.Write() && op.Begin < reach {
				from = append(from, op)
			}
		}
	}
	met := ck.superseded(k, from...)
	for _, op := range ck.r.ByKey[k] {
		if op.Write() && op.OK() && op.Kind != history.Delete && !met[op] {
			lost = append(lost, op)
		}
	}
	return lost
}

// superseded returns the given writes of a key and, transitively, all writes that their contexts
// covered.
func (ck *Checker) superseded(k record.Ref, by ...*history.Op) map[*history.Op]bool {
	met := map[*history.Op]bool{}
	for ; len(by) > 0; by = by[1:] {
		if met[by[0]] {
			continue
		}
		met[by[0]] = true
		by = append(by, ck.r.WritersOf(k, by[0].Covers)...)
	}
	return met
}

// Resurrection checks that no replica holds a deleted value after the heal. The delete was
// acknowledged, or has no outcome but the key was found absent. On ap this applies to every value
// in the context of a write that was acknowledged or is itself on the replica.
func (ck *Checker) Resurrection() verdict.Result {
	deletes := func(k record.Ref) int { return ck.acknowledged(k, true) }
	return ck.checkReplicas(deletes, ck.resurrected, "no deleted value reappeared")
}

// resurrected looks for a value on a replica that had been deleted.
func (ck *Checker) resurrected(k record.Ref, rep record.Dump) *verdict.Violation {
	if ck.r.HoldsAPRegisters(k.Keyspace) {
		return ck.resurrectedOnAP(k, rep)
	}
	if v, deleted := ck.outdated(k, rep); deleted {
		return v
	}
	if l := ck.ledgers.At(k); l != nil {
		return l.CheckResurrected(k, rep)
	}
	return nil
}

func (ck *Checker) resurrectedOnAP(k record.Ref, rep record.Dump) *verdict.Violation {
	have := record.ValuesIn(rep.Entries[k.Key])
	for _, op := range ck.r.ByKey[k] {
		if !op.OK() && !slices.Contains(have, op.Call.Value) { // a value on the replica proves that its write happened
			continue
		}
		for _, v := range op.Covers {
			if slices.Contains(have, v) {
				return verdict.Violationf(append(ck.r.WritersOf(k, []string{v}), op), "%s of %s is back: after the heal %s holds it, and %s, called at %s, had replaced it",
					show.Text(v), k, show.Text(rep.Node), show.Write(op), show.Time(op.Start))
			}
		}
	}
	for _, v := range have {
		if deletes := ck.r.PrefixDeletesOf(k, v); len(deletes) > 0 {
			d := deletes[0]
			return verdict.Violationf(append(ck.r.WritersOf(k, []string{v}), d), "%s of %s is back: after the heal %s holds it, and the prefix %s was deleted at %s",
				show.Text(v), k, show.Text(rep.Node), show.Text(d.Prefix), show.Time(d.Start))
		}
	}
	if v, w, gone := ck.causal.SeenGone(k, have, ck.mayShowLostDelete); w != nil {
		return verdict.Violationf([]*history.Op{w, gone}, "%s of %s is back: after the heal %s holds it, and session %s had seen at %s that it was deleted",
			show.Text(v), k, show.Text(rep.Node), show.Text(gone.Session), show.Time(gone.Start))
	}
	return nil
}

// mayShowLostDelete reports whether a read may have found its key absent because of a delete that was then lost with
// a node. A delete is not lost if the replica that served the read remains, unless the read also asked other replicas.
func (ck *Checker) mayShowLostDelete(read *history.Op) bool {
	mayBeLost := func(op *history.Op) bool {
		return op.Kind == history.Delete && op.Volatile && op.Unclear() && op.Begin < read.End
	}
	served := func(rep history.RemainingReplica) bool {
		return rep.Node == read.ServedBy && rep.Keyspace == read.Keyspace && record.InShard(read.Group, rep.Shard) && record.Level(read) != "quorum"
	}
	return slices.ContainsFunc(ck.r.ByKey[record.KeyOf(read)], mayBeLost) && slices.ContainsFunc(ck.r.History.Losses, func(l history.Loss) bool {
		return slices.Contains(l.Nodes, read.ServedBy) || read.Begin < l.Seq && !slices.ContainsFunc(l.Remaining, served)
	})
}

// Siblings checks that after the heal, every replica holds each of several concurrent writes on a
// siblings keyspace until it is superseded. The checker durability does the same for all writes.
// This one reports only writes that were lost while a concurrent one was kept.
func (ck *Checker) Siblings() verdict.Result {
	return ck.checkReplicas(ck.concurrentWrites, ck.lostSibling, "no concurrent write was dropped")
}

// concurrentWrites returns the number of acknowledged writes of a siblings keyspace that were
// concurrent with others: they had no context, or another write replaced the same value.
func (ck *Checker) concurrentWrites(k record.Ref) int {
	if !ck.r.HasSiblingsPolicy(k.Keyspace) {
		return 0
	}
	replaced, n := map[string]int{}, 0
	for _, op := range ck.r.ByKey[k] {
		for _, v := range op.Covers {
			replaced[v]++
		}
	}
	for _, op := range ck.r.ByKey[k] {
		alone := len(op.Covers) > 0
		for _, v := range op.Covers {
			alone = alone && replaced[v] == 1
		}
		if op.Write() && op.OK() && op.Kind != history.Delete && !alone {
			n++
		}
	}
	return n
}

// lostSibling looks for a write that a replica has lost although it holds a concurrent one.
func (ck *Checker) lostSibling(k record.Ref, rep record.Dump) *verdict.Violation {
	if !ck.r.HasSiblingsPolicy(k.Keyspace) {
		return nil
	}
	have := record.ValuesIn(rep.Entries[k.Key])
	now := ck.r.WritersOf(k, have)
	for _, op := range ck.missing(k, have) {
		older := ck.superseded(k, op)
		for _, other := range now {
			if !older[other] {
				return verdict.Violationf([]*history.Op{op, other}, "%s and %s of %s were written concurrently, but after the heal %s holds only %s",
					show.Write(op), show.Write(other), k, show.Text(rep.Node), show.All(have))
			}
		}
	}
	return nil
}
