package isolation

import (
	"cmp"
	"slices"
)

// search looks for an order of all events. It is a depth-first topological sort in which the order so
// far adds edges: once a writer of a key has started, the next one must wait for its commit, and must not
// commit before the readers of its version have started.
//
// So each start of a writer chooses that it precedes all writers of its keys that have not started. A
// cycle of waiting events shows that some choices contradict each other. The search then returns to the
// latest of them and learns the opposite as a lemma, as a SAT solver does. A cycle that needs no choice
// proves that no order exists.
//
// The search ends, because each cycle adds a new lemma or assumption at some depth and discards only what
// lies deeper.
type search struct {
	*problem
	plan

	trail  []placement // the order so far
	depth  []int32     // by event: its index in trail plus 1, or 0, or waiting
	root   int         // the roots before this index are placed
	latest []*version  // by key: the version of the writer that started last
	// replaced has, for each item of writes whose transaction has started, the version before it.
	replaced []*version

	stack []frame // events that wait, each for the one after it
	links []link  // what the frames of the stack have still to wait for

	lemmas   map[int32][]*lemma // by the transaction that must wait
	lemmasAt map[int32][]*lemma // by their depth
	work     int                // edges that were looked at
	refuted  []link             // a cycle that needs no choice
}

// waiting is the depth of the events in search.stack.
const waiting = -1

// placement is an event in the order, or none for an assumption.
type placement struct {
	event event
	root  int32 // search.root at that time
}

// frame is an event that waits for links[next:] of its search. Its links begin at first.
type frame struct {
	event       event
	first, next int32
}

// choice says that one transaction writes a key before another one does. It holds until the trail is
// shorter than depth, so with depth 0 it is certain.
type choice struct{ first, second, key, depth int32 }

// link says that an event must precede another one. The reason is its choice or its lemma. If both
// are zero, it is the graph.
type link struct {
	from, to event
	choice   choice
	lemma    *lemma
}

// depth returns the length of the trail on which the link depends.
func (l link) depth() int32 {
	if l.lemma != nil {
		return l.lemma.depth
	}
	return l.choice.depth
}

// lemma is an order of two writers that follows from some choices. Its depth is the highest of theirs.
type lemma struct {
	choice
	given []choice
	cycle []link // that the opposite order would close; nil if size is above maxProof
	size  int    // links in cycle and in the cycles of their lemmas
}

// maxProof limits the links that a lemma keeps for an explanation.
const maxProof = 10_000

func newSearch(p *problem, pl plan) *search {
	return &search{
		problem: p, plan: pl, trail: make([]placement, 0, p.events()), depth: make([]int32, p.events()),
		latest: make([]*version, len(p.h.keys)), replaced: make([]*version, len(p.writes.items)),
		lemmas: map[int32][]*lemma{}, lemmasAt: map[int32][]*lemma{},
	}
}

// run continues the search for about that much work. It reports whether the search has ended, either with
// all events in the trail or with a cycle in refuted.
func (s *search) run(work int) bool {
	for limit := s.work + work; s.work < limit && s.refuted == nil; s.work++ {
		switch {
		case len(s.stack) > 0:
			s.advance()
		case s.root == len(s.roots):
			return true
		case s.depth[s.commit(s.roots[s.root])] > 0:
			s.root++
		default:
			s.push(s.commit(s.roots[s.root]))
		}
	}
	return s.refuted != nil
}

func (s *search) push(e event) {
	n := int32(len(s.links))
	s.depth[e], s.stack = waiting, append(s.stack, frame{e, n, n})
}

// advance follows the next link of the last waiting event, or places the event if it has none.
func (s *search) advance() {
	f := &s.stack[len(s.stack)-1]
	if int(f.next) == len(s.links) {
		// The events that were placed meanwhile may have added links.
		s.links, f.next = s.blockers(s.links[:f.first], f.event), f.first
		if int(f.next) == len(s.links) {
			s.place(f.event)
			s.stack = s.stack[:len(s.stack)-1]
			return
		}
	}
	from := s.links[f.next].from
	f.next++
	switch s.depth[from] {
	case 0:
		s.push(from)
	case waiting:
		s.resolve(s.simplify(s.cycleTo(from)))
	}
}

// blockers appends the links to e from events that are not placed.
func (s *search) blockers(links []link, e event) []link {
	add := func(from event, c choice, l *lemma) {
		s.work++
		if s.depth[from] <= 0 {
			links = append(links, link{from, e, c, l})
		}
	}
	for _, from := range s.before.of(e) {
		add(from, choice{}, nil)
	}
	txn := s.node(e)
	if txn >= s.g.txns {
		return links
	}
	starts, commits := e == s.start(txn), e == s.commit(txn)
	if starts {
		for _, l := range s.lemmas[txn] {
			add(s.commit(l.first), choice{}, l)
		}
	}
	if commits && s.guess != nil {
		for _, earlier := range s.guess[txn] {
			add(s.commit(earlier), choice{}, nil)
		}
	}
	s.waitForVersions(txn, starts, commits, add)
	if !starts {
		add(s.start(txn), choice{}, nil) // last, because a late start blocks fewer writers
	}
	return links
}

// waitForVersions adds the events that a writer must wait for because of the versions that it replaces.
func (s *search) waitForVersions(txn int32, starts, commits bool, add func(event, choice, *lemma)) {
	for i := s.writes.first[txn]; i < s.writes.first[txn+1]; i++ {
		old := s.latest[s.writes.items[i].key]
		if s.depth[s.start(txn)] > 0 {
			old = s.replaced[i]
		}
		if old == nil {
			continue
		}
		c := choice{old.txn, txn, old.key, s.depth[s.start(old.txn)]}
		if s.precedes(s.commit(old.txn), s.start(txn)) {
			c.depth = 0
		}
		if starts {
			add(s.commit(old.txn), c, nil)
		}
		if starts && !commits && old.next != none && old.next != txn {
			add(s.commit(old.next), c, nil)
		}
		if commits {
			for _, reader := range old.readers {
				if reader != txn {
					add(s.start(reader), c, nil)
				}
			}
		}
	}
}

// opened returns the range in writes.items of the versions that an event makes the latest of their keys.
func (s *search) opened(e event) (from, to int32) {
	if txn := s.node(e); txn < s.g.txns && e == s.start(txn) {
		return s.writes.first[txn], s.writes.first[txn+1]
	}
	return 0, 0
}

// place appends an event to the order.
func (s *search) place(e event) {
	s.trail = append(s.trail, placement{e, int32(s.root)})
	s.depth[e] = int32(len(s.trail))
	for i, end := s.opened(e); i < end; i++ {
		v := &s.writes.items[i]
		s.replaced[i], s.latest[v.key] = s.latest[v.key], v
	}
}

// backtrack shortens the trail, and forgets the lemmas that depend on the rest.
func (s *search) backtrack(length int32) {
	for _, f := range s.stack {
		s.depth[f.event] = 0
	}
	s.stack, s.links = s.stack[:0], s.links[:0]
	for depth := int32(len(s.trail)); depth > length; depth-- {
		for _, l := range s.lemmasAt[depth] {
			s.lemmas[l.second] = slices.DeleteFunc(s.lemmas[l.second], func(other *lemma) bool { return other == l })
		}
		delete(s.lemmasAt, depth)
		p := s.trail[depth-1]
		s.root = int(p.root)
		if p.event == none {
			continue
		}
		s.depth[p.event] = 0
		for i, end := s.opened(p.event); i < end; i++ {
			s.latest[s.writes.items[i].key] = s.replaced[i]
		}
	}
	s.trail = s.trail[:length]
}

// cycleTo returns the links on the stack from its top down to a waiting event. Each leads to the event
// that the next one leaves.
func (s *search) cycleTo(e event) (cycle []link) {
	for i := len(s.stack) - 1; ; i-- {
		cycle = append(cycle, s.links[s.stack[i].next-1])
		if s.stack[i].event == e {
			return cycle
		}
	}
}

// simplify looks for a cycle that has one learned or chosen link of the given cycle, and otherwise only
// links that need no choice. It prefers the link with the lowest depth. If it finds no such cycle within
// about one turn, it returns the given one.
func (s *search) simplify(cycle []link) []link {
	candidates := slices.DeleteFunc(slices.Clone(cycle), func(l link) bool { return l.lemma == nil && l.depth() == 0 })
	slices.SortStableFunc(candidates, func(a, b link) int { return cmp.Compare(a.depth(), b.depth()) })
	limit := s.work + turnWork
	for _, l := range candidates {
		if s.work > limit {
			break
		}
		if path := s.certainPath(l.to, l.from); path != nil {
			return append(path, l)
		}
	}
	return cycle
}

// certainPath returns a shortest path between two unplaced events whose links need no choice, or nil.
func (s *search) certainPath(from, to event) (path []link) {
	onward := map[event]link{to: {}}
	var links []link
	for queue := []event{to}; len(queue) > 0; queue = queue[1:] {
		links = s.blockers(links[:0], queue[0])
		for _, l := range links {
			if _, known := onward[l.from]; known || l.depth() > 0 {
				continue
			}
			onward[l.from], queue = l, append(queue, l.from)
			if l.from == from {
				for e := from; e != to; e = onward[e].to {
					path = append(path, onward[e])
				}
				return path
			}
		}
	}
	return nil
}

// resolve reverses the latest choice on which a cycle depends.
func (s *search) resolve(cycle []link) {
	choices, size := choicesOf(cycle)
	s.work += len(choices)
	if len(choices) == 0 {
		s.refuted = cycle
		return
	}
	wrong, given := choices[len(choices)-1], choices[:len(choices)-1]
	s.backtrack(wrong.depth - 1)
	l := &lemma{choice: choice{first: wrong.second, second: wrong.first, key: wrong.key}, given: given, size: size}
	if size <= maxProof {
		l.cycle = cycle
	}
	for i := range given {
		// One start may have made several of the choices. The others become assumptions with a
		// depth of their own, so that they can be reversed one by one.
		if given[i].depth == wrong.depth {
			s.trail = append(s.trail, placement{none, int32(s.root)})
			given[i].depth = int32(len(s.trail))
		}
		l.depth = given[i].depth
	}
	s.lemmas[l.second] = append(s.lemmas[l.second], l)
	s.lemmasAt[l.depth] = append(s.lemmasAt[l.depth], l)
}

// choicesOf returns the choices on which a cycle depends, sorted by depth, and the size of its proof up to
// maxProof + 1.
func choicesOf(cycle []link) (choices []choice, size int) {
	size = len(cycle)
	for _, l := range cycle {
		if l.lemma != nil {
			choices, size = append(choices, l.lemma.given...), size+l.lemma.size
		} else if l.choice.depth > 0 {
			choices = append(choices, l.choice)
		}
	}
	slices.SortFunc(choices, func(a, b choice) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.second, b.second), cmp.Compare(a.depth, b.depth))
	})
	choices = slices.CompactFunc(choices, func(a, b choice) bool { return a.first == b.first && a.second == b.second })
	slices.SortStableFunc(choices, func(a, b choice) int { return cmp.Compare(a.depth, b.depth) })
	return choices, min(size, maxProof+1)
}

// witness returns the starts and commits in the trail.
func (s *search) witness() []action {
	actions := make([]action, 0, 2*len(s.roots))
	for _, p := range s.trail {
		txn := s.node(p.event)
		if p.event == none || txn >= s.g.txns {
			continue
		}
		if p.event == s.start(txn) {
			actions = append(actions, action{txn, false})
		}
		if p.event == s.commit(txn) {
			actions = append(actions, action{txn, true})
		}
	}
	return actions
}
