package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// farewell is how long a removed node has to learn that it was removed, before the catalog's group
// goes on without it.
const farewell = 2 * time.Second

// manageCatalog manages the members of the catalog's group and, on its leader, the cluster: every
// recorded node becomes a member, leaving nodes are removed, and groups that lack a member get one.
func (n *Node) manageCatalog(ctx context.Context) error {
	s := catalogManager{Node: n, seen: make(map[string]time.Time)}
	n.onChange(ctx, store.CatalogGroup, n.system.LeaderChanged, n.members.Changed, func(ctx context.Context) error {
		n.checkReady()
		if n.system.Status().Role != "leader" {
			return nil
		}
		if n.draining.Load() && len(others(n.system.Status())) > 0 {
			return n.transferLeadership(ctx, n.system)
		}
		return s.readState(ctx)
	})
	return nil
}

// catalogManager does the work of the catalog's leader for the cluster. It changes records only with
// conditional writes, so two nodes that believe to lead do no harm.
type catalogManager struct {
	*Node
	seen map[string]time.Time // since when a node that was removed is a member of the catalog's group
}

func (s *catalogManager) readState(ctx context.Context) error {
	t := s.catalog.Topology()
	steps, err := s.plan(ctx, t)
	errs := []error{err}
	for _, step := range steps {
		s.cfg.Logger.Info("a group's members change", "keyspace", step.Keyspace.Name, "shard", step.Shard,
			"members", step.Members, "joining", step.Move.Joining, "leaving", step.Move.Leaving)
		errs = append(errs, s.within(ctx, func(ctx context.Context) error { return s.catalog.Begin(ctx, step) }))
	}
	for _, node := range t.Nodes {
		if removable(t, node) {
			errs = append(errs, s.within(ctx, func(ctx context.Context) error { return s.recordRemoval(ctx, node) }))
		}
	}
	if more, err := s.catalog.ForgetClosed(ctx); err != nil || more {
		errs = append(errs, cmp.Or(err, errLater))
	}
	return errors.Join(append(errs, s.manageVoters(ctx, t))...)
}

// removable reports whether a leaving or dead node can be removed now.
func removable(t shard.Topology, node shard.Node) bool {
	return node.State != shard.Member && !holds(t, node.Name)
}

// recordRemoval records that a node is removed, which ends it. Its vote in the catalog is removed
// before: of two voters the other could not record it alone.
func (s *catalogManager) recordRemoval(ctx context.Context, node shard.Node) error {
	if node.State < shard.Dead {
		if err := s.system.Demote(ctx, node.Name); err != nil {
			return err
		}
	}
	s.cfg.Logger.Info("a node is removed", "member", node.Name)
	return s.catalog.SetState(ctx, node.Name, shard.Removed)
}

// plan returns the repairs that are needed now. It asks nodes whether they can take a replica only
// if there is something to repair.
func (s *catalogManager) plan(ctx context.Context, t shard.Topology) ([]shard.Step, error) {
	wish := shard.Repair(t, func(string) bool { return true })
	if len(wish) == 0 {
		return nil, nil
	}
	there := s.askStatus(ctx, namesOf(t))
	steps := shard.Repair(t, func(name string) bool { return there[name] != nil })
	if len(there) < len(t.Nodes) {
		return steps, errLater
	}
	return steps, nil
}

func (s *catalogManager) within(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, recordWait)
	defer cancel()
	return do(ctx)
}

// manageVoters makes the members of the catalog's group those that the catalog lists.
func (s *catalogManager) manageVoters(ctx context.Context, t shard.Topology) error {
	var target []string
	for _, node := range t.Nodes {
		if node.State < shard.Dead && !removable(t, node) {
			target = append(target, node.Name)
		}
	}
	status := s.system.Status()
	if !slices.Contains(target, s.cfg.Node) {
		return nil // not recorded yet: a founder that has only begun
	}
	for _, name := range status.Members {
		known, ok := t.ByName(name)
		if ok && known.State < shard.Dead && removable(t, known) || s.catalog.Removed(name) && !s.knowsOfRemoval(ctx, name) {
			return errLater // it is on its way out, and still has to hear of it
		}
	}
	if len(status.NonVoters) == 0 && sameNames(status.Members, target) {
		return nil
	}
	absent, err := s.changeMembers(ctx, s.system, target, nil, joinTimeout)
	return errors.Join(err, absent)
}

// knowsOfRemoval reports whether a removed node has ended, or has had the time to learn of its
// removal.
func (s *catalogManager) knowsOfRemoval(ctx context.Context, name string) bool {
	since, ok := s.seen[name]
	if !ok {
		since = time.Now()
		s.seen[name] = since
	}
	return time.Since(since) > farewell || !s.answers(ctx, name)
}

// holds reports whether a group has a replica on the node.
func holds(t shard.Topology, node string) bool {
	return slices.ContainsFunc(t.Keyspaces, func(k shard.Keyspace) bool {
		return slices.ContainsFunc(k.Placement, func(members []string) bool { return slices.Contains(members, node) })
	})
}
