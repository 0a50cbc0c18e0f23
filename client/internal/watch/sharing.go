package watch

import (
	"sync"
	"time"

	"github.com/dialkv/dialkv/store"
)

// releaseTime is how long a node is given to release a stream that the client has closed.
const releaseTime = 100 * time.Millisecond

// sharing holds what the watchers of a client need to choose between a feed and a stream of their own. The zero value
// is ready for use, and it is safe for concurrent use.
type sharing struct {
	mu             sync.Mutex
	watchers       map[store.GroupID]int
	noStreamsUntil time.Time
}

// count adds n to the number of watchers of a group.
func (s *sharing) count(group store.GroupID, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watchers == nil {
		s.watchers = make(map[store.GroupID]int)
	}
	s.watchers[group] += n
	if s.watchers[group] == 0 {
		delete(s.watchers, group)
	}
}

// hasSeveral reports whether a group has more than one watcher.
func (s *sharing) hasSeveral(group store.GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.watchers[group] > 1
}

// reserveRoom delays new streams of single watchers, so that a feed can take the place of one that is being closed.
func (s *sharing) reserveRoom() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noStreamsUntil = time.Now().Add(2 * releaseTime)
}

// reservedFor returns how long a watcher must wait before it opens a stream. The result may be negative.
func (s *sharing) reservedFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.noStreamsUntil)
}
