package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// manageGroup makes the next changes to a cp group if this node leads it.
func (c *Controller) manageGroup(ctx context.Context, id store.GroupID, r *cp.Replica) error {
	if r.Status().Role != "leader" {
		return nil
	}
	if c.draining.Load() && len(otherVoters(r.Status())) > 0 {
		return c.transferLeadership(ctx, r)
	}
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
	move := k.Move(id.Shard)
	absent, err := c.changeMembers(ctx, r, k.Target(id.Shard), move.Joining, moveWait)
	if err != nil || move.Settled() {
		return errors.Join(err, absent)
	}
	return errors.Join(withRecordWait(ctx, func(ctx context.Context) error { return c.cfg.Catalog.Settle(ctx, k, id.Shard) }), absent)
}

// asRecorded reports whether the group has its recorded members, and no change is pending.
func asRecorded(s store.Status, k shard.Keyspace, number uint32) bool {
	return k.Move(number).Settled() && len(s.NonVoters) == 0 && sameNames(s.Members, k.Target(number))
}

func sameNames(a, b []string) bool {
	a, b = slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b))
	return slices.Equal(a, b)
}

// changeMembers changes the group's configuration, one member at a time, until its voters are the
// target. First members that are dead or have no vote go, then new ones come, then the others go,
// which serve until then. A leader that has to go hands over first, and the next one continues.
// patience limits how long one newcomer may take to catch up; it is tried again later and continues
// where it was.
//
// absent names members of the target that have no vote and do not answer. After a group was forced
// to go on without its majority, these are the lost ones. Only changes that need them as newcomers
// wait for them.
func (c *Controller) changeMembers(ctx context.Context, r *cp.Replica, target, newcomers []string, patience time.Duration) (absent, err error) {
	if len(target) == 0 {
		return nil, nil // of a record that nobody should have written
	}
	status := r.Status()
	extra := slices.DeleteFunc(slices.Clone(status.Members), func(name string) bool { return slices.Contains(target, name) })
	useless := func(name string) bool { return slices.Contains(status.NonVoters, name) || c.isGone(name) }
	for _, name := range extra {
		if useless(name) && name != c.cfg.Node {
			if err := removeVoter(ctx, r, name); err != nil {
				return nil, err
			}
		}
	}
	for _, name := range target {
		if slices.Contains(status.Members, name) && !slices.Contains(status.NonVoters, name) {
			continue
		}
		if !slices.Contains(newcomers, name) && !c.cfg.Peers.Answers(ctx, name) {
			absent = errors.Join(absent, fmt.Errorf("node: %s has no vote and does not answer", name))
			continue
		}
		switch refused := c.addVoter(ctx, r, name, patience); {
		case errors.Is(refused, store.Denied):
			absent = errors.Join(absent, refused) // one of before the forcing is there, with its data
		default:
			err = errors.Join(err, refused)
		}
	}
	if err != nil {
		return absent, err
	}
	for _, name := range extra {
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
