package cp

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/revision"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// If the majority of a group is lost for good, an operator can force the group to continue with the
// data of one member, which becomes its only voter (Ongaro, thesis, 4.1, leaves this to the
// operator). Acknowledged writes that this member lacks are lost, so forcing begins a new epoch, as
// a restore does. It also begins a new lineage. This keeps out former members that come back,
// because their logs may hold other entries at the same indexes.

// Held describes what a stopped member has of a group.
type Held struct {
	Group    store.GroupID
	Index    uint64   // of its last log entry, committed or not
	Term     uint64   // of that entry
	Applied  uint64   // index of the last entry that its state includes
	Revision uint64   // of its state
	Epoch    uint64   // number of restores and forcings since the group began
	Members  []string // voters, as far as it knows
	CaughtUp bool     // it has a complete state, from which the group can continue

	Lineage    uint64 // drawn by the last forcing; 0 if there was none
	Forcings   int    // how often the group was forced
	Forcing    bool   // a forcing was begun and not completed
	Superseded bool   // a forced group has told it that it was left behind
}

// withStopped opens a stopped member with the kind of log that it has, calls do, and closes it.
func withStopped(cfg Config, do func(*Replica) (Held, error)) (Held, error) {
	open, err := raftlog.Existing(cfg.Engine, cfg.Group)
	if err != nil {
		return Held{}, err
	}
	cfg.OpenLog = LogFactory(open)
	r, err := load(cfg)
	if err != nil {
		return Held{}, err
	}
	h, err := do(r)
	return h, errors.Join(err, r.group.Close())
}

// Inspect returns what a stopped member has. Nothing else may have the member open. Of cfg, Inspect
// uses the node, the group and the engine. It returns the same errors as Open.
func Inspect(cfg Config) (Held, error) { return withStopped(cfg, (*Replica).inspect) }

// ScanStopped returns the items with a prefix in the state of a stopped member. It uses cfg as Inspect does.
func ScanStopped(cfg Config, prefix string) (items []store.Item, err error) {
	_, err = withStopped(cfg, func(r *Replica) (Held, error) {
		r.machine.Start()
		defer r.machine.Close()
		v := r.machine.Current()
		for q := (store.Query{Prefix: prefix, Limit: store.MaxPage}); ; {
			page, more, err := v.List(v.Context(), q, q.Page)
			items = append(items, page.Items...)
			if err != nil || more == "" {
				return Held{}, err
			}
			q.Page = more
		}
	})
	return items, err
}

func (r *Replica) inspect() (Held, error) {
	m := r.machine.Meta()
	h := Held{Group: r.cfg.Group, Applied: m.AppliedIndex, Revision: m.Revision, Epoch: m.Epoch, CaughtUp: r.fresh.ready()}
	h.Lineage, h.Forcings = m.Lineage, len(kvstate.FormerLineages(m))
	_, h.Members = r.group.Members()
	var errs [3]error
	h.Superseded, errs[0] = r.machine.Flag(kvstate.Superseded)
	h.Forcing, errs[1] = r.machine.Flag(kvstate.Forcing)
	h.Index, h.Term, errs[2] = r.group.Last()
	return h, errors.Join(errs[:]...)
}

// Force makes this member the only voter of its group. It applies every entry of the member's log,
// including those that were not known to be committed, because some of them may have been committed
// and acknowledged. Acknowledged writes that never reached this member are lost. Tokens, watches
// and write sessions from before are refused from now on, as after a restore. Revisions continue
// above those of the lost members: see [revision.After].
//
// Force returns Unavailable for a member that has never caught up. After a crash during the call,
// or an error, the group is unchanged or forced, or the replica cannot be opened until it is forced
// again.
func Force(cfg Config) (Held, error) {
	return withStopped(cfg, func(r *Replica) (Held, error) { return r.force(r.machine.Meta().Epoch + 1) })
}

// Refound makes an empty member the only voter of a group that has lost all replicas. It forces an empty
// state, so that everything from before is refused as after [Force]. epoch must be above all epochs that the
// group has had. Its revisions continue above cfg.FirstRevision. Refound does nothing if it was completed before.
func Refound(cfg Config, epoch uint64) error {
	r, err := load(cfg)
	if err != nil {
		return err
	}
	return errors.Join(r.refound(epoch), r.group.Close())
}

func (r *Replica) refound(epoch uint64) error {
	held, err := r.inspect()
	if err != nil || held.Lineage != 0 && !held.Forcing {
		return err
	}
	if err := cmp.Or(r.group.BootstrapAlone(), r.fresh.setCaughtUp()); err != nil {
		return err
	}
	_, err = r.force(epoch)
	return err
}

func (r *Replica) force(epoch uint64) (Held, error) {
	before, err := r.inspect()
	switch {
	case err != nil:
		return Held{}, err
	case before.Index == 0 || !before.CaughtUp:
		return Held{}, r.opError(&store.Error{
			Code: store.Unavailable, Msg: fmt.Sprintf("%s joined the group and never caught up, so it has no state to recover from", r.cfg.Node),
			Try: "another member of the group, or a snapshot",
		}, "recover")
	}
	// From here on, the state may hold entries that were never committed. Until forcing is
	// complete, the replica must not run as a member of the old group.
	if err := r.machine.SetFlag(kvstate.Forcing, true); err != nil {
		return Held{}, err
	}
	members, _ := r.group.Members()
	write := func(out io.Writer, index, term uint64) error {
		next := revision.After(r.machine.Meta().Revision, r.cfg.Clock())
		if mutant.ReuseLostRevisions {
			next = r.machine.Meta().Revision + 1
		}
		return r.machine.WriteForced(out, kvstate.Forced{
			Index: index, Term: term, Revision: next, Epoch: epoch, Lineage: randomID(), Members: members,
		})
	}
	if err := r.group.Force(write); err != nil {
		return Held{}, err
	}
	if err := cmp.Or(r.machine.SetFlag(kvstate.Superseded, false), r.machine.SetFlag(kvstate.Forcing, false)); err != nil {
		return Held{}, err
	}
	return r.inspect()
}

// checkForced returns an error if a forcing of this replica was begun and not completed, or if the
// group was forced to go on without it.
func (r *Replica) checkForced() error {
	if superseded, err := r.machine.Flag(kvstate.Superseded); superseded || err != nil {
		return cmp.Or(err, r.superseded())
	}
	forcing, err := r.machine.Flag(kvstate.Forcing)
	if forcing {
		err = &store.Error{
			Code: store.Invalid, Group: r.cfg.Group, Msg: "a forced recovery of the group from this member was interrupted",
			Try: "the same command of recovery once more",
		}
	}
	return err
}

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
		pending, superseded := l.formerMembers(group)
		for pause := minAnnouncePause; len(pending) > 0; pause = min(2*pause, maxAnnouncePause) {
			if pending = group.Supersede(ctx, pending, superseded); sleep.For(ctx, minAnnouncePause) != nil {
				return
			}
			select {
			case <-time.After(pause):
			case <-l.stranger:
				pending, superseded = l.formerMembers(group)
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
func (l *lineage) formerMembers(group *raftgroup.Group) (members []string, lineages []uint64) {
	v, err := l.machine.Latest()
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

// supersede ends the replica for good if its lineage is one of those given.
func (r *Replica) supersede(lineages []uint64) error {
	if v := r.machine.Current(); v == nil || v.Index == 0 || !slices.Contains(lineages, v.Lineage) {
		return nil
	}
	err := r.machine.SetFlag(kvstate.Superseded, true)
	r.group.Fail(r.superseded())
	return err
}

func (r *Replica) superseded() error {
	return advice.Format("stop the remaining nodes, and %v with all of them", advice.RecoverCluster()).On(&store.Error{
		Code: store.Unavailable, Group: r.cfg.Group, Node: r.cfg.Node,
		Reason: storeerr.Superseded, Msg: storeerr.SupersededMsg,
	})
}

// The records of discarded replicas are outside their groups, whose rows are all deleted. A record is the
// discarded lineage, and one more byte until the deletion is complete.
const spaceDiscarded = 'd'

// Discard deletes a stopped member of a group that was forced to go on with another one. The member
// starts empty the next time. It then follows any leader but one of the given lineage, and ignores
// Config.Bootstrap. If Discard is interrupted, the next Open completes it.
func Discard(e *engine.Engine, group store.GroupID, lineage uint64) error {
	if err := setDiscarded(e, group, append(binary.BigEndian.AppendUint64(nil, lineage), 1)); err != nil {
		return err
	}
	_, err := discardedLineage(e, group)
	return err
}

func setDiscarded(e *engine.Engine, group store.GroupID, record []byte) error {
	b := e.Space(store.GroupID{}, spaceDiscarded).Batch()
	b.Set([]byte(group.String()), record)
	return b.Commit(true)
}

// discardedLineage returns the lineage whose data this node has discarded, or nil. It completes the
// deletion if necessary.
func discardedLineage(e *engine.Engine, group store.GroupID) (*uint64, error) {
	record, found, err := e.Space(store.GroupID{}, spaceDiscarded).Get([]byte(group.String()))
	if err != nil || !found {
		return nil, err
	}
	if len(record) < 8 {
		return nil, fmt.Errorf("%w: the record of the discarded group %v", engine.ErrCorrupt, group)
	}
	if len(record) > 8 {
		if err := e.Drop(group); err != nil {
			return nil, err
		}
		if err := errors.Join(Remove(e, group), e.SyncFolder("snapshots"), e.SyncFolder()); err != nil {
			return nil, err
		}
		err = setDiscarded(e, group, record[:8])
	}
	return new(binary.BigEndian.Uint64(record)), err
}
