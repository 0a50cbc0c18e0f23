package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
)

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

// closeActors closes actors in the groups in which it is this node's turn, until ctx ends.
func (n *Node) closeActors(ctx context.Context) error {
	for sleep.For(ctx, closePeriod) == nil {
		for id, run := range n.groups.list() {
			found, ok := run.replica()
			if !ok {
				continue
			}
			r, ok := found.(causal)
			if !ok {
				continue
			}
			if err := n.closeActorsOnce(ctx, id, r.Replica); err != nil {
				n.cfg.Logger.Debug("actors of a group are not closed yet", "node", n.cfg.Node, "group", id.String(), "error", err)
			}
		}
	}
	return nil
}

func (n *Node) closeActorsOnce(ctx context.Context, id store.GroupID, r *ap.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, closeWait)
	defer cancel()
	k, ok := n.catalog.Topology().KeyspaceByID(id.Keyspace)
	if !ok {
		return nil
	}
	if missing := n.unrecorded(id, r); len(missing) > 0 {
		return n.recordMissingClosures(ctx, id, r, missing) // a member that joins waits for them
	}
	question, ok := r.Closing()
	if !ok {
		return nil
	}
	k, err := n.catalog.Fresh(ctx, k)
	if err != nil || k.Move(id.Shard).Changes != question.Epoch {
		return err // if it is not the newest, this node will hear
	}
	after, closure, err := r.Ended(ctx, question)
	if err != nil || closure == nil {
		return err
	}
	if err = n.catalog.Close(ctx, id, after, closure); err == nil {
		n.cfg.Logger.Info("actors of a group that run no more were closed", "node", n.cfg.Node, "group", id.String())
	}
	return err
}

// unrecorded returns the numbers of closures that a replica knows and the catalog lacks. The
// catalog may lack some after it was forced to go on without its majority.
func (n *Node) unrecorded(id store.GroupID, r *ap.Replica) []uint64 {
	recorded := n.catalog.Closed(id)
	return slices.DeleteFunc(slices.Clone(r.Closed(0)), func(number uint64) bool {
		return slices.ContainsFunc(recorded, func(c catalog.Closure) bool { return c.Number == number })
	})
}

func (n *Node) recordMissingClosures(ctx context.Context, id store.GroupID, r *ap.Replica, numbers []uint64) error {
	for _, number := range numbers {
		value, err := r.Closure(number)
		if err == nil {
			err = n.catalog.RecordClosed(ctx, catalog.Closure{Group: id, Number: number, Value: value})
		}
		if err != nil && !errors.Is(err, store.Conflict) {
			return err
		}
	}
	return nil
}

// learnClosed passes new closures to a replica.
func (n *Node) learnClosed(id store.GroupID, r *ap.Replica) error {
	closed := n.catalog.Closed(id)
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
