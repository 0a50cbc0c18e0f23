package placement

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
)

// placeReplica passes the members of an ap group to its replica. An ap group has no leader, so a
// member records itself that it has come or gone.
func (c *Controller) placeReplica(ctx context.Context, id store.GroupID, r *ap.Replica) {
	c.onChange(ctx, id, never, never, func(ctx context.Context) error {
		k, ok := c.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
		if !ok {
			return nil
		}
		if err := r.Adopt(replicas.PlacementOf(k, id.Shard)); err != nil {
			return err
		}
		return errors.Join(c.learnClosed(id, r), c.advanceMember(ctx, k, id.Shard, r))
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

// Each start of a node leaves an actor in the vectors of its ap groups. Actors that have ended are
// closed: one member of the group asks all others and records the result in the catalog, from which
// all members learn it in the same order. While the catalog has no majority, or a member is away,
// nothing is closed.

const (
	// closePeriod is the interval of the checks. After a rolling restart, one check finds many
	// actors.
	closePeriod = 10 * time.Second
	closeWait   = 5 * time.Second // for all members of one group
)

// CloseActors closes actors in the groups in which it is this node's turn, until ctx ends.
func (c *Controller) CloseActors(ctx context.Context) error {
	for sleep.For(ctx, closePeriod) == nil {
		for id, found := range c.cfg.Replicas.All() {
			r, ok := found.(replicas.AP)
			if !ok {
				continue
			}
			if err := c.closeActorsOnce(ctx, id, r.Replica); err != nil {
				c.cfg.Logger.Debug("actors of a group are not closed yet", "node", c.cfg.Node, "group", id.String(), "error", err)
			}
		}
	}
	return nil
}

func (c *Controller) closeActorsOnce(ctx context.Context, id store.GroupID, r *ap.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, closeWait)
	defer cancel()
	k, ok := c.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
	if !ok {
		return nil
	}
	if missing := c.unrecorded(id, r); len(missing) > 0 {
		return c.recordMissingClosures(ctx, id, r, missing) // a member that joins waits for them
	}
	question, ok := r.Closing()
	if !ok {
		return nil
	}
	k, err := c.cfg.Catalog.Fresh(ctx, k)
	if err != nil || k.Move(id.Shard).Changes != question.Epoch {
		return err // if it is not the newest, this node will hear
	}
	after, closure, err := r.Ended(ctx, question)
	if err != nil || closure == nil {
		return err
	}
	if err = c.cfg.Catalog.Close(ctx, id, after, closure); err == nil {
		c.cfg.Logger.Info("actors of a group that run no more were closed", "node", c.cfg.Node, "group", id.String())
	}
	return err
}

// unrecorded returns the numbers of closures that a replica knows and the catalog lacks. The
// catalog may lack some after it was forced to go on without its majority.
func (c *Controller) unrecorded(id store.GroupID, r *ap.Replica) []uint64 {
	recorded := c.cfg.Catalog.Closed(id)
	return slices.DeleteFunc(slices.Clone(r.Closed(0)), func(number uint64) bool {
		return slices.ContainsFunc(recorded, func(c catalog.Closure) bool { return c.Number == number })
	})
}

func (c *Controller) recordMissingClosures(ctx context.Context, id store.GroupID, r *ap.Replica, numbers []uint64) error {
	for _, number := range numbers {
		value, err := r.Closure(number)
		if err == nil {
			err = c.cfg.Catalog.RecordClosed(ctx, catalog.Closure{Group: id, Number: number, Value: value})
		}
		if err != nil && !errors.Is(err, store.Conflict) {
			return err
		}
	}
	return nil
}

// learnClosed passes new closures to a replica.
func (c *Controller) learnClosed(id store.GroupID, r *ap.Replica) error {
	closed := c.cfg.Catalog.Closed(id)
	known := r.Closed(0)
	for _, c := range closed {
		if len(known) > 0 && c.Number <= known[len(known)-1] {
			continue
		}
		if err := r.Learn(c.Number, c.Value); err != nil {
			return err
		}
	}
	return nil
}
