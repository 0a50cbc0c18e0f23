package txn

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Watch is the state of a key at a strong read.
type Watch struct {
	Found    bool
	Revision uint64 // that wrote the key last; if the key was absent, that of its group
}

// Matches reports whether a read shows the key in the same state. An absent key may still have been written in
// between, which only the condition tells.
func (w Watch) Matches(found bool, revision uint64) bool {
	return found == w.Found && (!found || revision == w.Revision)
}

// condition returns the comparison that the key has not been written since the read.
func (w Watch) condition(key string) store.Compare {
	switch {
	case w.Found:
		return client.ChangedAt(key, w.Revision)
	case mutant.WatchMissesDeletes:
		return client.Absent(key)
	}
	return store.Compare{Key: key, Target: store.TargetDeleted, Relation: store.Less, Number: w.Revision + 1}
}

// conditions returns the comparisons that no watched key has been written.
func (j Job) conditions() (list []store.Compare) {
	for key, w := range j.Watched {
		list = append(list, w.condition(key))
	}
	return list
}

// watchesAbsentKey reports whether one of the watched keys was absent.
func (j Job) watchesAbsentKey() bool {
	for _, w := range j.Watched {
		if !w.Found {
			return true
		}
	}
	return false
}

// checkWatched returns ErrChanged if a watched key has been written.
func (j Job) checkWatched(ctx context.Context) error {
	r, err := j.Keyspace.Txn(ctx, store.Txn{If: j.conditions()}, client.In(j.Session))
	if err == nil && !r.Held {
		return ErrChanged
	}
	return AsRead(err)
}
