// Package replicas checks what the replicas of registers hold after the heal: convergence,
// durability, resurrection, siblings, and the dots in their dumps.
package replicas

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/causal"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/ledger"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Checker compares the dumps of replicas with each other and with the operations before them.
type Checker struct {
	r       *record.Record
	ledgers *ledger.Index
	causal  *causal.Checker
	wiped   bool
}

// New returns a checker for r, which must end at the dumps: see [record.Record.AtDumps]. ledgers and
// order must be those of r. wiped means that disks were lost, and with them writes that only one
// replica of an ap keyspace had acknowledged.
func New(r *record.Record, ledgers *ledger.Index, order *causal.Checker, wiped bool) *Checker {
	return &Checker{r: r, ledgers: ledgers, causal: order, wiped: wiped}
}

// Convergence checks that all replicas of a group hold the same values with the same dots and
// revisions after the heal, and serve the same value. It uses dumps that each node wrote of its own
// state, because a read through a coordinator could hide differences.
func (ck *Checker) Convergence() verdict.Result {
	groups, unfit := ck.r.Groups()
	if unfit != nil || len(groups) == 0 {
		return unfitDump(unfit)
	}
	var c verdict.Compared
	twice := map[string]bool{} // keyspaces with a group that was dumped from two nodes
	for _, g := range groups {
		if len(g.Replicas) > 1 {
			twice[g.Keyspace] = true
		}
		if v := ck.equal(g); v != nil {
			return v.Result("dumps").With(c)
		}
	}
	if len(twice) == 0 {
		return verdict.Result{Verdict: verdict.Invalid, Sentence: "no group was dumped from two nodes, so there is nothing to compare", Compared: c}
	}
	c.Ops = ck.writesTo(twice)
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "dumps", Sentence: fmt.Sprintf("all replicas had the same data at the end (%s)", show.Count(len(groups), "group"))}
}

// writesTo returns the number of writes that may have affected the dumps. The floor counts writes
// and not entries, because a delete leaves no entry, but replicas that agree on a deleted key have
// been compared, too.
func (ck *Checker) writesTo(keyspaces map[string]bool) int {
	n := 0
	for name := range keyspaces {
		n += len(ck.r.Unsupported[name])
	}
	for k, t := range ck.r.Typed {
		if keyspaces[k.Keyspace] {
			n += len(t.Effects) + len(t.Removals)
		}
	}
	for _, op := range ck.r.Ops {
		if keyspaces[op.Keyspace] && ck.r.Rich[op.Keyspace] && op.Write() && !op.Failed() {
			n++
		}
	}
	for k, ops := range ck.r.ByKey {
		if !keyspaces[k.Keyspace] {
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

func unfitDump(v *verdict.Violation) verdict.Result {
	if v == nil {
		v = verdict.Violationf(nil, "the history holds no dump of any replica")
	}
	return verdict.Result{Verdict: verdict.Invalid, Sentence: v.Sentence}
}

// equal compares each replica with the first, key by key.
func (ck *Checker) equal(g record.Group) *verdict.Violation {
	first := g.Replicas[0]
	for _, rep := range g.Replicas[1:] {
		describe := describeHeld
		if first.ServedOnly || rep.ServedOnly {
			describe = describeServed
		}
		for _, k := range union(first.Replica, rep.Replica) {
			want, have := first.Entries[k], rep.Entries[k]
			if a, b := describe(want), describe(have); a != b {
				return verdict.Violationf(ck.r.WritersOf(record.Ref{Keyspace: g.Keyspace, Key: k}, slices.Concat(record.ValuesIn(want), record.ValuesIn(have))), "after the heal %s holds %s for %s, and %s holds %s",
					show.Text(first.Node), a, record.Ref{Keyspace: g.Keyspace, Key: k}, show.Text(rep.Node), b)
			}
		}
	}
	return nil
}

func union(a, b history.Replica) []string {
	var keys []string
	for _, d := range slices.Concat(a.Keys, b.Keys) {
		keys = append(keys, d.Key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// describeServed returns a text that is equal for entries that serve the same values.
func describeServed(d *history.Dump) string {
	if d == nil || d.Value == nil && len(d.Values) == 0 {
		return "nothing"
	}
	values := d.Values
	if d.Value != nil {
		values = []string{*d.Value}
	}
	parts := make([]string, len(values))
	for i, v := range values {
		if parts[i] = show.Text(v); i < len(d.Fields) {
			parts[i] = show.Text(d.Fields[i]) + " " + parts[i]
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// describeHeld returns a text that is equal for equal entries. It has the served value, the revision,
// and the sorted siblings.
func describeHeld(d *history.Dump) string {
	if d == nil || len(d.Siblings) == 0 && d.Value == nil && d.Revision == nil {
		return "nothing"
	}
	var parts []string
	if d.Value != nil {
		parts = append(parts, show.Text(*d.Value))
	}
	if d.Revision != nil {
		parts = append(parts, fmt.Sprintf("revision %d", *d.Revision))
	}
	var held []string
	for _, s := range d.Siblings {
		name := ""
		if s.Field != "" {
			name = show.Text(s.Field) + " "
		}
		held = append(held, name+fmt.Sprintf("%s (dot %s, stamp %s)", show.Text(s.Value), show.Text(s.Dot), show.Text(s.Stamp)))
	}
	slices.Sort(held)
	return strings.Join(append(parts, held...), ", ")
}

// CheckDots looks in all dumps for a dot with two writes, or a write with two dots.
func CheckDots(r *record.Record) *verdict.Violation {
	type dot struct{ keyspace, dot string }
	type write struct{ key, value, stamp string }
	type value struct{ keyspace, key, value string }
	writes, dots := map[dot]write{}, map[value]string{}
	for _, rep := range r.History.Replicas {
		for _, d := range rep.Keys {
			for _, s := range d.Siblings {
				id, w := dot{rep.Keyspace + "\x00" + rep.Group, s.Dot}, write{d.Key, s.Value, s.Stamp}
				if was, ok := writes[id]; ok && was != w {
					return verdict.Violationf(r.WritersOf(record.Ref{Keyspace: d.Keyspace, Key: d.Key}, []string{was.value, s.Value}), "dot %s of %s is both %s=%s and %s=%s (stamps %s and %s)",
						show.Text(s.Dot), show.Text(rep.Keyspace), show.Text(was.key), show.Text(was.value), show.Text(w.key), show.Text(w.value), show.Text(was.stamp), show.Text(w.stamp))
				}
				writes[id] = w
				v := value{rep.Keyspace, d.Key, s.Value}
				if was, ok := dots[v]; ok && was != s.Dot && r.Ambiguous[record.Ref{Keyspace: v.keyspace, Key: v.key}][0] == nil && r.Typed[record.Ref{Keyspace: v.keyspace, Key: v.key}] == nil {
					return verdict.Violationf(r.WritersOf(record.Ref{Keyspace: d.Keyspace, Key: d.Key}, []string{s.Value}), "%s of %s has dot %s, and also %s", show.Text(s.Value), record.Ref{Keyspace: v.keyspace, Key: v.key}, show.Text(was), show.Text(s.Dot))
				}
				dots[v] = s.Dot
			}
		}
	}
	return nil
}
