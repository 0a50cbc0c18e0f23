package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
)

// topologyLag is the time within which a client learns of a migration: two of its periodic refreshes.
const topologyLag = 12 * time.Second

// keyspaceAges records since when each keyspace has had its ID.
type keyspaceAges struct {
	mu     sync.Mutex
	byName map[string]keyspaceAge
}

type keyspaceAge struct {
	id, origin uint64
	since      time.Time // zero if the node has known no other ID since its start
}

// NoteKeyspaces must be called with each new topology of the node.
func (s *Service) NoteKeyspaces(t shard.Topology) {
	s.ages.mu.Lock()
	defer s.ages.mu.Unlock()
	byName := make(map[string]keyspaceAge, len(t.Keyspaces))
	for _, k := range t.Keyspaces {
		age, known := s.ages.byName[k.Name]
		if known && age.id != k.ID {
			age.since = time.Now()
		}
		byName[k.Name] = keyspaceAge{k.ID, k.Origin(), age.since}
	}
	s.ages.byName = byName
}

// withKeyspaceID ties a call to the keyspace ID from which its caller has derived it. A caller that names a shard
// without an ID would scan only some of the new groups. So it is presumed to mean the old groups until it has had
// time to learn of a migration.
func (s *Service) withKeyspaceID(ctx context.Context, name string, id uint64, namesShard bool) (context.Context, error) {
	if id == 0 && !namesShard {
		return ctx, nil
	}
	s.ages.mu.Lock()
	k := s.ages.byName[name]
	s.ages.mu.Unlock()
	switch {
	case id == 0 && time.Since(k.since) < topologyLag:
		id = k.origin
	case id == 0:
		id = k.id
	case id < k.origin: // the caller has also chosen the entries of its session for that ID
		return ctx, protocol.KeyspaceRecreated(name)
	default: // the node's client may learn of a deletion before NoteKeyspaces does
		return protocol.WithCallersKeyspaceID(ctx, name, id), nil
	}
	return protocol.WithKeyspaceID(ctx, name, id), nil
}
