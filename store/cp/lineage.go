package cp

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// The members that a forced group has left behind may be a majority among themselves, and would elect
// a second leader. So the forced group tells them that their lineage is superseded. They then refuse
// to run until an operator discards their data, and follow the forced group from then on.

// lineage provides the lineage of a replica's state. This is a random number that each forcing
// draws, so that members which were forced separately do not communicate either. It is 0 before the
// first forcing. Every Raft connection begins with it, and every call contains it.
type lineage struct{ of *machine }

func (l lineage) own() uint64 {
	if v := l.of.views.Load(); v != nil {
		return v.lineage
	}
	return 0
}

// admits reports whether this replica accepts messages from a member of another lineage. A replica
// without data accepts any lineage but the one whose data it has discarded.
func (l lineage) admits(other uint64) bool {
	v := l.of.views.Load()
	switch {
	case v == nil:
		return false
	case v.index == 0:
		return l.of.discarded == nil || *l.of.discarded != other
	case v.lineage != other:
		notify(l.of.stranger)
	}
	return v.lineage == other
}

// These limit the pause between two attempts to reach the former members.
const (
	minAnnouncePause = 100 * time.Millisecond
	maxAnnouncePause = 5 * time.Second
)

// announceLineage tells each former member of a forced group which lineages are superseded, until ctx
// ends. It begins again whenever a member of another lineage sends something.
func (r *Replica) announceLineage(ctx context.Context) {
	for !mutant.KeepOldLineage {
		pending, superseded := r.formerMembers(ctx)
		for pause := minAnnouncePause; len(pending) > 0; pause = min(2*pause, maxAnnouncePause) {
			if pending = r.announceTo(ctx, pending, superseded); sleep.For(ctx, minAnnouncePause) != nil {
				return
			}
			select {
			case <-time.After(pause):
			case <-r.machine.stranger:
				pending, superseded = r.formerMembers(ctx)
			case <-ctx.Done():
			}
		}
		select {
		case <-r.machine.stranger:
		case <-ctx.Done():
			return
		}
	}
}

// formerMembers returns the other members that the group had when it was forced, and their lineages.
func (r *Replica) formerMembers(ctx context.Context) (members []string, lineages []uint64) {
	v, err := r.wait(ctx, func(*view) bool { return true })
	if err != nil {
		return nil, nil
	}
	defer v.Close()
	meta, err := v.state()
	if err != nil {
		r.fail(err)
	}
	return slices.DeleteFunc(meta.GetFormerMembers(), func(name string) bool { return name == r.cfg.Node }), meta.GetFormerLineages()
}

// announceTo calls the members, and returns those that have not confirmed.
func (r *Replica) announceTo(ctx context.Context, members []string, superseded []uint64) (failed []string) {
	ctx, cancel := context.WithTimeout(ctx, transportTimeout)
	defer cancel()
	errs := make([]error, len(members))
	var calls sync.WaitGroup
	for i, name := range members {
		calls.Go(func() { _, errs[i] = r.call(ctx, name, &logpb.CPRequest{Superseded: superseded}) })
	}
	calls.Wait()
	for i, name := range members {
		if errs[i] != nil {
			failed = append(failed, name)
		}
	}
	return failed
}

// supersede ends the replica for good if its lineage is one of those given.
func (r *Replica) supersede(lineages []uint64) error {
	if v := r.machine.views.Load(); v == nil || v.index == 0 || !slices.Contains(lineages, v.lineage) {
		return nil
	}
	err := r.mark(keySuperseded)
	r.fail(r.superseded())
	return err
}

func (r *Replica) superseded() error {
	return &store.Error{
		Code: store.Unavailable, Group: r.cfg.Group, Node: r.cfg.Node,
		Msg: "the group was recovered from another node, and this replica has the history from before",
		Try: "stop the remaining nodes, and kvctl cluster recover with all of them",
	}
}

// The marks of discarded replicas are outside their groups, whose rows are all deleted. A mark is the
// discarded lineage, and one more byte until the deletion is complete.
const spaceDiscarded = 'd'

// Discard deletes a stopped member of a group that was forced to go on with another one. The member
// starts empty the next time. It then follows any leader but one of the given lineage, and ignores
// Config.Bootstrap. If Discard is interrupted, the next Open completes it.
func Discard(e *engine.Engine, group store.GroupID, lineage uint64) error {
	if err := markDiscarded(e, group, append(numberKey(lineage), 1)); err != nil {
		return err
	}
	_, err := discardedLineage(e, group)
	return err
}

func markDiscarded(e *engine.Engine, group store.GroupID, mark []byte) error {
	b := e.Space(store.GroupID{}, spaceDiscarded).Batch()
	b.Set([]byte(group.String()), mark)
	return b.Commit(true)
}

// discardedLineage returns the lineage whose data this node has discarded, or nil. It completes the
// deletion if necessary.
func discardedLineage(e *engine.Engine, group store.GroupID) (*uint64, error) {
	mark, found, err := e.Space(store.GroupID{}, spaceDiscarded).Get([]byte(group.String()))
	if err != nil || !found {
		return nil, err
	}
	if len(mark) < 8 {
		return nil, fmt.Errorf("%w: the mark of the discarded group %v", engine.ErrCorrupt, group)
	}
	if len(mark) > 8 {
		if err := e.Drop(group); err != nil {
			return nil, err
		}
		if err := errors.Join(Remove(e, group), e.SyncFolder("snapshots"), e.SyncFolder()); err != nil {
			return nil, err
		}
		err = markDiscarded(e, group, mark[:8])
	}
	return new(binary.BigEndian.Uint64(mark)), err
}
