package ap

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// mostLives limits the known actors that are not in the vector. Each start of a node adds one. An
// actor beyond the limit cannot be closed before it has written.
const mostLives = 4096

// actors records the current and earlier actors of the members.
type actors struct {
	own atomic.Uint64

	mu      sync.Mutex
	known   map[causal.Actor]bool           // actors named by peers, and earlier actors of this replica
	streams map[string]map[int]causal.Actor // by peer: the streams from which frames may still arrive
	opened  int
}

func newActors(own []causal.Actor) *actors {
	l := &actors{known: map[causal.Actor]bool{}, streams: map[string]map[int]causal.Actor{}}
	for _, a := range own {
		l.known[a] = true
	}
	return l
}

// noteActors records the actors in a peer's hello, including the peer's own.
func (e *endpoint) noteActors(hello *logpb.Hello) {
	if _, known, _, err := e.views.seen(); err == nil {
		e.tracker.actors.noteNamed(append(hello.Lives, hello.Actor), known)
	}
}

// noteNamed records the actors that a peer has named, except those that are closed.
func (l *actors) noteNamed(named []uint64, known *causal.Closures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range named {
		if _, closed := known.End(causal.Actor(a)); !closed {
			l.note(causal.Actor(a))
		}
	}
}

// Own returns the current actor of this replica.
func (l *actors) Own() causal.Actor { return causal.Actor(l.own.Load()) }

// setOwn changes the actor of this replica. The old one stays known until it is closed.
func (l *actors) setOwn(a causal.Actor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(causal.Actor(l.own.Swap(uint64(a))))
}

func (l *actors) note(a causal.Actor) {
	if a != 0 && len(l.known) < mostLives {
		l.known[a] = true
	}
}

// beginReceiving records that writes are received on a stream of the peer, which runs as the actor
// a. The stream counts until the returned function is called.
func (l *actors) beginReceiving(peer string, a causal.Actor) (end func()) {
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

// received returns the current actor of each peer from which exactly one stream is open.
func (l *actors) received() map[string]causal.Actor {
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

// all returns all known actors.
func (l *actors) all() []causal.Actor {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.known))
}

// forget drops the closed actors.
func (l *actors) forget(closed causal.Vector) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.known, func(a causal.Actor, _ bool) bool { _, ok := closed[a]; return ok })
}
