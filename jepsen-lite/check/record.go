package check

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// ref identifies a key of a keyspace.
type ref struct{ keyspace, key string }

// String returns the key, after its keyspace if it has one.
func (r ref) String() string {
	if r.keyspace == "" {
		return show(r.key)
	}
	return show(r.keyspace) + "/" + show(r.key)
}

// record is a history with the indexes that the checkers need. They share it and change only the
// caches keyVerdicts and ledgers.
type record struct {
	h        *history.History // without the forbidden operations; see also withClientSessions
	wiped    bool             // see Options
	handmade bool             // all floors are 0, so that missing parts are intended
	timeless bool             // the history has no times, or the same one everywhere
	ops      []*history.Op    // with repeated requests merged
	search   searcher

	forbidden []*history.Op // only the checker rights judges them

	keys        map[ref][]*history.Op          // get, put, delete, cas, by Begin
	sortedKeys  []ref                          // the keys, sorted
	writers     map[ref]map[string]*history.Op // by value; if there are two writers, one that did not fail
	written     map[ref]bool                   // keys to which some operation may have written a value; see opaque
	ambiguous   map[ref][2]*history.Op         // two writes of the same value to a key, which then identifies neither
	unsupported map[string][]*history.Op       // by keyspace: writes that no checker supports
	lww         map[string]bool                // ap keyspaces of registers: true for lww, false for siblings
	lists       map[string]bool                // keyspaces that hold lists
	types       map[ref]*typedOps              // keys of counters, sets and maps

	// For rich keyspaces, see richSpaces: the acts of all operations by key, and the ledgers of
	// their groups.
	rich     map[string]bool
	multiKey map[string]bool          // keyspaces with operations on several keys
	leases   map[string][]*history.Op // by keyspace: keepalives and revokes
	acts     map[ref][]act
	actKeys  []ref // the keys of acts, sorted
	repeated map[*history.Op]bool
	ledgers  map[string][]*ledger

	keyVerdicts map[ref]keyVerdict
	skews       []skew // faults during which wall clocks were wrong

	// Computed once, at the first use.
	causalOrder func() (*order, error)       // orderOf
	keyOrders   func() []*order              // ordersOfKeys
	groups      func() ([]group, *violation) // sortDumps
	dumps       func() *record               // upToDumps
}

func newRecord(h *history.History, o Options) *record {
	timeout := o.PorcupineTimeout
	if timeout == 0 {
		timeout = 10 * time.Second
	}
	h, forbidden := splitForbidden(h)
	h = withClientSessions(h)
	r := &record{
		forbidden: forbidden,
		h:         h, wiped: o.Wiped, handmade: o.Floor != nil && *o.Floor == 0, timeless: timeless(h), search: searcher{timeout: timeout, check: porcupineCheck},
		keys: map[ref][]*history.Op{}, writers: map[ref]map[string]*history.Op{}, written: map[ref]bool{},
		ambiguous: map[ref][2]*history.Op{}, unsupported: map[string][]*history.Op{},
		lww: policies(h), lists: listSpaces(h), types: map[ref]*typedOps{}, keyVerdicts: map[ref]keyVerdict{},
		rich: richSpaces(h), multiKey: map[string]bool{}, leases: map[string][]*history.Op{},
		acts: map[ref][]act{}, repeated: repeats(h), ledgers: map[string][]*ledger{}, skews: skews(h),
	}
	r.causalOrder = sync.OnceValues(func() (*order, error) { return orderOf(r) })
	r.keyOrders = sync.OnceValue(r.ordersOfKeys)
	r.groups = sync.OnceValues(r.sortDumps)
	r.dumps = sync.OnceValue(func() *record { return r.upToDumps(o) })
	r.ops = r.calls()
	for _, op := range r.ops {
		switch op.Kind {
		case history.Txn, history.Scan:
			r.multiKey[op.Keyspace] = true
		case history.KeepAlive, history.Revoke:
			r.leases[op.Keyspace] = append(r.leases[op.Keyspace], op)
		}
		switch {
		case isTyped(op):
			r.addTyped(op)
		case r.rich[op.Keyspace]:
			r.project(op)
		default:
			r.add(op)
		}
	}
	r.projectScans()
	r.sortedKeys = sorted(r.keys)
	r.actKeys = sorted(r.acts)
	return r
}

func sorted[V any](m map[ref]V) []ref {
	return slices.SortedFunc(maps.Keys(m), func(a, b ref) int {
		return cmp.Or(strings.Compare(a.keyspace, b.keyspace), strings.Compare(a.key, b.key))
	})
}

func (r *record) add(op *history.Op) {
	switch op.Kind {
	case history.Get, history.Put, history.Delete, history.CAS:
	default:
		if op.Write() && !op.Failed() {
			r.unsupported[op.Keyspace] = append(r.unsupported[op.Keyspace], op)
		}
		return
	}
	k := key(op)
	r.keys[k] = append(r.keys[k], op)
	if op.Write() {
		r.addWriter(k, op.Call.Value, op)
		r.written[k] = r.written[k] || op.Kind != history.Delete
	}
}

// addWriter records the writer of a value.
func (r *record) addWriter(k ref, v string, op *history.Op) {
	written := r.writers[k]
	if written == nil {
		written = map[string]*history.Op{}
		r.writers[k] = written
	}
	switch first := written[v]; {
	case first == nil || first.Failed():
		written[v] = op
	case !op.Failed() && first != op:
		r.ambiguous[k] = [2]*history.Op{first, op}
	}
}

func key(op *history.Op) ref { return ref{op.Keyspace, op.Key} }

// policies returns the ap keyspaces of registers, with true for lww. A keyspace has siblings if the
// history names that policy, or if a read returned several values.
func policies(h *history.History) map[string]bool {
	lww := map[string]bool{}
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Mode != "ap" || isTyped(op) {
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

func (r *record) hasSiblingsPolicy(keyspace string) bool {
	return r.holdsAPRegisters(keyspace) && !r.lww[keyspace]
}

// holdsAPRegisters reports whether a keyspace holds registers of ap.
func (r *record) holdsAPRegisters(keyspace string) bool {
	_, ap := r.lww[keyspace]
	return ap
}

// opaque reports whether a key belongs to the queue of a lock or an election, and the history has
// no write to it. Clients write such keys internally, so any value may be right. These queues exist
// only on cp, and their keys always have a {tag}.
func (r *record) opaque(k ref) bool {
	kind, name, _ := strings.Cut(k.key, "/")
	if kind != "lock" && kind != "election" || !strings.Contains(name, "{") {
		return false
	}
	_, ap := r.lww[k.keyspace]
	return !ap && !r.written[k]
}

// level returns the level at which a read was served. If the answer does not name it, it is the
// level that was asked for, or the default of the mode.
func level(op *history.Op) string { return levelOf(cmp.Or(op.Served, op.Level), op.Mode) }

func asked(op *history.Op) string { return levelOf(op.Level, op.Mode) }

func levelOf(name, mode string) string {
	name = plain(name)
	switch {
	case name != "" && name != "default":
		return name
	case mode == "cp":
		return "strong"
	default:
		return "causal"
	}
}

// plain returns a level without its bound.
func plain(name string) string {
	if i := strings.IndexAny(name, "(:"); i >= 0 {
		return name[:i]
	}
	return name
}

// strong reports whether the operation must be linearizable. On cp, that is so for all writes and
// for reads at the levels strong and quorum.
func strong(op *history.Op) bool {
	if op.Mode != "cp" {
		return false
	}
	return op.Write() || level(op) == "strong" || level(op) == "quorum"
}

// atLeastCausal reports whether the operation must see everything that its session has seen.
func atLeastCausal(op *history.Op) bool {
	switch level(op) {
	case "causal", "strong", "quorum", "bounded":
		return true
	}
	return op.Kind == history.CAS
}

func (r *record) any(f func(*history.Op) bool) bool {
	for i := range r.h.Ops {
		if f(&r.h.Ops[i]) {
			return true
		}
	}
	return false
}

// promisesStrong reports whether an operation must be linearizable. Transactions on lists do not count,
// because the checkers of isolation levels judge them.
func (r *record) promisesStrong() bool {
	return r.any(func(op *history.Op) bool { return strong(op) && (op.Kind != history.Txn || !r.lists[op.Keyspace]) })
}

// inCausalOrder reports whether an operation is part of the causal order. It must be on a single
// register that is not opaque, in a keyspace that has no other kinds of operations.
func (r *record) inCausalOrder(op *history.Op) bool {
	return op.Key != "" && !isTyped(op) && !r.rich[op.Keyspace] && len(r.unsupported[op.Keyspace]) == 0 && !r.opaque(key(op))
}

// inSession reports whether the guarantees of a session apply to a read. It excludes strong reads
// of rich keyspaces, which are not in the causal order. For them linearizable checks a stronger
// property.
func (r *record) inSession(op *history.Op) bool {
	return caller(op) != "" && op.Kind == history.Get && !isTyped(op) && !(r.rich[op.Keyspace] && strong(op)) && !r.opaque(key(op))
}

// asksCausal reports whether the checker causal must run. That is also so if reads have a level
// with session guarantees but the history names no session. Then causal returns Invalid, because
// otherwise the run would pass without a check of these guarantees.
func (r *record) asksCausal() bool {
	return r.promisesCausal() || !r.handmade && !r.any(func(op *history.Op) bool { return op.Session != "" }) &&
		r.any(func(op *history.Op) bool {
			return op.Kind == history.Get && !isTyped(op) && !strong(op) && (ownWrites(op) || ownReads(op))
		})
}

func (r *record) promisesCausal() bool {
	return r.any(func(op *history.Op) bool { return r.inSession(op) && atLeastCausal(op) })
}

func (r *record) promisesOwn() bool {
	return r.any(func(op *history.Op) bool { return r.inSession(op) && ownWrites(op) })
}

func (r *record) promisesMonotonic() bool {
	return r.any(func(op *history.Op) bool { return r.inSession(op) && ownReads(op) })
}

func ownWrites(op *history.Op) bool { return atLeastCausal(op) || level(op) == "read-your-writes" }
func ownReads(op *history.Op) bool  { return atLeastCausal(op) || level(op) == "monotonic" }

func (r *record) hasLWW() bool {
	return r.any(func(op *history.Op) bool { return r.inSession(op) && atLeastCausal(op) && r.lww[op.Keyspace] })
}

func (r *record) hasDump() bool { return len(r.h.Replicas) > 0 }

// hasDurableData reports whether durability has anything to check. Counters, sets and maps have
// their own checkers.
func (r *record) hasDurableData() bool { return r.hasDump() && len(r.sortedKeys)+len(r.actKeys) > 0 }
