// Package needs records, for each key that a client has read or written, what a replica must hold to
// show that key no older. With it a call can wait for the writes of its own keys only.
package needs

import (
	"bytes"
	"iter"
	"strings"

	"github.com/dialkv/dialkv/internal/protocol/token"
	keyrange "github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

// Span is one key, or the keys from From up to and not including to. An empty to means no upper limit.
type Span struct {
	From, to string
	isRange  bool
}

// SpanOf returns the key or the range of a query.
func SpanOf(q store.Query) Span {
	if !q.Scan() {
		return Span{From: q.Key}
	}
	r := keyrange.RangeOf(q)
	return Span{r.From, r.To, true}
}

// Query returns a read of the first key in the span.
func (s Span) Query() store.Query {
	if !s.isRange {
		return store.Query{Key: s.From}
	}
	return store.Query{Key: s.From, To: s.to, Limit: 1, KeysOnly: true}
}

// AppendSpans appends the keys of a command, and then the range of its prefix.
func AppendSpans(spans []Span, c *store.Command) []Span {
	if c.Txn != nil {
		var keys []Span
		c.Keys(func(key string) bool { keys = append(keys, Span{From: key}); return true })
		spans = append(spans, keys...)
	} else if c.Key != "" {
		spans = append(spans, Span{From: c.Key})
	}
	if c.Prefix != "" {
		spans = append(spans, SpanOf(store.Query{Prefix: c.Prefix, Count: true}))
	}
	return spans
}

func (s Span) contains(key string) bool {
	if !s.isRange {
		return key == s.From
	}
	return s.From <= key && (s.to == "" || key < s.to)
}

func (s Span) overlaps(other Span) bool { return s.contains(other.From) || other.contains(s.From) }

// scope is a span in one group.
type scope struct {
	group store.GroupID
	Span
}

// Need holds the entries that a replica must cover to show the client's reads and writes of a scope.
type Need struct{ Read, Wrote store.Entry }

// Entry returns an entry that covers both parts of the need.
func (n Need) Entry() store.Entry { return joinEntries(n.Read, n.Wrote) }

// CoveredBy reports whether e covers both parts of the need.
func (n Need) CoveredBy(e store.Entry) bool {
	return token.Covers(e, n.Read) && token.Covers(e, n.Wrote)
}

func (n Need) join(other Need) Need {
	return Need{joinEntries(n.Read, other.Read), joinEntries(n.Wrote, other.Wrote)}
}

// joinEntries returns an entry that covers both. They must have been decoded before.
func joinEntries(a, b store.Entry) store.Entry {
	switch {
	case a == nil:
		return b
	case b == nil || bytes.Equal(a, b):
		return a
	case token.Covers(b, a): // the usual case, which needs no new entry
		return b
	}
	joined, _ := token.Join(a, b)
	return joined
}

// needTable holds the needs of keys and ranges. The zero value is empty.
type needTable struct {
	groups map[store.GroupID]*groupNeeds
	bytes  int // about
}

// groupNeeds is the part of a needTable about one group.
type groupNeeds struct {
	keys   map[string]*Need
	ranges map[Span]*Need
}

// needOverhead is about how many bytes a need takes in a table, beside its keys and entries.
const needOverhead = 160

func (n Need) size() int { return len(n.Read) + len(n.Wrote) }

func (s Span) size() int { return needOverhead + len(s.From) + len(s.to) }

// find returns the need of exactly this scope, or nil.
func (t *needTable) find(s scope) *Need {
	switch g := t.groups[s.group]; {
	case g == nil:
		return nil
	case s.isRange:
		return g.ranges[s.Span]
	default:
		return g.keys[s.From]
	}
}

// add joins a need with the one that the scope has, and returns the result.
func (t *needTable) add(s scope, n Need) Need {
	stored := t.find(s)
	if stored == nil {
		stored = t.insert(s)
	}
	t.bytes -= stored.size()
	*stored = stored.join(n)
	t.bytes += stored.size()
	return *stored
}

// insert adds an empty need for a new scope.
func (t *needTable) insert(s scope) *Need {
	g := t.groups[s.group]
	if g == nil {
		if t.groups == nil {
			t.groups = make(map[store.GroupID]*groupNeeds)
		}
		g = &groupNeeds{make(map[string]*Need), make(map[Span]*Need)}
		t.groups[s.group] = g
	}
	n, own := new(Need), Span{strings.Clone(s.From), strings.Clone(s.to), s.isRange} // they may be part of a larger string
	if t.bytes += own.size(); own.isRange {
		g.ranges[own] = n
	} else {
		g.keys[own.From] = n
	}
	return n
}

func (t *needTable) remove(s scope) {
	n := t.find(s)
	if n == nil {
		return
	}
	if t.bytes -= s.size() + n.size(); s.isRange {
		delete(t.groups[s.group].ranges, s.Span)
	} else {
		delete(t.groups[s.group].keys, s.From)
	}
}

// overlapping yields the needs that concern a key of the scope. The caller may remove the current one.
func (t *needTable) overlapping(of scope) iter.Seq2[scope, Need] {
	return func(yield func(scope, Need) bool) {
		g := t.groups[of.group]
		if g == nil {
			return
		}
		for s, n := range g.ranges {
			if s.overlaps(of.Span) && !yield(scope{of.group, s}, *n) {
				return
			}
		}
		if !of.isRange {
			if n := g.keys[of.From]; n != nil {
				yield(of, *n)
			}
			return
		}
		for key, n := range g.keys {
			if of.contains(key) && !yield(scope{of.group, Span{From: key}}, *n) {
				return
			}
		}
	}
}

// inGroup yields all needs of a group. The caller may remove the current one.
func (t *needTable) inGroup(group store.GroupID) iter.Seq2[scope, Need] {
	return t.overlapping(scope{group, Span{isRange: true}})
}

// tableBytes limits each of the four tables of a Set. A table holds about 10,000 short keys.
const tableBytes = 2 << 20

// Set records the need of each key that a client has read or written. Its memory is bounded: the need
// of a key that was not used for long becomes a need of every key of its group. By then all replicas
// usually cover it. A Set is not safe for concurrent use.
type Set struct {
	// Reachable reports whether a need is known to be reachable.
	Reachable func(store.GroupID, Need) bool
	// Trim may delete the needs of whole groups, after needs of keys were added to them.
	Trim func(map[store.GroupID]store.Entry)

	current, previous needTable
	base              map[store.GroupID]store.Entry // the need of every key of the group
	// stranded holds older needs that must not become part of base, because they cannot be reached.
	stranded needTable
	// suspect holds needs that may include lost writes, until a call on their keys has found out.
	suspect needTable
}

// Note records the need of an answer for its keys. It returns the length of the longest entry that they now need.
func (k *Set) Note(group store.GroupID, keys []Span, n Need) (longest int) {
	for _, key := range keys {
		stored := k.note(scope{group, key}, n)
		longest = max(longest, len(stored.Read), len(stored.Wrote), len(k.base[group]))
	}
	return longest
}

// note adds a need, and returns the stored need of the scope. If the current table becomes full, note evicts the
// previous one.
func (k *Set) note(s scope, n Need) (stored Need) {
	if n.Wrote == nil && len(k.base) > 0 && token.Covers(k.base[s.group], n.Read) {
		return Need{} // the usual case for keys that are read more often than written
	}
	if stored = k.current.add(s, n); k.current.bytes <= tableBytes {
		return stored
	}
	evicted := k.previous
	if k.previous, k.current = k.current, (needTable{}); evicted.bytes > 0 {
		k.evict(evicted)
		k.Trim(k.base)
	}
	return stored
}

// Fold replaces closed actors by their number in all needs of a group. The entry came must cover the entry
// sent, as in [token.Token.Fold].
func (k *Set) Fold(group store.GroupID, sent, came store.Entry) {
	fold := func(e store.Entry) store.Entry {
		var t token.Token
		if t.Read(group, e) != nil || t.Fold(group, sent, came) != nil {
			return e
		}
		return t.For(group, store.Causal)
	}
	for _, t := range k.tables() {
		for s, n := range t.inGroup(group) {
			folded := Need{fold(n.Read), fold(n.Wrote)}
			t.bytes += folded.size() - n.size()
			*t.find(s) = folded
		}
	}
	if base, ok := k.base[group]; ok {
		k.base[group] = fold(base)
	}
}

// Of returns all that the keys need.
func (k *Set) Of(group store.GroupID, keys []Span) Need {
	return needOf(group, keys, k.tables()...).join(Need{k.base[group], k.base[group]})
}

// Suspect returns the part of the need of the keys that may include lost writes.
func (k *Set) Suspect(group store.GroupID, keys []Span) Need { return needOf(group, keys, &k.suspect) }

// HasSuspects reports whether any need may include lost writes.
func (k *Set) HasSuspects() bool { return k.suspect.bytes > 0 }

// ClearSuspects records that a replica covers the suspect needs of the keys.
func (k *Set) ClearSuspects(group store.GroupID, keys []Span) {
	for _, key := range keys {
		for s, n := range k.suspect.overlapping(scope{group, key}) {
			k.suspect.remove(s)
			k.note(s, n)
		}
	}
}

// EvictStranded evicts the needs that could not be reached before, if they can be now.
func (k *Set) EvictStranded() {
	stranded := k.stranded
	k.stranded = needTable{}
	k.evict(stranded)
}

// evict moves the needs of a table to base. Those that are not reachable go to stranded while there is room.
func (k *Set) evict(t needTable) {
	if k.base == nil {
		k.base = make(map[store.GroupID]store.Entry)
	}
	for group := range t.groups {
		for s, n := range t.inGroup(group) {
			switch base := k.base[group]; {
			case n.CoveredBy(base):
			case !k.Reachable(group, n) && k.stranded.bytes < tableBytes:
				k.stranded.add(s, n)
			default:
				k.base[group] = joinEntries(base, n.Entry())
			}
		}
	}
}

// Lose records that a group has lost writes, and that its replicas have only the entry held.
func (k *Set) Lose(group store.GroupID, held store.Entry) {
	for _, t := range []*needTable{&k.current, &k.previous, &k.stranded} {
		for s, n := range t.inGroup(group) {
			if n.CoveredBy(held) {
				continue
			}
			if t.remove(s); k.suspect.bytes < tableBytes {
				k.suspect.add(s, n)
			}
		}
	}
	if k.base == nil {
		k.base = make(map[store.GroupID]store.Entry)
	}
	k.base[group] = held // it covers what is left of the needs that were removed
}

func (k *Set) tables() []*needTable {
	return []*needTable{&k.current, &k.previous, &k.stranded, &k.suspect}
}

// needOf returns the join of the needs in the tables that concern the keys.
func needOf(group store.GroupID, keys []Span, tables ...*needTable) (sum Need) {
	for _, t := range tables {
		for _, key := range keys {
			for _, n := range t.overlapping(scope{group, key}) {
				sum = sum.join(n)
			}
		}
	}
	return sum
}

// Forget removes the needs that concern the keys.
func (k *Set) Forget(group store.GroupID, keys []Span) {
	for _, t := range k.tables() {
		for _, key := range keys {
			for s := range t.overlapping(scope{group, key}) {
				t.remove(s)
			}
		}
	}
}
