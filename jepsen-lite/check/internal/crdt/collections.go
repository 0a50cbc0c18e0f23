package crdt

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Sets checks ap sets. A member must be there if an acknowledged add of it had reached the replica
// and no remove can have seen that add. A member that is there must come from an add that no remove
// has certainly seen. An add wins over a concurrent remove.
func Sets(r *record.Record) verdict.Result {
	return checkTyped(r, "set", "no member was lost, and none appeared without an add or after its removal", func(k record.Ref, t *typedOps) typedChecker {
		byMember := t.members()
		return typedChecker{
			answer: func(op *history.Op) *verdict.Violation {
				values, _ := op.Seen()
				return t.checkMembers(k, observation{op, op.End}, byMember, values, fmt.Sprintf("%s at %s", op.Kind, show.Time(op.Start)))
			},
			dump: func(rep history.Replica, d *history.Dump) *verdict.Violation {
				var values []string
				if d != nil {
					for _, s := range d.Siblings {
						values = append(values, s.Field)
					}
				}
				return t.checkMembers(k, afterHeal(rep), byMember, values, "after the heal "+show.Text(rep.Node))
			},
		}
	})
}

// members groups the adds of a set by member.
func (t *typedOps) members() map[string]*typedOps {
	by := map[string]*typedOps{}
	for _, w := range t.Effects {
		m := w.Call.Value
		if by[m] == nil {
			by[m] = &typedOps{Removals: t.Removals}
		}
		by[m].Effects = append(by[m].Effects, w)
	}
	return by
}

// checkMembers checks one observed state of a set.
func (t *typedOps) checkMembers(k record.Ref, m observation, byMember map[string]*typedOps, values []string, who string) *verdict.Violation {
	for _, v := range values {
		if byMember[v] == nil {
			return verdict.Violationf(t.lastOps(m), "%s shows %s in the set %s, which nobody added", who, show.Text(v), k)
		}
	}
	for _, member := range slices.Sorted(maps.Keys(byMember)) {
		of := byMember[member]
		takes := func(d *history.Op) bool { return d.Kind == history.Delete || d.Call.Value == member }
		may, must := false, false
		for _, w := range of.Effects {
			f := of.presenceOf(w, m, takes)
			may, must = may || f.there, must || f.there && !f.absent
		}
		of = &typedOps{Effects: of.Effects, Removals: slices.DeleteFunc(slices.Clone(t.Removals), func(d *history.Op) bool { return !takes(d) })}
		switch there := slices.Contains(values, member); {
		case there && !may:
			return verdict.Violationf(of.lastOps(m), "%s shows %s in the set %s, although it was removed after every add", who, show.Text(member), k)
		case !there && must:
			return verdict.Violationf(of.lastOps(m), "%s does not show %s in the set %s, which was added, and no remove can have seen it", who, show.Text(member), k)
		}
	}
	return nil
}

// Maps checks ap maps. A field must be there if one of its puts had reached the replica and no
// remove can have seen that put. The value of a field must come from a put that no remove has
// certainly seen and that no later put of the field has certainly replaced. A put wins over a
// concurrent remove.
func Maps(r *record.Record) verdict.Result {
	return checkTyped(r, "map", "no field was lost, and no value appeared without a put or after its removal", func(k record.Ref, t *typedOps) typedChecker {
		byField := t.fields()
		return typedChecker{
			answer: func(op *history.Op) *verdict.Violation {
				have, v := fieldsSeen(op)
				if v != nil {
					return v
				}
				return t.checkFields(k, observation{op, op.End}, byField, have, fmt.Sprintf("%s at %s", op.Kind, show.Time(op.Start)))
			},
			dump: func(rep history.Replica, d *history.Dump) *verdict.Violation {
				have := map[string][]string{}
				if d != nil {
					for _, s := range d.Siblings {
						have[s.Field] = append(have[s.Field], s.Value)
					}
				}
				return t.checkFields(k, afterHeal(rep), byField, have, "after the heal "+show.Text(rep.Node))
			},
		}
	})
}

// fieldsSeen returns the value of each field in the answer of a read.
func fieldsSeen(op *history.Op) (map[string][]string, *verdict.Violation) {
	values, _ := op.Seen()
	if len(values) != len(op.Fields) {
		return nil, verdict.Violationf([]*history.Op{op}, "get at %s showed %d fields and %d values", show.Time(op.Start), len(op.Fields), len(values))
	}
	have := map[string][]string{}
	for i, f := range op.Fields {
		if have[f] != nil {
			return nil, verdict.Violationf([]*history.Op{op}, "get at %s showed the field %s twice", show.Time(op.Start), show.Text(f))
		}
		have[f] = []string{values[i]}
	}
	return have, nil
}

// fields groups the puts of a map by field, each with the removes that can affect it.
func (t *typedOps) fields() map[string]*typedOps {
	by := map[string]*typedOps{}
	for _, w := range t.Effects {
		if by[w.Field] == nil {
			by[w.Field] = &typedOps{Removals: slices.DeleteFunc(slices.Clone(t.Removals), func(d *history.Op) bool {
				return d.Kind != history.Delete && d.Field != w.Field
			})}
		}
		by[w.Field].Effects = append(by[w.Field].Effects, w)
	}
	return by
}

// checkFields checks one observed state of a map. The dump of a replica has all concurrent values
// of a field.
func (t *typedOps) checkFields(k record.Ref, m observation, byField map[string]*typedOps, have map[string][]string, who string) *verdict.Violation {
	for _, f := range slices.Sorted(maps.Keys(have)) {
		of := byField[f]
		for _, value := range have[f] {
			if of == nil || !slices.ContainsFunc(of.Effects, func(w *history.Op) bool { return w.Call.Value == value }) {
				return verdict.Violationf(t.lastOps(m), "%s shows %s in the field %s of %s, which nobody put there", who, show.Text(value), show.Text(f), k)
			}
		}
	}
	all := func(*history.Op) bool { return true }
	for _, f := range slices.Sorted(maps.Keys(byField)) {
		of, must := byField[f], false
		for _, w := range of.Effects {
			fate := of.presenceOf(w, m, all)
			must = must || fate.there && !fate.absent
			if !slices.Contains(have[f], w.Call.Value) {
				continue
			}
			if !fate.there {
				return verdict.Violationf(of.lastOps(m), "%s shows %s in the field %s of %s, although that value had been removed", who, show.Text(w.Call.Value), show.Text(f), k)
			}
			if by := of.replacedBy(w, m); by != nil {
				return verdict.Violationf(append(of.lastOps(m), w, by), "%s shows %s in the field %s of %s, which %s had replaced", who, show.Text(w.Call.Value), show.Text(f), k, show.Write(by))
			}
		}
		if must && len(have[f]) == 0 {
			return verdict.Violationf(of.lastOps(m), "%s does not show the field %s of %s, which was put, and no remove can have seen it", who, show.Text(f), k)
		}
	}
	return nil
}

// replacedBy returns a put of the field that has certainly replaced w in the observed state: it was
// applied there, and w had been applied where it was accepted. It returns nil if there is none.
func (t *typedOps) replacedBy(w *history.Op, m observation) *history.Op {
	for _, by := range t.Effects {
		if by != w && w.OK() && w.End < by.Begin && appliedBefore(w, by) && m.includes(by) {
			return by
		}
	}
	return nil
}
