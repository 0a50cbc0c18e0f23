package record

import (
	"iter"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Group has the dumps of all replicas of one group of a keyspace.
type Group struct {
	Keyspace string
	name     string
	Replicas []Dump
}

// Dump is the dump of one replica, with its entries by key.
type Dump struct {
	history.Replica
	Entries map[string]*history.Dump
}

// HasDump reports whether the history has a dump of a replica.
func (r *Record) HasDump() bool { return len(r.History.Replicas) > 0 }

// sortDumps groups the dumps. It returns a violation if they prove nothing: a dump is not complete,
// or was taken during a fault.
func (r *Record) sortDumps() ([]Group, *verdict.Violation) {
	var out []Group
	for _, rep := range r.History.Replicas {
		if !rep.Whole {
			return nil, verdict.Violationf(nil, "the dump of %s on %s did not finish", show.Text(rep.Keyspace), show.Text(rep.Node))
		}
		if !rep.Backup && r.History.InFault(rep.Seq) {
			return nil, verdict.Violationf(nil, "%s was dumped from %s while a fault was in force", show.Text(rep.Keyspace), show.Text(rep.Node))
		}
		i := slices.IndexFunc(out, func(g Group) bool { return g.Keyspace == rep.Keyspace && g.name == rep.Group })
		if i < 0 {
			i = len(out)
			out = append(out, Group{Keyspace: rep.Keyspace, name: rep.Group})
		}
		out[i].Replicas = append(out[i].Replicas, Dump{rep, byKey(rep)})
	}
	return out, nil
}

func byKey(rep history.Replica) map[string]*history.Dump {
	m := make(map[string]*history.Dump, len(rep.Keys))
	for i := range rep.Keys {
		m[rep.Keys[i].Key] = &rep.Keys[i]
	}
	return m
}

// ReplicasOf returns the replicas that must hold k: those of the group in which any replica has it,
// or all replicas of the keyspace if none has. It leaves out those without siblings, which only
// convergence can judge.
func ReplicasOf(groups []Group, k Ref) []Dump {
	var all []Dump
	for _, g := range groups {
		if g.Keyspace != k.Keyspace {
			continue
		}
		first, holds := len(all), false
		for _, rep := range g.Replicas {
			if !rep.ServedOnly {
				all, holds = append(all, rep), holds || rep.Entries[k.Key] != nil
			}
		}
		if holds {
			return all[first:]
		}
	}
	return all
}

// Holders yields each of the replicas that holds values of a key, with those values.
func Holders(replicas []history.Replica, k Ref) iter.Seq2[history.Replica, []string] {
	return func(yield func(history.Replica, []string) bool) {
		for _, rep := range replicas {
			if rep.Keyspace != k.Keyspace {
				continue
			}
			for _, d := range rep.Keys {
				if d.Key != k.Key {
					continue
				}
				if values := ValuesIn(&d); len(values) > 0 && !yield(rep, values) {
					return
				}
			}
		}
	}
}

// ValuesIn returns the values of an entry.
func ValuesIn(d *history.Dump) []string {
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

// upToDumps returns the history up to the time when the replicas were read, because it may continue
// after the dumps. In it, writes that had not ended by then have no outcome. Reads that had not
// ended, and later operations, are omitted.
func (r *Record) upToDumps() *Record {
	type reading struct{ since, until int64 }
	read := map[string]reading{}
	for _, rep := range r.History.Replicas {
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
	if !r.Any(func(op *history.Op) bool { return !over(op) }) {
		return r
	}
	h := *r.History
	h.Ops = make([]history.Op, 0, len(r.History.Ops))
	for i := range r.History.Ops {
		switch op := &r.History.Ops[i]; {
		case over(op):
			h.Ops = append(h.Ops, *op)
		case op.Begin < read[op.Keyspace].until && op.Write() && !op.Failed():
			open := *op
			open.Answer, open.End = history.Answer{Outcome: store.Unclear}, history.Open
			h.Ops = append(h.Ops, open)
		}
	}
	return New(&h)
}
