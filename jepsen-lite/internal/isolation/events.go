package isolation

import (
	"cmp"
	"slices"
)

// event is something that a search puts in order. With snapshots it is a state of the graph: 2 × node is
// the start of a transaction, and 2 × node + 1 its commit. Otherwise it is a node, and a transaction
// starts and commits in one event.
type event = int32

// problem has the constraints on the order of events. Searches share it and do not change it.
type problem struct {
	h       *history
	g       *graph
	pattern pattern
	before  groups[event]   // by event: the events that the graph puts directly before it
	writes  groups[version] // by transaction: its writes whose order the search must choose
}

// version is the state in which a transaction leaves a key.
type version struct {
	txn, key int32
	readers  []int32 // of a register: the transactions that read the version
	next     int32   // the reader that also writes the key, or none
}

// groups has a list of items for each index.
type groups[T any] struct {
	items []T
	first []int32
}

// newGroups returns n lists with the items that fill adds, the last one first. It calls fill twice.
func newGroups[T any](n int, fill func(add func(int32, T))) groups[T] {
	g := groups[T]{first: make([]int32, n+1)}
	fill(func(i int32, _ T) { g.first[i]++ })
	for i := range n {
		g.first[i+1] += g.first[i]
	}
	g.items = make([]T, g.first[n])
	fill(func(i int32, item T) {
		g.first[i]--
		g.items[g.first[i]] = item
	})
	return g
}

func (g groups[T]) of(i int32) []T { return g.items[g.first[i]:g.first[i+1]] }

func newProblem(h *history, g *graph, l Level) *problem {
	p := &problem{h: h, g: g, pattern: forbidden(l)}
	p.before = newGroups(p.events(), func(add func(event, event)) {
		for from := range event(p.events()) {
			for _, a := range g.leaving(p.node(from)) {
				if to, ok := p.follow(from, a); ok {
					add(to, from)
				}
			}
		}
	})
	p.writes = newGroups(len(h.txns), func(add func(int32, version)) {
		for _, k := range h.keys {
			// Any order of unread appends and of adds gives the same answers, but with snapshots
			// their transactions must not overlap.
			if p.pattern.apart || k.kind == Write && l != ReadCommitted {
				h.openVersions(k, add)
			}
		}
	})
	return p
}

// precedes reports whether the graph has an edge between two events.
func (p *problem) precedes(from, to event) bool {
	_, found := slices.BinarySearchFunc(p.before.of(to), from, func(a, b event) int { return cmp.Compare(b, a) }) // descending
	return found
}

// openVersions adds the versions of a key whose order no read shows.
func (h *history) openVersions(k *key, add func(int32, version)) {
	readers := newGroups(len(k.writes), func(add func(int32, int32)) {
		for _, r := range k.reads {
			if k.kind == Write && r.version != none {
				add(r.version, r.txn)
			}
		}
	})
	next := slices.Repeat([]int32{none}, len(k.writes))
	for _, r := range k.reads {
		if k.kind == Write && r.version != none && r.own != none {
			next[r.version] = r.txn
		}
	}
	for i, w := range k.writes {
		if w.last && h.committed[w.txn] && (k.kind != Append || w.rank == none) {
			add(w.txn, version{w.txn, k.id, readers.of(int32(i)), next[i]})
		}
	}
}

// events returns the number of events.
func (p *problem) events() int { return int(p.start(p.g.nodes)) }

func (p *problem) start(txn int32) event {
	if p.pattern.apart {
		return 2 * txn
	}
	return txn
}

func (p *problem) commit(txn int32) event {
	if p.pattern.apart {
		return 2*txn + 1
	}
	return txn
}

// node returns the node of the graph to which an event belongs.
func (p *problem) node(e event) int32 {
	if p.pattern.apart {
		return e / 2
	}
	return e
}

// follow returns the event that an arc of the node of e puts after e, if there is one. With snapshots,
// rw leads from a start to a commit, and the other dependencies lead from a commit to a start (Cerone and
// Gotsman, section 4).
func (p *problem) follow(e event, a arc) (event, bool) {
	switch {
	case !p.pattern.apart:
		return a.to, a.why&(p.pattern.of|via) != 0
	case a.why == via:
		return 2*a.to + e%2, true
	case a.why == rw:
		return p.commit(a.to), e%2 == 0
	}
	return p.start(a.to), e%2 == 1
}
