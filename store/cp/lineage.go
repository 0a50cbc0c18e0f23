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
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
	"github.com/dialkv/dialkv/store/cp/internal/wake"
)

// The members that a forced group has left behind may be a majority among themselves, and would elect
// a second leader. So the forced group tells them that their lineage is superseded. They then refuse
// to run until an operator discards their data, and follow the forced group from then on.

// lineage provides the lineage of a replica's state. This is a random number that each forcing
// draws, so that members which were forced separately do not communicate either. It is 0 before the
// first forcing. Every Raft connection begins with it, and every call contains it.
type lineage struct {
	node      string
	machine   *kvstate.Machine
	discarded *uint64       // the lineage whose data this replica has deleted; nil: none
	stranger  chan struct{} // has room for one; filled when a member of another lineage sends something
}

// Own returns the lineage of the state.
func (l *lineage) Own() uint64 {
	if v := l.machine.Current(); v != nil {
		return v.Lineage
	}
	return 0
}

// Admits reports whether this replica accepts messages from a member of another lineage. A replica
// without data accepts any lineage but the one whose data it has discarded.
func (l *lineage) Admits(other uint64) bool {
	v := l.machine.Current()
	switch {
	case v == nil:
		return false
	case v.Index == 0:
		return l.discarded == nil || *l.discarded != other
	case v.Lineage != other:
		wake.Notify(l.stranger)
	}
	return v.Lineage == other
}

// These limit the pause between two attempts to reach the former members.
const (
	minAnnouncePause = 100 * time.Millisecond
	maxAnnouncePause = 5 * time.Second
)

// announce tells each former member of a forced group which lineages are superseded, until ctx
// ends. It begins again whenever a member of another lineage sends something.
func (l *lineage) announce(ctx context.Context, group *raftgroup.Group) {
	for !mutant.KeepOldLineage {
		pending, superseded := l.formerMembers(ctx, group)
		for pause := minAnnouncePause; len(pending) > 0; pause = min(2*pause, maxAnnouncePause) {
			if pending = announceTo(ctx, group, pending, superseded); sleep.For(ctx, minAnnouncePause) != nil {
				return
			}
			select {
			case <-time.After(pause):
			case <-l.stranger:
				pending, superseded = l.formerMembers(ctx, group)
			case <-ctx.Done():
			}
		}
		select {
		case <-l.stranger:
		case <-ctx.Done():
			return
		}
	}
}

// formerMembers returns the other members that the group had when it was forced, and their lineages.
func (l *lineage) formerMembers(ctx context.Context, group *raftgroup.Group) (members []string, lineages []uint64) {
	v, err := l.machine.Latest(ctx)
	if err != nil {
		return nil, nil
	}
	defer v.Close()
	meta, err := v.Meta()
	if err != nil {
		group.Fail(err)
		return nil, nil
	}
	return slices.DeleteFunc(meta.GetFormerMembers(), func(name string) bool { return name == l.node }), meta.GetFormerLineages()
}

// announceTo calls the members, and returns those that have not confirmed.
func announceTo(ctx context.Context, group *raftgroup.Group, members []string, superseded []uint64) (failed []string) {
	errs := make([]error, len(members))
	var calls sync.WaitGroup
	for i, name := range members {
		calls.Go(func() { errs[i] = group.Supersede(ctx, name, superseded) })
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
	if v := r.machine.Current(); v == nil || v.Index == 0 || !slices.Contains(lineages, v.Lineage) {
		return nil
	}
	err := r.machine.SetMark(kvstate.Superseded, true)
	r.group.Fail(r.superseded())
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
	if err := markDiscarded(e, group, append(binary.BigEndian.AppendUint64(nil, lineage), 1)); err != nil {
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
