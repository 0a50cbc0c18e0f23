package placement

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
)

// Each start of a node leaves an actor in the vectors of its ap groups. Actors that have ended are
// closed: one member of the group asks all others and records the result in the catalog, from which
// all members learn it in the same order. While the catalog has no majority, nothing is closed.

const (
	// closePeriod is the interval of the checks. After a rolling restart, one check finds many
	// actors.
	closePeriod = 10 * time.Second
	closeWait   = 5 * time.Second // for all members of one group
	// The pause between the checks of crowded groups doubles from the first of these to the second. A node that keeps
	// crashing may never run for a whole period.
	minCrowdedPause, maxCrowdedPause = 10 * time.Millisecond, time.Second
	closeAtOnce                      = 16 // groups
)

// CloseActors closes actors in the groups that are crowded or in which it is this node's turn, until ctx ends.
func (c *Controller) CloseActors(ctx context.Context) error {
	next := time.Now().Add(closePeriod)
	for pause := minCrowdedPause; sleep.For(ctx, min(pause, time.Until(next))) == nil; {
		due := !time.Now().Before(next)
		if c.closeInGroups(ctx, due); due {
			next = time.Now().Add(closePeriod)
		}
		// The pause begins to grow when the node has its replicas, or after one period.
		if due || pause > minCrowdedPause || len(c.cfg.Replicas.IDs()) > 0 {
			pause = min(2*pause, maxCrowdedPause)
		}
	}
	return nil
}

// closeInGroups closes actors in all ap groups, or only in the crowded ones.
func (c *Controller) closeInGroups(ctx context.Context, all bool) {
	var running errgroup.Group
	running.SetLimit(closeAtOnce)
	for id, found := range c.cfg.Replicas.All() {
		if r, ok := found.(replicas.AP); ok && (all || r.Crowded()) {
			running.Go(func() error {
				if err := c.closeActorsOnce(ctx, id, r.Replica); err != nil {
					c.cfg.Logger.Debug("actors of a group are not closed yet", "node", c.cfg.Node, "group", id.String(), "error", err)
				}
				return nil
			})
		}
	}
	_ = running.Wait() // no call returns an error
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
	recorded, known := c.cfg.Catalog.Closed(id), r.Closed(0)
	if n := len(known); n == 0 || n <= len(recorded) && recorded[n-1].Number == known[n-1] {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(known), func(number uint64) bool {
		_, found := catalog.SearchClosure(recorded, number)
		return found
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

// LearnClosed passes new closures to a replica.
func (c *Controller) LearnClosed(id store.GroupID, r *ap.Replica) error {
	closed := c.cfg.Catalog.Closed(id)
	if known := r.Closed(0); len(known) > 0 {
		next, _ := catalog.SearchClosure(closed, known[len(known)-1]+1)
		closed = closed[next:]
	}
	for _, c := range closed {
		if err := r.Learn(c.Number, c.Value); err != nil {
			return err
		}
	}
	return nil
}
