package client

import (
	"bytes"
	"iter"
	"maps"
	"strings"

	keyrange "github.com/dialkv/dialkv/internal/protocol/scan"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// span is one key, or the keys from from up to and not including to. An empty to means no upper limit.
type span struct {
	from, to string
	isRange  bool
}

func spanOf(q store.Query) span {
	if !q.Scan() {
		return span{from: q.Key}
	}
	r := keyrange.RangeOf(q)
	return span{r.From, r.To, true}
}

// appendSpans appends the keys of a command.
func appendSpans(spans []span, c *store.Command) []span {
	if c.Txn == nil {
		if c.Key == "" {
			return spans
		}
		return append(spans, span{from: c.Key})
	}
	var keys []span
	c.Keys(func(key string) bool { keys = append(keys, span{from: key}); return true })
	return append(spans, keys...)
}

func (s span) contains(key string) bool {
	if !s.isRange {
		return key == s.from
	}
	return s.from <= key && (s.to == "" || key < s.to)
}

func (s span) overlaps(other span) bool { return s.contains(other.from) || other.contains(s.from) }

// scope is a span in one group.
type scope struct {
	group store.GroupID
	span
}

// need holds the entries that a replica must cover to show the client's reads and writes of a scope.
type need struct{ read, wrote store.Entry }

func (n need) coveredBy(e store.Entry) bool {
	return token.Covers(e, n.read) && token.Covers(e, n.wrote)
}

func (n need) join(other need) need {
	return need{joinEntries(n.read, other.read), joinEntries(n.wrote, other.wrote)}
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
	keys   map[string]*need
	ranges map[span]*need
}

// needOverhead is about how many bytes a need takes in a table, beside its keys and entries.
const needOverhead = 160

func (n need) size() int { return len(n.read) + len(n.wrote) }

func (s span) size() int { return needOverhead + len(s.from) + len(s.to) }

// find returns the need of exactly this scope, or nil.
func (t *needTable) find(s scope) *need {
	switch g := t.groups[s.group]; {
	case g == nil:
		return nil
	case s.isRange:
		return g.ranges[s.span]
	default:
		return g.keys[s.from]
	}
}

// add joins a need with the one that the scope has.
func (t *needTable) add(s scope, n need) {
	stored := t.find(s)
	if stored == nil {
		stored = t.insert(s)
	}
	t.bytes -= stored.size()
	*stored = stored.join(n)
	t.bytes += stored.size()
}

// insert adds an empty need for a new scope.
func (t *needTable) insert(s scope) *need {
	g := t.groups[s.group]
	if g == nil {
		if t.groups == nil {
			t.groups = make(map[store.GroupID]*groupNeeds)
		}
		g = &groupNeeds{make(map[string]*need), make(map[span]*need)}
		t.groups[s.group] = g
	}
	n, own := new(need), span{strings.Clone(s.from), strings.Clone(s.to), s.isRange} // they may be part of a larger string
	if t.bytes += own.size(); own.isRange {
		g.ranges[own] = n
	} else {
		g.keys[own.from] = n
	}
	return n
}

func (t *needTable) remove(s scope) {
	n := t.find(s)
	if n == nil {
		return
	}
	if t.bytes -= s.size() + n.size(); s.isRange {
		delete(t.groups[s.group].ranges, s.span)
	} else {
		delete(t.groups[s.group].keys, s.from)
	}
}

// overlapping yields the needs that concern a key of the scope. The caller may remove the current one.
func (t *needTable) overlapping(of scope) iter.Seq2[scope, need] {
	return func(yield func(scope, need) bool) {
		g := t.groups[of.group]
		if g == nil {
			return
		}
		for s, n := range g.ranges {
			if s.overlaps(of.span) && !yield(scope{of.group, s}, *n) {
				return
			}
		}
		if !of.isRange {
			if n := g.keys[of.from]; n != nil {
				yield(of, *n)
			}
			return
		}
		for key, n := range g.keys {
			if of.contains(key) && !yield(scope{of.group, span{from: key}}, *n) {
				return
			}
		}
	}
}

// inGroup yields all needs of a group. The caller may remove the current one.
func (t *needTable) inGroup(group store.GroupID) iter.Seq2[scope, need] {
	return t.overlapping(scope{group, span{isRange: true}})
}

// tableBytes limits each of the four tables of keyNeeds. A table holds about 10,000 short keys.
const tableBytes = 2 << 20

// keyNeeds records the need of each key that a client has read or written. Its memory is bounded: the need
// of a key that was not used for long becomes a need of every key of its group. By then all replicas
// usually cover it.
type keyNeeds struct {
	current, previous needTable
	base              map[store.GroupID]store.Entry // the need of every key of the group
	// stranded holds older needs that must not become part of base, because they cannot be reached.
	stranded needTable
	// suspect holds needs that may include lost writes, until a call on their keys has found out.
	suspect needTable
}

// note records an answer. If that ends the current table, evicted is the previous one, for evict.
func (k *keyNeeds) note(s scope, n need) (evicted needTable) {
	if n.wrote == nil && len(k.base) > 0 && token.Covers(k.base[s.group], n.read) {
		return needTable{} // the usual case for keys that are read more often than written
	}
	if k.current.add(s, n); k.current.bytes > tableBytes {
		evicted, k.previous, k.current = k.previous, k.current, needTable{}
	}
	return evicted
}

// evict moves the needs of a table to base. Those that are not reachable go to stranded while there is room.
func (k *keyNeeds) evict(t needTable, reachable func(store.GroupID, need) bool) {
	if k.base == nil {
		k.base = make(map[store.GroupID]store.Entry)
	}
	for group := range t.groups {
		for s, n := range t.inGroup(group) {
			switch base := k.base[group]; {
			case n.coveredBy(base):
			case !reachable(group, n) && k.stranded.bytes < tableBytes:
				k.stranded.add(s, n)
			default:
				k.base[group] = joinEntries(base, joinEntries(n.read, n.wrote))
			}
		}
	}
}

// lose records that a group has lost writes, and that its replicas have only the entry held.
func (k *keyNeeds) lose(group store.GroupID, held store.Entry) {
	for _, t := range []*needTable{&k.current, &k.previous, &k.stranded} {
		for s, n := range t.inGroup(group) {
			if n.coveredBy(held) {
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

// all returns the join of all needs, except for the suspect ones.
func (k *keyNeeds) all() token.Deps {
	entries := make(map[store.GroupID]store.Entry)
	maps.Copy(entries, k.base)
	for _, t := range []*needTable{&k.current, &k.previous, &k.stranded} {
		for group := range t.groups {
			n := needOf(group, []span{{isRange: true}}, t)
			entries[group] = joinEntries(entries[group], joinEntries(n.read, n.wrote))
		}
	}
	var all []token.Deps
	for group, entry := range entries {
		one, _ := token.DepsOf(group, entry) // it was decoded before
		all = append(all, one)
	}
	return token.JoinAll(all)
}

func (k *keyNeeds) tables() []*needTable {
	return []*needTable{&k.current, &k.previous, &k.stranded, &k.suspect}
}

// needOf returns the join of the needs in the tables that concern the keys.
func needOf(group store.GroupID, keys []span, tables ...*needTable) (sum need) {
	for _, t := range tables {
		for _, key := range keys {
			for _, n := range t.overlapping(scope{group, key}) {
				sum = sum.join(n)
			}
		}
	}
	return sum
}

// forgetNeeds removes the needs that concern the keys from the tables.
func forgetNeeds(group store.GroupID, keys []span, tables ...*needTable) {
	for _, t := range tables {
		for _, key := range keys {
			for s := range t.overlapping(scope{group, key}) {
				t.remove(s)
			}
		}
	}
}
