package sessions

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

const (
	// settlePeriod is the interval at which a node looks for dependencies to drop.
	settlePeriod = 5 * time.Second
	// crowdedPeriod is that interval while a group has noted many. It is so much longer for every
	// settleAtOnce groups that were asked last time.
	crowdedPeriod = 250 * time.Millisecond
	settleWait    = 2 * time.Second // for the members of one group
	// settleAtOnce is how many groups are asked at the same time.
	settleAtOnce = 32
)

// dropSettled drops dependencies that nobody needs to wait for, until ctx ends: from the groups of this
// node and, on the catalog's leader, from the floor.
func (s *Service) dropSettled(ctx context.Context) error {
	tick := time.NewTicker(settlePeriod)
	defer tick.Stop()
	var was token.Entries // noted
	var since time.Time
	for {
		select {
		case <-tick.C:
			s.deps.discardProofs()
		case <-s.crowded:
			if sleep.For(ctx, min(crowdedPeriod*time.Duration(1+was.Size().Groups/settleAtOnce), settlePeriod)) != nil {
				return nil
			}
		case <-ctx.Done():
			return nil
		}
		var all []token.Deps
		for _, r := range s.cfg.Replicas.All() {
			all = append(all, r.Deps())
		}
		floor := s.cfg.Catalog.Floor()
		_, leads := s.cfg.Replicas.Leader(contract.CatalogGroup)
		if leads {
			all = append(all, floor.Deps.Replace(unsynced(s.cfg.Catalog.Topology(), floor.Deps.Entries), token.Mark{}))
			s.settling.Store(floor.Revision())
		}
		noted := token.JoinAll(all)
		if !noted.Empty() || leads && !floor.Deps.Empty() {
			asked := noted.Entries
			if !leads && s.isLarge() {
				// New dependencies that are in the floor wait for a later round, by when a mark has replaced most of them.
				asked = asked.Beyond(floor.Deps.Entries).Join(asked.Within(was))
			}
			settled := s.findSettled(ctx, asked, was, time.Since(since))
			if leads {
				s.reviewFloor(ctx)
				t, ofDeleted := s.cfg.Catalog.Topology(), maps.Clone(floor.Deps.Losses)
				maps.DeleteFunc(ofDeleted, func(id, _ uint64) bool { _, exists := t.KeyspaceByID(id); return exists })
				s.compactFloor(ctx, 0, floor.Revision(), token.Deps{Entries: settled.Beyond(unsynced(t, settled)), Losses: ofDeleted})
			}
			s.dropDependencies(ctx, settled)
			wake.Notify(s.untidy) // tidy spills the dependencies that remain
		}
		was, since = noted.Entries, time.Now()
	}
}

// inParallel calls do for each group, settleAtOnce at a time, and starts no more calls once ctx has ended.
func inParallel(ctx context.Context, groups []store.GroupID, do func(store.GroupID)) {
	var running errgroup.Group
	running.SetLimit(settleAtOnce)
	for _, group := range groups {
		running.Go(func() error {
			if ctx.Err() == nil {
				do(group)
			}
			return nil
		})
	}
	_ = running.Wait() // no call returns an error
}

// findSettled returns the dependencies that nobody needs to wait for, among those noted just now
// and those that were noted as long ago as ago. It asks groups for at most twice settleWait.
func (s *Service) findSettled(ctx context.Context, noted, was token.Entries, ago time.Duration) token.Entries {
	limited, cancel := context.WithTimeout(ctx, 2*settleWait)
	defer cancel()
	began, down := time.Now(), s.downNodes()
	_, settled := s.deps.progress()
	placed := s.locate(limited, noted.Beyond(settled), settleWait)
	t := s.cfg.Catalog.Topology()
	var mu sync.Mutex
	var found []token.Entries
	// The order is that of a map, so that silent groups do not delay the same others in every round.
	groups := slices.DeleteFunc(slices.Collect(maps.Keys(placed.groups)), func(group store.GroupID) bool {
		f := placed.groups[group] // the leader of a cp group would wait for all members
		return f.mode == store.CP && slices.ContainsFunc(f.members, func(node string) bool { return slices.Contains(down, node) })
	})
	inParallel(limited, groups, func(group store.GroupID) {
		entry, _ := s.settledOf(limited, t, group, was.Of(group), ago+time.Since(began), down) // the next round asks again
		if one, err := token.EntriesOf(group, entry); err == nil && entry != nil {
			mu.Lock()
			defer mu.Unlock()
			found = append(found, one)
			delete(placed.groups, group)
		}
	})
	settled = s.ofUnchangedGroups(ctx, t, token.JoinAll(found).Join(s.findUndone(ctx, t, placed)))
	now := s.cfg.Catalog.Topology()
	s.formers.forgetDeleted(now)
	return s.deps.addSettled(settled, func(group store.GroupID) bool {
		_, ok := now.KeyspaceByID(group.Keyspace)
		return ok
	}).Join(placed.deleted)
}

// findUndone completes a survey of groups that cannot settle, and returns the entries that a restore or a loss has
// undone. These need not wait for a node that is down: they would only fail the sessions that inherit them.
func (s *Service) findUndone(ctx context.Context, t shard.Topology, v *survey) (undone token.Entries) {
	s.ask(ctx, v, s.slowNodes(), func(f *finding) bool { return f.isHeld() || f.mode == store.CP && len(f.answered) > 0 })
	for group, f := range v.groups {
		k, _ := t.KeyspaceByID(group.Keyspace)
		if f.mode == store.CP && f.lost {
			undone = undone.Join(f.held.EpochStarts())
		} else if f.isLost(group) && len(f.unreachable()) == 0 && slices.Equal(f.members, k.Members(group.Shard)) {
			undone = undone.Join(f.lacking.Actors())
		}
	}
	return undone
}

// downNodes returns the nodes of the catalog that gossip does not list as alive.
func (s *Service) downNodes() []string {
	alive := make(map[string]bool)
	for _, m := range s.cfg.Members.List() {
		alive[m.Name] = true
	}
	return slices.DeleteFunc(catalog.NodeNames(s.cfg.Catalog.Topology()), func(name string) bool { return alive[name] })
}

// settledOf asks the members that a group has in t, one after the other, unless a former member may still
// have a replica.
func (s *Service) settledOf(ctx context.Context, t shard.Topology, group store.GroupID, was store.Entry, ago time.Duration, down []string) (store.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, settleWait)
	defer cancel()
	began := time.Now()
	k, _ := t.KeyspaceByID(group.Keyspace)
	members := k.Members(group.Shard)
	ask := func(node string) (store.Entry, error) {
		ago := ago + time.Since(began)
		switch r, here := s.cfg.Replicas.Find(group); {
		case node == s.cfg.Node && here:
			return r.Settled(ctx, was, ago)
		case node == s.cfg.Node:
			return nil, &store.Error{Code: store.NotFound}
		case slices.Contains(down, node):
			return nil, &store.Error{Code: store.Unavailable, Msg: node + " is down"}
		}
		return s.cfg.Pool.Settled(ctx, node, group, was, ago, t.Revision)
	}
	if err := s.formers.check(t, group, func(node string) error { _, err := ask(node); return err }); err != nil {
		return nil, err
	}
	if i := slices.Index(members, s.cfg.Topology.Get().Leaders[group]); i > 0 {
		members = slices.Concat(members[i:], members[:i])
	}
	var err error = &store.Error{Code: store.Unavailable, Msg: "no member knows"}
	for _, member := range members {
		var e store.Entry
		if e, err = ask(member); err == nil && e != nil {
			return e, nil
		}
	}
	return nil, err
}

// dropDependencies tells the groups of this node to drop what is settled, and marks that stand for
// nothing any more.
func (s *Service) dropDependencies(ctx context.Context, settled token.Entries) {
	ctx, cancel := context.WithTimeout(ctx, settleWait)
	defer cancel()
	inParallel(ctx, s.cfg.Replicas.IDs(), func(id store.GroupID) {
		r, ok := s.cfg.Replicas.Find(id)
		if !ok {
			return
		}
		noted := r.Deps()
		old := token.Deps{Entries: noted.Entries.Within(settled)}
		if !s.cfg.Catalog.Floor().Needs(noted.Mark) {
			old.Mark = noted.Mark
		}
		if old.Empty() {
			return
		}
		if err := r.Settle(ctx, old); err != nil {
			s.cfg.Logger.Debug("what a group depends on elsewhere is not dropped yet", "node", s.cfg.Node, "group", id.String(), "error", err)
		}
	})
}
