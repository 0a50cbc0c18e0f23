package sessions

import (
	"context"
	"slices"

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
func unsynced(t shard.Topology, d token.Deps) token.Deps {
	return d.Select(func(group store.GroupID) bool {
		k, _ := t.KeyspaceByID(group.Keyspace)
		return k.Durability == store.OS || k.Durability == store.Memory
	})
}

// receiptsFor returns the floor's receipts for the keyspaces in d.
func receiptsFor(d token.Deps, floor *catalog.Floor) (receipts token.Deps) {
	for group := range d.All() {
		receipts = receipts.Join(floor.Deps.NewReceipt(group.Keyspace))
	}
	return receipts
}

// receiptsOfDeleted returns the receipts in seen whose keyspaces this node knows to be deleted.
func (s *Service) receiptsOfDeleted(seen token.Deps) (receipts token.Deps) {
	for _, id := range seen.Receipts() {
		knew := s.deps.knows(id) // before the look at what there is now
		if _, exists := s.cfg.Catalog.Topology().KeyspaceByID(id); knew && !exists {
			receipts = receipts.Join(seen.Receipt(id))
		}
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
	v := s.locate(ctx, unsynced(s.cfg.Catalog.Topology(), floor.Deps).Join(floor.Deps.LongerThan(longEntry)), locateWait)
	s.ask(ctx, v, s.downNodes(), (*finding).isHeld)
	s.reviseFloor(ctx, floor, v)
}

// reviseFloor applies a survey of the floor to its ap entries. It replaces closed actors by their closures and,
// without fsync, lost writes by a higher count of losses. It reports whether it has found such writes.
func (s *Service) reviseFloor(ctx context.Context, floor *catalog.Floor, v *survey) (lost bool) {
	var old, by []token.Deps
	for group, f := range v.groups {
		switch {
		case f.mode != store.AP:
		case f.isHeld():
			actors, closures := f.seen.Fold(f.held)
			old, by = append(old, actors), append(by, closures)
		case f.durability != store.Fsync && len(f.unreachable()) == 0 && f.isLost(group):
			old, by, lost = append(old, f.lacking), append(by, f.lacking.LowerTo(f.held), floor.Deps.NextLoss(group.Keyspace)), true
		}
	}
	if err := s.cfg.Catalog.ReplaceInFloor(ctx, floor, token.JoinAll(old), token.JoinAll(by)); err != nil {
		s.cfg.Logger.Debug("the floor is not revised yet", "node", s.cfg.Node, "error", err)
	}
	return lost
}

// lostByReceipts returns as lost all groups of the keyspaces that have lost writes since the receipts in seen, apart
// from those in missing, and then the catalog's group. v is the survey of seen. It also returns the current receipts.
func (s *Service) lostByReceipts(seen token.Deps, v *survey, missing []*kvpb.MissingWrites) (lost []*kvpb.MissingWrites, receipts token.Deps) {
	floor, outdated := s.cfg.Catalog.Floor().Deps, false
	for _, id := range seen.Receipts() {
		receipts = receipts.Join(floor.NewReceipt(id))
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
			held, _ := token.DepsOf(group, floor.Of(group)) // it was encoded just now
			if f := v.groups[group]; f != nil {
				held = held.Join(f.held).Join(f.seen)
			}
			m.Held = held.Of(group)
			lost = append(lost, m)
		}
	}
	if outdated {
		lost = append(lost, &kvpb.MissingWrites{KeyspaceId: store.CatalogKeyspace, Lost: true, Held: seen.Mark().Join(receipts).Of(store.CatalogGroup)})
	}
	return lost, receipts
}
