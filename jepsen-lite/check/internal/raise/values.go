package raise

import (
	"fmt"
	"slices"
	"sort"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// withUniqueValues gives each write of a repeated value a value of its own, because the causal order needs values
// that identify their writes. It leaves out the reads whose write remains uncertain, which cannot cause a violation.
func withUniqueValues(ops []history.Op, claim guarantee.Claim) []history.Op {
	byKey := map[record.Ref][]*history.Op{}
	for i := range ops {
		byKey[record.KeyOf(&ops[i])] = append(byKey[record.KeyOf(&ops[i])], &ops[i])
	}
	for _, onKey := range byKey {
		if k := newKey(onKey, claim); k.repeats {
			k.rewrite(onKey)
		}
	}
	return slices.DeleteFunc(ops, func(op history.Op) bool { return op.Kind == leftOut })
}

// leftOut marks the operations that withUniqueValues removes.
const leftOut history.Kind = ""

// key has the writes of one key.
type key struct {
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

func newKey(ops []*history.Op, claim guarantee.Claim) *key {
	k := &key{
		claim: claim, writes: map[string][]*history.Op{}, unnamed: map[string][]*history.Op{},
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
		if slices.ContainsFunc(op.Covers, func(v string) bool { return len(calledBefore(k.writes[v], op.Begin)) > 1 }) {
			horizon, op.Covers = min(horizon, op.Begin), nil
		}
	}
	for _, op := range ops {
		switch {
		case op.Failed():
			op.Kind = leftOut
		case op.Write():
			if op.Kind == history.CAS {
				op.Kind, op.Expect = history.Put, ""
			}
			if op.OK() && k.claim != guarantee.MonotonicReads {
				k.learn(op, op)
			}
		case op.End > horizon || !k.rewriteRead(op):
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

// rewriteRead gives a read the new values of its writes. It returns false if one of these is uncertain.
func (k *key) rewriteRead(read *history.Op) bool {
	seen, _ := read.Seen()
	read.Values = slices.Clone(seen)
	for i, value := range seen {
		switch sources := k.sources(read, value); len(sources) {
		case 0: // the checker reports a value that nobody wrote
		case 1:
			if read.Values[i] = sources[0].Call.Value; k.claim != guarantee.ReadYourWrites {
				k.learn(read, sources[0])
			}
		default:
			return false
		}
	}
	return true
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
	if len(writes) < 2 || !ordered || must.write == nil || must.since > read.Begin {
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
