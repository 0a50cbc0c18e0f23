package check

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// group has the dumps of all replicas of one group of a keyspace.
type group struct {
	keyspace, name string
	replicas       []replicaDump
}

// replicaDump is the dump of one replica, with its entries by key.
type replicaDump struct {
	history.Replica
	at map[string]*history.Dump
}

// sortDumps groups the dumps. It returns a violation if they prove nothing: a dump is not complete,
// or was taken during a fault.
func (r *record) sortDumps() ([]group, *violation) {
	var out []group
	for _, rep := range r.h.Replicas {
		if !rep.Whole {
			return nil, violationf(nil, "the dump of %s on %s did not finish", show(rep.Keyspace), show(rep.Node))
		}
		if r.h.InFault(rep.Seq) {
			return nil, violationf(nil, "%s was dumped from %s while a fault was in force", show(rep.Keyspace), show(rep.Node))
		}
		i := slices.IndexFunc(out, func(g group) bool { return g.keyspace == rep.Keyspace && g.name == rep.Group })
		if i < 0 {
			i = len(out)
			out = append(out, group{keyspace: rep.Keyspace, name: rep.Group})
		}
		out[i].replicas = append(out[i].replicas, replicaDump{rep, byKey(rep)})
	}
	return out, nil
}

// upToDumps returns the history up to the time when the replicas were read, because it may continue
// after the dumps. In it, writes that had not ended by then have no outcome. Reads that had not
// ended, and later operations, are omitted.
func (r *record) upToDumps(o Options) *record {
	type reading struct{ since, until int64 }
	read := map[string]reading{}
	for _, rep := range r.h.Replicas {
		when, again := read[rep.Keyspace]
		if !again {
			when = reading{rep.Since, rep.Seq}
		}
		read[rep.Keyspace] = reading{min(when.since, rep.Since), max(when.until, rep.Seq)}
	}
	over := func(op *history.Op) bool {
		when, dumped := read[op.Keyspace]
		return !dumped || op.End <= when.since || op.End == history.Open && op.Begin < when.until
	}
	if !r.any(func(op *history.Op) bool { return !over(op) }) {
		return r
	}
	h := *r.h
	h.Ops = make([]history.Op, 0, len(r.h.Ops))
	for i := range r.h.Ops {
		switch op := &r.h.Ops[i]; {
		case over(op):
			h.Ops = append(h.Ops, *op)
		case op.Begin < read[op.Keyspace].until && op.Write() && !op.Failed():
			open := *op
			open.Answer, open.End = history.Answer{Outcome: store.Unclear}, history.Open
			h.Ops = append(h.Ops, open)
		}
	}
	return newRecord(&h, o)
}

// onDumps returns a checker that applies judge to the history up to the time when the replicas were
// read.
func onDumps(judge func(*record) Result) func(*record) Result {
	return func(r *record) Result { return judge(r.dumps()) }
}

// convergence checks that all replicas of a group hold the same values with the same dots and
// revisions after the heal, and serve the same value. It uses dumps that each node wrote of its own
// state, because a read through a coordinator could hide differences.
func convergence(r *record) Result {
	groups, unfit := r.groups()
	if unfit != nil || len(groups) == 0 {
		return unfitDump(unfit)
	}
	var c Compared
	entries := 0
	twice := map[string]bool{} // keyspaces with a group that was dumped from two nodes
	for _, g := range groups {
		if len(g.replicas) > 1 {
			twice[g.keyspace] = true
		}
		n, v := r.equal(g)
		entries += n
		if v != nil {
			return withCompared(v.result("dumps"), c)
		}
	}
	if len(twice) == 0 {
		return Result{Verdict: Invalid, Sentence: "no group was dumped from two nodes, so there is nothing to compare", Compared: c}
	}
	c.Ops = r.writesTo(twice)
	return Result{Verdict: Pass, Compared: c, Stage: "dumps", Sentence: fmt.Sprintf("after %d writes, %d entries of %d groups are the same on every replica", c.Ops, entries, len(groups))}
}

// writesTo returns the number of writes that may have affected the dumps. The floor counts writes
// and not entries, because a delete leaves no entry, but replicas that agree on a deleted key have
// been compared, too.
func (r *record) writesTo(keyspaces map[string]bool) int {
	n := 0
	for name := range keyspaces {
		n += len(r.unsupported[name])
	}
	for k, t := range r.types {
		if keyspaces[k.keyspace] {
			n += len(t.effects) + len(t.removals)
		}
	}
	for _, op := range r.ops {
		if keyspaces[op.Keyspace] && r.rich[op.Keyspace] && op.Write() && !op.Failed() {
			n++
		}
	}
	for k, ops := range r.keys {
		if !keyspaces[k.keyspace] {
			continue
		}
		for _, op := range ops {
			if op.Write() && !op.Failed() {
				n++
			}
		}
	}
	return n
}

func unfitDump(v *violation) Result {
	if v == nil {
		v = violationf(nil, "the history holds no dump of any replica")
	}
	return Result{Verdict: Invalid, Sentence: v.sentence}
}

// equal compares each replica with the first, key by key.
func (r *record) equal(g group) (compared int, v *violation) {
	first := g.replicas[0]
	for _, rep := range g.replicas[1:] {
		for _, k := range union(first.Replica, rep.Replica) {
			want, have := first.at[k], rep.at[k]
			compared++
			if a, b := describe(want), describe(have); a != b {
				return compared, violationf(r.writersOfBoth(k, want, have), "after the heal %s holds %s for %s, and %s holds %s",
					show(first.Node), a, ref{g.keyspace, k}, show(rep.Node), b)
			}
		}
	}
	return compared, nil
}

func byKey(rep history.Replica) map[string]*history.Dump {
	m := make(map[string]*history.Dump, len(rep.Keys))
	for i := range rep.Keys {
		m[rep.Keys[i].Key] = &rep.Keys[i]
	}
	return m
}

func union(a, b history.Replica) []string {
	var keys []string
	for _, d := range slices.Concat(a.Keys, b.Keys) {
		keys = append(keys, d.Key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// describe returns a text that is equal for equal entries. It has the served value, the revision,
// and the sorted siblings.
func describe(d *history.Dump) string {
	if d == nil || len(d.Siblings) == 0 && d.Value == nil && d.Revision == nil {
		return "nothing"
	}
	var parts []string
	if d.Value != nil {
		parts = append(parts, show(*d.Value))
	}
	if d.Revision != nil {
		parts = append(parts, fmt.Sprintf("revision %d", *d.Revision))
	}
	var held []string
	for _, s := range d.Siblings {
		name := ""
		if s.Field != "" {
			name = show(s.Field) + " "
		}
		held = append(held, name+fmt.Sprintf("%s (dot %s, stamp %s)", show(s.Value), show(s.Dot), show(s.Stamp)))
	}
	slices.Sort(held)
	return strings.Join(append(parts, held...), ", ")
}

// valuesIn returns the values of an entry.
func valuesIn(d *history.Dump) []string {
	if d == nil {
		return nil
	}
	var values []string
	for _, s := range d.Siblings {
		values = append(values, s.Value)
	}
	if d.Value != nil && !slices.Contains(values, *d.Value) {
		values = append(values, *d.Value)
	}
	return values
}

func (r *record) writersOfBoth(k string, dumps ...*history.Dump) []*history.Op {
	var ops []*history.Op
	for _, d := range dumps {
		for _, v := range valuesIn(d) {
			if w := r.writers[ref{d.Keyspace, k}][v]; w != nil {
				ops = append(ops, w)
			}
		}
	}
	return ops
}
