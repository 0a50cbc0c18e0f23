package record

import (
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// project turns an operation on a rich keyspace into its acts on single keys.
func (r *Record) project(op *history.Op) {
	switch op.Kind {
	case history.Get, history.Put, history.Delete, history.CAS:
		k := KeyOf(op)
		if op.Write() {
			r.addWriter(k, op.Call.Value, op)
		}
		r.act(k, StrongActs([]*history.Op{op})...)
		if op.Kind == history.Put && !op.Failed() && (op.TTL > 0 || op.Call.Lease > 0) {
			r.act(k, expiry(op))
		}
	case history.Incr:
		r.projectIncr(op)
	case history.Txn:
		r.projectTxn(op)
	case history.DeletePrefix:
		r.projectPrefixDelete(op)
	}
}

func (r *Record) act(k Ref, acts ...Act) {
	for _, a := range acts {
		a.on = k.Key
		r.Acts[k] = append(r.Acts[k], a)
		if a.Writes && !a.Deletes {
			r.written[k] = true
		}
	}
}

// expiry returns the possible delete of a value with a lease, which may happen at any time after
// the write.
func expiry(op *history.Op) Act {
	return Act{Op: op, Call: op.Begin, Return: history.Open, Writes: true, Deletes: true, Value: "expiry of " + op.Call.Value}
}

func (r *Record) projectIncr(op *history.Op) {
	a := Act{Op: op, Call: op.Begin, Return: op.End, Writes: true, Adds: true, Delta: op.Delta}
	switch {
	case op.Failed():
		return
	case op.OK() && HasSum(op):
		n, _ := strconv.ParseInt(op.Answer.Value, 10, 64)
		a.Sure, a.Value, a.Rev = true, op.Answer.Value, Revision(op)
		a.Reads, a.Seen, a.Absent = true, strconv.FormatInt(n-op.Delta, 10), false
		if r.Writers[KeyOf(op)] == nil {
			r.Writers[KeyOf(op)] = map[string]*history.Op{}
		}
		r.Writers[KeyOf(op)][a.Value] = op
	default:
		a.Return = history.Open
	}
	r.act(KeyOf(op), a)
}

// projectTxn adds one act for each key of a transaction, with the value before and after it. If the
// outcome is unknown, each write may have happened or not.
func (r *Record) projectTxn(op *history.Op) {
	for _, s := range slices.Concat(op.Then, op.Else) {
		if s.Kind == history.Put {
			r.addWriter(Ref{op.Keyspace, s.Key}, s.Value, op)
		}
	}
	branch, seen, answered := op.Branch()
	if answered {
		acts := map[string]*Act{}
		var order []string
		at := func(key string) *Act {
			if acts[key] == nil {
				acts[key] = &Act{Op: op, Call: op.Begin, Return: op.End, Sure: true}
				order = append(order, key)
			}
			return acts[key]
		}
		for _, c := range op.If {
			if *op.Held && c.Relation == "=" {
				at(c.Key).compared(c)
			}
		}
		for i, s := range branch {
			at(s.Key).stepped(s, seen[i], Revision(op))
		}
		for _, k := range order {
			if a := acts[k]; a.Reads || a.Writes {
				r.act(Ref{op.Keyspace, k}, *a)
			}
		}
		return
	}
	if op.Failed() || op.OK() {
		return
	}
	for _, s := range slices.Concat(op.Then, op.Else) {
		a := Act{Op: op, Call: op.Begin, Return: history.Open, Writes: true, Value: s.Value, Delta: s.Delta}
		switch s.Kind {
		case history.Get:
			continue
		case history.Delete:
			a.Deletes = true
		case history.Incr:
			a.Adds = true
		}
		r.act(Ref{op.Keyspace, s.Key}, a)
	}
}

// compared adds to the act what a successful comparison proves about the key.
func (a *Act) compared(c history.Compare) {
	switch {
	case c.Target == "value":
		a.Reads, a.Seen = true, c.Value
	case c.Number == 0 && c.Target != "lease":
		a.Reads, a.Absent = true, true
	}
}

// stepped adds a step and its result to the act. It ignores gets after a comparison or a write of
// the same transaction. The ledger checks those.
func (a *Act) stepped(s history.Step, saw history.StepSeen, rev uint64) {
	switch s.Kind {
	case history.Get:
		if a.Reads || a.Writes {
			return
		}
		a.Reads, a.Absent, a.Seen = true, !saw.Found, saw.Value
		if saw.Found {
			a.Rev = saw.Revision
		}
	case history.Delete:
		a.Writes, a.Deletes, a.Value, a.Rev = true, true, "delete#"+strconv.FormatInt(a.Op.ID, 10), rev
	case history.Put:
		a.Writes, a.Deletes, a.Value, a.Rev = true, false, s.Value, rev
	case history.Incr:
		a.Adds = !a.Writes && !a.Reads
		a.Writes, a.Deletes, a.Value, a.Delta, a.Rev = true, false, saw.Value, s.Delta, rev
		if n, err := strconv.ParseInt(saw.Value, 10, 64); err == nil && a.Adds {
			a.Reads, a.Seen = true, strconv.FormatInt(n-s.Delta, 10)
		}
	}
}

// projectScans adds a read by each strong scan for every known key in its range: the scan has found
// its value or its absence.
func (r *Record) projectScans() {
	keys := map[string][]string{}
	for k := range r.Acts {
		keys[k.Keyspace] = append(keys[k.Keyspace], k.Key)
	}
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		if op.Kind != history.Scan || !op.OK() || !Strong(op) || !r.Rich[op.Keyspace] {
			continue
		}
		items := map[string]history.Item{}
		for _, item := range op.Items {
			items[item.Key] = item
			if k := (Ref{op.Keyspace, item.Key}); r.Acts[k] == nil {
				keys[op.Keyspace] = append(keys[op.Keyspace], item.Key)
				r.Acts[k] = []Act{}
			}
		}
		for _, k := range keys[op.Keyspace] {
			if !r.InScan(op, k) {
				continue
			}
			item, found := items[k]
			a := Act{Op: op, Call: op.Begin, Return: op.End, Sure: true, Reads: true, Absent: !found, Seen: item.Value, Rev: item.Revision}
			if !found {
				a.Rev = Revision(op)
			}
			r.act(Ref{op.Keyspace, k}, a)
		}
	}
	for k := range r.Acts {
		slices.SortStableFunc(r.Acts[k], func(a, b Act) int { return int(a.Call - b.Call) })
	}
}

// ActsOf returns the acts on a key that must be linearizable.
func (r *Record) ActsOf(k Ref) []Act {
	if r.Rich[k.Keyspace] {
		return r.Acts[k]
	}
	return StrongActs(r.ByKey[k])
}
