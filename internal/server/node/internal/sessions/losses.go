package sessions

import (
	"context"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// A restart can lose the writes of a keyspace without fsync, also those in the floor. So they stay in the floor
// until they are lost, and then the floor counts the loss. A session that has left such writes there has a receipt
// with the count of that time, by which it learns of the loss.

// unsynced returns the part of d that belongs to keyspaces without fsync.
func unsynced(t shard.Topology, d token.Entries) token.Entries {
	return d.Select(func(group store.GroupID) bool {
		k, _ := t.KeyspaceByID(group.Keyspace)
		return k.Durability == store.OS || k.Durability == store.Memory
	})
}

// receiptsFor returns the floor's receipts for the keyspaces in d.
func receiptsFor(d token.Entries, floor *catalog.Floor) token.Counts {
	receipts := make(token.Counts)
	for group := range d.Groups() {
		receipts[group.Keyspace] = floor.Deps.Losses[group.Keyspace]
	}
	return receipts
}

// longEntry is the number of components from which a stored entry is shortened. Each start of a node adds one.
const longEntry = 32

// reviewFloor compares the floor's long entries, and those of keyspaces without fsync, with what the members hold.
func (s *Service) reviewFloor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	floor := s.cfg.Catalog.Floor()
	v := s.locate(ctx, unsynced(s.cfg.Catalog.Topology(), floor.Deps.Entries).Join(floor.Deps.Entries.LongerThan(longEntry)), locateWait)
	s.ask(ctx, v, s.downNodes(), (*finding).isHeld)
	s.reviseFloor(ctx, floor, v)
}

// reviseFloor applies a survey of the floor to its ap entries. It replaces closed actors by their closures and,
// without fsync, lost writes by a higher count of losses. It reports whether it has found such writes.
func (s *Service) reviseFloor(ctx context.Context, floor *catalog.Floor, v *survey) (lost bool) {
	var old, by []token.Entries
	losses := make(token.Counts)
	for group, f := range v.groups {
		switch {
		case f.mode != store.AP:
		case f.isHeld():
			actors, closures := f.seen.Fold(f.held)
			old, by = append(old, actors), append(by, closures)
		case f.durability != store.Fsync && len(f.unreachable()) == 0 && f.isLost(group):
			old, by = append(old, f.lacking), append(by, f.lacking.LowerTo(f.held))
			losses[group.Keyspace] = floor.Deps.Losses[group.Keyspace] + 1
		}
	}
	if err := s.cfg.Catalog.ReplaceInFloor(ctx, floor, token.Deps{Entries: token.JoinAll(old)}, token.Deps{Entries: token.JoinAll(by), Losses: losses}); err != nil {
		s.cfg.Logger.Debug("the floor is not revised yet", "node", s.cfg.Node, "error", err)
	}
	return len(losses) > 0
}

// lostByReceipts returns as lost all groups of the keyspaces that have lost writes since the receipts in seen, apart
// from those in missing, and then the catalog's group. v is the survey of seen. It also returns the current receipts.
func (s *Service) lostByReceipts(seen token.Deps, v *survey, missing []*kvpb.MissingWrites) (lost []*kvpb.MissingWrites, receipts token.Counts) {
	floor, outdated := s.cfg.Catalog.Floor().Deps, false
	receipts = make(token.Counts)
	for _, id := range slices.Sorted(maps.Keys(seen.Receipts)) {
		receipts[id] = floor.Losses[id]
		if !floor.LostSince(seen, id) {
			continue
		}
		outdated = true
		k, _ := s.cfg.Catalog.Topology().KeyspaceByID(id)
		for n := range k.Groups {
			if slices.ContainsFunc(missing, func(m *kvpb.MissingWrites) bool { return m.GetKeyspaceId() == id && m.GetShard() == n }) {
				continue
			}
			m, group := &kvpb.MissingWrites{KeyspaceId: id, Shard: n, Lost: true}, store.GroupID{Keyspace: id, Shard: n}
			held := floor.Entries.Only(group)
			if f := v.groups[group]; f != nil {
				held = held.Join(f.held).Join(f.seen)
			}
			m.Held = held.Of(group)
			lost = append(lost, m)
		}
	}
	if outdated {
		lost = append(lost, &kvpb.MissingWrites{KeyspaceId: contract.CatalogKeyspace, Lost: true, Held: token.Deps{Mark: seen.Mark, Receipts: receipts}.Of(contract.CatalogGroup)})
	}
	return lost, receipts
}
