package audit

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Rights checks the operations that their clients had no right to. None may be served, and no value of
// theirs may be read or be on a replica. Other effects, such as a key that is gone, are found by the
// other checkers, for which these operations do not exist.
//
// Only requests that were denied count as compared. Any other error may have come before the rights
// were checked.
func Rights(r *record.Record) verdict.Result {
	var c verdict.Compared
	for _, op := range r.Forbidden {
		if op.OK() || op.Code == store.Conflict {
			return servedWithoutRight(r, op).Result("answers").With(c)
		}
		if op.Code == store.Denied {
			c.Ops++
		}
	}
	if v := forbiddenValueSeen(r); v != nil {
		return v.Result("effects").With(c)
	}
	return verdict.Result{
		Verdict: verdict.Pass, Compared: c, Stage: "answers",
		Sentence: fmt.Sprintf("no unauthorized request was served or changed a value (%d of %d got Denied)", c.Ops, len(r.Forbidden)),
	}
}

// servedWithoutRight describes a forbidden operation that was served. If it names a lease, the witness
// also has the operation that created the lease, if that was answered.
func servedWithoutRight(r *record.Record, op *history.Op) *verdict.Violation {
	ops, target := []*history.Op{op}, "of "+record.KeyOf(op).String()
	switch {
	case op.Call.Lease != 0 && op.Key == "":
		target = fmt.Sprintf("of lease %d", op.Call.Lease)
		grants := func(put *history.Op) bool { return put.Keyspace == op.Keyspace && put.Answer.Lease == op.Call.Lease }
		if i := slices.IndexFunc(r.Ops, grants); i >= 0 {
			ops = []*history.Op{r.Ops[i], op}
			target += fmt.Sprintf(", which client %d got for %s,", r.Ops[i].Process, record.KeyOf(r.Ops[i]))
		}
	case op.Kind == history.Scan || op.Key == "":
		target = "on " + show.Text(op.Keyspace)
	}
	return verdict.Violationf(ops, "%s %s was served at %s, although client %d has no permission for it", op.Kind, target, show.Time(op.Stop), op.Process)
}

// keyValue is a value of a key.
type keyValue struct {
	record.Ref
	value string
}

// forbiddenPuts returns the forbidden operations by the values that they put. It leaves out values that
// an allowed operation writes, too.
func forbiddenPuts(r *record.Record) map[keyValue]*history.Op {
	puts := map[keyValue]*history.Op{}
	for _, op := range r.Forbidden {
		own := history.Step{Kind: op.Kind, Key: op.Key, Value: op.Call.Value}
		for _, s := range slices.Concat([]history.Step{own}, op.Then, op.Else) {
			if k := (record.Ref{Keyspace: op.Keyspace, Key: s.Key}); (s.Kind == history.Put || s.Kind == history.CAS) && r.Writers[k][s.Value] == nil {
				puts[keyValue{k, s.Value}] = op
			}
		}
	}
	return puts
}

// forbiddenValueSeen looks for the value of a forbidden write in the answers to reads and on the
// replicas.
func forbiddenValueSeen(r *record.Record) *verdict.Violation {
	puts := forbiddenPuts(r)
	for _, op := range r.Ops {
		values, _ := op.Seen()
		for _, value := range values {
			if w := puts[keyValue{record.KeyOf(op), value}]; w != nil {
				return verdict.Violationf([]*history.Op{w, op}, "%s, which client %d had no permission to write", show.Read(op), w.Process)
			}
		}
	}
	for _, rep := range r.History.Replicas {
		for _, d := range rep.Keys {
			k := record.Ref{Keyspace: d.Keyspace, Key: d.Key}
			for _, value := range record.ValuesIn(&d) {
				if w := puts[keyValue{k, value}]; w != nil {
					return verdict.Violationf([]*history.Op{w}, "%s holds %s of %s, which client %d had no permission to write", show.Text(rep.Node), show.Text(value), k, w.Process)
				}
			}
		}
	}
	return nil
}
