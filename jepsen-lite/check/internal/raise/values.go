package raise

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// makeValuesUnique gives each write of a repeated value a value of its own, because the causal order needs values
// that identify their writes. It leaves out the reads whose write remains uncertain, which cannot cause a violation.
func makeValuesUnique(h *history.History, claim guarantee.Claim, c *choices) {
	ops, byKey := h.Ops, map[record.Ref][]*history.Op{}
	for i := range ops {
		byKey[record.KeyOf(&ops[i])] = append(byKey[record.KeyOf(&ops[i])], &ops[i])
	}
	for _, ref := range record.SortedKeys(byKey) {
		if k := newKey(byKey[ref], claim, c); k.repeats {
			k.rewrite(byKey[ref])
			h.Replicas = nil // their values name no write
		}
	}
	h.Ops = slices.DeleteFunc(ops, func(op history.Op) bool { return op.Kind == leftOut })
}

// leftOut marks the operations that makeValuesUnique removes.
const leftOut history.Kind = ""

// choices selects a write wherever a value fits several.
type choices struct {
	picks    []int // an index for each of the next such places
	open     int   // the number of writes at the first place without a pick
	searched bool  // Check tries them all
}

// rename replaces values by the new values of their writes. It returns false if one of these is uncertain.
func (c *choices) rename(values []string, sources func(string) []*history.Op) (renamed []string, ok bool) {
	renamed = slices.Clone(values)
	for i, value := range values {
		writes := sources(value)
		if slices.Contains(values[:i], value) { // equal siblings have different writes
			writes = slices.DeleteFunc(slices.Clone(writes), func(w *history.Op) bool { return slices.Contains(renamed[:i], w.Call.Value) })
		}
		switch {
		case len(writes) == 0: // the checker reports a value that nobody wrote
		case len(writes) == 1:
			renamed[i] = writes[0].Call.Value
		case len(c.picks) == 0:
			c.open = cmp.Or(c.open, len(writes))
			return nil, false
		default: // the latest write is the most likely one
			renamed[i], c.picks = writes[len(writes)-1-c.picks[0]].Call.Value, c.picks[1:]
		}
	}
	return renamed, true
}

// key has the writes of one key.
type key struct {
	*choices
	claim   guarantee.Claim
	repeats bool
	writes  map[string][]*history.Op // by original value, in call order
	unnamed map[string][]*history.Op // those without a revision or a dot
	named   map[version]*history.Op
	known   map[string]knowledge // by session
}

// version is a value with the name that the store gave to its write.
type version struct {
	value, dot string
	revision   uint64
}

func versionOf(op *history.Op, value string) (v version, named bool) {
	v = version{value, op.Dot, record.Revision(op)}
	return v, op.OK() && (v.dot != "" || v.revision != 0)
}

// knowledge is the latest write that a session must see in reads that begin after since.
type knowledge struct {
	write *history.Op
	since int64
}

func newKey(ops []*history.Op, claim guarantee.Claim, c *choices) *key {
	k := &key{
		choices: c, claim: claim, writes: map[string][]*history.Op{}, unnamed: map[string][]*history.Op{},
		named: map[version]*history.Op{}, known: map[string]knowledge{},
	}
	for _, op := range ops {
		if !op.Write() || op.Failed() {
			continue
		}
		value := op.Call.Value
		k.writes[value] = append(k.writes[value], op)
		k.repeats = k.repeats || len(k.writes[value]) > 1
		if v, named := versionOf(op, value); named {
			k.named[v] = op
		} else {
			k.unnamed[value] = append(k.unnamed[value], op)
		}
	}
	return k
}

func (k *key) rewrite(ops []*history.Op) {
	for value, writes := range k.writes {
		for i, w := range writes[1:] {
			w.Call.Value = fmt.Sprintf("%s\x00%d", value, i+2)
		}
	}
	horizon := int64(history.Open) // from here on it is unknown which values were replaced
	for _, op := range ops {
		var ok bool
		if op.Covers, ok = k.rename(op.Covers, func(v string) []*history.Op { return calledBefore(k.writes[v], op.Begin) }); !ok {
			horizon = min(horizon, op.Begin)
		}
		switch _, answered := op.Seen(); {
		case op.Failed() && !answered:
			op.Kind = leftOut
		case op.Write() && !answered:
			if op.Kind == history.CAS {
				k.rewriteCAS(op)
			}
			if op.OK() && k.claim != guarantee.MonotonicReads {
				k.learn(op, op)
			}
		case !k.rewriteRead(op):
			op.Kind = leftOut
		}
	}
	for _, op := range ops {
		if op.Kind == history.Get && op.End > horizon {
			op.Kind = leftOut
		}
	}
}

// learn notes that the session of op must see a write from now on.
func (k *key) learn(op, write *history.Op) {
	if old := k.known[op.Session].write; old == nil || old.Begin < write.Begin {
		k.known[op.Session] = knowledge{write, op.End}
	}
}

// rewriteCAS gives a cas the new value that it expects, or makes it a put if that is uncertain.
func (k *key) rewriteCAS(op *history.Op) {
	writes := slices.DeleteFunc(slices.Clone(calledBefore(k.writes[op.Expect], record.EffectEnd(op))), func(w *history.Op) bool { return w == op })
	if expect, ok := k.rename([]string{op.Expect}, func(string) []*history.Op { return writes }); ok {
		op.Expect = expect[0]
	} else {
		op.Kind, op.Expect = history.Put, ""
	}
}

// rewriteRead gives a read the new values of its writes. It returns false if one of these is uncertain.
func (k *key) rewriteRead(read *history.Op) (ok bool) {
	read.Values, _ = read.Seen()
	read.Values, ok = k.rename(read.Values, func(value string) []*history.Op {
		sources := k.sources(read, value)
		if len(sources) == 1 && k.claim != guarantee.ReadYourWrites {
			k.learn(read, sources[0])
		}
		return sources
	})
	return ok
}

// sources returns the writes that a read can have returned. If all of them are older than a write that its session
// must see, the choice does not matter, and it returns the last one.
func (k *key) sources(read *history.Op, value string) []*history.Op {
	writes := calledBefore(k.writes[value], read.End)
	if v, named := versionOf(read, value); named && len(read.Values) == 1 {
		if w := k.named[v]; w != nil {
			return []*history.Op{w}
		}
		if unnamed := calledBefore(k.unnamed[value], read.End); len(unnamed) > 0 {
			writes = unnamed
		}
	}
	must := k.known[read.Session]
	ordered := read.Conflict != "siblings" && (k.claim == guarantee.Causal || levels[k.claim] != 0)
	if k.searched || len(writes) < 2 || !ordered || must.write == nil || must.since > read.Begin {
		return writes
	}
	for _, w := range slices.Backward(writes) {
		if record.EffectEnd(w) > must.write.Begin {
			return writes
		}
	}
	return writes[len(writes)-1:]
}

func calledBefore(ops []*history.Op, seq int64) []*history.Op {
	return ops[:sort.Search(len(ops), func(i int) bool { return ops[i].Begin >= seq })]
}
