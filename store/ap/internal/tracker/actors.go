package tracker

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// MaxActors limits the known actors that are not in the vector. Each start of a node adds one. An
// actor beyond the limit cannot be closed before it has written.
const MaxActors = 4096

// Actors records the current and earlier actors of the members.
type Actors struct {
	own atomic.Uint64

	mu      sync.Mutex
	known   map[causal.Actor]bool           // actors named by peers, and earlier actors of this replica
	streams map[string]map[int]causal.Actor // by peer: the streams from which frames may still arrive
	opened  int
	unused  map[string][]uint64 // by member: its recent actors that ended without a write, and need no closure
}

func newActors(own []causal.Actor) *Actors {
	l := &Actors{known: map[causal.Actor]bool{}, streams: map[string]map[int]causal.Actor{}, unused: map[string][]uint64{}}
	for _, a := range own {
		l.known[a] = true
	}
	return l
}

// NoteNamed records the actors that a peer has named, except those that are closed.
func (l *Actors) NoteNamed(named []uint64, known *causal.Closures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range named {
		if !known.IsClosed(causal.Actor(a)) {
			l.note(causal.Actor(a))
		}
	}
}

// Own returns the current actor of this replica.
func (l *Actors) Own() causal.Actor { return causal.Actor(l.own.Load()) }

// SetOwn changes the actor of this replica. The old one stays known until it is closed.
func (l *Actors) SetOwn(a causal.Actor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(causal.Actor(l.own.Swap(uint64(a))))
}

// SetUnused records which recent actors of a member have ended without a write, and forgets them.
func (l *Actors) SetUnused(member string, unused []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unused[member] = unused
	for _, a := range unused {
		delete(l.known, causal.Actor(a))
	}
}

// Unused returns the last argument of SetUnused for a member.
func (l *Actors) Unused(member string) []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unused[member]
}

func (l *Actors) note(a causal.Actor) {
	for _, unused := range l.unused {
		if slices.Contains(unused, uint64(a)) {
			return
		}
	}
	if a != 0 && len(l.known) < MaxActors {
		l.known[a] = true
	}
}

// BeginReceiving records that writes are received on a stream of the peer, which runs as the actor
// a. The stream counts until the returned function is called.
func (l *Actors) BeginReceiving(peer string, a causal.Actor) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(a)
	l.opened++
	name := l.opened
	if l.streams[peer] == nil {
		l.streams[peer] = map[int]causal.Actor{}
	}
	l.streams[peer][name] = a
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.streams[peer], name)
	}
}

// Received returns the current actor of each peer from which exactly one stream is open.
func (l *Actors) Received() map[string]causal.Actor {
	l.mu.Lock()
	defer l.mu.Unlock()
	one := make(map[string]causal.Actor, len(l.streams))
	for peer, streams := range l.streams {
		if len(streams) != 1 {
			continue
		}
		for _, a := range streams {
			one[peer] = a
		}
	}
	return one
}

// All returns all known actors.
func (l *Actors) All() []causal.Actor {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.known))
}

// Forget drops the closed actors.
func (l *Actors) Forget(closed causal.Vector) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.known, func(a causal.Actor, _ bool) bool { _, ok := closed[a]; return ok })
}
