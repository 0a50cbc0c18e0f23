// Package record indexes a history for the checkers, and defines the terms that they share: the
// level of a read, the session of a call, and the act of an operation on one register.
//
// A [Record] does not change after [New]. A checker keeps what it derives from the record in its own
// package.
package record

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Record is a history with the indexes that several checkers need. Its fields, and the operations and
// acts in them, are read-only.
type Record struct {
	History   *history.History     // without the forbidden operations; see also withClientSessions
	Timeless  bool                 // the history has no times, or the same one everywhere
	Ops       []*history.Op        // with repeated requests merged
	Repeated  map[*history.Op]bool // operations of History that repeat an earlier request
	Forbidden []*history.Op        // only the checker rights judges them

	ByKey       map[Ref][]*history.Op          // get, put, delete, cas, by Begin
	Keys        []Ref                          // the keys of ByKey, sorted
	Writers     map[Ref]map[string]*history.Op // by value; if there are two writers, one that did not fail
	Ambiguous   map[Ref][2]*history.Op         // two writes of the same value to a key, which then identifies neither
	Unsupported map[string][]*history.Op       // by keyspace: writes that no checker supports
	LWW         map[string]bool                // ap keyspaces of registers: true for lww, false for siblings
	Lists       map[string]bool                // keyspaces that hold lists
	Typed       map[Ref]*TypedOps              // keys of counters, sets and maps
	Migrated    map[string]uint64              // keyspaces whose answers name several generations, with the last one
	groupOfKey  map[generationKey]string       // the group that an answer has named for a key; see InScan
	written     map[Ref]bool                   // keys to which some operation may have written a value; see Opaque

	prefixDeletes map[Ref][]*history.Op // ap: the acknowledged ones of sessions that include the key
	scansOf       map[Ref][]*history.Op // ap: the scans that have returned the key

	// Rich has the cp keyspaces with more than reads and writes of single keys. Their keys are in
	// Acts and not in ByKey.
	Rich     map[string]bool
	MultiKey map[string]bool          // keyspaces with operations on several keys
	Leases   map[string][]*history.Op // by keyspace: keepalives and revokes
	Acts     map[Ref][]Act
	ActKeys  []Ref // the keys of Acts, sorted

	// Computed once, at the first use.
	Groups  func() ([]Group, *verdict.Violation) // the dumps by group, or the reason why they prove nothing
	AtDumps func() *Record                       // the record up to the time when the replicas were read

	writeIndex func() map[string][]keyWrites // see indexWrites
}

// New indexes a history. It does not change h.
func New(h *history.History) *Record {
	h, forbidden := splitForbidden(h)
	h = withClientSessions(h)
	r := &Record{
		History: h, Timeless: timeless(h), Repeated: repeats(h), Forbidden: forbidden,
		ByKey: map[Ref][]*history.Op{}, Writers: map[Ref]map[string]*history.Op{}, written: map[Ref]bool{},
		Ambiguous: map[Ref][2]*history.Op{}, Unsupported: map[string][]*history.Op{},
		LWW: policies(h), Lists: listSpaces(h), Typed: map[Ref]*TypedOps{},
		prefixDeletes: map[Ref][]*history.Op{}, scansOf: map[Ref][]*history.Op{},
		Rich: richSpaces(h), MultiKey: map[string]bool{}, Leases: map[string][]*history.Op{}, Acts: map[Ref][]Act{},
	}
	r.Groups, r.AtDumps = sync.OnceValues(r.sortDumps), sync.OnceValue(r.upToDumps)
	r.Ops, r.writeIndex = r.calls(), sync.OnceValue(r.indexWrites)
	r.groupOfKey, r.Migrated = groupsOfKeys(r.Ops), migratedSpaces(r.Ops)
	for _, op := range r.Ops {
		switch op.Kind {
		case history.Txn, history.Scan, history.Count, history.DeletePrefix:
			r.MultiKey[op.Keyspace] = true
		case history.KeepAlive, history.Revoke:
			r.Leases[op.Keyspace] = append(r.Leases[op.Keyspace], op)
		}
		switch {
		case IsTyped(op):
			r.addTyped(op)
		case r.Rich[op.Keyspace]:
			r.project(op)
		default:
			r.add(op)
		}
	}
	r.projectScans()
	r.Keys = SortedKeys(r.ByKey)
	r.ActKeys = SortedKeys(r.Acts)
	return r
}

func (r *Record) add(op *history.Op) {
	switch op.Kind {
	case history.Get, history.Put, history.Delete, history.CAS:
	case history.DeletePrefix:
		r.addPrefixDelete(op)
		return
	case history.Scan:
		for _, item := range op.Items {
			k := Ref{op.Keyspace, item.Key}
			r.scansOf[k] = append(r.scansOf[k], op)
		}
		return
	default:
		if op.Write() && !op.Failed() {
			r.Unsupported[op.Keyspace] = append(r.Unsupported[op.Keyspace], op)
		}
		return
	}
	k := KeyOf(op)
	r.ByKey[k] = append(r.ByKey[k], op)
	if op.Write() {
		r.addWriter(k, op.Call.Value, op)
		r.written[k] = r.written[k] || op.Kind != history.Delete
	}
}

// addWriter records the writer of a value.
func (r *Record) addWriter(k Ref, v string, op *history.Op) {
	written := r.Writers[k]
	if written == nil {
		written = map[string]*history.Op{}
		r.Writers[k] = written
	}
	switch first := written[v]; {
	case first == nil || first.Failed():
		written[v] = op
	case !op.Failed() && first != op:
		r.Ambiguous[k] = [2]*history.Op{first, op}
	}
}

// policies returns the ap keyspaces of registers, with true for lww. A keyspace has siblings if the
// history names that policy, or if a read returned several values.
func policies(h *history.History) map[string]bool {
	lww := map[string]bool{}
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Mode != "ap" || IsTyped(op) {
			continue
		}
		if _, known := lww[op.Keyspace]; !known {
			lww[op.Keyspace] = true
		}
		if op.Conflict == "siblings" || op.Conflict == "" && op.OK() && len(op.Values) > 1 {
			lww[op.Keyspace] = false
		}
	}
	return lww
}

// HasSiblingsPolicy reports whether a keyspace keeps concurrent values of a register.
func (r *Record) HasSiblingsPolicy(keyspace string) bool {
	return r.HoldsAPRegisters(keyspace) && !r.LWW[keyspace]
}

// HoldsAPRegisters reports whether a keyspace holds registers of ap.
func (r *Record) HoldsAPRegisters(keyspace string) bool {
	_, ap := r.LWW[keyspace]
	return ap
}

// Opaque reports whether a key belongs to the queue of a lock or an election, and the history has
// no write to it. Clients write such keys internally, so any value may be right. These queues exist
// only on cp, and their keys always have a {tag}.
func (r *Record) Opaque(k Ref) bool {
	kind, name, _ := strings.Cut(k.Key, "/")
	if kind != "lock" && kind != "election" || !strings.Contains(name, "{") {
		return false
	}
	return !r.HoldsAPRegisters(k.Keyspace) && !r.written[k]
}

// Any reports whether f is true of an operation of the history.
func (r *Record) Any(f func(*history.Op) bool) bool {
	for i := range r.History.Ops {
		if f(&r.History.Ops[i]) {
			return true
		}
	}
	return false
}

// InCausalOrder reports whether an operation is part of the causal order. It must be on a single
// register that is not opaque, in a keyspace that has no other kinds of operations.
func (r *Record) InCausalOrder(op *history.Op) bool {
	return op.Key != "" && !IsTyped(op) && !r.Rich[op.Keyspace] && len(r.Unsupported[op.Keyspace]) == 0 && !r.Opaque(KeyOf(op))
}

// InSession reports whether the guarantees of a session apply to a read. It excludes strong reads
// of rich keyspaces, which are not in the causal order. For them linearizable checks a stronger
// property.
func (r *Record) InSession(op *history.Op) bool {
	return Caller(op) != "" && op.Kind == history.Get && !IsTyped(op) && !(r.Rich[op.Keyspace] && Strong(op)) && !r.Opaque(KeyOf(op))
}

// RealTime reports whether the history orders the operations of different sessions.
func (r *Record) RealTime() bool { return r.History.Order != history.SessionOrder }

// Until returns the seq before which an operation of another session must have been called to have an
// effect on what op saw.
func (r *Record) Until(op *history.Op) int64 {
	if !r.RealTime() {
		return history.Open
	}
	return op.End
}

// EffectUntil returns the seq until which a write may take effect, compared with other sessions.
func (r *Record) EffectUntil(op *history.Op) int64 {
	if !r.RealTime() {
		return history.Open
	}
	return EffectEnd(op)
}

// timeless reports whether all events have the same time.
func timeless(h *history.History) bool {
	for i := range h.NumEvents() {
		if h.Position(i).T != h.Position(0).T {
			return false
		}
	}
	return true
}

// TimeOf returns the time of the line with this seq.
func (r *Record) TimeOf(seq int64) time.Duration { return r.History.PositionOf(seq).T }

// Deadline returns the time at which wait has passed since from, and since the end of every fault that
// began before seq. It returns Never if a fault is in force at seq.
func (r *Record) Deadline(from, wait time.Duration, seq int64) time.Duration {
	for _, w := range r.History.Faults {
		if w.Begin < seq {
			if w.End > seq {
				return Never
			}
			from = max(from, w.Stop)
		}
	}
	return from + wait
}

// GroupsOf returns the groups of a keyspace that are named in answers.
func (r *Record) GroupsOf(keyspace string) []string {
	groups := map[string]bool{}
	for _, op := range r.Ops {
		if op.Keyspace == keyspace && op.Group != "" {
			groups[op.Group] = true
		}
	}
	return slices.Sorted(maps.Keys(groups))
}

// migratedSpaces returns the value of Record.Migrated.
func migratedSpaces(ops []*history.Op) map[string]uint64 {
	last, migrated := map[string]uint64{}, map[string]uint64{}
	for _, op := range ops {
		was, is := last[op.Keyspace], Generation(op.Group)
		if last[op.Keyspace] = max(was, is); was > 0 && is > 0 && was != is {
			migrated[op.Keyspace] = max(was, is)
		}
	}
	return migrated
}

// generationKey is a key in one Generation of its keyspace.
type generationKey struct {
	generation uint64
	Ref
}

// groupsOfKeys returns the group of each key for which an answer names one.
func groupsOfKeys(ops []*history.Op) map[generationKey]string {
	groups := map[generationKey]string{}
	for _, op := range ops {
		if op.Group == "" || ReadsRange(op) {
			continue
		}
		generation := Generation(op.Group)
		groups[generationKey{generation, KeyOf(op)}] = op.Group
		for _, s := range slices.Concat(op.Then, op.Else) {
			groups[generationKey{generation, Ref{op.Keyspace, s.Key}}] = op.Group
		}
	}
	return groups
}

// HasClients reports whether the history has calls that name a client.
func (r *Record) HasClients() bool {
	return r.Any(func(op *history.Op) bool { return op.Client != "" })
}

// WritersOf returns the writes of the given values.
func (r *Record) WritersOf(k Ref, values []string) []*history.Op {
	var ops []*history.Op
	for _, v := range values {
		if w := r.Writers[k][v]; w != nil && !slices.Contains(ops, w) {
			ops = append(ops, w)
		}
	}
	return ops
}

// CheckFailedWrite returns a violation if an act has read the value of a write that was reported as
// failed.
func (r *Record) CheckFailedWrite(a *Act) *verdict.Violation {
	if !a.Reads || a.Absent {
		return nil
	}
	if w := r.Writers[a.Ref()][a.Seen]; w != nil && w.Failed() {
		return verdict.Violationf([]*history.Op{w, a.Op}, "%s, whose write was reported as failed (%s)", a.DescribeRead(), show.Code(w))
	}
	return nil
}
