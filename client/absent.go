package client

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/store"
)

// absentSlots is how many reads of absent keys a client remembers at most.
const absentSlots = 8192

// absentReads remembers the latest Gets that found no key.
//
// Such a Get returns the revision of the group, after which a watch can begin. The key was not
// written at that revision, so the group would refuse every write that names it in a condition. The
// client sends the condition "the key is absent" instead. If the read is forgotten, the write gets
// Conflict, and the caller reads again.
type absentReads struct {
	router *route.Router
	seed   maphash.Seed
	slots  func() *[absentSlots]atomic.Uint64 // hashes of absentRead; allocated on first use
}

type absentRead struct {
	keyspaceID    uint64 // tells apart keyspaces that had the same name
	keyspace, key string
	revision      uint64
}

func newAbsentReads(router *route.Router) absentReads {
	return absentReads{
		router: router,
		seed:   maphash.MakeSeed(),
		slots:  sync.OnceValue(func() *[absentSlots]atomic.Uint64 { return new([absentSlots]atomic.Uint64) }),
	}
}

// slot returns the hash of a read, and the slot for it.
func (a *absentReads) slot(keyspace, key string, revision uint64) (*atomic.Uint64, uint64) {
	ks, _ := a.router.Topology().Keyspace(keyspace)
	hash := maphash.Comparable(a.seed, absentRead{ks.ID, keyspace, key, revision})
	return &a.slots()[hash%absentSlots], hash
}

// noteIfAbsent remembers a Get that found no key in a cp keyspace.
func (a *absentReads) noteIfAbsent(keyspace string, item *Item) {
	if !item.Found && item.Revision > 0 {
		slot, hash := a.slot(keyspace, item.Key, item.Revision)
		slot.Store(hash)
	}
}

// wasAbsent reports whether a remembered Get found no key at the revision.
func (a *absentReads) wasAbsent(keyspace, key string, revision uint64) bool {
	slot, hash := a.slot(keyspace, key, revision)
	return slot.Load() == hash
}

// rewrite changes the conditions of c that name a revision at which their key was absent. It
// does not change the Txn that c pointed to.
func (a *absentReads) rewrite(keyspace string, c *store.Command) {
	if c.If.Kind == store.IfRevision && a.wasAbsent(keyspace, c.Key, c.If.Revision) {
		c.If = store.Condition{Kind: store.IfAbsent}
	}
	if c.Txn == nil {
		return
	}
	for i, x := range c.Txn.If {
		if x.Target == store.TargetChanged && x.Relation == store.Equal && a.wasAbsent(keyspace, x.Key, x.Number) {
			t := *c.Txn
			t.If = slices.Clone(t.If)
			t.If[i].Number = 0
			c.Txn = &t
		}
	}
}
