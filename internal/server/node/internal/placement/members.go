package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
	"github.com/dialkv/dialkv/store/cp"
)

// manageGroup makes the next changes to a cp group that this node leads.
func (c *Controller) manageGroup(ctx context.Context, id store.GroupID, r *cp.Replica) error {
	k, ok := c.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
	if !ok || asRecorded(r.Status(), k, id.Shard) {
		return nil
	}
	// The newest record decides.
	k, err := c.cfg.Catalog.Fresh(ctx, k)
	if errors.Is(err, store.NoSuchKeyspace) {
		return nil
	}
	if err != nil {
		return err
	}
	move, target := k.Move(id.Shard), k.Target(id.Shard)
	if move.Generation > c.cfg.Replicas.Generation(id) {
		return nil // the group was reset without this replica, which is about to be dropped
	}
	if len(move.Newcomers()) > 0 && slices.Contains(move.Leaving, c.cfg.Node) && c.handOver(ctx, r, target) {
		return errLater
	}
	extra := slices.DeleteFunc(slices.Clone(r.Status().Members), func(name string) bool { return slices.Contains(target, name) })
	absent, err := c.changeMembers(ctx, r, memberChange{target: target, extra: extra, newcomers: move.Joining, patience: moveWait})
	if err != nil || move.Settled() {
		return errors.Join(err, absent)
	}
	return errors.Join(withRecordWait(ctx, func(ctx context.Context) error { return c.cfg.Catalog.Settle(ctx, k, id.Shard) }), absent)
}

// handOver transfers leadership to a voter that stays, and reports whether it has succeeded. A leader that
// is being replaced does so first. Its successor can then remove it as soon as the newcomer votes, so that
// the group has a voter too many only for a moment.
func (c *Controller) handOver(ctx context.Context, r *cp.Replica, target []string) bool {
	ctx, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	g := c.describe(r)
	g.status.Members = slices.DeleteFunc(g.status.Members, func(name string) bool { return !slices.Contains(target, name) })
	to, ok := shard.Successor(c.askVoters(ctx, g))
	return ok && !to.LastResort && r.Transfer(ctx, to.Name) == nil
}

// asRecorded reports whether the group has its recorded members, and no change is pending.
func asRecorded(s contract.Status, k shard.Keyspace, number uint32) bool {
	return k.Move(number).Settled() && len(s.NonVoters) == 0 && sameNames(s.Members, k.Target(number))
}

func sameNames(a, b []string) bool {
	a, b = slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b))
	return slices.Equal(a, b)
}

// memberChange describes the intended configuration of a cp group.
type memberChange struct {
	target    []string // the voters afterwards
	extra     []string // the members to remove
	newcomers []string // of target: those that are waited for even if they do not answer
	// patience limits how long one newcomer may take to catch up. It is tried again later, and continues
	// where it was.
	patience time.Duration
}

// changeMembers changes the group's configuration, one member at a time, until its voters are the
// target. First members that are dead or have no vote go, then new ones come, then the others go,
// which serve until then. A leader that has to go hands over first, and the next one continues.
//
// absent names members of the target that have no vote and do not answer. After a group was forced
// to go on without its majority, these are the lost ones. Only changes that need them as newcomers
// wait for them.
func (c *Controller) changeMembers(ctx context.Context, r *cp.Replica, change memberChange) (absent, err error) {
	if len(change.target) == 0 {
		return nil, nil // of a record that nobody should have written
	}
	status := r.Status()
	useless := func(name string) bool { return slices.Contains(status.NonVoters, name) || c.isGone(name) }
	for _, name := range change.extra {
		if useless(name) && name != c.cfg.Node {
			if err := removeVoter(ctx, r, name); err != nil {
				return nil, err
			}
		}
	}
	for _, name := range change.target {
		if slices.Contains(status.Members, name) && !slices.Contains(status.NonVoters, name) {
			continue
		}
		if !slices.Contains(change.newcomers, name) && !c.cfg.Peers.Answers(ctx, name) {
			absent = errors.Join(absent, fmt.Errorf("node: %s has no vote and does not respond", name))
			continue
		}
		switch refused := c.addVoter(ctx, r, name, change.patience); {
		case errors.Is(refused, store.Denied):
			absent = errors.Join(absent, refused) // one of before the forcing is there, with its data
		default:
			err = errors.Join(err, refused)
		}
	}
	if err != nil {
		return absent, err
	}
	for _, name := range change.extra {
		if err := removeVoter(ctx, r, name); err != nil {
			return absent, err
		}
	}
	return absent, nil
}

// addVoter makes a node a voter.
func (c *Controller) addVoter(ctx context.Context, r *cp.Replica, name string, patience time.Duration) error {
	ctx, cancel := c.untilCatalogChanges(ctx, patience)
	defer cancel()
	return r.Join(ctx, name)
}

// isGone reports whether the catalog says that the node is dead or removed.
func (c *Controller) isGone(name string) bool {
	known, ok := c.cfg.Catalog.Topology().ByName(name)
	return !ok || known.State >= shard.Dead
}

func removeVoter(ctx context.Context, r *cp.Replica, name string) error {
	return withRecordWait(ctx, func(ctx context.Context) error { return r.Remove(ctx, name) })
}

// placeReplica passes the members of an ap group to its replica. An ap group has no leader, so a
// member records itself that it has come or gone.
func (c *Controller) placeReplica(ctx context.Context, id store.GroupID, r *ap.Replica) {
	c.onChange(ctx, id, never, never, func(ctx context.Context) error {
		k, ok := c.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
		if !ok || k.Move(id.Shard).Generation > c.cfg.Replicas.Generation(id) {
			return nil // the replica is about to be dropped
		}
		if err := r.Adopt(replicas.PlacementOf(k, id.Shard)); err != nil {
			return err
		}
		return errors.Join(c.LearnClosed(id, r), c.advanceMember(ctx, k, id.Shard, r))
	})
}

// advanceMember makes the next step of a member that comes or goes. A member goes only after its
// replacement has come.
func (c *Controller) advanceMember(ctx context.Context, k shard.Keyspace, s uint32, r *ap.Replica) error {
	m, me := k.Move(s), c.cfg.Node
	switch {
	case slices.Contains(m.Newcomers(), me):
		return c.recordStep(ctx, moveWait, r.CatchUp, func(ctx context.Context) error { return c.cfg.Catalog.Entered(ctx, k, s, me) })
	case slices.Contains(m.Leaving, me) && len(m.Newcomers()) == 0 && len(k.Target(s)) > 0:
		return c.recordStep(ctx, recordWait, r.Leave, func(ctx context.Context) error { return c.cfg.Catalog.Left(ctx, k, s, me) })
	}
	return nil
}

// recordStep waits until a step is complete, unless the catalog changes before, and then records it.
func (c *Controller) recordStep(ctx context.Context, patience time.Duration, wait, record func(context.Context) error) error {
	news, cancel := c.untilCatalogChanges(ctx, patience)
	err := wait(news)
	changed := errors.Is(news.Err(), context.Canceled)
	cancel()
	if err != nil && changed {
		return errLater
	}
	if err != nil {
		return err
	}
	return withRecordWait(ctx, record)
}
