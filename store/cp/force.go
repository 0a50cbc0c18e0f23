package cp

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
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

// openStopped opens a stopped member without running it, with the kind of log that it has.
func openStopped(cfg Config) (*Replica, error) {
	open, err := raftlog.Existing(cfg.Engine, cfg.Group)
	if err != nil {
		return nil, err
	}
	cfg.OpenLog = LogFactory(open)
	return load(cfg)
}

// Inspect returns what a stopped member has. Nothing else may have the member open. Of cfg, Inspect
// uses the node, the group and the engine. It returns the same errors as Open.
func Inspect(cfg Config) (Held, error) {
	r, err := openStopped(cfg)
	if err != nil {
		return Held{}, err
	}
	h, err := r.inspect()
	return h, errors.Join(err, r.logFile.Close())
}

func (r *Replica) inspect() (Held, error) {
	m := r.machine.state.meta
	h := Held{Group: r.cfg.Group, Index: m.AppliedIndex, Term: m.AppliedTerm, Applied: m.AppliedIndex, Revision: m.Revision, Epoch: m.Epoch, CaughtUp: r.caughtUp.happened()}
	h.Lineage, h.Forcings = m.Lineage, len(formerLineages(m))
	_, superseded, err1 := r.machine.state.space.Get([]byte(keySuperseded))
	_, forcing, err2 := r.machine.state.space.Get([]byte(keyForcing))
	last, err3 := r.log.LastIndex()
	h.Superseded, h.Forcing = superseded, forcing
	err := errors.Join(err1, err2, err3)
	if err == nil && last > h.Index {
		var entry raft.Log
		err = r.log.GetLog(last, &entry)
		h.Index, h.Term = last, entry.Term
	}
	for _, s := range r.confs.latest().servers {
		if s.Suffrage == raft.Voter {
			h.Members = append(h.Members, string(s.ID))
		}
	}
	return h, err
}

// Force makes this member the only voter of its group. It applies every entry of the member's log,
// including those that were not known to be committed, because some of them may have been committed
// and acknowledged. Acknowledged writes that never reached this member are lost. Tokens, watches
// and exactly-once sessions from before are refused from now on, as after a restore.
//
// Force returns Unavailable for a member that has never caught up. After a crash during the call,
// or an error, the group is unchanged or forced, or the replica cannot be opened until it is forced
// again.
func Force(cfg Config) (Held, error) {
	r, err := openStopped(cfg)
	if err != nil {
		return Held{}, err
	}
	h, err := r.force()
	return h, errors.Join(err, r.logFile.Close())
}

func (r *Replica) force() (Held, error) {
	before, err := r.inspect()
	switch {
	case err != nil:
		return Held{}, err
	case before.Index == 0 || !before.CaughtUp:
		return Held{}, r.opError(&store.Error{
			Code: store.Unavailable, Msg: fmt.Sprintf("%s joined the group and never caught up, so it has no state to go on with", r.cfg.Node),
			Try: "another member of the group, or a snapshot",
		}, "recover")
	}
	// From here on, the state may hold entries that were never committed. Until forcing is
	// complete, the replica must not run as a member of the old group.
	if err := r.mark(keyForcing); err != nil {
		return Held{}, err
	}
	if err := r.replay(before.Index); err != nil {
		return Held{}, err
	}
	if err := r.writeForced(before.Index+1, before.Term); err != nil {
		return Held{}, err
	}
	if err := r.recover(); err != nil {
		return Held{}, err
	}
	if err := cmp.Or(r.unmark(keySuperseded), r.unmark(keyForcing)); err != nil {
		return Held{}, err
	}
	return r.inspect()
}

// writeForced writes the forced group into a snapshot whose index is behind the end of the log.
// From then on the group is forced: recover restores this snapshot and drops the log, whose
// configurations and sessions belong to the old lineage.
func (r *Replica) writeForced(index, term uint64) error {
	s := r.machine.state
	meta := s.forced(index, term)
	for _, member := range r.confs.latest().servers {
		if !slices.Contains(meta.FormerMembers, string(member.ID)) {
			meta.FormerMembers = append(meta.FormerMembers, string(member.ID))
		}
	}
	conf := raft.Configuration{Servers: []raft.Server{
		{Suffrage: raft.Voter, ID: raft.ServerID(r.cfg.Node), Address: raft.ServerAddress(r.cfg.Node)},
	}}
	out, err := r.snaps.Create(raft.SnapshotVersionMax, index, term, conf, index, nil)
	if err != nil {
		return err
	}
	c := &capture{view: s.view(), engine: r.cfg.Engine, meta: meta, group: r.cfg.Group}
	defer c.Release()
	if err := c.write(out, c.header(), func(kind byte) bool { return kept[kind] }); err != nil {
		return errors.Join(err, out.Cancel())
	}
	return out.Close()
}

// mark sets a key that belongs to no generation of the state. The key is on disk when mark returns.
func (r *Replica) mark(key string) error {
	b := r.machine.state.space.Batch()
	b.Set([]byte(key), nil)
	return b.Commit(true)
}

func (r *Replica) unmark(key string) error {
	b := r.machine.state.space.Batch()
	b.Delete([]byte(key))
	return b.Commit(true)
}

// checkForced returns an error if a forcing of this replica was begun and not completed, or if the
// group was forced to go on without it.
func (r *Replica) checkForced() error {
	if _, superseded, err := r.machine.state.space.Get([]byte(keySuperseded)); superseded || err != nil {
		return cmp.Or(err, r.superseded())
	}
	_, forcing, err := r.machine.state.space.Get([]byte(keyForcing))
	if forcing {
		err = &store.Error{
			Code: store.Invalid, Group: r.cfg.Group, Msg: "the group was being forced to go on with this member alone, and that was not completed",
			Try: "the same command of recovery once more",
		}
	}
	return err
}

// replay applies the log entries up to last that the state does not include yet.
func (r *Replica) replay(last uint64) error {
	r.machine.publish(r.machine.state.view())
	defer r.machine.close()
	for i := r.machine.state.meta.AppliedIndex + 1; i <= last; i++ {
		entry := new(raft.Log)
		if err := r.log.GetLog(i, entry); err != nil {
			return r.corrupt(fmt.Sprintf("log entry %d cannot be read", i), err)
		}
		r.machine.ApplyBatch([]*raft.Log{entry})
		if r.machine.broken != nil {
			return r.machine.broken
		}
	}
	return nil
}

// formerLineages returns a copy of the lineages that the state has superseded. A forcing by an earlier
// release has left no list.
func formerLineages(m *logpb.State) []uint64 {
	if m.Lineage != 0 && len(m.FormerLineages) == 0 {
		return []uint64{0}
	}
	return slices.Clone(m.FormerLineages)
}

// forced returns the state's metadata for a new epoch and lineage.
func (s *state) forced(index, term uint64) *logpb.State {
	m := s.meta
	return &logpb.State{
		Version: formatVersion, AppliedIndex: index, AppliedTerm: term, LeaderMs: m.LeaderMs,
		Revision: m.Revision + 1, Epoch: m.Epoch + 1, Lineage: randomID(), History: m.Revision + 2,
		Total: m.Total, Leases: m.Leases, Deps: m.Deps, LeaseClockMs: m.LeaseClockMs,
		FormerLineages: append(formerLineages(m), m.Lineage), FormerMembers: slices.Clone(m.FormerMembers),
	}
}
