package clusterversion

import "sync/atomic"

// Local is the version that a node has recorded in its data directory. Its replicas follow it.
// It is safe for concurrent use. A nil Local has the newest version, for data that no other release reads.
type Local struct{ version atomic.Uint32 }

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
func (l *Local) Allows(f Feature) bool { return l.Get() >= Version(f) }

// Raise sets the version to v, unless it is higher already. The caller must have recorded v on disk.
func (l *Local) Raise(v Version) {
	for old := l.version.Load(); Version(old) < v && !l.version.CompareAndSwap(old, uint32(v)); {
		old = l.version.Load()
	}
}
