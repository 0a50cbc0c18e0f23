package registers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/client/internal/recording"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// register collects the operations on one register: first all writes, then the reads.
type register struct {
	keyspace   *keyspace
	key, field string
	writes     []write
	unanswered []write // puts and increments without a writeID, in the order in which they began
	reads      []history.Op
	labels     map[writeID]string
	contexts   map[string][]string // the labels that each context covers
}

// writeID identifies a write of a register by its revision (cp) or its dot (ap).
type writeID struct {
	revision uint64
	dot      string
}

// write is a write of a register.
type write struct {
	*recording.Write
	recording.Change
	call   *recording.Call
	label  string  // its unique value in the history
	rivals []write // later writes, any of which may have been the real one
}

func (r *register) name() string {
	if !r.keyspace.Policy.Fields() {
		return r.key
	}
	return r.key + "[" + strings.NewReplacer(`\`, `\\`, "[", `\(`).Replace(r.field) + "]" // so that names are unique
}

func (r *register) hasSiblings() bool { return r.keyspace.Policy == store.Siblings }

func (r *register) addWrite(w write) {
	var id writeID
	if k := r.keyspace; k.Mode == store.AP {
		// Without a readable context the write counts as unanswered.
		entry, _ := token.OpenContext(k.topology.Cluster, k.topology.Epoch, k.Group(r.key), r.key, []byte(w.Context))
		id.dot = token.Dots(entry)
	} else if w.Outcome == store.OK {
		id.revision = w.Revision
	}
	switch {
	case w.Op == store.Delete:
		r.appendWrite(w)
		r.contexts[w.Context] = []string{}
	case id == writeID{}:
		r.unanswered = append(r.unanswered, w)
	default:
		r.labels[id] = r.appendWrite(w)
		r.contexts[w.Context] = []string{r.labels[id]}
	}
}

// appendWrite adds a write to the history, and returns its label.
func (r *register) appendWrite(w write) string {
	if r.keyspace.Policy == store.Set && w.Op == store.Put {
		w.Value = "present"
	}
	w.label = fmt.Sprintf("%s#%d", w.Value, len(r.writes)+1)
	r.writes = append(r.writes, w)
	r.keyspace.result.size++
	return w.label
}

// labelOf returns the label of a version that a call has read, or "" if no recorded write explains it. Of the unanswered
// writes that fit, it takes the first, which allows every order that a later one would.
func (r *register) labelOf(v recording.Version, by *recording.Call, keysOnly bool) string {
	id := writeID{v.Revision, v.Dot}
	if r.labels[id] != "" || id == (writeID{}) {
		return r.labels[id]
	}
	fitting := slices.DeleteFunc(slices.Clone(r.unanswered), func(w write) bool {
		return w.call.Begin.Seq > by.End.Seq || w.Op == store.Put && !keysOnly && w.Value != v.Value
	})
	if len(fitting) > 0 {
		w := fitting[0]
		w.Value, w.rivals = v.Value, fitting[1:]
		r.labels[id] = r.appendWrite(w)
	}
	return r.labels[id]
}

func (r *register) addRead(c *recording.Call, read *recording.Read) {
	var versions []recording.Version
	for _, v := range read.Items[r.key] {
		if v.Field == r.field {
			versions = append(versions, v)
		}
	}
	// The last one wins. Dots with equal stamps have different actors, so their text has their order.
	slices.SortFunc(versions, func(a, b recording.Version) int {
		return cmp.Or(cmp.Compare(a.Stamp, b.Stamp), cmp.Compare(a.Dot, b.Dot))
	})
	labels, revision := []string{}, read.Revision
	for _, v := range versions {
		labels, revision = append(labels, r.labelOf(v, c, read.KeysOnly)), v.Revision
	}
	if slices.Contains(labels, "") {
		r.keyspace.gap("%s/%.60q had a value that no recorded call has written", r.keyspace.Name, r.key)
		return
	}
	r.contexts[read.Context] = labels
	op := r.op(history.Get, c, read.Proof, revision)
	op.Found, op.Level = new(len(labels) > 0), op.Served
	if c.EndUser != "" { // no level promises anything across the sessions of an end user
		op.Level, op.Served = store.Eventual.String(), ""
	}
	if len(labels) > 1 && r.hasSiblings() {
		op.Values = labels
	} else if len(labels) > 0 {
		op.Answer.Value = labels[len(labels)-1]
	}
	r.reads = append(r.reads, op)
	r.keyspace.result.size++
}

// addRejection adds a get that has failed.
func (r *register) addRejection(c *recording.Call) {
	op := r.op(history.Get, c, store.Proof{}, 0)
	op.Outcome = store.Failed
	r.reads = append(r.reads, op)
	r.keyspace.result.size++
}

// op returns a successful operation on the register.
func (r *register) op(kind history.Kind, c *recording.Call, proof store.Proof, revision uint64) history.Op {
	k := r.keyspace
	op := history.Op{
		Call:   history.Call{Process: c.Session, Session: fmt.Sprint(c.Session), Kind: kind, Keyspace: k.Name, Mode: k.Mode.String(), Key: r.name()},
		Answer: history.AnswerOf(proof, nil),
		Begin:  seqOf(c.Begin), End: seqOf(c.End), Start: c.Begin.Time, Stop: max(c.Begin.Time, c.End.Time),
	}
	switch {
	case r.hasSiblings():
		op.Conflict = store.Siblings.String()
	case k.Mode == store.AP:
		op.Conflict = store.LWW.String()
	case revision != 0:
		op.Revision = &revision
	}
	return op
}

// ops returns the operations of the register. It returns none if it is unknown which values a write has replaced.
func (r *register) ops() []history.Op {
	var ops []history.Op
	for _, w := range r.writes {
		op := r.op(history.Put, w.call, w.Proof, w.Revision)
		if op.Call.Value = w.label; w.Op == store.Delete {
			op.Kind = history.Delete
		}
		if w.Outcome != store.OK || op.End == history.Open {
			op.Outcome, op.Revision = store.Unclear, nil
		}
		if slices.ContainsFunc(w.rivals, func(rival write) bool { return rival.call.Session != w.call.Session }) {
			op.Session = fmt.Sprint("writer of ", r.keyspace.Name, "/", op.Key, " ", w.label) // it has no certain past
		}
		if r.hasSiblings() || w.Op == store.Delete {
			ambiguous := slices.ContainsFunc(w.rivals, func(rival write) bool { return rival.Replaces != w.Replaces })
			if w.Replaces != "" {
				op.Covers = r.contexts[w.Replaces]
			}
			if ambiguous || w.Replaces != "" && op.Covers == nil {
				r.keyspace.gap("it is unknown which values of %s/%.60q a write has replaced", r.keyspace.Name, r.key)
				return nil
			}
		} else if w.Replaces != "" || w.Blind {
			op.Covers = []string{} // the put need not replace the values at its replica
		}
		ops = append(ops, op)
	}
	return append(ops, r.reads...)
}
