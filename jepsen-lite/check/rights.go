package check

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

func (r *record) hasForbidden() bool { return len(r.forbidden) > 0 }

// splitForbidden returns the history without its forbidden operations, and those operations. A forbidden
// operation must have no effect even if its outcome is unknown, so it must not explain what another
// operation has seen.
func splitForbidden(h *history.History) (allowed *history.History, forbidden []*history.Op) {
	for i := range h.Ops {
		if h.Ops[i].Forbidden {
			forbidden = append(forbidden, &h.Ops[i])
		}
	}
	if len(forbidden) == 0 {
		return h, nil
	}
	rest := *h
	rest.Ops = slices.DeleteFunc(slices.Clone(h.Ops), func(op history.Op) bool { return op.Forbidden })
	return &rest, forbidden
}

// rights checks the operations that their clients had no right to. None may be served, and no value of
// theirs may be read or be on a replica. Other effects, such as a key that is gone, are found by the
// other checkers, for which these operations do not exist.
//
// Only requests that were denied count as compared. Any other error may have come before the rights
// were checked.
func rights(r *record) Result {
	var c Compared
	for _, op := range r.forbidden {
		if op.OK() || op.Code == store.Conflict {
			return withCompared(r.servedWithoutRight(op).result("answers"), c)
		}
		if op.Code == store.Denied {
			c.Ops++
		}
	}
	if v := r.forbiddenValueSeen(); v != nil {
		return withCompared(v.result("effects"), c)
	}
	return Result{
		Verdict: Pass, Compared: c, Stage: "answers",
		Sentence: fmt.Sprintf("none of %d forbidden requests was served or left a value; %d were denied", len(r.forbidden), c.Ops),
	}
}

// servedWithoutRight describes a forbidden operation that was served. If it names a lease, the witness
// also has the operation that created the lease, if that was answered.
func (r *record) servedWithoutRight(op *history.Op) *violation {
	ops, target := []*history.Op{op}, "of "+key(op).String()
	switch {
	case op.Call.Lease != 0 && op.Key == "":
		target = fmt.Sprintf("of lease %d", op.Call.Lease)
		grants := func(put *history.Op) bool { return put.Keyspace == op.Keyspace && put.Answer.Lease == op.Call.Lease }
		if i := slices.IndexFunc(r.ops, grants); i >= 0 {
			ops = []*history.Op{r.ops[i], op}
			target += fmt.Sprintf(", which client %d got for %s,", r.ops[i].Process, key(r.ops[i]))
		}
	case op.Kind == history.Scan || op.Key == "":
		target = "on " + show(op.Keyspace)
	}
	return violationf(ops, "%s %s was served at %s, although client %d has no right to it", op.Kind, target, at(op.Stop), op.Process)
}

// keyValue is a value of a key.
type keyValue struct {
	ref
	value string
}

// forbiddenPuts returns the forbidden operations by the values that they put. It leaves out values that
// an allowed operation writes, too.
func (r *record) forbiddenPuts() map[keyValue]*history.Op {
	puts := map[keyValue]*history.Op{}
	for _, op := range r.forbidden {
		own := history.Step{Kind: op.Kind, Key: op.Key, Value: op.Call.Value}
		for _, s := range slices.Concat([]history.Step{own}, op.Then, op.Else) {
			if k := (ref{op.Keyspace, s.Key}); (s.Kind == history.Put || s.Kind == history.CAS) && r.writers[k][s.Value] == nil {
				puts[keyValue{k, s.Value}] = op
			}
		}
	}
	return puts
}

// forbiddenValueSeen looks for the value of a forbidden write in the answers to reads and on the
// replicas.
func (r *record) forbiddenValueSeen() *violation {
	puts := r.forbiddenPuts()
	for _, op := range r.ops {
		values, _ := op.Seen()
		for _, value := range values {
			if w := puts[keyValue{key(op), value}]; w != nil {
				return violationf([]*history.Op{w, op}, "%s, which client %d had no right to write", describeRead(op), w.Process)
			}
		}
	}
	for _, rep := range r.h.Replicas {
		for _, d := range rep.Keys {
			k := ref{d.Keyspace, d.Key}
			for _, value := range valuesIn(&d) {
				if w := puts[keyValue{k, value}]; w != nil {
					return violationf([]*history.Op{w}, "%s holds %s of %s, which client %d had no right to write", show(rep.Node), show(value), k, w.Process)
				}
			}
		}
	}
	return nil
}
