// Package audit has the checkers that test a rule directly on the answers, without an order of the
// operations to construct: outcomes, levels, raft, rights, bank, lock and exclusion. They keep
// no state.
package audit

import (
	"cmp"
	"fmt"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Outcomes looks for writes that were reported as failed although they happened, because a client
// or a server reported a certain failure without knowing it. It also finds four other errors that
// no level allows: values that were never written, values that were read before they were written,
// failures with a code that leaves the outcome open, and reads that report a level below the one
// that was asked for.
func Outcomes(r *record.Record) verdict.Result {
	var res verdict.Result
	for _, k := range r.Keys {
		for _, op := range r.ByKey[k] {
			res.Compared.Ops++
			if v := cmp.Or(wrongCode(op), servedWeaker(op), checkValuesRead(r, op)); v != nil {
				return v.Result("outcome audit").With(res.Compared)
			}
		}
	}
	if v := auditRich(r, &res.Compared); v != nil {
		return v.Result("outcome audit").With(res.Compared)
	}
	if v := auditDumps(r); v != nil {
		return v.Result("outcome audit").With(res.Compared)
	}
	res.Verdict = verdict.Pass
	res.Sentence = "no read returned a value that was never written, or whose write failed"
	return res
}

// auditDumps does the same for the values on replicas at the end.
func auditDumps(r *record.Record) *verdict.Violation {
	registers := map[string]bool{}
	for _, k := range r.Keys {
		registers[k.Keyspace] = registers[k.Keyspace] || r.InCausalOrder(r.ByKey[k][0])
	}
	for _, rep := range r.History.Replicas {
		for _, d := range rep.Keys {
			for _, value := range record.ValuesIn(&d) {
				k := record.Ref{Keyspace: d.Keyspace, Key: d.Key}
				switch w := r.Writers[k][value]; {
				case w == nil && registers[d.Keyspace] && !r.Opaque(k):
					return verdict.Violationf(nil, "%s holds %s of %s, which nobody wrote", show.Text(rep.Node), show.Text(value), k)
				case w != nil && w.Failed():
					return verdict.Violationf([]*history.Op{w}, "%s holds %s of %s, whose write was reported as failed (%s)", show.Text(rep.Node), show.Text(value), k, show.Code(w))
				}
			}
		}
	}
	return nil
}

// auditRich does the same for keyspaces with more than reads and writes of single keys.
func auditRich(r *record.Record, c *verdict.Compared) *verdict.Violation {
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		if !r.Rich[op.Keyspace] {
			continue
		}
		c.Ops++
		if v := cmp.Or(wrongCode(op), servedWeaker(op)); v != nil {
			return v
		}
	}
	for _, k := range r.ActKeys {
		for i := range r.Acts[k] {
			if v := r.CheckFailedWrite(&r.Acts[k][i]); v != nil {
				return v
			}
		}
	}
	return nil
}

// wrongCode returns a violation if a failed write has a code that leaves its outcome open.
func wrongCode(op *history.Op) *verdict.Violation {
	if !op.Write() || !op.Failed() || !op.Code.MaybeApplied() {
		return nil
	}
	return verdict.Violationf([]*history.Op{op}, "%s of %s at %s was reported as failed, but its code %s means that it may have been applied",
		op.Kind, record.KeyOf(op), show.Time(op.Start), show.Code(op))
}

// servedWeaker returns a violation if a read was served below the level that was asked for.
func servedWeaker(op *history.Op) *verdict.Violation {
	if op.Mode == "ap" && op.Kind == history.Get && op.OK() && record.Asked(op) == "strong" {
		return verdict.Violationf([]*history.Op{op}, "get asked for strong at %s and was served by %s, which is ap and cannot guarantee it", show.Time(op.Start), show.Text(op.Keyspace))
	}
	if op.Write() || !op.OK() || op.Served == "" || !record.Weaker(op) {
		return nil
	}
	return verdict.Violationf([]*history.Op{op}, "%s asked for %s at %s and was served %s", op.Kind, record.Asked(op), show.Time(op.Start), show.Text(op.Served))
}

// checkValuesRead checks every value that an operation on one key has read: it must have been
// written by then, and not by a write that was reported as failed.
func checkValuesRead(r *record.Record, op *history.Op) *verdict.Violation {
	seen, _ := record.ReadBy(op)
	for _, value := range seen {
		w := r.Writers[record.KeyOf(op)][value]
		switch {
		case !r.InCausalOrder(op):
		case w == nil:
			return verdict.Violationf([]*history.Op{op}, "%s, and nobody wrote %s", show.Read(op), show.Text(value))
		case w.Begin > r.Until(op):
			return verdict.Violationf([]*history.Op{op, w}, "%s, and %s was written only %v later", show.Read(op), show.Text(value), w.Start-op.Stop)
		}
		if v := r.CheckFailedWrite(&record.Act{Op: op, Reads: true, Seen: value}); v != nil {
			return v
		}
	}
	return nil
}

// NamesLevel reports whether the answer must name the level at which it was served. An answer that a workload
// has taken from a watch, or from a scan of several groups, names its group but neither a node nor a level.
func NamesLevel(op *history.Op) bool {
	derived := op.Group != "" && op.ServedBy == "" && op.Served == ""
	return op.OK() && (op.Kind == history.Get || record.ReadsRange(op)) && !derived
}

// Levels checks that every answered read names the level at which it was served, and that this
// level satisfies the one that was asked for. The other checkers verify that the answer really had
// the guarantees of its level.
func Levels(r *record.Record) verdict.Result {
	var c verdict.Compared
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		if !NamesLevel(op) {
			continue
		}
		v := servedWeaker(op)
		if op.Served == "" {
			v = verdict.Violationf([]*history.Op{op}, "%s of %s asked for %s at %s, and its response does not report the level served", op.Kind, record.KeyOf(op), record.Asked(op), show.Time(op.Start))
		}
		if v != nil {
			return v.Result("proofs").With(c)
		}
		c.Ops++
		r.CountInFault(&c, op.Begin)
	}
	return verdict.Result{Verdict: verdict.Pass, Stage: "proofs", Compared: c, Sentence: "no read was served below the level that it asked for"}
}

// Raft checks Election Safety (Ongaro & Ousterhout 2014, figure 3) as far as answers allow: no two
// nodes may answer as leader of the same group in the same term.
func Raft(r *record.Record) verdict.Result {
	type reign struct {
		keyspace, group string
		term            uint64
	}
	var c verdict.Compared
	leaders := map[reign]*history.Op{}
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		if op.Role != "leader" || op.Term == 0 || op.ServedBy == "" {
			continue
		}
		c.Ops++
		in := reign{op.Keyspace, op.Group, op.Term}
		switch first := leaders[in]; {
		case first == nil:
			leaders[in] = op
		case first.ServedBy != op.ServedBy:
			v := verdict.Violationf([]*history.Op{first, op}, "%s and %s both responded as leader of group %s of %s in term %d", show.Text(first.ServedBy), show.Text(op.ServedBy), show.Text(op.Group), show.Text(op.Keyspace), op.Term)
			return v.Result("answers").With(c)
		}
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "answers", Sentence: fmt.Sprintf("no group had two leaders in one term (%s)", show.Count(len(leaders), "term"))}
}
