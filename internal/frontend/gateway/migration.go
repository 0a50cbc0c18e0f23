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
	since      time.Time
}

// NoteKeyspaces must be called with each new topology of the node.
func (s *Service) NoteKeyspaces(t shard.Topology) {
	s.ages.mu.Lock()
	defer s.ages.mu.Unlock()
	byName := make(map[string]keyspaceAge, len(t.Keyspaces))
	for _, k := range t.Keyspaces {
		if byName[k.Name] = s.ages.byName[k.Name]; byName[k.Name].id != k.ID {
			byName[k.Name] = keyspaceAge{k.ID, k.Origin(), time.Now()}
		}
	}
	s.ages.byName = byName
}

// withKeyspaceID ties a call to the keyspace ID from which its caller has derived it. Clients of earlier releases
// name a shard without an ID, and would scan only some of the new groups. So they are presumed to mean the old
// groups until they have had time to learn of a migration.
func (s *Service) withKeyspaceID(ctx context.Context, name string, id uint64, namesShard bool) context.Context {
	if id == 0 && namesShard {
		s.ages.mu.Lock()
		k := s.ages.byName[name]
		s.ages.mu.Unlock()
		if id = k.id; time.Since(k.since) < topologyLag {
			id = k.origin
		}
	}
	return protocol.WithKeyspaceID(ctx, name, id)
}
