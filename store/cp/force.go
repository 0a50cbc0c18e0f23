package cp

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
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

func (r *Replica) inspect() (Held, error) {
	m := r.machine.Meta()
	h := Held{Group: r.cfg.Group, Applied: m.AppliedIndex, Revision: m.Revision, Epoch: m.Epoch, CaughtUp: r.fresh.ready()}
	h.Lineage, h.Forcings = m.Lineage, len(kvstate.FormerLineages(m))
	_, h.Members = r.group.Members()
	var errs [3]error
	h.Superseded, errs[0] = r.machine.Marked(kvstate.Superseded)
	h.Forcing, errs[1] = r.machine.Marked(kvstate.Forcing)
	h.Index, h.Term, errs[2] = r.group.Last()
	return h, errors.Join(errs[:]...)
}

// Force makes this member the only voter of its group. It applies every entry of the member's log,
// including those that were not known to be committed, because some of them may have been committed
// and acknowledged. Acknowledged writes that never reached this member are lost. Tokens, watches
// and exactly-once sessions from before are refused from now on, as after a restore.
//
// Force returns Unavailable for a member that has never caught up. After a crash during the call,
// or an error, the group is unchanged or forced, or the replica cannot be opened until it is forced
// again.
func Force(cfg Config) (Held, error) { return withStopped(cfg, (*Replica).force) }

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
	if err := r.machine.SetMark(kvstate.Forcing, true); err != nil {
		return Held{}, err
	}
	members, _ := r.group.Members()
	write := func(out io.Writer, index, term uint64) error {
		return r.machine.WriteForced(out, index, term, randomID(), members)
	}
	if err := r.group.Force(write); err != nil {
		return Held{}, err
	}
	if err := cmp.Or(r.machine.SetMark(kvstate.Superseded, false), r.machine.SetMark(kvstate.Forcing, false)); err != nil {
		return Held{}, err
	}
	return r.inspect()
}

// checkForced returns an error if a forcing of this replica was begun and not completed, or if the
// group was forced to go on without it.
func (r *Replica) checkForced() error {
	if superseded, err := r.machine.Marked(kvstate.Superseded); superseded || err != nil {
		return cmp.Or(err, r.superseded())
	}
	forcing, err := r.machine.Marked(kvstate.Forcing)
	if forcing {
		err = &store.Error{
			Code: store.Invalid, Group: r.cfg.Group, Msg: "the group was being forced to go on with this member alone, and that was not completed",
			Try: "the same command of recovery once more",
		}
	}
	return err
}
