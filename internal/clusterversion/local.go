package clusterversion

import (
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// Local is the version that a node has recorded in its data directory. Its storage and its replicas follow
// it. It is safe for concurrent use. A nil Local has the newest version, for data that no other release reads.
type Local struct {
	version atomic.Uint32

	mu     sync.Mutex // held by Raise
	raised wake.Broadcast
}

// NewLocal returns a Local that begins at v.
func NewLocal(v Version) *Local {
	l := new(Local)
	l.version.Store(uint32(v))
	return l
}

// Get returns the version.
func (l *Local) Get() Version {
	if l == nil {
		return Newest
	}
	return Version(l.version.Load())
}

// Allows reports whether the version allows f.
func (l *Local) Allows(f Feature) bool { return l.Get().Allows(f) }

// Raise sets the version to v, unless it is higher already. The caller must have recorded v on disk.
func (l *Local) Raise(v Version) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v > l.Get() {
		l.version.Store(uint32(v))
		l.raised.All()
	}
}

// Raised returns a channel that is closed when the version is next raised. Call it before Get or Allows.
func (l *Local) Raised() <-chan struct{} {
	if l == nil {
		return nil
	}
	return l.raised.Next()
}
