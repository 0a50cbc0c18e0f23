package admission

import (
	"maps"
	"sync"
	"sync/atomic"
)

// leastGates is the number of gates from which on idle ones are dropped.
const leastGates = 1024

// Gates holds a gate for each key. The zero value is ready for concurrent use.
type Gates[K comparable] struct {
	mu      sync.Mutex
	all     map[K]*Gate
	pruneAt int
	calls   atomic.Int64
}

// Of returns the gate of a key. limits apply if the gate is new.
func (s *Gates[K]) Of(key K, limits Limits) *Gate {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.all[key]; g != nil {
		return g
	}
	if s.all == nil {
		s.all = make(map[K]*Gate)
	}
	if len(s.all) >= max(s.pruneAt, leastGates) {
		maps.DeleteFunc(s.all, func(_ K, g *Gate) bool { return g.idle() })
		s.pruneAt = 2 * len(s.all)
	}
	g := newGate(limits, &s.calls)
	s.all[key] = g
	return g
}

func (g *Gate) idle() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.queue.calls == 0
}
